"""A Kafka destination continues the subjects that its registry has."""

# suite: full

import base64
import json
import subprocess

from testing.e2e.kafka_sink.bus import BusTest
from testing.peers.debezium.jdbc.jdbc_worker import start_registry
from testing.support.waiting import wait_until

URL = "kafka.schema.registry.url"
LOGIN = "kafka.schema.registry.user.info"


class Subjects(BusTest):
    def setUp(self):
        super().setUp()
        self.registry = start_registry()
        self.addCleanup(self.registry.stop)
        self.start_bus(self.registry.url)

    def count(self):
        command = ["kcat", "-Ceq", "-b", self.broker, "-t", "bus.orders", "-f", "."]
        return len(subprocess.run(command, capture_output=True, timeout=120).stdout)

    def start(self, state_topic, records):
        settings = {URL: self.registry.url, "kafka.state.topic": state_topic, "kafka.adopted.topics": "bus.orders"}
        self.write({"bus": self.destination(settings)}, tables=["orders"])
        self.apply("--yes")
        wait_until("the rows arrive", lambda: self.count() >= records, 60, 0.2, self.status)

    def test_a_new_pipeline_needs_no_right_to_register(self):
        self.start("bus.first", 1)
        self.sql("ALTER TABLE orders ADD count int NOT NULL DEFAULT 5; INSERT INTO orders VALUES (2, 'new', 1)")
        self.verify()
        self.highwater("pipeline", "delete", "shop", "--yes")
        self.bus.run("highwater topic delete bus.first --yes").check_returncode()

        # The catalog alone would give a required field, which no version has.
        self.registry.is_read_only = True
        self.start("bus.second", self.count() + 2)

        self.registry.is_read_only = False
        self.sql("ALTER TABLE orders ADD size int; INSERT INTO orders VALUES (3, 'new', 1, 1)")
        wait_until("a schema is added", lambda: '"size"' in self.registry.schemas[-1], 60, 0.2, self.status)
        fields = json.loads(self.registry.schemas[-1])["fields"][0]["type"][1]["fields"]
        self.assertEqual([field["name"] for field in fields if "default" not in field], ["id"])

    def test_a_table_waits_for_a_schema_that_the_sink_must_not_register(self):
        settings = {URL: self.registry.url, "kafka.schema.registry.auto.register": False}
        self.write({"bus": self.destination(settings)}, tables=["orders"])
        self.apply("--yes")
        self.reports("bus.orders-")
        self.assertEqual((self.count(), self.registry.schemas), (0, []))

        # Another destination registers the schemas of the same subjects.
        registering = self.destination({URL: self.registry.url}, mode="events")
        registering["url"] = f"kafka://{self.server.kafka}"
        self.allow(f"kafka://{self.bootstrap}", registering["url"], self.registry.url)
        self.write({"bus": self.destination(settings), "other": registering}, tables=["orders"])
        self.apply("--yes")
        self.sql("INSERT INTO orders VALUES (2, 'new')")
        wait_until("both rows arrive", lambda: self.count() >= 2, 90, 0.2, self.status)

    def test_the_plan_checks_the_path_and_the_login(self):
        self.registry.authorization = "Basic " + base64.b64encode(b"app:right").decode()
        for path, login, code, text in [
            ("/wrong", "app:right", 3, "404"),
            ("", "app:mistyped", 3, "401"),
            ("", "app:right", 0, "Plan for"),
        ]:
            self.write({"bus": self.destination({URL: self.registry.url + path, LOGIN: login})})
            output = self.highwater("pipeline", "plan", self.file, code=code)
            self.assertIn(text, output)
            self.assertNotIn(login, output)
        self.assertEqual(self.registry.schemas, [])
