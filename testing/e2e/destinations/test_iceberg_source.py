"""The Iceberg sink behind a real source: tables that change their names, and a start after retention."""

# suite: part=destinations/source full

from testing.e2e.sql_sink import sink_test
from testing.support import iceberg_readers as readers


class FromPostgres(sink_test.SinkTest):
    def config(self):
        return {
            "connector.class": "IcebergSink",
            "topics": self.name,
            "iceberg.warehouse": str(self.folder / "files" / self.name),
            "iceberg.commit.interval.ms": "100",
        }

    def has(self, table, *notes):
        folder = self.folder / "files" / self.name / "public" / table
        self.wait(f"{table} exists", (folder / "metadata/version-hint.text").exists)
        self.wait(f"{table} has {notes}", lambda: sorted(row["note"] for row in readers.rows(folder)) == sorted(notes))

    def reports(self, tables):
        self.wait(f"{tables} are incomplete", lambda: self.fact("tables_incomplete") == tables)

    def test_names_are_swapped_and_reused(self):
        self.source("CREATE TABLE u (note text PRIMARY KEY); INSERT INTO u VALUES ('other')")
        self.replicate(source=sink_test.WATCHFUL)
        self.has("u", "other")
        self.source("BEGIN; ALTER TABLE t RENAME TO x; ALTER TABLE u RENAME TO t; ALTER TABLE x RENAME TO u; COMMIT")
        self.has("t", "other")
        self.has("u", "first")
        self.source("DROP TABLE t; ALTER TABLE u RENAME TO v")
        self.has("v", "first")
        self.has("t")
        self.has("u")
        self.source("CREATE TABLE t (day date PRIMARY KEY, note text); INSERT INTO t VALUES (now(), 'new')")
        self.has("t", "new")
        self.reports(None)

    def test_a_source_that_omits_the_second_read(self):
        self.source("""CREATE TABLE p (id int PRIMARY KEY, note text) PARTITION BY LIST (id);
            CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); INSERT INTO p VALUES (1, 'part')""")
        self.replicate(source=sink_test.FOLLOWED)
        self.has("p1", "part")
        self.has("t", "first")
        self.source("DROP TABLE p1; ALTER TABLE t RENAME TO u")
        self.has("u", "first")
        self.has("p1")
        self.reports(None)
        self.assertEqual(list(self.folder.glob(f"files/{self.name}/public/p/metadata/*.json")), [])

    def test_a_new_sink_starts_from_a_baseline(self):
        self.serve("log.retention_interval_ms = 200")
        self.capture(sink_test.WATCHFUL)
        self.wait("the snapshot ends", lambda: "snapshot_end" in self.highwater("topic", "read", self.name))
        self.highwater("topic", "set", self.name, "retention.ms=1")
        self.wait("the trail is empty", lambda: '"op"' not in self.highwater("topic", "read", self.name, check=False))
        self.highwater("topic", "set", self.name, "retention.ms=-1")
        self.insert("second")
        self.create()
        self.has("t", "first", "second")
        self.source("CREATE TABLE u (note text PRIMARY KEY); INSERT INTO u VALUES ('later')")
        self.has("u", "later")
        self.reports(None)
