#!/usr/bin/env bash
# Installs what the demo and the tests need and this machine lacks: by apt-get where that is allowed
# (as root, or with sudo that asks for no password), else it says what to install and ends with 1.
# `install.sh test` also asks for what tests and benches need, `install.sh test compat` for what all of
# other people's clients need besides. `install.sh mysql` asks for MariaDB instead of PostgreSQL.
# `install.sh pgloader` also asks for that peer of `make bench-replicate`.
# `install.sh servers` asks for what `make test` needs, `lint` for the linters, and `rust` for the compilers alone.
set -euo pipefail
cd "$(dirname "$0")/../.."

toolchain=$(sed -n 's/^channel = "\(.*\)"$/\1/p' rust-toolchain.toml)
postgres_least=13
missing=()
purpose=${1:-demo}

is_for() { [[ " $* " == *" $purpose "* ]]; }

have() { command -v "$1" >/dev/null 2>&1; }

want() { # program package: asks for the package when the program is missing
    have "$1" || missing+=("$2")
}

# Debian's and Ubuntu's own versions of these programs are too old, so they are only checked.
require() { # name, least version, command that prints the version
    local found
    found=$("${@:3}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | head -n 1) || true
    printf '%s\n' "$2" "${found:-0}" | sort --version-sort --check=quiet && return 0
    echo "Missing: $1 $2 or later as $3${found:+, which is now $found}. Install it, and put it first on PATH." >&2
    exit 1
}

have_postgres() {
    local server version
    for server in $(command -v postgres || true) /usr/lib/postgresql/*/bin/postgres /usr/pgsql-*/bin/postgres; do
        version=$("$server" --version 2>/dev/null | sed -n 's/.*) \([0-9]*\).*/\1/p') || continue
        [ "${version:-0}" -ge $postgres_least ] && return 0
    done
    return 1
}

have_rust() { cargo --version 2>/dev/null | grep -qF "cargo $toolchain"; }

require Python "$(cat .python-version)" python3 --version
if is_for test servers lint && ! python3 -c 'import ensurepip, venv' 2>/dev/null; then
    # Other people's clients and the linters run in virtual environments.
    echo "Missing: the modules venv and ensurepip of python3. Install its venv package." >&2
    exit 1
fi
if is_for test servers; then
    # The power-loss library is written in C23.
    require GCC 16 cc -dumpversion
fi
if is_for test; then
    # Debezium Engine is what tests and benches compare with (testing/support/servers/debezium), and Apache Kafka what
    # they compare with and run on (testing/support/servers/kafka), with certificates of its own.
    require Java 25 javac --version
    require Maven 3.10 mvn --batch-mode --version
fi
if [ "${2:-}" = compat ] || is_for lint; then
    # For the TypeScript client, and for kafkajs, which `make compat` runs.
    require Node.js 26 node --version
fi

# The packages, by their names on Debian and Ubuntu. Some of the libraries are C (zstd, ring).
want cc build-essential
want make build-essential
if ! is_for rust lint; then
    want kcat kcat
    want curl curl
    want pgrep procps
fi
if is_for test lint; then
    # librdkafka, which the broker is tried with, is built from source; its configure script asks for these.
    want c++ build-essential
    want pkg-config pkg-config
fi
if is_for test servers; then
    want openssl openssl
    PATH=$PATH:/usr/sbin want pgbouncer pgbouncer
    want redis-server redis-server
    # A test of PostgreSQL's money type compiles a locale.
    [ -e /usr/share/i18n/locales/ja_JP ] || missing+=(locales)
fi
if [ "${2:-}" = compat ] || is_for lint; then
    want shellcheck shellcheck
fi
if is_for pgloader; then
    want pgloader pgloader
fi
is_for mysql rust lint || have_postgres || missing+=(postgresql)

want_mariadb() { # program, MySQL's name for it, package
    local PATH=$PATH:/usr/sbin
    have "$1" && return 0
    # apt-get would remove MySQL's package, because the two conflict.
    if have dpkg-query && dpkg-query --search "/usr/*bin/$2" >&2 2>/dev/null; then
        echo "Missing: $3. It was not installed, because it would replace the package above." >&2
        echo "Install it yourself, or put MariaDB's programs on PATH. For the demo, you can set MYSQL_RELEASE=8.4 instead." >&2
        exit 1
    fi
    missing+=("$3")
}

if is_for test servers || { [ "${1:-}" = mysql ] && [ -z "${MYSQL_RELEASE:-}" ]; }; then
    want_mariadb mariadbd mysqld mariadb-server-core
    want_mariadb mariadb mysql mariadb-client-core
fi

quietly() { # shows a command's output only when it fails
    local output
    output=$("$@" 2>&1) || { echo "$output" >&2; return 1; }
}

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi
}

