#!/usr/bin/env bash
# A throw-away MariaDB or MySQL for tests, on a free port of the loopback, with the binary log in row format.
#
#   mysql.sh hold [OPTION...]  starts one with these further server options, and prints "PORT DIR CLIENT".
#                               It then takes commands on standard input and answers each with a line:
#                               "kill" (SIGKILL) and "start". When the input ends, the server is removed.
#   mysql.sh find RELEASE      prints the folder of that MySQL release; fails without one
#   mysql.sh fetch RELEASE     installs that release from conda-forge unless it is found; needs micromamba
#   mysql.sh plugins           prints the folder of MariaDB's server plugins. If they are not installed, it unpacks
#                               them from Debian's mariadb-server package, without installing the package.
#
# MYSQL_RELEASE, such as 8.4, selects MySQL. The default is the system's MariaDB. The administrator is root,
# without a password. MySQL has GTIDs on, and both have full row metadata.
set -euo pipefail

releases=/var/tmp/highwater-mysql-$(id -u)
PATH=$PATH:/usr/sbin

find_release() {
    [ -x "$releases/$1/bin/mysqld" ] && [ -O "$releases" ] && echo "$releases/$1"
}

fetch_release() {
    find_release "$1" && return 0
    command -v micromamba >/dev/null || return 1
    echo "Installing MySQL $1 ..." >&2
    (umask 022 && micromamba create -y -q -p "$releases/$1" --override-channels -c conda-forge \
        "mysql-server=$1" "mysql-client=$1") >&2 || { rm -rf "${releases:?}/$1"; return 1; }
    find_release "$1"
}

# Downloads that version of the package, or else the current one. The system's package lists stay as they are.
download_server() {
    apt-get download -q "mariadb-server=$1" && return 0
    local lists=(-q -o "Dir::State::lists=$PWD/lists" -o "Dir::Cache=$PWD/cache")
    mkdir -p lists/partial cache && apt-get "${lists[@]}" update && apt-get "${lists[@]}" download mariadb-server
}

mariadb_plugins() {
    local version unpacked folder
    for folder in /usr/lib/mysql/plugin /usr/lib64/mariadb/plugin; do
        [ ! -e "$folder/auth_ed25519.so" ] || { echo "$folder"; return 0; }
    done
    version=$(dpkg-query -W -f '${Version}' mariadb-server-core)
    unpacked=$releases/mariadb-${version#*:}
    (umask 022 && mkdir -p "$releases") && [ -O "$releases" ] || return 1
    if [ ! -d "$unpacked" ]; then
        folder=$(mktemp -d "$releases/download.XXXXXX")
        (cd "$folder" && download_server "$version" && dpkg-deb -x ./*.deb files &&
            mv -T files/usr/lib/mysql/plugin "$unpacked") >&2 || true
        rm -rf "$folder"
    fi
    [ -e "$unpacked/auth_ed25519.so" ] && echo "$unpacked"
}

from_template() {
    "$(dirname "$0")/template.sh" mysql "$dir" "$(command -v "$server")" "$@"
}

# Sets `server`, `client` and `options`, and creates the data directory.
initialize() {
    options=(--no-defaults "--datadir=$dir/data" "--tmpdir=$dir" --innodb-flush-log-at-trx-commit=2)
    if [ "$(id -u)" = 0 ]; then
        chown nobody "$dir"
        options+=(--user=nobody)
    fi
    if [ -n "${MYSQL_RELEASE:-}" ]; then
        local prefix
        prefix=$(fetch_release "$MYSQL_RELEASE")
        server=$prefix/bin/mysqld client=$prefix/bin/mysql
        from_template "$server" "${options[@]}" --initialize-insecure "${first_options[@]}"
        options+=(--mysqlx=OFF --performance-schema=OFF --gtid-mode=ON --enforce-gtid-consistency=ON --sync-binlog=0)
    else
        server=mariadbd client=$(command -v mariadb)
        options+=(--innodb-log-file-size=32M)
        from_template mariadb-install-db "${options[@]}" --auth-root-authentication-method=normal --skip-test-db \
            --skip-name-resolve "${first_options[@]}"
        options+=(--log-slave-updates --binlog-format=ROW --skip-name-resolve)
    fi
    options+=(--bind-address=127.0.0.1 "--socket=$dir/socket" "--pid-file=$dir/pid" --secure-file-priv="$dir"
        --log-bin=binlog --relay-log=relay --binlog-row-metadata=FULL --character-set-server=utf8mb4
        --max-connections=500 --max-allowed-packet=256M)
}

# Returns once the server answers, or fails if it ends.
launch() {
    "$server" "${options[@]}" "--port=$port" "--server-id=$port" "$@" >>"$dir/log" 2>&1 </dev/null &
    pid=$!
    until "$client" --no-defaults -uroot "--socket=$dir/socket" -e 'DO 1' >/dev/null 2>&1; do
        kill -0 "$pid" 2>/dev/null || return 1
        sleep 0.1
    done
}

halt() {
    if [ -n "$pid" ] && kill -9 "$pid" 2>/dev/null; then wait "$pid" 2>/dev/null || true; fi
}

hold() {
    dir=$(mktemp -d /tmp/hw-mysql.XXXXXX) pid='' first_options=()
    trap 'halt; rm -rf "$dir"' EXIT
    chmod 755 "$dir"
    local option command tries=8
    # This one is fixed when the data directory is created.
    for option in "$@"; do [[ $option != --lower-case-table-names* ]] || first_options+=("$option"); done
    initialize >"$dir/log" 2>&1 || { cat "$dir/log" >&2; exit 1; }
    until port=$((24000 + RANDOM % 4000)) && launch "$@"; do
        ((--tries)) || { tail -30 "$dir/log" >&2; exit 1; }
    done
    echo "$port $dir $client"
    while read -r command; do
        case $command in
            kill) halt ;;
            start) launch "$@" || { tail -30 "$dir/log" >&2; exit 1; } ;;
        esac
        echo "$command"
    done
}

case ${1:-} in
    hold) hold "${@:2}" ;;
    find) find_release "${2:?a release}" ;;
    fetch) fetch_release "${2:?a release}" ;;
    plugins) mariadb_plugins ;;
    *)
        echo "usage: mysql.sh hold [OPTION...] | find|fetch RELEASE | plugins" >&2
        exit 2
        ;;
esac
