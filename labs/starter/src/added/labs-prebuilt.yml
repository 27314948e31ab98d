# Checks on every push that every implemented part passes its tests. A part counts as implemented once none of its functions is a stub.
name: labs

on: [push, workflow_dispatch]

permissions:
  contents: read

# A new push cancels the run for the previous one, which saves Actions minutes.
concurrency:
  group: labs-${{ github.ref }}
  cancel-in-progress: true

jobs:
  labs:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: python3 -m venv .venv && .venv/bin/pip install -r wheels/requirements.txt
      - name: test the implemented parts
        run: |
          parts=$(.venv/bin/labs progress --implemented)
          test -n "$parts" || echo "No part is implemented yet."
          echo "$parts" | xargs --no-run-if-empty .venv/bin/labs run
