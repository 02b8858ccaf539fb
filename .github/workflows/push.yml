name: push

on: [push, pull_request]

permissions:
  contents: read

concurrency:
  group: push-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init # network namespaces, nftables and mounts
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: GIT_CONFIG_GLOBAL="$PWD/.github/gitconfig" .ci/run
