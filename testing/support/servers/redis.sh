#!/usr/bin/env bash
# A throw-away Redis or Valkey for tests, on the loopback. It saves its data only when a client sends SAVE.
#
#   redis.sh hold PORT [OPTION...]  starts one with these further server options, and prints its folder.
#                                    It then takes commands on standard input and answers each with a line:
#                                    "kill" (SIGKILL) and "start". When the input ends, the server is removed.
#   redis.sh fetch RELEASE          prints the folder of that Valkey release, and installs it from conda-forge
#                                    if it is missing; needs micromamba
#
# VALKEY_RELEASE, such as 9.1, selects Valkey. The default is the system's Redis.
set -euo pipefail

releases=/var/tmp/highwater-valkey-$(id -u)

fetch_release() (
    umask 022 && mkdir -p "$releases" && [ -O "$releases" ] || exit 1
    # Tests that start together would each install it.
    exec 9>"$releases/lock" && flock 9
    if [ ! -x "$releases/$1/bin/valkey-server" ]; then
        micromamba create -y -q -p "$releases/$1" --override-channels -c conda-forge "valkey-server=$1" >&2 ||
            { rm -rf "${releases:?}/$1"; exit 1; }
    fi
    echo "$releases/$1"
)

# Returns once the server accepts connections, or exits if it ends.
launch() {
    : >"$dir/log"
    "$server" --bind 127.0.0.1 --dir "$dir" --save '' --port "$@" >>"$dir/log" 2>&1 </dev/null &
    pid=$!
    until grep -q 'Ready to accept connections' "$dir/log"; do
        kill -0 "$pid" 2>/dev/null || { tail -30 "$dir/log" >&2; exit 1; }
        sleep 0.02
    done
}

halt() {
    if [ -n "$pid" ] && kill -9 "$pid" 2>/dev/null; then wait "$pid" 2>/dev/null || true; fi
    pid=''
}

hold() {
    if [ -n "${VALKEY_RELEASE:-}" ]; then
        server=$(fetch_release "$VALKEY_RELEASE")/bin/valkey-server
    elif ! server=$(command -v redis-server); then
        echo "redis-server is not installed; run testing/support/install.sh servers" >&2
        exit 1
    fi
    dir=$(mktemp -d /tmp/hw-redis.XXXXXX) pid=''
    trap 'halt; rm -rf "$dir"' EXIT
    launch "$@"
    echo "$dir"
    local command
    while read -r command; do
        case $command in
            kill) halt ;;
            start) launch "$@" ;;
        esac
        echo "$command"
    done
}

case ${1:-} in
    hold) hold "${2:?a port}" "${@:3}" ;;
    fetch) fetch_release "${2:?a release}" ;;
    *)
        echo "usage: redis.sh hold PORT [OPTION...] | fetch RELEASE" >&2
        exit 2
        ;;
esac
