name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # A skipped test fails in CI. On Debian, testing/support/install.sh can install Chromium and MariaDB.
    # The runner's Ubuntu packages Chromium only as a snap, and its preinstalled MySQL conflicts with MariaDB.
    container:
      image: rust:1-bookworm
      # The init process reaps the servers that tests kill. PostgreSQL needs more than Docker's 64 MB of shared memory.
      options: --init --shm-size 2g
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/local/.ghcup:/unused/haskell
        - /usr/share/dotnet:/unused/dotnet
    env:
      LANG: C.UTF-8
    steps:
      - name: Free disk space for the build
        if: runner.environment == 'github-hosted'
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          git config --system --add safe.directory "$GITHUB_WORKSPACE/.git"
      - uses: ./.github/actions/toolchains
      - run: .ci/run
