"""A real PostgreSQL and a real MariaDB, shared by the tests of one process. MYSQL_RELEASE selects MySQL."""

import atexit
import functools
import itertools
import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testing.support import first_user, mysql, sql_client
from testing.support.postgres_source import Cluster
from testing.support.server import build

# Only a failing test waits this long.
TIMEOUT = 180
USER, PASSWORD = "admin", "secret"
NUMBERS = itertools.count()
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("PG", "HIGHWATER_"))}


@functools.cache
def binary() -> Path:
    return Path(build()).resolve()


@functools.cache
def postgres_server() -> tuple[int, str]:
    """Returns the port and the folder of the programs."""
    cluster = Cluster()
    atexit.register(cluster.stop)
    first_user.in_postgres(cluster, USER, PASSWORD)
    return int(cluster.port), cluster.programs


@functools.cache
def mysql_server() -> mysql.Database:
    server = mysql.Database()
    server.start()
    atexit.register(server.stop)
    first_user.in_mysql(server, USER, PASSWORD)
    return server


@dataclass
class Schema:
    """A database on one of the servers."""

    engine: str
    name: str

    @staticmethod
    def create(engine: str) -> Schema:
        name = f"db{next(NUMBERS)}"
        Schema(engine, "postgres" if engine == "postgres" else "").run(f"CREATE DATABASE {name}")
        return Schema(engine, name)

    def url(self, login: str = "", host: str = "127.0.0.1") -> str:
        """Returns the URL for Highwater. The default login is no superuser."""
        port = postgres_server()[0] if self.engine == "postgres" else mysql_server().port
        return f"{self.engine}://{login or f'{USER}:{PASSWORD}'}@{host}:{port}/{self.name}"

    def client(self) -> list[str]:
        """Returns a command that runs the statements on its input as a superuser."""
        if self.engine == "postgres":
            return [f"{postgres_server()[1]}/psql", "-XqAt", "-v", "ON_ERROR_STOP=1", self.url("open")]
        return [*mysql_server().command(self.name), "--unbuffered"]

    def run(self, sql: str) -> str:
        done = sql_client.run(self.client(), sql, ENVIRONMENT, timeout=TIMEOUT)
        if done.returncode:
            raise RuntimeError(sql_client.text(done.stderr)[-2000:])
        return sql_client.text(done.stdout).strip()

    def table(self, name: str) -> str:
        """Returns the name under which a report lists a table."""
        return f"{'public' if self.engine == 'postgres' else self.name}.{name}"


def verify_command(source: str, target: str, *flags: str) -> list[str]:
    recheck = [] if "--recheck" in flags else ["--recheck", "0s"]
    return [str(binary()), "verify", source, target, *recheck, *flags]


def tables_of(printed: str) -> dict[str, Any]:
    """Returns the tables of a JSON report by their names without the schema."""
    return {it["source"].partition(".")[2]: it for it in json.loads(printed or '{"tables": []}')["tables"]}
