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
        include:
          # A wheel may need the glibc that it was built with. The container has 2.35, which is older than the runners'.
          - { system: ubuntu-24.04, container: "ubuntu:22.04" }
          - { system: ubuntu-24.04-arm, container: "ubuntu:22.04" }
          - { system: macos-latest }
          - { system: windows-latest }
    runs-on: ${{ matrix.system }}
    container: ${{ matrix.container }}
    timeout-minutes: 60
    defaults:
      run:
        shell: bash
    steps:
      # setup-python would select the runner's cached Python, which needs the runner's glibc.
      - name: install git, a C compiler, Python and rustup in the container
        if: matrix.container
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends build-essential ca-certificates curl git python3-venv
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          python3 -m venv /opt/venv
          curl --proto '=https' --fail --silent --show-error https://sh.rustup.rs | sh -s -- -y --default-toolchain none
          printf '%s\n' /opt/venv/bin "$HOME/.cargo/bin" >> "$GITHUB_PATH"
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        if: ${{ !matrix.container }}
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
      - uses: actions/upload-artifact@v7
        with:
          name: wheel-${{ runner.os }}-${{ runner.arch }}
          path: target/prebuilt/wheels/*.whl
