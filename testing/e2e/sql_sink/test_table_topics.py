"""Tombstones and truncates on per-table topics, which have neither one writer nor one order."""

from testing.e2e.sql_sink.sink_test import SinkTest

PER_TABLE = {"topic.routing": "table"}


class TableTopics(SinkTest):
    def test_two_databases(self):
        topic, source = f"{self.name}.public.t", f"{self.name}-source"
        self.source("INSERT INTO t VALUES (2, 'second')")
        self.cluster.run("CREATE DATABASE other")
        self.cluster.run("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)", "other")
        router = {"transforms": "one", "transforms.one.type": "RegexRouter"}
        router |= {"transforms.one.regex": ".*", "transforms.one.replacement": "all"}
        sink = router | {"topics": f"{topic},other.public.t", "collection.name.format": "${source.db}"}
        sink |= {f"{part}.converter": "JsonConverter" for part in ("key", "value")}
        sink |= {f"{part}.converter.schemas.enable": "false" for part in ("key", "value")}
        self.capture(PER_TABLE)
        other = self.server.rest("GET", f"/connectors/{source}/config")
        other |= dict.fromkeys(["name", "database.dbname", "topic.prefix", "slot.name"], "other")
        self.server.rest("PUT", "/connectors/other/config", other)
        self.addCleanup(self.highwater, "connector", "delete", "other", "--drop-slot", check=False)
        self.create(sink)
        self.shows(f"SELECT id FROM {self.name}", "1", "2")
        self.shows("SELECT id FROM other", "1", "2")

        # Each rewrite removes one key without a delete, and the other database keeps that key.
        self.source("ALTER TABLE t ALTER id TYPE int USING id * id")
        self.cluster.run("ALTER TABLE t ALTER id TYPE int USING 4 - id", "other")
        self.highwater("snapshot", source, "public.t", "--wait")
        self.highwater("snapshot", "other", "public.t", "--wait")
        self.shows(f"SELECT id FROM {self.name}", "1", "4")
        self.shows("SELECT id FROM other", "2", "3")

    def test_an_unordered_truncate(self):
        topic = f"{self.name}.public.t"
        self.highwater("topic", "create", topic, "--partitions", "2")
        self.replicate({"topics": topic}, PER_TABLE)
        self.expect("first")
        self.source("TRUNCATE t")
        self.wait("the copy is reported", lambda: self.fact("copies_incomplete") == "public.t")
