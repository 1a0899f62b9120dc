name: Nightly search

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  sweep:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - name: Search seeds that no earlier night has run
        run: make sweep RELEASE=1 SEEDS=30000 ARGS="--for 4h" FIRST_SEED="${GITHUB_RUN_NUMBER}000000"
      - name: Upload the failed runs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: gregor-runs-sweep
          path: gregor-runs
          if-no-files-found: ignore

  simulator:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        target: [scenarios, mutants, score, check-installed]
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: make ${{ matrix.target }}
      - name: Upload the failed runs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: gregor-runs-${{ matrix.target }}
          path: gregor-runs
          if-no-files-found: ignore

  # As in a user's job: the action builds this commit, or takes it from the cache.
  action:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-latest, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./
      - run: gregor sim run examples/ci/scenarios

  interop:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - uses: ./.github/actions/languages
      # The runner has Chromium and OpenSSL.
      - run: sudo apt-get update && sudo apt-get install -y buildah busybox-static kcat postgresql redis-server rsync
      # It also has Helm and conda.
      - run: |
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/servers" --override-channels -c conda-forge kubernetes-server etcd minio-server docker-compose
          echo "$RUNNER_TEMP/servers/bin" >>"$GITHUB_PATH"
      # The checks with network namespaces need root.
      - run: sudo --preserve-env env "PATH=$PATH" make interop

  conformance:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - uses: ./.github/actions/languages
      - run: make conformance
      - name: Upload the results, and the logs of the tests that failed
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: conformance
          path: tests/conformance/target/on-gregor
          if-no-files-found: ignore
