"""`highwater connector import` replaces a Debezium connector with a pipeline."""

# suite: full

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from testing.e2e.kafka_sink.bus import BusTest
from testing.e2e.pipelines.shop import PASSWORD
from testing.support.waiting import wait_until


class ConnectHandler(BaseHTTPRequestHandler):
    """The calls of Kafka Connect that an import uses, for one connector."""

    def do_GET(self):
        body = json.dumps(self.server.answers[self.path.rsplit("/", 1)[1]]).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self):
        self.server.answers["status"] = {"connector": {"state": "STOPPED"}, "tasks": []}
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class Import(BusTest):
    def start_connect(self):
        """Starts a Kafka Connect whose connector has delivered everything so far."""
        self.sql("CREATE PUBLICATION dbz_publication FOR ALL TABLES")
        self.sql("SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")
        self.sql("INSERT INTO orders VALUES (2, 'delivered')")
        lsn = int(self.sql("SELECT pg_current_wal_lsn() - '0/0'"))
        config = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "plugin.name": "pgoutput",
            "database.hostname": "127.0.0.1",
            "database.port": str(self.cluster.port),
            "database.user": "app",
            "database.password": PASSWORD,
            "database.dbname": "shop",
            "topic.prefix": "bus",
            "table.include.list": "public.orders",
            "transforms": "header",
            "transforms.header.type": "org.apache.kafka.connect.transforms.InsertHeader",
        }
        for role in "key", "value":
            config[f"{role}.converter"] = "org.apache.kafka.connect.json.JsonConverter"
            config[f"{role}.converter.schemas.enable"] = "false"

        connect = ThreadingHTTPServer(("127.0.0.1", 0), ConnectHandler)
        offset = {"partition": {"server": "bus"}, "offset": {"lsn": lsn, "lsn_commit": lsn}}
        connect.answers = {"config": config, "offsets": {"offsets": [offset]}}
        threading.Thread(target=connect.serve_forever, daemon=True).start()
        self.addCleanup(connect.server_close)
        self.addCleanup(connect.shutdown)
        return connect

    def test_the_topics_continue_without_a_gap_or_a_snapshot(self):
        self.start_bus()
        connect = self.start_connect()
        self.bus.run("highwater topic create bus.public.orders")
        self.produce("public.orders", 2, "delivered")
        self.sql("INSERT INTO orders VALUES (3, 'waiting')")
        command = ["connector", "import", "--from", f"http://127.0.0.1:{connect.server_port}", "shop"]

        write = [*command, "--write-pipeline", self.file, "--brokers", self.bootstrap]
        self.assertIn("not translated: transforms.header", self.highwater(*write))
        self.assertIn("cannot be written", self.highwater(*write, code=2))
        text = self.file.read_text().replace("DATABASE_PASSWORD", "SHOP_PASSWORD")
        self.assertNotIn(PASSWORD, text)
        self.assertIn("line 3", self.highwater(*command, "--pipeline", self.file, code=2))

        text = text.replace("NOT TRANSLATED", "Not needed:")
        self.file.write_text(text + "      kafka.topic.partitions: 0\n")
        refused = self.server.run([*command, "--pipeline", self.file])
        self.assertIn("kafka.topic.partitions", refused.stderr)
        self.assertNotIn("status", connect.answers, "a mistake has stopped Debezium")

        # With an unused slot, only the missing offset is an obstacle, as on MySQL.
        self.file.write_text(text.replace("slot.name: debezium", "slot.name: unused"))
        self.assertIn("does not have Debezium's offset", self.apply(code=3))

        self.file.write_text(text)
        self.highwater(*command, "--pipeline", self.file)
        self.assertIn("status", connect.answers)
        self.sql("INSERT INTO orders VALUES (4, 'new')")

        def keys():
            return [json.loads(record["key"])["id"] for record in self.records("public.orders")]

        wait_until("the new row arrives", lambda: 4 in keys(), every=0.2, details=keys)
        self.assertEqual(keys(), [2, 3, 4])
        self.assertIn("No changes", self.highwater("pipeline", "plan", self.file))
