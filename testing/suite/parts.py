"""The parts of `make test` and `make test-full`, apart from the Rust test programs."""

import shutil
import sys
from collections.abc import Sequence
from functools import partial

from testing.suite import demos, servers
from testing.suite.runner import Part, Result
from testing.support.paths import REPOSITORY

TESTING = REPOSITORY / "testing"
PYTHON = sys.executable
# The prefix of the SQL Server demo's scripts, relative to testing/demos.
SQLSERVER = "sqlserver/sqlserver_"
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
    modules = [f"testing.{folder.replace('/', '.')}.{path.stem}" for path in sorted((TESTING / folder).glob(pattern))]
    return [PYTHON, "-m", "unittest", "-v", *modules]


def remedies(tests: str) -> list[str]:
    """Returns the command for a module or class of testing/e2e/remedies."""
    return [PYTHON, "-m", "unittest", "-v", f"testing.e2e.remedies.{tests}"]


def documentation(result: Result) -> None:
    """Checks links, error pages and promises. The book is built only where mdBook needs no compiling."""
    has_book = result.run([TESTING / "lint/docs" / "book.sh", "--find"])[0] == 0
    if has_book:
        result.test([TESTING / "lint/docs" / "book.sh"])
    else:
        result.skip("building the book", "mdBook is not installed; it needs micromamba")
    result.test(script("lint/docs/links.py", *([] if has_book else ["--sources"])))
    for name in ("codes", "promises", "invariants"):
        result.test(script(f"lint/docs/{name}.py"))
    result.test(unit_tests("lint/docs"))
    result.test(unit_tests("e2e/tutorial"))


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
    commands("house", script("lint/house/house.py"), unit_tests("lint/house")),
    commands("lint", script("lint/lint.py"), unit_tests("lint")),
    commands("docker-lint", script("lint/docker.py")),
    Part("docs", documentation),
    commands("comparator", unit_tests("demos")),
    commands("replicate-comparator", unit_tests("demos/replicate")),
    commands("debezium-comparator", unit_tests("peers/debezium")),
    commands("remedies/coverage", remedies("test_coverage")),
    commands("console-script", script("e2e/console/script_check.py")),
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
    Part("demo-oracle", partial(demos.passes_and_notices_damage, prefix="oracle/oracle_")),
    Part("replicate/postgres", partial(demos.passes, prefix=demos.REPLICATE)),
    Part("replicate/to-mysql", partial(demos.passes, prefix=demos.REPLICATE, TO="mysql")),
    Part("demo-sqlserver", partial(demos.passes, prefix=SQLSERVER)),
    Part("demo-servicenow", partial(demos.passes_and_notices_damage, prefix="servicenow/servicenow_")),
    commands("tutorial", script("e2e/tutorial/tutorial.py")),
    commands("released/data", *(script(f"released/{name}.py") for name in ("stored", "resume", "sinks"))),
    commands("released/interfaces", *(script(f"released/{name}.py") for name in INTERFACE_CHECKS)),
    commands("dist", [str(REPOSITORY / "packaging" / "test.sh")]),
    commands("install", unit_tests("e2e/packaging", "test_install.py")),
    commands("docker", unit_tests("e2e/packaging", "test_docker.py")),
    commands("libraries", script("e2e/libraries/check.py")),
    commands("samples", script("e2e/libraries/check.py", "samples")),
    Part("browser", partial(browser, command=script("e2e/libraries/check.py", "browser"))),
    Part("console", partial(browser, command=script("e2e/console/check.py"))),
    commands("asyncapi", script("e2e/streams/asyncapi.py")),
    commands("remedies/mysql", remedies("test_mysql.Running")),
    commands("remedies/postgres", remedies("test_postgres.Running")),
    commands("remedies/worker", remedies("test_worker")),
    on_postgres("remedies/sql-sink", "15", remedies("test_sql_sink_errors")),
    commands("sql-sink/postgres", [*unit_tests("e2e/sql_sink"), "-k", ".Postgres."]),
    commands("sql-sink/mariadb", [*unit_tests("e2e/sql_sink"), "-k", ".MySql."]),
    on_mysql("sql-sink/mysql-8.4", "8.4", [*unit_tests("e2e/sql_sink"), "-k", ".MySql."]),
    commands("offset-moves", unit_tests("e2e/moves")),
    commands("verify", [*unit_tests("e2e/verify"), "-ktest_verify.", "-kpostgres_to_mysql", "-kown_target"]),
    commands("replicate-command", unit_tests("e2e/verify", "test_replicate.py"), full=True),
    on_mysql("verify-mysql-8.4", "8.4", unit_tests("e2e/verify", "test_verify.py")),
    commands("oracle-position", script("e2e/oracle/oracle_position.py")),
    commands("oracle-tools", script("e2e/oracle/oracle_tools.py")),
    commands("oracle-snapshot", script("e2e/oracle/oracle_snapshot.py")),
    commands("oracle-recovery", unit_tests("e2e/oracle/tests", "test_offsets_and_recovery.py")),
    commands("oracle-takeover", unit_tests("e2e/oracle/tests", "test_takeover.py")),
    commands("oracle-debezium", unit_tests("e2e/oracle/tests", "test_debezium.py")),
    commands("sqlserver", script("e2e/sqlserver/check.py", "--short")),
    commands("servicenow", script("e2e/servicenow/check.py")),
    commands("webhooks", script("e2e/webhooks/check.py")),
    commands("debezium-short", script("peers/debezium/run.py", "--short")),
    commands("debezium", script("peers/debezium/run.py"), full=True),
    commands("remedies/http-sink", remedies("test_http_sink"), full=True),
    commands("remedies/sqlserver", script("e2e/remedies/test_sqlserver.py"), full=True),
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
    commands("debezium-jdbc", script("peers/debezium/jdbc/jdbc_referee.py"), full=True),
    commands("debezium-mysql", script("peers/debezium/mysql/referee.py"), full=True),
    commands("sqlserver-long", script("e2e/sqlserver/check.py", "--long"), full=True),
    commands("sqlserver-rehearsal", script("e2e/sqlserver/check.py", "--rehearse"), full=True),
    commands("debezium-sqlserver", script("peers/debezium/sqlserver/sqlserver_referee.py"), full=True),
    Part("demo-sqlserver-damage", partial(demos.passes_and_notices_damage, prefix=SQLSERVER), full=True),
    Part("demo-sqlserver-exactly-once", partial(demos.passes, prefix=SQLSERVER, DEMO_EXACTLY_ONCE="1"), full=True),
    commands("node18", ["env", "HW_NODE=18", *script("e2e/libraries/check.py", "-k", "typescript")], full=True),
    commands("patterns", script("e2e/streams/patterns.py"), full=True),
    commands("oracle-drivers", script("peers/oracle_drivers/drivers.py"), full=True),
    commands("compat", script("peers/kafka_clients/compat.py"), full=True),
    commands("connect", unit_tests("peers/connect"), script("peers/connect/connect.py"), full=True),
    commands("takeover", script("peers/connect/takeover.py"), full=True),
    commands("mutants-log", script("stress/mutants_log.py"), full=True),
    commands("streams", script("e2e/streams/proofs.py"), full=True, alone=True),
    commands("hostile", script("stress/hostile/hostile.py"), full=True, alone=True),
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
