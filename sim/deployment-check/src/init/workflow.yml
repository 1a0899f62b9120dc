# Fails if a pull request makes the Kafka deployment worse, or if a scenario in scenarios/ misses its expectation.
name: Failure scenarios

on:
  pull_request:
  workflow_dispatch:
  # Pull requests share only the cache of the default branch. Write its name here.
  push:
    branches: [main, master]

env:
  # The OWNER/NAME of a repository with gregor's source. If it is private, set the secret GREGOR_TOKEN to a token that
  # can read it, for Actions and for Dependabot. A pull request from a fork gets no secrets.
  SOURCE_REPOSITORY: "{repository}"
  # The whole hash of the commit to build. To replay a failed run, build the same commit on your machine.
  SOURCE_COMMIT: "{commit}"

permissions:
  contents: read
  # For the comment with the report.
  pull-requests: write

jobs:
  scenarios:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - name: Check that gregor's source is known
        if: env.SOURCE_REPOSITORY == '' || env.SOURCE_COMMIT == ''
        run: echo "::error::Set SOURCE_REPOSITORY and SOURCE_COMMIT in .github/workflows/gregor.yml" && exit 1
      - uses: actions/checkout@v7
      - name: Check out gregor
        uses: actions/checkout@v7
        with:
          repository: ${{ env.SOURCE_REPOSITORY }}
          ref: ${{ env.SOURCE_COMMIT }}
          token: ${{ secrets.GREGOR_TOKEN || github.token }}
          persist-credentials: false
          path: .gregor
      # The first run builds gregor, in up to half an hour. Later runs take it from the cache.
      - name: Install gregor
        id: install
        uses: ./.gregor
      # {checks}
      # Also after a failed check, so that a pull request shows both results.
      - name: Run the scenarios
        if: ${{ !cancelled() }}
        run: gregor sim run scenarios --junit scenarios.xml --summary "$GITHUB_STEP_SUMMARY"
      # Each failed run has a directory with a report.html, which `gregor sim replay` repeats on your machine.
      - name: Upload the reports
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: gregor-runs
          path: |
            gregor-runs
            scenarios.xml
