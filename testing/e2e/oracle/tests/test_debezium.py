"""Debezium's Oracle configurations, imported from a stand-in for Kafka Connect."""

# suite: part=oracle-debezium full

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from testing.e2e.oracle.tests.pipeline import PipelineTest, read_tables
from testing.simulators.registry import Registry

JSON = "org.apache.kafka.connect.json.JsonConverter"
ORDERS = "cdc.SHOP.ORDERS"


class Connect(BaseHTTPRequestHandler):
    """Serves one connector, whose offset advances when it stops."""

    def do_GET(self):
        answers = {
            "config": self.server.config,
            "offsets": {"offsets": [{"partition": {"server": "cdc"}, "offset": {"scn": str(self.server.scns[0])}}]},
            "status": {"connector": {"state": "STOPPED"}, "tasks": []},
        }
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(answers[self.path.rpartition("/")[2]]).encode())

    def do_PUT(self):
        self.server.scns.pop(0)
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class Debezium(PipelineTest):
    name = "shop-highwater"

    def take_over(self, keys, *flags, scns=(1, 1)):
        connect = HTTPServer(("127.0.0.1", 0), Connect)
        connect.scns = list(scns)
        connect.config = {
            "connector.class": "io.debezium.connector.oracle.OracleConnector",
            "name": "shop",
            "database.hostname": "127.0.0.1",
            "database.port": str(self.database.port),
            "database.user": "c##cdc",
            "database.password": "secret",
            "database.dbname": "ORCL",
            "database.pdb.name": "PDB1",
            "topic.prefix": "cdc",
            "table.include.list": "SHOP.ORDERS,SHOP.ITEMS",
            "log.mining.username.exclude.list": "BATCH",
            "log.mining.strategy": "online_catalog",
            "key.converter": JSON,
            "value.converter": JSON,
            "value.converter.schemas.enable": "false",
        } | keys
        threading.Thread(target=connect.serve_forever, daemon=True).start()
        self.addCleanup(connect.server_close)
        self.addCleanup(connect.shutdown)
        own = ["--set", f"cdc.buffer.spill.dir={self.folder}/spill", "--set", "cdc.heartbeat.interval.ms=200"]
        return self.cli(
            "connector", "import", "--from", f"http://127.0.0.1:{connect.server_port}", "shop", *own, *flags
        )

    def test_an_import_starts_at_the_final_offset_with_the_same_transform_and_converters(self):
        self.simulate(actions=600, actions_per_second=3_000)
        history = self.work()
        scns = [history[0]["scn"], history[len(history) // 2]["scn"]]
        registry = Registry()
        registry.start()
        self.addCleanup(registry.stop)
        keys = {name: value for name, value in registry.converter("key").items() if name.startswith("key.")} | {
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "binary.handling.mode": "hex",
            "decimal.handling.mode": "string",
            "transforms": "unwrap",
            "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
            "transforms.unwrap.add.fields": "source.commit_scn",
            "include.schema.changes": "true",
        }
        refused = self.take_over(keys, scns=scns)
        self.assertIn("include.schema.changes", refused.stderr)
        flags = ["--unset", "include.schema.changes"]
        self.assertIn("can be imported", self.take_over(keys, *flags, "--dry-run", scns=scns).stdout)
        # An SCN that the database cannot start from is found while Debezium still runs.
        self.assertIn("CDC-5001", self.take_over(keys, *flags, scns=[10**12] * 2).stderr)
        self.assertEqual(self.server.rest("GET", "/connectors"), [])
        imported = self.take_over(keys, *flags, scns=scns)
        self.assertEqual(imported.returncode, 0, imported.stderr)
        self.assertEqual(self.rest("GET", "/config")["cdc.start.scn"], str(scns[1]))
        self.catch_up()
        values = self.kcat("-C", "-t", ORDERS, "-e").decode()
        for it in history:
            is_written = any(each["table"].endswith(".ORDERS") and each["after"] for each in it["changes"])
            if is_written and (it["start_scn"] >= scns[1] or it["scn"] < scns[1]):
                self.assertEqual(f"__source_commit_scn={it['scn']}" in values, it["scn"] >= scns[1], it["scn"])
        # An Avro key starts with a zero byte and the schema's id.
        self.assertEqual(self.kcat("-C", "-t", ORDERS, "-c", "1", "-f", "%k")[:4], bytes(4))

    def test_overrides_signals_notifications_and_the_action_query(self):
        self.simulate(actions=0, first_rows=20)
        self.work()
        ids = sorted(int(row["ID"]) for row in read_tables(self.folder, "first")["PDB1.SHOP.ORDERS"])
        self.assertEqual(self.cli("topic", "create", "signals").returncode, 0)
        self.produce("signals", {"id": "old", "type": "execute-snapshot", "data": {"data-collections": [".*"]}})
        keys = {
            "snapshot.include.collection.list": "PDB1.SHOP.ORDERS,SHOP.MISSPELT",
            "snapshot.select.statement.overrides": "SHOP.ORDERS",
            "snapshot.select.statement.overrides.SHOP.ORDERS": f"SELECT * FROM SHOP.ORDERS WHERE ID < {ids[5]}",
            "signal.enabled.channels": "kafka",
            "signal.kafka.topic": "signals",
            "notification.enabled.channels": "sink",
            "notification.sink.topic.name": "notes",
            "heartbeat.interval.ms": "100",
            "heartbeat.action.query": "SELECT 1 FROM NO_SUCH_TABLE",
        }
        imported = self.take_over(keys, "--no-offset", "--set", "cdc.snapshot.select.override.SHOP.GONE=ID > 1")
        self.assertEqual(imported.returncode, 0, imported.stderr)

        def completed():
            return [it["id"] for it in self.values("notes") if it["type"] == "COMPLETED"]

        def read(topic, column):
            return sorted(it["after"][column] for it in self.values(topic) if it["op"] == "r")

        self.until("the first snapshot is complete", completed)
        self.assertEqual(read(ORDERS, "ID"), ids[:5])
        self.assertEqual(read("cdc.SHOP.ITEMS", "LINE"), [])
        conditions = [{"data-collection": "PDB1.SHOP.ORDERS", "filter": f"ID >= {ids[5]}"}]
        data = {"data-collections": ["PDB1.SHOP.ORDERS", "PDB1.SHOP.ITEMS"], "additional-conditions": conditions}
        self.produce("signals", {"id": "new", "type": "execute-snapshot", "data": data})
        self.until("the requested snapshot is complete", lambda: "new" in completed())
        self.assertEqual((read(ORDERS, "ID"), len(read("cdc.SHOP.ITEMS", "LINE"))), (ids, 20))
        self.assertEqual(len(completed()), 2)
        self.until("the query has failed", lambda: "ORA-00942" in str(self.facts().get("warnings")))
        self.assertIn("SHOP.MISSPELT matches no captured table", str(self.facts()["warnings"]))
        self.assertIn("override.SHOP.GONE matches no captured table", str(self.facts()["warnings"]))
