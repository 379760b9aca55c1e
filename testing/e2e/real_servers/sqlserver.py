"""`make test-sqlserver-docker`: prepares SQL Server as the manual says, and runs the demo and the tests."""

import os
import sys
from functools import partial

from testing.e2e.real_servers import demo, manual
from testing.e2e.real_servers.container import Container, new_password
from testing.e2e.real_servers.failure_report import FailureReport
from testing.support.sqlserver_database import Address, Session, StatementError, restart_with_packages
from testing.support.waiting import wait_until

# The container's certificate is self-signed.
TRUST = "trustServerCertificate=true"
AGENT_IS_STARTING = "14258"


def attempt(session: Session, statement: str) -> bool:
    """Runs a statement. Returns false if it needs the Agent, which starts after the first logins."""
    try:
        session.run(statement)
    except StatementError as error:
        if AGENT_IS_STARTING not in str(error):
            raise
        return False
    return True


def prepare(admin: Address) -> str:
    """Creates the manual's database, and runs its script. Returns the URL of the login that the script creates."""
    session = admin.session()
    for statement in "CREATE DATABASE Shop", "USE Shop", f"CREATE TABLE orders ({demo.COLUMNS})", "USE master":
        session.run(statement)

    password = new_password()
    script = manual.block("sources/sqlserver.md", "CREATE LOGIN").replace("choose one", password)
    for statement in script.splitlines():
        wait_until("SQL Server Agent runs", partial(attempt, session, statement), demo.TIMEOUT, every=2)
    session.close()
    return f"sqlserver://highwater:{password}@{admin.host}:{admin.port}/Shop?{TRUST}"


def check(admin: Address, report: FailureReport) -> None:
    """Runs every step on a new server."""
    report.version(admin.session().value("SELECT CAST(SERVERPROPERTY('ProductVersion') AS nvarchar(40))"))
    with report.step("the manual's setup script"):
        url = prepare(admin)
    if report.failed:
        return

    with report.step("the demo"):
        demo.play(url, "dbo", admin.session("Shop").run)

    url = f"sqlserver://{admin.user}@{admin.host}:{admin.port}?{TRUST}"
    tests = [sys.executable, "-m", "testing.e2e.sqlserver.check", "--server"]
    report.command("the tests", tests, {"URL": url, "HW_SQLSERVER_PASSWORD": admin.password})


def main() -> int:
    """Starts the container, checks it and removes it."""
    if os.environ.get("ACCEPT_EULA") != "Y":
        sys.exit("To accept Microsoft's licence for the Developer edition: make test-sqlserver-docker ACCEPT_EULA=Y")
    restart_with_packages()

    report = FailureReport("sqlserver")
    with report.step("the container"), Container("sqlserver") as container:
        check(Address(container.start(1433), user="sa", password=container.password), report)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
