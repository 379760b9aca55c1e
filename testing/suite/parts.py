"""The parts of `make test` and `make test-full`, apart from the Rust test programs."""

import shutil
import sys
from collections.abc import Sequence
from functools import partial

import demos
import servers
from runner import REPOSITORY, Part, Result

TESTING = REPOSITORY / "testing"
PYTHON = sys.executable
# The prefix of the SQL Server demo's scripts, relative to testing/demo.
SQLSERVER = "../sqlserver/sqlserver_"
INTERFACE_CHECKS = ("surface", "python_client", "typescript_client")


def commands(name: str, *steps: Sequence[str], full: bool = False, alone: bool = False) -> Part:
    """Returns a part that runs commands one after another."""

    def work(result: Result) -> None:
        for step in steps:
            result.test(step)

    return Part(name, work, full=full, alone=alone)


def script(path: str, *arguments: str) -> list[str]:
    """Returns the command for a Python script under testing/."""
    return [PYTHON, str(TESTING / path), *arguments]


def unit_tests(folder: str, pattern: str = "test*.py") -> list[str]:
    """Returns the command for the unit tests of a folder under testing/."""
    path = str(TESTING / folder)
    return [PYTHON, "-m", "unittest", "discover", "-v", "-s", path, "-t", path, "-p", pattern]


def remedies(tests: str) -> list[str]:
    """Returns the command for a module or class of testing/remedies."""
    return ["env", f"PYTHONPATH={TESTING / 'remedies'}", PYTHON, "-m", "unittest", "-v", tests]


def documentation(result: Result) -> None:
    """Checks links, error pages and promises. The book is built only where mdBook needs no compiling."""
    has_book = result.run([TESTING / "docs" / "book.sh", "--find"])[0] == 0
    if has_book:
        result.test([TESTING / "docs" / "book.sh"])
    else:
        result.skip("building the book", "mdBook is not installed; it needs micromamba")
    result.test(script("docs/links.py", *([] if has_book else ["--sources"])))
    for step in (script("docs/codes.py"), script("docs/promises.py"), script("docs/invariants.py"), unit_tests("docs")):
        result.test(step)


def browser(result: Result, command: Sequence[str]) -> None:
    """Runs tests that need Chromium, if it is installed."""
    if shutil.which("chromium"):
        result.test(command)
    else:
        result.skip("all tests", "chromium is not installed")


def mysql_demo(result: Result, prefix: str = demos.MYSQL, **env: str) -> None:
    """Runs a demo on MySQL 8.4."""
    if servers.has_mysql(result, "8.4"):
        demos.passes(result, prefix, MYSQL_RELEASE="8.4", **env)


def on_mysql(name: str, release: str, command: Sequence[str]) -> Part:
    """Returns a part of the full tier that runs a command against a release of MySQL."""
    return Part(name, partial(servers.test_on_mysql, release, command, REPOSITORY), full=True)


def on_postgres(name: str, release: str, command: Sequence[str]) -> Part:
    """Returns a part of the full tier that runs a command against a release of PostgreSQL."""
    return Part(name, partial(servers.test_on_postgres, release, command, REPOSITORY), full=True)


# These need no build.
STATIC = [
    commands("format", ["cargo", "fmt", "--all", "--check"]),
    commands("house", script("house/house.py"), unit_tests("house")),
    commands("lint", script("lint/lint.py"), unit_tests("lint")),
    commands("docker-lint", script("lint/docker.py")),
    Part("docs", documentation),
    commands("comparator", unit_tests("demo")),
    commands("replicate-comparator", unit_tests("replicate")),
    commands("debezium-comparator", unit_tests("debezium/compat")),
    commands("remedies/coverage", remedies("test_coverage")),
    commands("console-script", script("console/script_check.py")),
    commands("suite", unit_tests("suite")),
]

