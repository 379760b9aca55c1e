name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: packaging/version.sh "$GITHUB_REF_NAME"

  ci:
    needs: version
    uses: ./.github/workflows/ci.yml

  archive:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    # A binary that is linked with the runner's newer glibc would not start on Debian 12.
    container: rust:1-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup toolchain install
      - run: packaging/dist.sh
      - run: packaging/test.sh
      - uses: actions/upload-artifact@v6
        with:
          name: archive-${{ runner.arch }}
          path: target/dist/*.tar.gz
          if-no-files-found: error

  image:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: packaging/image.sh target/dist
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ runner.arch }}
          path: target/dist
          if-no-files-found: error

  clients:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: packaging/clients.sh target/dist
      - uses: actions/upload-artifact@v6
        with:
          name: clients
          path: target/dist
          if-no-files-found: error

  # Only this job can write to the repository, and it runs no code from dependencies.
  draft:
    needs: [ci, archive, image, clients]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          path: target/dist
          merge-multiple: true
      - run: packaging/checksums.sh target/dist
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: >-
          gh release create "$GITHUB_REF_NAME" target/dist/* --draft --verify-tag
          --title "Highwater ${GITHUB_REF_NAME#v}"
          --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
