name: CI

on: [push, pull_request, workflow_dispatch]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # The checks build earlier releases from their commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          # The oldest supported version. The weekly workflow also checks the newest LTS.
          node-version: 20
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The checks need root to install programs and create network namespaces. Git requires that root owns the clone.
      - name: Run all checks
        run: |
          sudo apt-get update -qq
          # The tests can unpack HAProxy, but they only know the libraries of Debian's build.
          sudo apt-get install -qq --no-install-recommends haproxy
          trap 'sudo chown -R "$USER" .' EXIT
          sudo chown -R root .
          sudo --set-home env "PATH=$PATH" CI=true .ci/run

  # This job hasn't run yet, and nobody has tried the tests on a Mac.
  macos:
    runs-on: macos-15
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - run: npm test
