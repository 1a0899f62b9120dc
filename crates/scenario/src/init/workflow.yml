# Runs the failure scenarios in scenarios/. The job fails if an outcome misses its expectation.
#
# gregor has no published package, so the job builds it from source. Set the repository variable GREGOR_REPOSITORY to
# the OWNER/NAME of a repository with that source, and GREGOR_REF to the commit or tag to use. For a private
# repository, also set the secret GREGOR_TOKEN to a token that can read it.
name: Failure scenarios

on: [pull_request, workflow_dispatch]

permissions:
  contents: read

jobs:
  scenarios:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - name: Check that gregor's source is known
        if: vars.GREGOR_REPOSITORY == ''
        run: echo "::error::Set the repository variable GREGOR_REPOSITORY" && exit 1
      - uses: actions/checkout@v4
      - name: Check out gregor
        uses: actions/checkout@v4
        with:
          repository: ${{ vars.GREGOR_REPOSITORY }}
          ref: ${{ vars.GREGOR_REF }}
          token: ${{ secrets.GREGOR_TOKEN || github.token }}
          path: .gregor
      - id: source
        run: echo "commit=$(git -C .gregor rev-parse HEAD)" >> "$GITHUB_OUTPUT"
      - id: cache
        uses: actions/cache@v4
        with:
          path: .gregor/target/debug/gregor-sim
          key: gregor-${{ runner.os }}-${{ steps.source.outputs.commit }}
      - name: Build gregor
        if: steps.cache.outputs.cache-hit != 'true'
        run: make -C .gregor build
      - name: Run the scenarios
        run: .gregor/target/debug/gregor-sim sim run scenarios --junit scenarios.xml --summary "$GITHUB_STEP_SUMMARY"
      # Each failed run has a directory with a report.html, which `gregor sim replay` repeats on any machine.
      - name: Upload the failed runs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: gregor-runs
          path: |
            gregor-runs
            scenarios.xml
