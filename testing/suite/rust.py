"""Builds the workspace once and turns its test programs into parts."""

import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from testing.suite import servers
from testing.suite.runner import Part, Result
from testing.support.paths import REPOSITORY

# Many tests wait for sockets and timers, so more of them run at once than there are cores.
THREADS = "4"


@dataclass(frozen=True)
class Shard:
    """The tests of a program whose names contain one of `filters`."""

    name: str
    filters: Sequence[str]
    full: bool = False
    # Pure computation on many threads, which would starve the tests that run servers.
    background: bool = False


# A program's other tests form one more part. A test belongs to the first shard that matches it.
SHARDS = {
    "broker": [Shard("apache", ["apache::"], full=True)],
    "highwater": [
        Shard("apache", ["apache::", "workers::", "forwarding::"], full=True),
        Shard("kills", ["crash::", "disk::"]),
    ],
    "kafka": [Shard("apache", ["apache"], full=True)],
    "log": [Shard("model", ["model::"], background=True)],
    "mysql": [Shard("conformance", ["conformance::"])],
    "oracle": [Shard("replay", ["replay::"], background=True)],
    "postgres": [Shard("debezium", ["debezium::"], full=True)],
    "worker": [Shard("apache", ["apache"], full=True)],
}

# The full tier repeats the PostgreSQL connector's tests on these releases.
POSTGRES_RELEASES = ("13", "15", "17", "18")
# The MySQL connector's tests run on MariaDB and on these releases of MySQL. `make test` uses one of them.
MYSQL_RELEASES = ("8.0.33", "8.4", "9.6")
MYSQL_CI_RELEASE = "8.4"


def build(*targets: str) -> list[dict[str, Any]]:
    """Builds targets with the whole workspace's features, and returns Cargo's description of each artifact."""
    command = ["cargo", "build", "--locked", "--workspace", *targets, "--message-format=json-render-diagnostics"]
    output = subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True, check=True).stdout
    messages = [json.loads(line) for line in output.splitlines()]
    return [message for message in messages if message["reason"] == "compiler-artifact"]


def build_tests() -> list[Part]:
    """Builds everything, tells later commands where it is, and returns the parts for the Rust tests."""
    os.environ.setdefault("RUSTC_WRAPPER", str(Path(__file__).with_name("rustc.sh")))
    programs = [artifact for artifact in build("--all-targets") if artifact["executable"]]
    for program in programs:
        if program["target"]["kind"] == ["bin"] and not program["profile"]["test"]:
            os.environ[f"CARGO_BIN_EXE_{program['target']['name']}"] = program["executable"]
    os.environ["HIGHWATER_BUILT"] = str(Path(os.environ["CARGO_BIN_EXE_highwater"]).parent)
    tests = [program for program in programs if program["profile"]["test"]]
    return sorted((part for program in tests for part in parts_of(program)), key=lambda part: part.name)


def demo_needs_no_second_build(result: Result) -> None:
    """Checks that `make demo` uses what the tests built. Must run before any other part uses the binary."""
    rebuilt = [it["target"]["name"] for it in build("--bin", "highwater") if not it["fresh"]]
    remedy = "add the tests' features to testing/support/testkit/Cargo.toml"
    result.check(not rebuilt, f"{rebuilt} were compiled twice; {remedy}")


def parts_of(program: dict[str, Any]) -> Iterator[Part]:
    """Yields `cargo/CRATE` for integration tests, `cargo/CRATE/SHARD`, or `cargo/CRATE/lib` for unit tests."""
    folder = Path(program["manifest_path"]).parent
    kind = program["target"]["kind"][0]
    command = [program["executable"], "--test-threads", THREADS]
    name = f"cargo/{folder.name}" + ("" if kind == "test" else f"/{kind}")
    for shard in SHARDS.get(folder.name, []) if kind == "test" else []:
        priority = ["nice"] if shard.background else []
        work = partial(Result.test, command=[*priority, *command, *shard.filters], cwd=folder)
        yield Part(f"{name}/{shard.name}", work, full=shard.full)
        command += [f"--skip={pattern}" for pattern in shard.filters]
    # These tests need MySQL, and the parts for its releases run them.
    command += ["--skip=mysql_only::", "--skip=gtid_mode::"] if name == "cargo/mysql" else []
    if kind == "test" or has_tests(program["executable"]):
        yield Part(name, partial(Result.test, command=command, cwd=folder))
    for release in POSTGRES_RELEASES if name == "cargo/postgres" else ():
        yield Part(f"{name}/{release}", partial(servers.test_on_postgres, release, command, folder), full=True)
    for release in MYSQL_RELEASES if name == "cargo/mysql" else ():
        on_mysql = [program["executable"], "--test-threads", THREADS, "--skip=mariadb_only::"]
        work = partial(servers.test_on_mysql, release, on_mysql, folder)
        yield Part(f"{name}/{release}", work, full=release != MYSQL_CI_RELEASE)


def has_tests(executable: str) -> bool:
    """Returns whether a program contains any test."""
    return ": test" in subprocess.run([executable, "--list"], capture_output=True, text=True, check=True).stdout
