name: Weekly

on:
  schedule:
    - cron: '17 3 * * 1'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part: [seeds, properties, mutants, model, releases, patient, storage, endurance, node, python, windows, kubernetes]
    steps:
      - uses: actions/checkout@v5
        with:
          # The checks build earlier releases from their commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The checks need root to install programs. Git requires that root owns the clone.
      - name: Run one part
        run: |
          sudo apt-get update -qq
          trap 'sudo chown -R "$USER" .' EXIT
          sudo chown -R root .
          sudo --set-home env "PATH=$PATH" CI=true .ci/full ${{ matrix.part }}

  new-seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - run: npm ci
      - run: npm run sim:soak -- --hours 2
