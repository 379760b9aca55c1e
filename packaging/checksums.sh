#!/usr/bin/env bash
# `checksums.sh FOLDER` writes FOLDER/SHA256SUMS. It fails if a file of the release is missing or empty.
set -euo pipefail
version=$("$(dirname "$0")/version.sh")
cd "${1:?usage: checksums.sh FOLDER}"

files=(
    "highwater-$version"-{x86_64,aarch64}-{linux,image}.tar.gz
    "highwater_client-$version-py3-none-any.whl"
    "highwater-client-$version.tgz"
)
for file in "${files[@]}"; do
    if [ ! -s "$file" ]; then
        echo "$file is missing or empty" >&2
        exit 1
    fi
done
sha256sum "${files[@]}" >SHA256SUMS
