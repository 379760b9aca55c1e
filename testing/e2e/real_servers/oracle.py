"""`make test-oracle-docker`: prepares Oracle Free as the manual says, and runs the demo and the tests."""

import os
import re
import sys
from importlib import import_module
from importlib.util import find_spec
from typing import Any
from urllib.parse import quote

from testing.e2e.real_servers import demo, manual
from testing.e2e.real_servers.container import Container, new_password
from testing.e2e.real_servers.failure_report import FailureReport
from testing.support import packages
from testing.support.server import build
from testing.support.waiting import wait_until

USER = "c##cdc"
SERVICE = "FREE"
PDB = "FREEPDB1"
SCRIPT = "/tmp/setup.sql"
# FORCE LOGGING or supplemental logging is already enabled.
HARMLESS = {"ORA-12920", "ORA-32588"}


def sqlplus(container: Container, script: str, answer: str = "") -> None:
    """Runs a script from a file as SYSDBA, and answers its prompt. SQL*Plus exits with 0 after an error."""
    container.run("tee", SCRIPT, stdin=f"{script}\nEXIT\n")
    output = container.run("sqlplus", "-S", "-L", "/ as sysdba", f"@{SCRIPT}", stdin=f"{answer}\n")
    if set(re.findall(r"\b(?:ORA|SP2)-\d+", output)) - HARMLESS:
        raise RuntimeError(output)


def prepare(container: Container, password: str) -> None:
    """Runs the script that the manual's command prints, the restart in its comment, and the grants for the tests."""
    [arguments] = re.findall(r"highwater (.*) >", manual.block("sources/oracle.md", "setup-sql"))
    script = packages.run(build(), *arguments.replace("PDB1", PDB).split())
    [restart] = re.findall(r"SHUTDOWN IMMEDIATE;.*", script)
    archiving = [
        "ALTER SYSTEM SET LOG_ARCHIVE_DEST_1 = 'LOCATION=/opt/oracle/oradata' SCOPE = SPFILE;",
        restart.replace("; ", ";\n"),
        "ALTER PLUGGABLE DATABASE ALL OPEN;",
        "ALTER SYSTEM REGISTER;",
    ]

    sqlplus(container, "\n".join(archiving))
    sqlplus(container, script, password)
    sqlplus(container, manual.block("operations/test-real-servers.md", "GRANT CREATE TABLE"))


def play_demo(address: str, password: str, report: FailureReport) -> None:
    """Runs the demo in the user's own schema."""
    driver = import_module("oracledb")
    # The listener learns of the restarted instance a little later.
    with driver.connect(user=USER, password=password, dsn=address, retry_count=30, retry_delay=2) as connection:
        connection.autocommit = True
        report.version(connection.version)
        cursor = connection.cursor()

        def sql(statement: str) -> list[tuple[Any, ...]]:
            cursor.execute(statement)
            return list(cursor) if cursor.description else []

        sql(f"ALTER SESSION SET CONTAINER = {PDB}")
        sql(f"CREATE TABLE orders ({demo.COLUMNS})")
        sql("ALTER TABLE orders ADD SUPPLEMENTAL LOG DATA (ALL) COLUMNS")
        try:
            demo.play(f"oracle://{quote(USER)}:{password}@{address}?pdb={PDB}", USER, sql)
        finally:
            sql("DROP TABLE orders PURGE")


def check(container: Container, report: FailureReport) -> None:
    """Runs every step on a new server."""
    address = f"127.0.0.1:{container.start(1521)}/{SERVICE}"
    # The health check can pass before the image's first-start work has ended, which a restart would break.
    wait_until("the image is ready", lambda: "READY TO USE" in container.compose("logs"), demo.TIMEOUT, every=2)

    password = new_password()
    with report.step("the manual's setup script"):
        prepare(container, password)
    if report.failed:
        return

    with report.step("the demo"):
        play_demo(address, password, report)

    login = {"URL": address, "ORACLE_USER": USER, "HW_ORACLE_PASSWORD": password, "PDB": PDB}
    report.command("the tests", [sys.executable, "-m", "testing.e2e.oracle.real_server"], login)


def main() -> int:
    """Starts the container, checks it and removes it."""
    if not find_spec("oracledb"):
        python = packages.python_with(["oracledb==26.2.0"])
        os.execv(python, [python, *sys.orig_argv[1:]])

    report = FailureReport("oracle")
    with report.step("the container"), Container("oracle") as container:
        check(container, report)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
