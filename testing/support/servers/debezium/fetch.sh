#!/usr/bin/env bash
# Resolves Debezium Engine with Maven into target/debezium, once for each state of pom.xml, and
# prints the path of a file that holds the classpath: java -cp "$(cat "$(fetch.sh)")" ...
# `fetch.sh oracle` resolves the parser of its connector for Oracle into target/debezium-oracle.
# JDK 17 and Maven come with `testing/support/install.sh test`.
set -euo pipefail
cd "$(dirname "$0")/../../../.."

pom=testing/support/servers/debezium${1:+/$1}/pom.xml
folder=$PWD/target/debezium${1:+-$1}
if ! cmp -s "$pom" "$folder/pom.xml" || [ ! -s "$folder/classpath" ]; then
    mkdir -p "$folder"
    # Two tests may come here at once.
    exec 9>"$folder/../maven.lock"
    flock 9
    if ! cmp -s "$pom" "$folder/pom.xml" || [ ! -s "$folder/classpath" ]; then
        rm -rf "$folder/lib"
        mvn -B -ntp -q -f "$pom" dependency:copy-dependencies \
            -DoutputDirectory="$folder/lib" -DincludeScope=runtime >&2
        printf '%s' "$folder/lib/*" >"$folder/classpath"
        cp "$pom" "$folder/pom.xml"
    fi
fi
echo "$folder/classpath"
