#!/usr/bin/env bash
# Builds the documentation into target/book with mdBook 0.5: the one on the PATH, else conda-forge's, else one
# compiled from source. `book.sh --find` only prints where mdBook is, and fails instead of compiling it.
set -euo pipefail
cd "$(dirname "$0")/../../.."

version=0.5.2
tools=$(realpath -m "${CARGO_TARGET_DIR:-target}")/tools/mdbook

installed() {
    local mdbook
    for mdbook in mdbook "$tools/bin/mdbook"; do
        if [[ $("$mdbook" --version 2>/dev/null) == "mdbook v0.5."* ]]; then echo "$mdbook"; return 0; fi
    done
    return 1
}

from_conda() {
    command -v micromamba >/dev/null || return 1
    rm -rf "$tools"
    micromamba create -y -q -p "$tools" --override-channels -c conda-forge "mdbook=$version" >&2
}

from_source() {
    echo "Building mdBook $version ..." >&2
    # Unoptimised: it runs for a second and is built for minutes otherwise.
    CARGO_PROFILE_DEV_DEBUG=0 cargo install mdbook --version "$version" --locked --no-default-features \
        --debug --quiet --root "$tools"
}

if [ "${1:-}" = --find ]; then
    installed || { from_conda && installed; }
    exit
fi
installed >/dev/null || from_conda || from_source
"$(installed)" build docs
