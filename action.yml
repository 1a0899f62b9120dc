name: gregor
description: Builds or downloads gregor, and can check whether a pull request makes a Kafka deployment worse

inputs:
  check:
    description: >-
      The arguments of `gregor sim check`, such as `kafka/`, quoted as in a shell. A pull request is compared with its
      base branch, unless they name a baseline or a rehearsal. The report is written to gregor-runs/. Without this input,
      the action only installs gregor.
  comment:
    description: Whether the report is also a comment on the pull request. The job then needs to write `pull-requests`.
    default: "true"
  version:
    description: >-
      The release to download, such as 0.3.0. The default is the version of this action's own source. If neither this
      input nor one below is given, and the action is not used at the tag of a release, it builds its own source instead,
      and caches the programs.
  repository:
    description: The OWNER/NAME of the repository with the release. The default is that of this action.
  token:
    description: A token that can read that repository, if it is private. The runner then needs `gh`.
  source:
    description: A directory or a URL with the files of the release, in place of a repository.
  sha256:
    description: The checksum of the archive, in place of the one in the release's SHA256SUMS.

runs:
  using: composite
  steps:
    # The choice depends only on the workflow. A download that fails never turns into a build of other code.
    - id: choice
      shell: sh
      run: |
        release=$GREGOR_VERSION$GREGOR_REPOSITORY$GREGOR_TOKEN$GREGOR_SOURCE$GREGOR_SHA256
        if [ -n "$release" ] || [ "$ACTION_REF" = "v$("$GITHUB_ACTION_PATH/packaging/version")" ]; then
          GREGOR_REPOSITORY=${GREGOR_REPOSITORY:-$ACTION_REPOSITORY} "$GITHUB_ACTION_PATH/packaging/install" "$RUNNER_TEMP/gregor"
        else
          key=$("$GITHUB_ACTION_PATH/packaging/cache-key")
          echo "key=$key" >>"$GITHUB_OUTPUT"
        fi
        echo "$RUNNER_TEMP/gregor" >>"$GITHUB_PATH"
      env:
        ACTION_REF: ${{ github.action_ref }}
        ACTION_REPOSITORY: ${{ github.action_repository }}
        GREGOR_VERSION: ${{ inputs.version }}
        GREGOR_REPOSITORY: ${{ inputs.repository }}
        GREGOR_TOKEN: ${{ inputs.token }}
        GREGOR_SOURCE: ${{ inputs.source }}
        GREGOR_SHA256: ${{ inputs.sha256 }}
    - id: cache
      if: steps.choice.outputs.key != ''
      uses: actions/cache/restore@v6
      with:
        path: ${{ runner.temp }}/gregor
        key: ${{ steps.choice.outputs.key }}
    - if: steps.choice.outputs.key != '' && steps.cache.outputs.cache-hit != 'true'
      shell: sh
      run: |
        "$GITHUB_ACTION_PATH/packaging/install" --build "$RUNNER_TEMP/gregor"
    # actions/cache would save at the end of the job, and only if the job has passed.
    - if: steps.choice.outputs.key != '' && steps.cache.outputs.cache-hit != 'true'
      uses: actions/cache/save@v6
      with:
        path: ${{ runner.temp }}/gregor
        key: ${{ steps.choice.outputs.key }}
    - if: inputs.check != ''
      shell: sh
      run: |
        "$GITHUB_ACTION_PATH/packaging/gate" gregor-runs
      env:
        GREGOR_CHECK: ${{ inputs.check }}
        GREGOR_COMMENT: ${{ inputs.comment }}
        GREGOR_BASE: ${{ github.event.pull_request.base.sha || github.event.merge_group.base_sha }}
        GREGOR_HEAD: ${{ github.event.pull_request.head.sha }}
        GREGOR_PULL_REQUEST: ${{ github.event.pull_request.number }}
        GH_TOKEN: ${{ github.token }}
