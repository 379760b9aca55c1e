"""Replays of dead letters to MariaDB and Iceberg."""

# suite: part=dead-letters/targets full

from testing.e2e.sql_sink import sink_test
from testing.support import iceberg_readers as readers

TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead-letters"}


class Targets(sink_test.SinkTest):
    is_mysql = True

    def has_pending(self, count):
        path = f"/highwater/v1/connectors/{self.name}/dead-letters"
        self.wait(f"{count} letters are pending", lambda: self.server.rest("GET", path)["pending"] == str(count))

    def test_mariadb_with_several_reads(self):
        self.replicate(TOLERANT)
        self.settle()
        self.target("ALTER TABLE t ADD CONSTRAINT picky CHECK (note <> 'bad')")
        self.source("INSERT INTO t SELECT -i, 'bad' FROM generate_series(1, 520) i")
        self.has_pending(520)
        self.source("UPDATE t SET note = 'newer' WHERE id = -2")
        self.target("ALTER TABLE t DROP CONSTRAINT picky")
        self.highwater("dead-letters", "replay", self.name)
        self.shows("SELECT note, count(*) FROM t WHERE id < 0 GROUP BY note", "bad|519", "newer|1")
        self.has_pending(0)

    def test_iceberg(self):
        lake = self.folder / "files" / self.name
        self.config = lambda: {"connector.class": "IcebergSink", "topics": self.name, "iceberg.warehouse": str(lake)}
        self.source("ALTER TABLE t ADD day date")
        self.replicate(TOLERANT | {"iceberg.commit.interval.ms": "100"})
        self.source("INSERT INTO t VALUES (2, 'bad', 'infinity'), (3, 'bad', 'infinity')")
        self.source("UPDATE t SET note = 'newer', day = NULL WHERE id = 3")
        self.has_pending(2)

        def has(*notes):
            return sorted(row["note"] for row in readers.rows(lake / "public/t")) == list(notes)

        self.wait("the table exists", (lake / "public/t/metadata/version-hint.text").exists)
        self.wait("the row is skipped", lambda: has("first", "newer"))
        self.highwater("connector", "patch", self.name, "iceberg.unfit.values=null")
        self.highwater("dead-letters", "replay", self.name)
        self.wait("the row arrives", lambda: has("bad", "first", "newer"))
        self.has_pending(0)
