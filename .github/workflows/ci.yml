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
    strategy:
      fail-fast: false
      matrix:
        parts: [code, quick, slow, modules root 386 detection, race] # all parts of .ci/run
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      BUILD_CACHE: /var/cache/vigil-ci/go-build # .ci/user chooses this path
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the check of the API needs earlier commits
      - uses: actions/setup-go@v7
        id: go
        with:
          go-version: "1.27.x" # go.mod would select 1.27.0, which is too old for packaging/go.mod
          check-latest: true
          cache: false # as root, .ci/run has caches of its own
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Allow network namespaces to ordinary users
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Create the directory of the build cache
        run: sudo install -d -o "$USER" "$BUILD_CACHE"
      - uses: actions/cache@v5
        with:
          path: ${{ env.BUILD_CACHE }}
          key: build-${{ steps.go.outputs.go-version }}-${{ matrix.parts }}-${{ github.sha }}
          restore-keys: build-${{ steps.go.outputs.go-version }}-${{ matrix.parts }}-
      - name: Give the build cache to the user of the tests
        run: |
          sudo chown -R nobody: "$BUILD_CACHE"
          sudo find "$BUILD_CACHE" -type d -exec chmod 2775 {} +
      - name: Run the checks and tests
        run: sudo env "PATH=$PATH" .ci/run ${{ matrix.parts }}
      - name: Take the build cache back, so that it can be saved
        run: sudo chown -R "$USER" "$BUILD_CACHE"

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