BUILT = [
    # Cargo runs one command at a time in a target folder, so these share a part.
    commands(
        "clippy",
        ["cargo", "test", "--workspace", "--locked", "--doc"],
        ["nice", "cargo", "clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"],
    ),
    Part("demo", demos.passes),
    Part("demo-apache", partial(demos.passes, KAFKA="apache-sasl")),
    Part("demo-mysql", partial(demos.passes_and_notices_damage, prefix=demos.MYSQL)),
    Part("demo-oracle", partial(demos.passes_and_notices_damage, prefix="oracle_")),
    Part("replicate/postgres", partial(demos.passes, prefix=demos.REPLICATE)),
    Part("replicate/to-mysql", partial(demos.passes, prefix=demos.REPLICATE, TO="mysql")),
    Part("demo-sqlserver", partial(demos.passes, prefix=SQLSERVER)),
    Part("demo-servicenow", partial(demos.passes_and_notices_damage, prefix="servicenow_")),
    commands("tutorial", script("docs/tutorial.py")),
    commands("released/data", *(script(f"released/{name}.py") for name in ("stored", "resume", "sinks"))),
    commands("released/interfaces", *(script(f"released/{name}.py") for name in INTERFACE_CHECKS)),
    commands("dist", [str(REPOSITORY / "packaging" / "test.sh")]),
    commands("install", unit_tests("packaging", "test_install.py")),
    commands("docker", unit_tests("packaging", "test_docker.py")),
    commands("libraries", script("streams/libraries/check.py")),
    commands("samples", script("streams/libraries/check.py", "samples")),
    Part("browser", partial(browser, command=script("streams/libraries/check.py", "browser"))),
    Part("console", partial(browser, command=script("console/check.py"))),
    commands("asyncapi", script("streams/asyncapi.py")),
    commands("remedies/mysql", remedies("test_mysql.Running")),
    commands("remedies/postgres", remedies("test_postgres.Running")),
    commands("remedies/worker", remedies("test_worker")),
    on_postgres("remedies/sql-sink", "15", remedies("test_sql_sink_errors")),
    commands("sql-sink/postgres", [*unit_tests("sql_sink"), "-k", ".Postgres."]),
    commands("sql-sink/mariadb", [*unit_tests("sql_sink"), "-k", ".MySql."]),
    on_mysql("sql-sink/mysql-8.4", "8.4", [*unit_tests("sql_sink"), "-k", ".MySql."]),
    commands("offset-moves", unit_tests("moves")),
    commands("verify", [*unit_tests("verify"), "-k", "test_verify.", "-k", "postgres_to_mysql", "-k", "own_target"]),
    commands("replicate-command", unit_tests("verify", "test_replicate.py"), full=True),
    on_mysql("verify-mysql-8.4", "8.4", unit_tests("verify", "test_verify.py")),
    commands("oracle-position", script("demo/oracle_position.py")),
    commands("oracle-tools", script("demo/oracle_tools.py")),
    commands("oracle-snapshot", script("demo/oracle_snapshot.py")),
    commands("oracle-recovery", unit_tests("oracle/tests", "test_offsets_and_recovery.py")),
    commands("oracle-takeover", unit_tests("oracle/tests", "test_takeover.py")),
    commands("oracle-debezium", unit_tests("oracle/tests", "test_debezium.py")),
    commands("sqlserver", script("sqlserver/check.py", "--short")),
    commands("servicenow", script("servicenow/check.py")),
    commands("webhooks", script("webhooks/check.py")),
    commands("debezium-short", script("debezium/compat/run.py", "--short")),
    commands("debezium", script("debezium/compat/run.py"), full=True),
    commands("remedies/http-sink", remedies("test_http_sink"), full=True),
    commands("remedies/sqlserver", script("remedies/test_sqlserver.py"), full=True),
    commands("remedies/mysql-setup", remedies("test_mysql.Setup"), full=True),
    commands("remedies/oracle", remedies("test_oracle"), full=True),
    commands("remedies/postgres-server", remedies("test_postgres_server"), full=True),
    # Some of these errors need PostgreSQL 15, and one occurs only before 17.
    on_postgres("remedies/postgres-setup", "15", remedies("test_postgres.Setup")),
    commands("remedies/servicenow", remedies("test_servicenow"), full=True),
    Part("demo-damage", partial(demos.passes_and_notices_damage, prefix=""), full=True),
    Part("nosuppress", demos.fails_without_suppression, full=True),
    Part("demo-exactly-once", partial(demos.passes, DEMO_EXACTLY_ONCE="1"), full=True),
    Part("demo-mysql-8.4", mysql_demo, full=True),
    Part("demo-mysql-exactly-once", partial(demos.passes, prefix=demos.MYSQL, DEMO_EXACTLY_ONCE="1"), full=True),
    Part("replicate/from-mysql", partial(demos.passes, prefix=demos.REPLICATE, FROM="mysql"), full=True),
    Part("replicate/from-oracle", partial(demos.passes, prefix=demos.REPLICATE, FROM="oracle"), full=True),
    Part("replicate/from-8.4", partial(mysql_demo, prefix=demos.REPLICATE, FROM="mysql"), full=True),
    Part("replicate/to-8.4", partial(mysql_demo, prefix=demos.REPLICATE, TO="mysql"), full=True),
    Part("replicate/damage", demos.replication_notices_damage, full=True),
    commands("debezium-jdbc", script("replicate/jdbc_referee.py"), full=True),
    commands("debezium-mysql", script("mysql/referee.py"), full=True),
    commands("sqlserver-long", script("sqlserver/check.py", "--long"), full=True),
    commands("sqlserver-rehearsal", script("sqlserver/check.py", "--rehearse"), full=True),
    commands("debezium-sqlserver", script("sqlserver/sqlserver_referee.py"), full=True),
    Part("demo-sqlserver-damage", partial(demos.passes_and_notices_damage, prefix=SQLSERVER), full=True),
    Part("demo-sqlserver-exactly-once", partial(demos.passes, prefix=SQLSERVER, DEMO_EXACTLY_ONCE="1"), full=True),
    commands("node18", ["env", "HW_NODE=18", *script("streams/libraries/check.py", "-k", "typescript")], full=True),
    commands("patterns", script("streams/patterns.py"), full=True),
    commands("oracle-drivers", script("oracle/drivers.py"), full=True),
    commands("compat", script("compat/compat.py"), full=True),
    commands("connect", unit_tests("connect"), script("connect/connect.py"), full=True),
    commands("takeover", script("connect/takeover.py"), full=True),
    commands("mutants-log", script("mutants_log.py"), full=True),
    commands("streams", script("streams/proofs.py"), full=True, alone=True),
    commands("hostile", script("hostile/hostile.py"), full=True, alone=True),
]

# The longest parts start first, so that no core is idle at the end.
LONGEST = [
    "cargo/oracle/replay",
    "clippy",
    "console",
    "demo-mysql",
    "demo-apache",
    "demo",
    "demo-oracle",
    "cargo/log/model",
    "cargo/postgres",
]
