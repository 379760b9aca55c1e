"""A shop's database, a server, and a receiver of webhooks."""

import json
import tempfile
import unittest
from pathlib import Path
from typing import Any, ClassVar

from testing.support import first_user
from testing.support.http_sink import Receiver
from testing.support.postgres_source import Cluster
from testing.support.server import Server, build
from testing.support.waiting import wait_until

SCHEMA = """
    CREATE TABLE customers (id int PRIMARY KEY, name text, card text);
    CREATE TABLE orders (id int PRIMARY KEY, note text);
    CREATE TABLE salaries (id int PRIMARY KEY, amount text);
    INSERT INTO customers VALUES (1, 'Ada', 'CARD-1');
    INSERT INTO orders VALUES (1, 'old order');
    INSERT INTO salaries VALUES (1, 'SALARY-1')"""

PASSWORD = "pipeline-s3cret"


class ShopTest(unittest.TestCase):
    """Each test has its own source, target and server. The server allows the receiver, `lake` and SHOP_PASSWORD."""

    cluster: ClassVar[Cluster]

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)
        first_user.in_postgres(cls.cluster, "app", PASSWORD)

    def setUp(self) -> None:
        self.cluster.run("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active")
        for database in "shop", "copy", "other":
            self.cluster.run(f"DROP DATABASE IF EXISTS {database} WITH (FORCE); CREATE DATABASE {database}")
        self.sql(SCHEMA)
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.file = self.folder / "shop.yaml"
        self.receiver = self.enterContext(Receiver())
        self.server = Server(build(), self.folder)
        self.addCleanup(self.server.stop)

    def serve(self, settings: str = "") -> None:
        (self.folder / "lake").mkdir(exist_ok=True)
        self.server.configure(
            f'worker.allowed_paths = ["{self.folder}/lake"]\nworker.allowed_urls = ["{self.receiver.origin}"]\n'
            f'worker.allowed_env = ["SHOP_PASSWORD"]\nworker.offset_flush_interval_ms = 100\n{settings}'
        )
        self.server.spawn(env=self.server.environment() | {"SHOP_PASSWORD": PASSWORD})
        wait_until("Highwater answers", self.server.answers)

    def url(self, database: str) -> str:
        return f"postgres://app@127.0.0.1:{self.cluster.port}/{database}"

    def login(self, database: str) -> dict[str, str]:
        return {"url": self.url(database), "password": "${env:SHOP_PASSWORD}"}

    def write(self, destinations: dict[str, Any], **source: Any) -> None:
        pipeline = {"name": "shop", "source": self.login("shop") | source, "destinations": destinations}
        self.file.write_text(json.dumps(pipeline, indent=2))

    def sql(self, statements: str, database: str = "shop") -> str:
        return self.cluster.run(statements, database)

    def rows(self, table: str, database: str = "copy") -> str:
        """Returns a table's rows without their final nulls, or an empty text if it does not exist."""
        if not self.sql(f"SELECT to_regclass('{table}')", database):
            return ""
        rows = self.sql(f"SELECT * FROM {table} ORDER BY id", database)
        return "\n".join(row.rstrip("|") for row in rows.splitlines())

    def expect(self, table: str, rows: str, database: str = "copy") -> None:
        def details() -> str:
            return self.rows(table, database) + self.server.run(["status"]).stdout

        wait_until(
            f"{database}.{table} has {rows}", lambda: self.rows(table, database) == rows, every=0.2, details=details
        )

    def sent(self) -> str:
        return "".join(request.body.decode() for request in list(self.receiver.requests))

    def highwater(self, *arguments: str | Path, code: int = 0) -> str:
        done = self.server.run(arguments)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertNotIn(PASSWORD, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def apply(self, *flags: str, code: int = 0) -> str:
        return self.highwater("pipeline", "apply", self.file, *flags, code=code)

    def export_has_empty_plan(self, name: str = "shop") -> str:
        exported = self.folder / "exported.yaml"
        exported.write_text(self.highwater("pipeline", "export", name))
        self.assertIn("No changes", self.highwater("pipeline", "plan", exported), exported.read_text())
        return exported.read_text()

    def traces(self) -> list[str]:
        """Returns everything that a pipeline can leave behind."""
        topics = self.server.rest("GET", "/highwater/v1/topics")["topics"]
        streams = self.server.rest("GET", "/services/v2/stream")["response"]["items"]
        objects = self.sql("SELECT slot_name FROM pg_replication_slots; SELECT pubname FROM pg_publication")
        bookkeeping = self.sql("SELECT tablename FROM pg_tables WHERE tablename LIKE 'highwater%'", "copy")
        names = [it["name"] for it in topics + streams if not it["name"].startswith(("highwater.", "__"))]
        return [*names, *self.server.rest("GET", "/connectors"), *objects.split(), *bookkeeping.split()]
