#!/usr/bin/env bash
# Makes target/dist/highwater-VERSION-ARCH-linux.tar.gz with its checksum beside it. ARCH is this machine's: x86_64 or
# aarch64. NO_BUILD=1 packs the release binary that is there.
#
# `HIGHWATER_BUILT=FOLDER dist.sh [OUTPUT_FOLDER]` packs FOLDER/highwater instead, with the fastest compression,
# by default into FOLDER/dist. The tests check the packaging this way, without touching a release in target/dist.
#
# The binary is linked with everything but glibc and the compiler's own libgcc_s, which every
# distribution with glibc has. A static glibc could not resolve names by the system's rules.
set -euo pipefail
built=${HIGHWATER_BUILT:+$(realpath "$HIGHWATER_BUILT")}
output=${1:+$(realpath -m "$1")}
cd "$(dirname "$0")/.."

version=$(packaging/version.sh)
arch=$(uname -m)
name=highwater-$version-$arch-linux
target=${CARGO_TARGET_DIR:-target}
dist=${output:-target/dist}
binary=$target/release/highwater
allowed='linux-vdso|ld-linux-|libc\.so|libm\.so|libgcc_s\.so'
compress=(gzip -9n)

if [ -n "$built" ]; then
    dist=${output:-$built/dist}
    binary=$built/highwater
    compress=(gzip -1n)
elif [ -z "${NO_BUILD:-}" ]; then
    HIGHWATER_COMMIT=$(git rev-parse --short HEAD 2>/dev/null || echo unknown) \
        cargo build --release --locked -p highwater
fi

strangers=$(ldd "$binary" | grep -vE "$allowed" || true)
if [ -n "$strangers" ]; then
    echo "the binary asks for more than glibc: $strangers" >&2
    exit 1
fi
glibc=$(grep -aoE 'GLIBC_2\.[0-9]+' "$binary" | sort -Vu | tail -1)

rm -rf "$dist/$name"
mkdir -p "$dist/$name"
install -D -m 755 "$binary" "$dist/$name/bin/highwater"
install -D -m 644 packaging/highwater.service "$dist/$name/lib/systemd/system/highwater.service"
install -D -m 644 packaging/highwater.toml "$dist/$name/etc/highwater.toml"
install -D -m 644 packaging/grafana/highwater.json "$dist/$name/share/highwater/grafana/highwater.json"
install -D -m 644 packaging/prometheus/alerts.yaml "$dist/$name/share/highwater/prometheus/alerts.yaml"
install -m 644 LICENSE README.md CHANGELOG.md "$dist/$name/"

completions() { # shell, file
    mkdir -p "$(dirname "$dist/$name/$2")"
    "$binary" completions "$1" >"$dist/$name/$2"
}
completions bash share/bash-completion/completions/highwater
completions zsh share/zsh/site-functions/_highwater
completions fish share/fish/vendor_completions.d/highwater.fish

# The same sources give the same archive: names in order, one time, no user.
when=$(git log -1 --format=%ct 2>/dev/null || echo 0)
tar --sort=name --mtime="@$when" --owner=0 --group=0 --numeric-owner -C "$dist" -cf - "$name" |
    "${compress[@]}" >"$dist/$name.tar.gz"
(cd "$dist" && sha256sum "$name.tar.gz" >"$name.tar.gz.sha256")
rm -rf "${dist:?}/$name"
echo "$dist/$name.tar.gz, for Linux on $arch with glibc ${glibc#GLIBC_} or later"
