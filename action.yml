name: Install gregor
description: Puts gregor and gregor-sim from a release on the PATH of a Linux runner, after verifying their checksum

inputs:
  version:
    description: The release, such as 0.1.0. The default is the version of this action's own source.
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
    - shell: sh
      run: |
        "$GITHUB_ACTION_PATH/packaging/install" "$RUNNER_TEMP/gregor"
        echo "$RUNNER_TEMP/gregor" >>"$GITHUB_PATH"
      env:
        GREGOR_VERSION: ${{ inputs.version }}
        GREGOR_REPOSITORY: ${{ inputs.repository || github.action_repository }}
        GREGOR_TOKEN: ${{ inputs.token }}
        GREGOR_SOURCE: ${{ inputs.source }}
        GREGOR_SHA256: ${{ inputs.sha256 }}
