name: Release

# A manual run builds and checks the files, but drafts no release.
on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  archive:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # Programs that are linked with the runner's newer glibc would not start on Debian 12 or Ubuntu 22.04.
    container: rust:1.100-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - run: rustup component add llvm-tools && make dist PGO=1
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: training-${{ matrix.runner }}
          path: target/pgo/training
          if-no-files-found: ignore
      - uses: actions/upload-artifact@v7
        with:
          name: built-archive-${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  image:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - run: make dist-image
      - uses: actions/upload-artifact@v7
        with:
          name: built-image-${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: make test test-slow

  packages:
    needs: [archive, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: built-*
          path: target/dist
          merge-multiple: true
      - uses: ./.github/actions/languages
      - run: make packages
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: target/dist
          if-no-files-found: error

  check:
    needs: packages
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: target/dist
      - uses: ./.github/actions/languages
      - run: make check-packages
      - uses: ./
        with:
          source: target/dist
      - run: gregor sim run examples/ci/scenarios

  # No other job needs this one. If it passes, add its archive to the draft by hand.
  macos:
    runs-on: macos-15
    timeout-minutes: 180
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
      - run: make test test-slow
      # The training of a profile-guided build needs Linux.
      - run: make dist
      - run: cd target/dist && ../../packaging/sha256 gregor-*.tar.gz >SHA256SUMS
      - uses: ./
        with:
          source: target/dist
      - run: gregor sim run examples/ci/scenarios
      - uses: actions/upload-artifact@v7
        with:
          name: macos
          path: target/dist
          if-no-files-found: error

  draft:
    if: github.event_name == 'push'
    needs: [test, check]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: target/dist
      - run: make draft-release TAG="$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
