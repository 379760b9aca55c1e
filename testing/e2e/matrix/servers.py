"""The servers beside the pipeline. Each starts at its first use, and is reached through a gate."""

import os
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from unittest import mock

from testing.e2e.direct.gate import Gate
from testing.support import mysql
from testing.support.http_sink import Receiver
from testing.support.postgres_source import Cluster
from testing.support.server import Server, build

PASSWORD = "matrix-password"


class Postgres:
    def __init__(self, stack: ExitStack) -> None:
        self.cluster = Cluster()
        stack.callback(self.cluster.stop)
        self.gate = Gate(int(self.cluster.port))
        stack.callback(self.gate.close)

    def run(self, sql: str, database: str = "postgres") -> str:
        return self.cluster.run(sql, database)

    def url(self, database: str) -> str:
        return f"postgres://open@127.0.0.1:{self.gate.port}/{database}?sslmode=disable"


class MySql:
    """MariaDB, or a release of MySQL."""

    def __init__(self, stack: ExitStack, release: str = "") -> None:
        self.server = mysql.Database()
        with mock.patch.dict(os.environ, MYSQL_RELEASE=release):
            self.server.start()
        stack.callback(self.server.stop)
        self.run(f"CREATE USER admin IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO admin")
        self.gate = Gate(self.server.port)
        stack.callback(self.gate.close)

    def run(self, sql: str, database: str = "") -> str:
        return self.server.run(sql, database)

    def url(self, database: str) -> str:
        return f"mysql://admin:{PASSWORD}@127.0.0.1:{self.gate.port}/{database}?ssl-mode=disabled"


class Servers:
    """The servers of one pipeline's destinations."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self.stack = stack
        self.lakes = folder / "lakes"
        self.lakes.mkdir()
        self.receiver = stack.enter_context(Receiver())
        (folder / "bus").mkdir()
        self._bus = Server(build(), folder / "bus")
        stack.callback(self._bus.kill)

    @cached_property
    def postgres(self) -> Postgres:
        return Postgres(self.stack)

    @cached_property
    def mariadb(self) -> MySql:
        return MySql(self.stack)

    @cached_property
    def bus(self) -> Server:
        """A second Highwater, as the Kafka cluster."""
        self._bus.start()
        return self._bus

    def allowed_urls(self) -> list[str]:
        return [self.receiver.origin, f"kafka://{self._bus.kafka}"]
