"""The simulated SQL Server or a real one, and sessions on it through pymssql."""

import os
import subprocess
import sys
from dataclasses import dataclass
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from testing.simulators.sqlserver.tds_double.server import ADMIN, ADMIN_PASSWORD
from testing.support import processes
from testing.support.packages import python_with

PACKAGES = {"pymssql": "pymssql==2.6.1", "confluent_kafka": "confluent-kafka==2.16.2"}
CAPTURE, CAPTURE_PASSWORD = "highwater", "Capture-password-1"


def restart_with_packages() -> None:
    """Runs this script again in a virtual environment, unless the packages are already available."""
    if not all(map(find_spec, PACKAGES)):
        interpreter = python_with(list(PACKAGES.values()))
        os.execv(interpreter, [interpreter, *sys.argv])


def quoted(name: str) -> str:
    """Returns a delimited identifier."""
    return f"[{name.replace(']', ']]')}]"


def text(value: str) -> str:
    """Returns a Unicode literal."""
    return "N'" + value.replace("'", "''") + "'"


class StatementError(RuntimeError):
    """An error that the server reported."""

    def __init__(self, number: int, message: str) -> None:
        super().__init__(f"error {number}: {message}")
        self.number = number


class Session:
    """One connection that commits each statement."""

    def __init__(self, address: Address, database: str) -> None:
        self.driver = import_module("pymssql")
        login = {"user": address.user, "password": address.password, "database": database}
        self.connection = self.driver.connect(address.host, port=str(address.port), autocommit=True, **login)

    def run(self, sql: str) -> list[tuple[Any, ...]]:
        """Runs a batch, and returns the rows of all its results."""
        cursor = self.connection.cursor()
        rows: list[tuple[Any, ...]] = []
        try:
            cursor.execute(sql)
            while True:
                rows += cursor.fetchall() if cursor.description else []
                if not cursor.nextset():
                    return rows
        except self.driver.Error as error:
            number, message = error.args if len(error.args) == 2 else (0, error.args)
            raise StatementError(number, f"{message!s:.2000} in {sql[:300]}") from None

    def value(self, sql: str) -> Any:
        """Returns the first value of a query."""
        return self.run(sql)[0][0]

    def enable(self, table: str, instance: str = "", role: str = "", schema: str = "dbo", columns: str = "") -> None:
        """Creates a capture instance, by default with all columns."""
        instance = instance or f"{schema}_{table}"
        self.run(f"""EXEC sys.sp_cdc_enable_table @source_schema = {text(schema)}, @source_name = {text(table)},
            @role_name = {text(role) if role else "NULL"}, @capture_instance = {text(instance)},
            @captured_column_list = {text(columns) if columns else "NULL"}""")

    def switch(self, **switches: object) -> None:
        """Sets switches of the double."""
        self.run("".join(f"EXEC sim.switch '{name}', '{value}';" for name, value in switches.items()))

    def close(self) -> None:
        """Closes the connection."""
        self.connection.close()


@dataclass(frozen=True)
class Address:
    """A server and a login."""

    port: int
    host: str = "127.0.0.1"
    user: str = ADMIN
    password: str = ADMIN_PASSWORD

    @staticmethod
    def parse(url: str) -> Address:
        """Reads sqlserver://user:password@host:port. HW_SQLSERVER_PASSWORD can replace the password."""
        parts = urlsplit(url)
        password = unquote(parts.password or "") or os.environ.get("HW_SQLSERVER_PASSWORD")
        if parts.scheme != "sqlserver" or not (parts.hostname and parts.username and password):
            sys.exit("Usage: HW_SQLSERVER_PASSWORD=... make test-sqlserver-server URL=sqlserver://user@host:port")
        return Address(parts.port or 1433, parts.hostname, unquote(parts.username), password)

    def session(self, database: str = "master") -> Session:
        """Opens a session."""
        return Session(self, database)

    def create_database(self, name: str, reader: str = CAPTURE) -> Session:
        """Creates a database with CDC, in which a login has the documented grants. Returns a session in it."""
        session = self.session()
        session.run(f"CREATE DATABASE {quoted(name)}")
        session.run(f"USE {quoted(name)}")
        session.run(f"""EXEC sys.sp_cdc_enable_db; CREATE USER {reader} FOR LOGIN {reader};
            GRANT SELECT ON SCHEMA::dbo TO {reader}; GRANT SELECT ON SCHEMA::cdc TO {reader};
            GRANT VIEW DATABASE STATE TO {reader}""")
        return session

    def settings(self, *databases: str) -> dict[str, str]:
        """Returns the connector settings that log in as CAPTURE, without encryption."""
        return {
            "database.hostname": self.host,
            "database.port": str(self.port),
            "database.user": CAPTURE,
            "database.password": CAPTURE_PASSWORD,
            "database.names": ",".join(databases),
            "driver.encrypt": "false",
        }


class Double:
    """The double in a child process, with the login CAPTURE. It ends with this process."""

    def __init__(self, folder: str | Path, *options: str) -> None:
        command = [sys.executable, "-m", "testing.simulators.sqlserver.serve", *options]
        self.child = processes.start(command, Path(folder, "double.log"), stdout=subprocess.PIPE)
        with self.child.stdout as output:
            self.address = Address(int(output.readline()))
        self.admin = self.address.session()
        self.admin.run(f"CREATE LOGIN {CAPTURE} WITH PASSWORD = '{CAPTURE_PASSWORD}'")

    def stop(self) -> None:
        """Ends the process."""
        processes.kill(self.child)
