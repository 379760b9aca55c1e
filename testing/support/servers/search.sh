#!/usr/bin/env bash
# A throw-away search server for tests, on a free port of the loopback. ENGINE is meilisearch or opensearch.
#
#   search.sh hold ENGINE [OPTION...]  starts one with these further options, and prints "PORT DIR".
#                                       It then takes commands on standard input and answers each with a line:
#                                       "kill" (SIGKILL) and "start". When the input ends, the server is removed.
#   search.sh fetch ENGINE             installs it from conda-forge unless it is there; needs micromamba
#
# The data is in DIR/data. This build of OpenSearch has no logins. HW_SEARCH_PORT chooses the port.
set -euo pipefail

declare -A release=([meilisearch]=1.5.1 [opensearch]=3.5.0)
releases=/var/tmp/highwater-search-$(id -u)

fetch() {
    prefix=$releases/$engine-${release[$engine]}
    (umask 022 && mkdir -p "$releases") && [ -O "$releases" ] || return 1
    (
        # Tests that start together would install into the same folder.
        flock 9
        [ ! -e "$prefix/installed" ] || exit 0
        command -v micromamba >/dev/null || exit 1
        echo "Installing $engine ${release[$engine]} ..."
        rm -rf "$prefix"
        umask 022
        micromamba create -y -q -p "$prefix" --override-channels -c conda-forge "$engine=${release[$engine]}" || exit 1
        [ "$engine" != opensearch ] || mkdir -p "$prefix/libexec/opensearch/plugins"
        touch "$prefix/installed"
    ) >&2 9>"$releases/$engine.lock"
}

run_meilisearch() {
    exec "$prefix/bin/meilisearch" --no-analytics --http-addr "127.0.0.1:$port" --db-path "$dir/data" \
        --log-level WARN --max-indexing-threads 1 "$@"
}

run_opensearch() {
    local as_user=()
    if [ ! -d config ]; then
        cp -r "$prefix/libexec/opensearch/config" config
        sed -i '/gc\.log/d' config/jvm.options
        mkdir tmp logs
    fi
    # OpenSearch refuses to run as root.
    if [ "$(id -u)" = 0 ]; then
        chown -R nobody "$dir"
        as_user=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups)
    fi
    export OPENSEARCH_JAVA_HOME=$prefix/lib/jvm OPENSEARCH_PATH_CONF=$dir/config OPENSEARCH_TMPDIR=$dir/tmp
    export OPENSEARCH_JAVA_OPTS='-Xms512m -Xmx512m -XX:TieredStopAtLevel=1'
    exec "${as_user[@]}" "$prefix/libexec/opensearch/bin/opensearch" -Ediscovery.type=single-node \
        -Enetwork.host=127.0.0.1 "-Ehttp.port=$port" "-Etransport.port=$((port + 1))" "-Epath.data=$dir/data" \
        "-Epath.logs=$dir/logs" "-Epath.repo=$dir/snapshots" \
        -Ecluster.routing.allocation.disk.threshold_enabled=false "$@"
}

is_free() {
    ! (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

# Returns once the server answers, or fails if it ends.
launch() {
    local health=health
    [ "$engine" != opensearch ] || health='_cluster/health?wait_for_status=yellow'
    (cd "$dir" && "run_$engine" "$@") >>"$dir/log" 2>&1 </dev/null &
    pid=$!
    until curl -sf --noproxy '*' -o /dev/null "http://127.0.0.1:$port/$health"; do
        kill -0 "$pid" 2>/dev/null || { tail -30 "$dir/log" >&2; return 1; }
        sleep 0.2
    done
}

halt() {
    if [ -n "$pid" ] && kill -9 "$pid" 2>/dev/null; then wait "$pid" 2>/dev/null || true; fi
}

hold() {
    local command
    dir=$(mktemp -d "/tmp/hw-$engine.XXXXXX") pid=''
    trap 'halt; rm -rf "$dir"' EXIT
    port=${HW_SEARCH_PORT:-}
    until [ -n "$port" ]; do
        port=$((28000 + RANDOM % 2000 * 2))
        is_free "$port" && is_free "$((port + 1))" || port=''
    done
    launch "$@"
    echo "$port $dir"
    while read -r command; do
        case $command in
            kill) halt ;;
            start) launch "$@" ;;
        esac
        echo "$command"
    done
}

engine=${2:-}
case ${1:-}:$engine in
    hold:meilisearch | hold:opensearch) fetch && hold "${@:3}" ;;
    fetch:meilisearch | fetch:opensearch) fetch && echo "$prefix" ;;
    *)
        echo "usage: search.sh hold ENGINE [OPTION...] | fetch ENGINE" >&2
        exit 2
        ;;
esac
