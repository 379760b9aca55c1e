"""Errors of the SQL sink."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "sql_sink"))

from sink_test import PASSWORD, SinkTest


class Postgres(SinkTest):
    def test_login_refused(self) -> None:
        self.replicate({"connection.password": "wrong-password"})
        self.recover("SQL_SINK_LOGIN_REFUSED", patch={"connection.password": PASSWORD})

    def test_missing_table(self) -> None:
        self.replicate({"schema.evolution": "none"})
        self.recover("SQL_SINK_TABLE", "schema.evolution=basic")

    def test_two_sources_for_one_table(self) -> None:
        self.source("CREATE TABLE u (id int PRIMARY KEY, note text); INSERT INTO u VALUES (-1, 'other')")
        self.replicate({"collection.name.format": "t"})
        self.recover("SQL_SINK_TABLE", "truncate.enabled=false")
        self.shows("SELECT note FROM t", "first", "other", "recovered")

    def test_value_does_not_fit(self) -> None:
        self.target("CREATE TABLE t (id int PRIMARY KEY, note varchar(2))")
        self.replicate({"schema.evolution": "basic"})
        self.recover("SQL_SINK_RECORD", "fix the target", lambda: self.target("ALTER TABLE t ALTER note TYPE text"))

    def test_fractional_seconds(self) -> None:
        self.source("ALTER TABLE t ADD at timestamp DEFAULT '2024-01-01 00:00:00.9'")
        self.target("CREATE TABLE t (id int PRIMARY KEY, note text, at timestamp(0))")
        self.replicate({"schema.evolution": "none"})
        self.recover("SQL_SINK_RECORD", "time.truncate.enabled")
        self.shows("SELECT DISTINCT at FROM t", "2024-01-01 00:00:00")

    def test_retention_passed_the_sink(self) -> None:
        self.replicate()
        self.settle()
        self.stop()
        self.source("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (50, 'missed')")
        self.wait("the row is in the log", lambda: "missed" in self.highwater("topic", "read", self.name))
        self.highwater("topic", "set", self.name, "retention.ms=1")
        self.wait("retention deletes it", lambda: "missed" not in self.highwater("topic", "read", self.name))
        self.highwater("topic", "set", self.name, "retention.ms=-1")
        self.resume()
        self.recover("SQL_SINK_POSITION_LOST")
        self.highwater("snapshot", f"{self.name}-source", "public.t")
        self.shows("SELECT id FROM t", "2", "50", "51")

    @classmethod
    def serve(cls, settings: str = "", allowed: str = "files") -> None:
        super().serve(f"log.retention_interval_ms = 200\n{settings}", allowed)


class MySql(SinkTest):
    is_mysql = True

    def test_table_without_transactions(self) -> None:
        self.target("CREATE TABLE t (id int PRIMARY KEY, note text) ENGINE=MyISAM")
        self.replicate()
        self.recover("SQL_SINK_TABLE", "convert")

    def test_snapshot_breaks_a_foreign_key(self) -> None:
        self.target("CREATE TABLE u (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES u (id))")
        self.replicate()
        self.recover("SQL_SINK_RECORD", "foreign.key.checks=false")
