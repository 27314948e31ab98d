# Runs the long checks every night on Linux. They are not required for merging.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_TERM_COLOR: never
  CARGO_INCREMENTAL: "0"

jobs:
  nightly:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # Tests read earlier releases.
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy
      - run: rustup default stable
      - uses: Swatinem/rust-cache@v2
      # The tests with network namespaces and small disks need root.
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/nightly
