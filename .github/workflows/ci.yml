# Runs the steps of .ci/run as parallel jobs.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    name: ${{ matrix.step }}
    runs-on: ubuntu-24.04
    timeout-minutes: 35
    strategy:
      fail-fast: false
      matrix:
        step: [readme, clusters, large-host, extended, kubernetes, lint]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests run earlier releases from the history
      - name: Check out the openCypher TCK
        uses: actions/checkout@v4
        with:
          repository: opencypher/openCypher
          ref: "2024.3"
          sparse-checkout: tck
          path: build/test-data
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          cache: false
      - if: matrix.step == 'kubernetes'
        uses: mamba-org/setup-micromamba@v2
      - name: Run the step as root
        env:
          STEP: ${{ matrix.step }}
        run: |
          sudo git config --system --add safe.directory "$PWD"
          sudo env "PATH=$PATH" "RAYFT_TEST_DATA=$PWD/build/test-data" .ci/run "$STEP"
      - name: Keep the durations
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: durations-${{ matrix.step }}
          path: build/ci/*.tsv
