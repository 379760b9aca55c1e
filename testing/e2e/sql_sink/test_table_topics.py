"""Tombstones and truncates on per-table topics, which have neither one writer nor one order."""

# suite: full

import json
import shlex

from testing.e2e.sql_sink.sink_test import SinkTest
from testing.support.barrier import await_barrier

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
        other = self.server.rest("GET", f"/connectors/{source}/config") | self.source_login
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

    def test_two_databases_on_one_topic(self):
        topic, source, second = f"{self.name}.public.t", f"{self.name}-source", "second"
        self.source("INSERT INTO t VALUES (2, 'second'), (3, 'third')")
        self.cluster.run(f"CREATE DATABASE {second}")
        self.cluster.run("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)", second)
        self.replicate({"topics": topic, "collection.name.format": "${source.db}"}, PER_TABLE)
        self.shows(f"SELECT id FROM {self.name}", "1", "2", "3")
        config = self.server.rest("GET", f"/connectors/{source}/config") | self.source_login
        config |= dict.fromkeys(["name", "database.dbname", "topic.prefix", "slot.name"], second)
        config |= {"transforms": "one", "transforms.one.type": "RegexRouter"}
        config |= {"transforms.one.regex": ".*public.t", "transforms.one.replacement": topic}
        self.server.rest("PUT", f"/connectors/{second}/config", config)
        self.addCleanup(self.highwater, "connector", "delete", second, "--drop-slot", check=False)
        self.shows(f"SELECT id FROM {second}", "1", "2", "3")

        # The newest records of the vanished keys are the other table's row and tombstone.
        self.cluster.run("DELETE FROM t WHERE id = 3", second)
        self.shows(f"SELECT id FROM {second}", "1", "2")
        self.source("ALTER TABLE t ALTER id TYPE int USING id * id")
        self.highwater("snapshot", source, "public.t", "--wait")
        self.shows(f"SELECT id FROM {self.name}", "1", "4", "9")
        self.shows(f"SELECT id FROM {second}", "1", "2")
        self.highwater("snapshot", second, "public.t", "--wait")
        self.wait("it warns", lambda: "removed no rows" in str(self.server.rest("GET", f"/connectors/{second}/status")))

    def test_a_tombstone_without_its_delete(self):
        topic = f"{self.name}.public.t"
        self.replicate({"topics": topic}, PER_TABLE)
        self.expect("first")
        self.stop()
        self.source("DELETE FROM t")
        read = f"kcat -C -b {self.server.kafka} -t {topic} -c 3 -J"
        tombstone = json.loads(self.shell(read).splitlines()[2])
        # This topic is the first one as compaction leaves it.
        compacted, headers = f"{self.name}-compacted", tombstone["headers"]
        self.highwater("topic", "create", compacted)
        flags = shlex.join(f"-H{name}={value}" for name, value in zip(headers[::2], headers[1::2], strict=True))
        self.shell(f"kcat -P -b {self.server.kafka} -t {compacted} -Z -K '|' {flags}", text=tombstone["key"] + "|\n")
        self.rest("PATCH", "/config", {"topics": compacted})
        self.resume()
        self.shows("SELECT id FROM t")

    def test_tables_that_share_a_compacted_topic(self):
        topic = f"{self.name}.public.t"
        self.source("CREATE TABLE u (id int PRIMARY KEY); INSERT INTO u VALUES (1)")
        self.highwater("topic", "create", topic)
        self.highwater("topic", "set", topic, "cleanup.policy=compact")
        router = {"transforms": "one", "transforms.one.type": "RegexRouter"}
        self.capture(PER_TABLE | router | {"transforms.one.regex": ".*public.u", "transforms.one.replacement": topic})

        def status():
            return str(self.server.rest("GET", f"/connectors/{self.name}-source/status"))

        remedy = f"highwater topic set {topic} cleanup.policy=delete"
        self.wait("it warns", lambda: remedy in status())
        await_barrier(self.server, f"{self.name}-source")
        self.server.stop()
        self.server.start()
        self.source("INSERT INTO u VALUES (2)")
        self.wait("one table's change renews the warning", lambda: remedy in status())
        self.highwater(*remedy.split()[1:])
        self.wait("the warning ends", lambda: remedy not in status())

    def test_an_unordered_truncate(self):
        topic = f"{self.name}.public.t"
        self.highwater("topic", "create", topic, "--partitions", "2")
        self.replicate({"topics": topic}, PER_TABLE)
        self.expect("first")
        self.source("TRUNCATE t")
        self.wait("the copy is reported", lambda: self.fact("copies_incomplete") == "public.t")
