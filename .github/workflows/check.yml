# One command in a container that may do all that the tests need. The other workflows call it.
name: check

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init --volume /dev:/dev # network namespaces, nftables, loop devices and systemd
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - env:
          COMMAND: ${{ inputs.command }}
        run: GIT_CONFIG_GLOBAL="$PWD/.github/gitconfig" sh -ec "$COMMAND"
