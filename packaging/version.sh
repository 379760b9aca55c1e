#!/usr/bin/env bash
# Prints the server's version. `version.sh TAG` fails unless TAG is vVERSION and both client libraries have that version.
set -euo pipefail
cd "$(dirname "$0")/.."

version_in() { # a TOML or JSON manifest
    sed -nE '/^ *"?version"? ?[=:] "([^"]+)",?$/ { s//\1/p; q; }' "$1"
}

if [ $# -gt 0 ]; then
    for manifest in Cargo.toml clients/python/pyproject.toml clients/typescript/package.json; do
        version=$(version_in "$manifest")
        if [ "$1" != "v$version" ]; then
            echo "the tag is $1, but the version in $manifest requires v$version" >&2
            exit 1
        fi
    done
fi
version_in Cargo.toml
