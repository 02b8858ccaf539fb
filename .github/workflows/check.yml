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
      image: python:3.15-bookworm
      options: --privileged --init --volume /dev:/dev # network namespaces, nftables, loop devices and systemd
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      - env:
          COMMAND: ${{ inputs.command }}
        run: GIT_CONFIG_GLOBAL="$PWD/.github/gitconfig" sh -ec "$COMMAND"