offered() { apt-cache policy "$1" | grep -q 'Candidate: [^(]'; }

may_install() {
    have apt-get && { [ "$(id -u)" = 0 ] || sudo -n true 2>/dev/null; }
}

say_what_to_install() {
    echo "Missing: $*" >&2
    echo "Install them with the system's package manager; on Debian and Ubuntu:" >&2
    echo "  sudo apt-get update && sudo apt-get install $*" >&2
    have_rust || say_how_to_get_rust
    exit 1
}

say_how_to_get_rust() {
    echo "Missing: Rust $toolchain with rustfmt and clippy. Install rustup (https://rustup.rs), then:" >&2
    echo "  rustup toolchain install $toolchain --profile minimal --component rustfmt,clippy" >&2
    exit 1
}

install_packages() {
    local install=(as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends)
    echo "Installing $* ..."
    quietly as_root apt-get update
    # The demo runs a server of its own: no cluster is to be made and started by the package.
    local hint=/etc/postgresql-common/createcluster.d/highwater-demo.conf
    if [[ " $* " == *" postgresql "* ]]; then
        quietly "${install[@]}" postgresql-common
        as_root mkdir -p "${hint%/*}"
        echo "create_main_cluster = false" | as_root tee "$hint" >/dev/null
    fi
    local outcome=0
    quietly "${install[@]}" "$@" || outcome=$?
    [ ! -e "$hint" ] || as_root rm -f "$hint"
    # The tests start their own servers, so the packages' services are not needed.
    local service
    for service in pgbouncer redis-server; do
        if [[ " $* " == *" $service "* ]] && have systemctl; then
            as_root systemctl disable --now "$service" >/dev/null 2>&1 || true
        fi
    done
    return $outcome
}

if [ ${#missing[@]} -gt 0 ]; then
    mapfile -t missing < <(printf '%s\n' "${missing[@]}" | sort -u)
    may_install || say_what_to_install "${missing[@]}"
    install_packages "${missing[@]}"
fi

# The browser tests are left out without Chromium. Ubuntu has it only as a snap.
if [ "${1:-}" = test ] && ! have chromium && ! grep -qs '^ID=ubuntu' /etc/os-release && may_install; then
    install_packages chromium || echo "Chromium could not be installed, so the browser tests will be left out." >&2
    # It takes less CPU time than the full browser, which the tests use without it.
    install_packages chromium-headless-shell || true
fi

# The tests that move PostGIS are left out without it. They use the newest PostgreSQL of the system.
if [ "${1:-}" = test ] && [ -d /usr/lib/postgresql ] && may_install; then
    release=$(find /usr/lib/postgresql -path '*/bin/postgres' | cut -d/ -f5 | sort -n | tail -n 1)
    [ -e "/usr/share/postgresql/$release/extension/postgis.control" ] ||
        install_packages "postgresql-$release-postgis-3" "postgresql-$release-postgis-3-scripts" ||
        echo "PostGIS could not be installed, so its tests will be left out." >&2
fi

if ! have_rust; then
    # Debian has rustup from 13 on, Ubuntu from 24.04 on.
    if ! have rustup && may_install && offered rustup; then
        install_packages rustup
    fi
    have rustup || say_how_to_get_rust
    echo "Installing Rust $toolchain ..."
    rustup toolchain install "$toolchain" --profile minimal --component rustfmt,clippy ||
        say_how_to_get_rust
fi
