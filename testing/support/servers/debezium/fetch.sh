#!/usr/bin/env bash
# Resolves Debezium Engine with Maven into target/debezium, once for each state of pom.xml, and
# prints the path of a file that holds the classpath: java -cp "$(cat "$(fetch.sh)")" ...
# `fetch.sh oracle` resolves the parser of its connector for Oracle into target/debezium-oracle.
# `testing/support/install.sh test` checks for Java and Maven.
set -euo pipefail
cd "$(dirname "$0")/../../../.."

pom=testing/support/servers/debezium${1:+/$1}/pom.xml
mkdir -p "target/debezium${1:+-$1}"
# Clones can share `target` through a link, so the classpath must not lead through one clone.
folder=$(realpath "target/debezium${1:+-$1}")

is_current() {
    cmp -s "$pom" "$folder/pom.xml" && [ "$(cat "$folder/classpath" 2>/dev/null)" = "$folder/lib/*" ]
}

if ! is_current; then
    # Two tests may come here at once.
    exec 9>"$folder/../maven.lock"
    flock 9
    if ! cmp -s "$pom" "$folder/pom.xml"; then
        rm -rf "$folder/lib"
        mvn -B -ntp -q -f "$pom" dependency:copy-dependencies \
            -DoutputDirectory="$folder/lib" -DincludeScope=runtime >&2
        cp "$pom" "$folder/pom.xml"
    fi
    is_current || printf '%s' "$folder/lib/*" >"$folder/classpath"
fi
echo "$folder/classpath"
