"""The base class of the tests that replicate into Iceberg. The tests of a process share one server."""

import atexit
import functools
import shutil
import tempfile
import unittest
from pathlib import Path
from typing import Any

from testing.e2e.iceberg.lake import QUICK_COMMITS, Lake
from testing.e2e.migrations import compare, lake_contents
from testing.e2e.migrations.replication import default_schema, drop
from testing.e2e.verify.engines import PASSWORD, Schema, binary
from testing.support import iceberg_readers as readers
from testing.support.server import Server
from testing.support.waiting import wait_until


@functools.cache
def shared_server() -> Server:
    folder = Path(tempfile.mkdtemp(prefix="hw-iceberg."))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    (folder / "lakes").mkdir()
    server = Server(binary(), folder)
    atexit.register(server.kill)
    server.configure(f"worker.offset_flush_interval_ms = 100\nworker.allowed_paths = ['{folder}/lakes']")
    server.start()
    return server


class LakeTest(unittest.TestCase):
    """Each test has a source database and an empty folder."""

    engine = "postgres"
    reader = "pyiceberg"
    maxDiff = 3000

    def setUp(self) -> None:
        self.server, self.source = shared_server(), Schema.create(self.engine)
        self.name, self.sink, self.sql = self.source.name, f"{self.source.name}-sink", self.source.run
        self.lake = Lake(self.server.folder / "lakes" / self.name)
        self.addCleanup(drop, self.source)

    def tearDown(self) -> None:
        for connector in self.server.rest("GET", "/connectors"):
            self.server.rest("DELETE", f"/connectors/{connector}")

    def cli(self, command: str | list[str], code: int = 0) -> str:
        """Runs a shell command, or `highwater` with a list of arguments. Returns all that it printed."""
        done = self.server.run(command, env=self.server.environment() | {"PGPASSWORD": PASSWORD})
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def replicate(self, *flags: str, code: int = 0) -> str:
        urls = [self.source.url(), self.lake.url()]
        return self.cli(["replicate", *urls, "--until-caught-up", QUICK_COMMITS, *flags], code)

    def verify(self, *flags: str, code: int = 0) -> str:
        return self.cli(["verify", self.source.url(), self.lake.url(), "--recheck=0s", *flags], code)

    def fact(self, name: str, connector: str = "") -> str:
        """Returns a fact of the sink, or of another connector. A missing one is empty."""
        tasks = self.server.rest("GET", f"/connectors/{connector or self.sink}/status")["tasks"]
        return "".join(task.get("highwater", {}).get("facts", {}).get(name, "") for task in tasks)

    def stop_sink(self) -> None:
        self.server.rest("PUT", f"/connectors/{self.sink}/stop")
        wait_until(
            "the sink has stopped", lambda: not self.server.rest("GET", f"/connectors/{self.sink}/status")["tasks"]
        )

    def table(self, name: str) -> Path:
        return self.lake.folder / default_schema(self.source) / name

    def column(self, table: str, column: str, where: str = "") -> list[Any]:
        """Returns a column's values in ascending order."""
        return sorted(row[column] for row in readers.rows(self.table(table), self.reader, where))

    def assert_mirrored(self) -> None:
        """Catches up, and compares what PyIceberg reads with what the database's own client reads."""
        self.replicate()
        schema = default_schema(self.source)
        source = compare.read(self.engine, schema, self.sql)
        found = compare.differences(source, lake_contents.read(self.lake, schema, source))
        self.assertEqual([str(difference)[:1000] for difference in found], [])
