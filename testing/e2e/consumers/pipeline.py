"""Starts a database, a log and the servers that capture the workload's tables."""

import os
import tempfile
from collections.abc import Callable
from contextlib import ExitStack

from testing.e2e.consumers.workload import COLUMNS, schema
from testing.support import kafka, mysql, postgres, processes
from testing.support.barrier import await_barrier
from testing.support.server import Server, build


class Pipeline:
    """The connector, trail and stream `shop`. On Apache Kafka, it has two servers."""

    sql: Callable[[str], list[str]]

    def __init__(self, cleanup: ExitStack, source: str, log: str, config: str = "") -> None:
        self.is_postgres = source == "postgres"
        self.schema = "public" if self.is_postgres else "shop"
        self._cleanup = cleanup
        self._folder = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="highwater-consumers-"))
        os.chmod(self._folder, 0o755)  # PostgreSQL may run as another user.
        self._settings = self._start_postgres() if self.is_postgres else self._start_mysql()
        self.sql(schema(self.is_postgres))
        home = kafka.make(log, self._folder, *processes.free_ports(1))
        cleanup.callback(home.stop)
        home.start()
        count = 1 if log == "embedded" else 2
        self.servers = [Server(build(), tempfile.mkdtemp(dir=self._folder), home) for _ in range(count)]
        for server in self.servers:
            cleanup.callback(server.kill)
            server.configure(config)
            server.start()

    def capture(self) -> None:
        """Creates the connector and the stream, and waits for the first snapshot."""
        # Small chunks let writes and kills fall inside a snapshot.
        config = self._settings | {"topic.prefix": "shop", "incremental.snapshot.chunk.size": "10"}
        server = self.servers[0]
        server.rest("POST", "/connectors", {"name": "shop", "config": config})
        await_barrier(server, "shop")
        server.rest("POST", "/services/v2/stream/shop", {"source": {"trail": "shop"}})

    def rows(self, table: str) -> list[str]:
        """Returns a table's rows, as its database prints them."""
        return self.sql(f"SELECT concat_ws('|', {', '.join(COLUMNS)}) FROM {table};")

    def logs(self) -> str:
        """Returns the end of each server's log."""
        return "\n".join(processes.tail_of(server.log) for server in self.servers)

    def _start_postgres(self) -> dict[str, str]:
        database = postgres.Postgres(self._folder, *processes.free_ports(1), fsync="off")
        self._cleanup.callback(database.stop)
        database.start()
        database.run(f"CREATE DATABASE {postgres.DATABASE};", database="postgres")
        self._use(database.session())
        return {
            "connector.class": "postgres",
            "database.hostname": "127.0.0.1",
            "database.port": str(database.port),
            "database.user": postgres.ADMIN,
            "database.password": postgres.ADMIN_PASSWORD,
            "database.dbname": postgres.DATABASE,
        }

    def _start_mysql(self) -> dict[str, str]:
        database = mysql.Database()
        self._cleanup.callback(database.stop)
        database.start()
        database.run("CREATE DATABASE shop;")
        self._use(database.session("shop"))
        return database.login() | {"connector.class": "mysql", "database.include.list": "shop"}

    def _use(self, session: postgres.Session) -> None:
        self._cleanup.callback(session.close)
        self.sql = session.run
