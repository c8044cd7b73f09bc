name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  # Pushes and pull requests run .ci/run. The nightly run, one started by hand and that of a
  # release run everything, with fresh seeds.
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    # The system tests need Debian, root, loop devices, and a /tmp that is no overlay.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
        - /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade test and the API check build released commits
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2 # the archive's tests install SeaweedFS and MinIO with it
        with:
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
            ~/.cache/golangci-lint
            ~/.cache/redoubt
            ~/.cache/staticcheck
          key: go-${{ hashFiles('go.sum', 'scripts/lint.sh', 'scripts/releases.txt') }}
          restore-keys: go-
      - if: github.event_name == 'pull_request' || (github.event_name == 'push' && github.ref_type == 'branch')
        # A change can edit .ci/passed, so the base comes from the event. After a forced push, it is the last release.
        run: |
          git cat-file -e "$BASE^{commit}" || BASE=$(awk '/^[0-9]/ { commit = $2 } END { print commit }' scripts/releases.txt)
          bash .ci/run
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
        run: make --keep-going lint vuln test-all simulate
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs
          path: |
            bin/test/*/logs
            bin/simulate

  # The README's promise: Go and make are enough, without root.
  unprivileged:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - run: make test demo SEED=1
