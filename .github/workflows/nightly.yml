# Runs the long checks on Linux. They are not required for merging, and use many hours of Actions minutes:
# `.ci/nightly --summary` prints the recorded time of each step. To run them every night, set the repository variable
# RAFTLAB_NIGHTLY to `true`.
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
  # Each night has other samples, and maybe a newer Rust, so committed results do not count here.
  NIGHTLY_RECORD: /dev/null

jobs:
  list:
    if: vars.RAFTLAB_NIGHTLY == 'true' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
      date: ${{ steps.list.outputs.date }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0
      - id: list
        # Naming the shell turns on pipefail.
        shell: bash
        run: |
          jobs=$(bash .ci/nightly --jobs | jq --raw-input . | jq --slurp --compact-output .)
          printf 'jobs=%s\ndate=%s\n' "$jobs" "$(date +%F)" >>"$GITHUB_OUTPUT"

  check:
    name: ${{ matrix.job }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    runs-on: ubuntu-latest
    env:
      JOB: ${{ matrix.job }}
      NIGHTLY_DATE: ${{ needs.list.outputs.date }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # Tests read earlier releases.
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy
      - run: rustup default stable
      - uses: Swatinem/rust-cache@v2
      - uses: mamba-org/setup-micromamba@v3
      # The tests with network namespaces and small disks need root.
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/nightly --job "$JOB"
        # GitHub ends a job after 360 minutes. This leaves time to store the results so far.
        timeout-minutes: 345
      - if: always()
        run: sudo chown --recursive "$USER" . ~/.cargo
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: nightly-${{ matrix.job }}
          path: target/nightly/results

  summary:
    needs: [list, check]
    if: ${{ !cancelled() && needs.list.result == 'success' }}
    runs-on: ubuntu-latest
    env:
      NIGHTLY_DATE: ${{ needs.list.outputs.date }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: actions/download-artifact@v8
        with:
          pattern: nightly-*
          merge-multiple: true
          path: target/nightly/results
      - shell: bash
        run: bash .ci/nightly --summary | sed 's/^/    /' | tee --append "$GITHUB_STEP_SUMMARY"
