name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # A vulnerability can become known while the commit stays the same.
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with:
          python-version: "3.15"
      - run: make audit

  # Each night draws new seeds, which can find a fault in a commit that has passed.
  seeds:
    name: ${{ matrix.suite }}
    strategy:
      fail-fast: false
      matrix:
        suite:
          - simulate
          - walks
          - mishaps
    uses: ./.github/workflows/check.yml
    with:
      command: make tools && make everything SUITES=${{ matrix.suite }}
      minutes: 180

  # Only a night that passed counts. Otherwise a skipped night would show a failed commit as green.
  earlier:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      actions: read
    outputs:
      passed: ${{ steps.runs.outputs.passed }}
    steps:
      - id: runs
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          passed=$(gh run list --workflow nightly.yml --commit "$GITHUB_SHA" --status success --json headSha --jq length)
          echo "passed=$passed" >>"$GITHUB_OUTPUT"

  suite:
    name: ${{ matrix.suite }}
    needs: earlier
    if: needs.earlier.outputs.passed == '0' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        suite:
          - terraform
          - delivery
          - clients
          - arm64
          - chaos
          - bad-day
          - checkout
          - mutants
          - scenarios-1
          - scenarios-2
          - scenarios-3
          - features-1
          - features-2
          - features-3
          - features-4
          - versions-1
          - versions-2
    uses: ./.github/workflows/check.yml
    with:
      command: make tools && make everything SUITES=${{ matrix.suite }}
      minutes: 180
