"""A lake whose source runs on another server, or on none."""

# suite: part=iceberg/two-servers full

import tempfile
import unittest
from contextlib import ExitStack
from pathlib import Path

from testing.e2e.consumers.pipeline import Pipeline
from testing.support import iceberg_readers as readers
from testing.support.barrier import await_barrier
from testing.support.waiting import wait_until


class TwoServers(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        config = f"worker.allowed_paths = ['{self.folder}']"
        self.pipeline = Pipeline(self.enterContext(ExitStack()), "postgres", "apache", config)
        self.server = self.pipeline.servers[0]
        self.pipeline.sql("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'old');")
        self.pipeline.capture()

    def task(self, connector):
        return next(iter(self.server.rest("GET", f"/connectors/{connector}/status")["tasks"]), {})

    def is_unchecked(self, sink):
        statuses = [server.rest("GET", f"/connectors/{sink}/status") for server in self.pipeline.servers]
        return "migrations_unchecked" in str(statuses)

    def versions(self, sink):
        table = self.folder / sink / "public/t"
        found = readers.versions(table) if (table / "metadata/version-hint.text").exists() else []
        return {tuple(sorted(row["v"] for row in it["rows"])) for it in found if it["is_complete"]}

    def add_sink(self, name):
        config = {"connector.class": "iceberg-sink", "topics": "shop", "iceberg.warehouse": str(self.folder / name)}
        config |= {"iceberg.commit.interval.ms": "100", "iceberg.failure.scope": "table"}
        self.server.rest("PUT", f"/connectors/{name}/config", config)
        wait_until("the table is copied", lambda: self.versions(name), every=1)

    def test_a_migration_is_published_whole_or_the_sink_warns(self):
        # Only the sink's barrier can then make the source notice the migration.
        never = {"slot.watch.interval.ms": "3600000", "trail.freshness.interval.ms": "0"}
        self.server.rest("PATCH", "/connectors/shop/config", never)
        await_barrier(self.server, "shop")
        # Only the first three sinks of a pipeline share the server of its source.
        for name in "file1", "file2", "file3":
            config = {"connector.class": "FileStreamSink", "topics": "shop", "file": str(self.folder / name)}
            self.server.rest("PUT", f"/connectors/{name}/config", config)
        self.add_sink("lake")
        self.assertNotEqual(self.task("lake")["worker_id"], self.task("shop")["worker_id"])
        self.pipeline.sql("ALTER TABLE t ALTER v TYPE text USING 'new'; INSERT INTO t VALUES (2, 'new');")
        wait_until("it is published", lambda: len(self.versions("lake")) > 1, every=1)
        self.assertEqual(self.versions("lake"), {("old",), ("new", "new")})
        self.assertFalse(self.is_unchecked("lake"))

        self.server.rest("DELETE", "/connectors/shop")
        self.add_sink("orphan")
        wait_until("it warns", lambda: self.is_unchecked("orphan"))
