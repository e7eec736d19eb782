name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # every Monday

permissions:
  contents: read

jobs:
  linux:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the check of the API needs earlier commits
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27.x" # go.mod would select 1.27.0, which is too old for packaging/go.mod
          check-latest: true
          cache: false # as root, .ci/run has caches of its own
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Allow network namespaces to ordinary users
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run the checks and tests
        run: sudo env "PATH=$PATH" .ci/run

  quick:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27.x"
          check-latest: true
      - name: Run the quick tests
        run: go test -count=1 ./...

  # These checks take long, or can fail without a change in Vigil. So they do not judge pull requests.
  weekly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        check:
          - .ci/newest
          - .ci/fuzz
          - .ci/older-servers
          - go run golang.org/x/vuln/cmd/govulncheck@latest ./...
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: stable
      - name: Allow network namespaces to ordinary users
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run the check
        run: ${{ matrix.check }}
