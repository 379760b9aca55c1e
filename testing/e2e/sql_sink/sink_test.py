"""The base of the SQL sink's tests: a PostgreSQL source, and a target in PostgreSQL or MariaDB."""

import json
from typing import Any, ClassVar

from testing.support import first_user
from testing.support.mysql import Database
from testing.support.pipeline_test import PipelineTest, Settings
from testing.support.postgres_source import Cluster, cheap_verifier

PASSWORD = "sink-password"
FOLLOW = {"schema.evolution": "follow"}
CONSENT = "table.overwrite.consent"
# Settings of the source.
WATCHFUL = {"slot.watch.interval.ms": "200"}
FOLLOWED = WATCHFUL | {"consumers.follow.ids": "true"}


class SinkTest(PipelineTest):
    """The sink, the trail and the source database have the test's name. The target database is NAME_copy."""

    is_mysql: ClassVar[bool] = False
    mysql_options: ClassVar[tuple[str, ...]] = ()
    # The default is no superuser.
    source_login: ClassVar[dict[str, str]] = {"database.user": "capture", "database.password": PASSWORD}
    cluster: ClassVar[Cluster]
    mysql: ClassVar[Database]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.run(f"CREATE ROLE sink LOGIN PASSWORD '{cheap_verifier(PASSWORD)}'")
        first_user.in_postgres(cls.cluster, "capture", PASSWORD)
        if cls.is_mysql:
            cls.start_mysql()

    @classmethod
    def start_mysql(cls) -> None:
        cls.mysql = Database(*cls.mysql_options)
        cls.addClassCleanup(cls.mysql.stop)
        cls.mysql.start()
        cls.mysql.run(f"CREATE USER sink IDENTIFIED BY '{PASSWORD}'")

    def setUp(self) -> None:
        super().setUp()
        self.copy = f"{self.name}_copy"
        self.cluster.run(f"CREATE DATABASE {self.name}")
        if self.is_mysql:
            self.mysql.run(f"CREATE DATABASE {self.copy}; GRANT ALL ON {self.copy}.* TO sink")
        else:
            self.cluster.run(f"CREATE DATABASE {self.copy} OWNER sink")
        self.source("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'first')")

    def source(self, sql: str) -> str:
        return self.cluster.run(sql, self.name)

    def target(self, sql: str) -> str:
        """Runs SQL in the target. Identifiers are in double quotes, columns are separated by |, and NULL is empty."""
        if not self.is_mysql:
            return self.cluster.run(f"SET ROLE sink; SET TimeZone = UTC; {sql}", self.copy)
        rows = self.mysql.run(f"SET sql_mode = 'ANSI_QUOTES,STRICT_ALL_TABLES'; {sql}", self.copy)
        return rows.replace("\t", "|").replace("NULL", "").replace("\\\\", "\\")

    def administer(self, sql: str) -> str:
        return self.mysql.run(sql, self.copy) if self.is_mysql else self.cluster.run(sql, self.copy)

    def config(self) -> dict[str, str]:
        server = (
            f"mysql://127.0.0.1:{self.mysql.port}" if self.is_mysql else f"postgres://127.0.0.1:{self.cluster.port}"
        )
        return {
            "connector.class": "SqlSink",
            "topics": self.name,
            "connection.url": f"{server}/{self.copy}",
            "connection.username": "sink",
            "connection.password": PASSWORD,
            "offset.flush.interval.ms": "100",
            "consumer.override.metadata.max.age.ms": "200",
        }

    def capture(self, settings: Settings | None = None) -> None:
        """Creates the source connector, and waits until its first snapshot is in the log."""
        config = dict.fromkeys(["database.dbname", "topic.prefix", "slot.name"], self.name) | {
            "connector.class": "postgres",
            "database.hostname": "127.0.0.1",
            "database.port": self.cluster.port,
            "offset.flush.interval.ms": "100",
            **self.source_login,
        }
        self.server.rest("PUT", f"/connectors/{self.name}-source/config", config | dict(settings or {}))
        self.addCleanup(self.highwater, "connector", "delete", f"{self.name}-source", "--drop-slot", check=False)
        streaming = f"""SELECT 1 FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid
            WHERE slot_name = '{self.name}' AND state = 'streaming'"""
        self.wait("the source streams", lambda: self.source(streaming))

    def create(self, settings: Settings | None = None) -> None:
        """Creates the sink, which may overwrite the tables that the test has prepared."""
        prepared = self.target(f"SELECT table_name FROM {self.catalog('tables')}").splitlines()
        super().create(({CONSENT: ",".join(prepared)} if prepared else {}) | dict(settings or {}))

    def replicate(self, settings: Settings | None = None, source: Settings | None = None) -> None:
        self.capture(source)
        self.create(settings)

    def read(self, sql: str) -> str:
        """Returns the result of a query in the target, or its error."""
        try:
            return self.target(sql)
        except RuntimeError as error:
            return str(error)

    def shows(self, sql: str, *rows: str) -> None:
        """Waits until a query in the target returns these rows, in any order."""

        def is_done() -> bool:
            return sorted(self.read(sql).splitlines()) == sorted(rows) or self.task().get("state") == "FAILED"

        try:
            self.wait(f"{sql} returns the expected rows", is_done)
        finally:
            self.assertEqual(sorted(self.read(sql).splitlines()), sorted(rows), self.task())

    def catalog(self, view: str) -> str:
        schema = "DATABASE()" if self.is_mysql else "'public'"
        return f"information_schema.{view} WHERE table_schema = {schema} AND table_name NOT LIKE 'highwater%'"

    def has_tables(self, *names: str) -> None:
        self.shows(f"SELECT table_name FROM {self.catalog('tables')}", *names)

    def has_columns(self, table: str, *names: str) -> None:
        self.shows(f"SELECT column_name FROM {self.catalog('columns')} AND table_name = '{table}'", *names)

    def has_no_warning(self) -> None:
        self.settle()
        self.wait("no warning remains", lambda: self.fact("rows_written") and not self.fact("warnings"))

    def insert(self, note: str) -> None:
        self.source(f"INSERT INTO t (id, note) SELECT max(id) + 1, '{note}' FROM t")

    def delivered(self) -> str:
        return self.read("SELECT note FROM t")

    def settle(self) -> None:
        """Waits until the target has every change so far."""
        note = f"settled {self.source('SELECT txid_current()')}"
        self.insert(note)
        self.shows(f"SELECT count(*) FROM t WHERE note = '{note}'", "1")

    def fact(self, name: str) -> Any:
        return self.task().get("highwater", {}).get("facts", {}).get(name)

    def send(self, value: object, key: object = None, header: str = "") -> None:
        """Writes a record with a JSON value to the test's topic. None is a tombstone."""
        line = "\x01".join("" if part is None else json.dumps(part, separators=(",", ":")) for part in (key, value))
        headers = f"-H '{header}'" if header else ""
        self.shell(f"kcat -P -b {self.server.kafka} -t {self.topic} -Z -K '\x01' {headers}", text=line + "\n")
