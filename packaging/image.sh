#!/usr/bin/env bash
# `image.sh FOLDER` builds the image highwater:VERSION for this machine's architecture, waits until a container passes
# its health check, and saves the image into FOLDER for `docker load`.
set -euo pipefail
output=$(realpath -m "${1:?usage: image.sh FOLDER}")
cd "$(dirname "$0")/.."
version=$(packaging/version.sh)
commit=$(git rev-parse --short HEAD)
image=highwater:$version

docker build --build-arg "HIGHWATER_COMMIT=$commit" --tag "$image" .
# Without TLS the server requires this flag. The container has no network.
container=$(docker run --detach --network none "$image" server --insecure-listen)
trap 'docker rm --force --volumes "$container" >/dev/null' EXIT

state() { docker inspect --format '{{.State.Status}} {{.State.Health.Status}}' "$container"; }

# The health check's start period limits this wait.
while [ "$(state)" = "running starting" ]; do sleep 1; done
if [ "$(state)" != "running healthy" ]; then
    echo "the container is not healthy: $(state)" >&2
    docker logs "$container" >&2
    exit 1
fi

mkdir -p "$output"
docker save "$image" | gzip -n >"$output/highwater-$version-$(uname -m)-image.tar.gz"
