# Checks on every push that the code compiles, and that every implemented part passes its tests. A part counts as implemented
# once none of its functions contains "not implemented", so the check only fails if something breaks.
name: labs

on: [push, workflow_dispatch]

permissions:
  contents: read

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
        run: cargo build --workspace --tests
      - name: test the implemented parts
        run: |
          failed=
          for part in @PARTS@; do
            if grep -rq "\"$part: " raft/src kvclient/src kvserver/src; then
              echo "$part: not implemented yet"
            else
              echo "$part:"
              cargo labs run "$part" --no-plant || failed="$failed $part"
            fi
          done
          test -z "$failed" || { echo "failed:$failed"; exit 1; }
