#!/usr/bin/env bash
# Creates a server's data folder from a cached template, which is much cheaper than initialising it.
#
#   template.sh postgres|mysql DIR SERVER COMMAND...
#
# COMMAND initialises DIR/data for the program SERVER, and may read DIR/password. It runs only if no template
# matches. Each copy has its own system identifier or server_uuid, because Highwater recognises servers by them.
set -euo pipefail

engine=${1:?postgres or mysql}
dir=${2:?a folder}
server=${3:?a program}
shift 3

templates=${HW_TEMPLATES:-/var/tmp/highwater-templates-$EUID}

# Prints everything that determines the content of the data folder.
inputs() {
    printf '%s\n' "${@//"$dir"/DIR}" "$HOSTNAME" "${TZ:-}" "${LOCPATH:-}"
    stat -c '%u %g' "$dir"

    # An installation changes a file's ctime. initdb also stores the time zone, and the collations of libc and ICU.
    stat -L -c '%n %s %z' "$server" /etc/localtime /etc/ld.so.cache /usr/lib/locale/* 2>/dev/null || true
    cat "$0" "$dir/password" 2>/dev/null || true
}

# A template is one file, so it is never incomplete, and it can be deleted while it is read.
store() {
    find "$templates" -name '*.tar*' -mtime +0 -delete &&
        tar -C "$dir" -cSf "$template.$$" data &&
        sync "$template.$$" &&
        mv "$template.$$" "$template"
}

# write_integer FILE OFFSET SIZE VALUE overwrites a little-endian integer.
write_integer() {
    local escapes='' at
    for ((at = 0; at < $3; at++)); do
        printf -v escapes '%s\\x%02x' "$escapes" $(($4 >> 8 * at & 255))
    done
    printf '%b' "$escapes" | dd of="$1" bs=1 seek="$2" conv=notrunc status=none
}

# PostgreSQL has no command for this. See ControlFileData and XLogLongPageHeaderData in its source.
renew_system_identifier() {
    local control=$dir/data/global/pg_control
    local now=${EPOCHREALTIME//[!0-9]/}
    # initdb uses the same formula.
    local identifier=$((now / 1000000 << 32 | now % 1000000 << 12 | $$ & 0xfff))
    local segment word bit

    for segment in "$dir"/data/pg_wal/0*; do
        write_integer "$segment" 24 8 "$identifier"
    done
    write_integer "$control" 0 8 "$identifier"

    # The offset of the CRC-32C depends on the release, but only zeros follow it.
    local crc=0xffffffff
    local offset=0
    local checksum checksum_offset
    for word in $(od -An -v -tu4 -N512 "$control"); do
        if ((word)); then
            checksum=$((crc ^ 0xffffffff))
            checksum_offset=$offset
        fi

        crc=$((crc ^ word))
        for ((bit = 0; bit < 32; bit++)); do
            crc=$((crc >> 1 ^ (crc & 1) * 0x82f63b78))
        done
        offset=$((offset + 4))
    done
    write_integer "$control" "$checksum_offset" 4 "$checksum"
}

mkdir -m 700 "$templates" 2>/dev/null || true
if [ -L "$templates" ] || [ ! -O "$templates" ] || [ ! -w "$templates" ] || [ -e "$dir/data" ]; then
    exec "$@"
fi

key=$(inputs "$@" | sha256sum)
template=$templates/$engine-${key:0:32}.tar

# Servers that start together wait for the first one's template.
exec 3>"$template.lock"
flock 3
if ! { exec 4<"$template"; } 2>/dev/null; then
    "$@" 3>&-
    store || rm -f "$template.$$"
    exit 0
fi
exec 3>&-

tar -C "$dir" -xpmf - <&4
case $engine in
    postgres) renew_system_identifier ;;
    # MySQL generates a new server_uuid without this file. MariaDB's identity is its --server-id.
    mysql) rm -f "$dir/data/auto.cnf" ;;
esac
