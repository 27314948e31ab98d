# Checks on every push that the code compiles, and that every implemented part passes its tests. A part counts as implemented
# once none of its functions is a stub. If you design your own Raft core, the parts after lab 2A have no stubs: to have one
# tested, write a line such as `// region lab2b: replication` above one of your functions.
name: labs

on: [push, workflow_dispatch]

permissions:
  contents: read

# A new push cancels the run for the previous one, which saves Actions minutes.
concurrency:
  group: labs-${{ github.ref }}
  cancel-in-progress: true

env:
  CARGO_TERM_COLOR: never
  CARGO_INCREMENTAL: "0"

jobs:
  labs:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - uses: Swatinem/rust-cache@v2
      - name: build
        run: cargo build --tests
      - name: test the implemented parts
        run: |
          failed=
          parts=$(cargo labs progress --implemented)
          test -n "$parts" || echo "No part is implemented yet."
          for part in $parts; do
            echo "$part:"
            cargo labs run "$part" --no-plant || failed="$failed $part"
          done
          test -z "$failed" || { echo "failed:$failed"; exit 1; }
