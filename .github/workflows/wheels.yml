# Builds the wheels of a prebuilt starter for other platforms. It runs only if you start it.
# NEVER RUN: this workflow has only been linted, and its wheels for macOS, Windows and ARM have never been built.
name: wheels

on:
  workflow_dispatch:
    inputs:
      options:
        description: The options with which you created the starter, such as --through lab2b
        default: ""

permissions:
  contents: read

jobs:
  wheel:
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-22.04, ubuntu-22.04-arm, macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.12"
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: pip install maturin
      - name: build
        env:
          OPTIONS: ${{ inputs.options }}
        run: echo "$OPTIONS" | xargs cargo labs starter --style python --prebuilt --out target/prebuilt
      - name: test with the solution
        working-directory: target/prebuilt
        run: |
          pip install -r wheels/requirements.txt
          cp ../../raft/src/python/raft.py raft/src/python
          labs run --seeds 1
      - uses: actions/upload-artifact@v4
        with:
          name: wheel-${{ matrix.system }}
          path: target/prebuilt/wheels/*.whl
