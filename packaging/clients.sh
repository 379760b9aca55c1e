#!/usr/bin/env bash
# `clients.sh FOLDER` builds the Python wheel and the npm package into FOLDER.
set -euo pipefail
output=$(realpath -m "${1:?usage: clients.sh FOLDER}")
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$output"

# Build from a copy of the tracked files, so that no earlier build output is packed.
git ls-files -z clients/python clients/typescript | xargs -0 cp --parents -t "$work"
cp LICENSE "$work/clients/typescript"

python3 -m venv "$work/venv"
"$work/venv/bin/pip" wheel --quiet --disable-pip-version-check --no-deps --wheel-dir "$output" "$work/clients/python"

cd "$work/clients/typescript"
npm ci --no-audit --no-fund --prefer-offline
npm pack --loglevel warn --pack-destination "$output"
