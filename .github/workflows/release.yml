name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/check.yml
    with:
      command: .ci/run
      minutes: 45

  suite:
    name: ${{ matrix.suite }}
    strategy:
      fail-fast: false
      matrix:
        suite:
          - terraform
          - delivery
          - clients
          - scenarios
          - features
          - versions
          - simulate
          - walks
          - mishaps
          - mutants
          - chaos
          - drawn
    uses: ./.github/workflows/check.yml
    with:
      command: make tools && make release-check SUITES=${{ matrix.suite }}
      minutes: 150

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with:
          python-version: "3.15"
      - run: make release TAG="$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: release
          path: dist/release
          if-no-files-found: error

  # A job of its own, so that no build tool runs beside the token that may write.
  publish:
    needs: [test, suite, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: release
      - run: sha256sum --check --strict SHA256SUMS
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          changelog="$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md"
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --title "${GITHUB_REF_NAME#v}" \
            --notes "The [changelog]($changelog) says what is new, and what to do when you upgrade."
