"""Compares a Kafka destination's records with the source's own per-table topics, which Debezium referees."""

# suite: part=kafka-sink/sqlserver full

import json

from testing.e2e.kafka_sink.bus import read_topic
from testing.e2e.sqlserver.sqlserver_types import TYPES
from testing.e2e.sqlserver.tests.harness import PASSWORD, READER, SourceTest
from testing.support.waiting import wait_until


class Topics(SourceTest):
    def command(self, *words):
        done = self.server.run(words)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def first_record(self, prefix):
        topic = f"{prefix}.{self.name}.dbo.types"
        [record] = wait_until(f"{topic} has its row", lambda: read_topic(self.server.kafka, topic))
        return json.loads(record["payload"])["payload"]

    def start_server(self):
        """Returns the URLs of the source and of the destination, which is the server's own log."""
        self.use_own_server()
        target = f"kafka://{self.server.kafka}"
        self.server.stop()
        self.server.configure(f"worker.allowed_urls = ['{target}']")
        self.server.start()
        source = f"sqlserver://{READER}:{PASSWORD}@{self.address.host}:{self.address.port}/{self.name}?encrypt=disable"
        return source, target

    def test_a_time_beyond_the_range_of_nanoseconds_waits_for_another_mode(self):
        source, target = self.start_server()
        self.table("ends", "id int PRIMARY KEY, until datetime2(7)", "(1, '9999-12-31')")
        options = ["--name=late", "--sink-set=kafka.topics=late.{table}", "--until-caught-up"]
        self.assertIn("dbo.ends", self.cli("replicate", source, target, *options).partition("error")[2])
        self.assertEqual(read_topic(self.server.kafka, "late.ends"), [])

        self.command("connector", "patch", "late-sink", "time.precision.mode=connect")
        records = wait_until("the row arrives", lambda: read_topic(self.server.kafka, "late.ends"))
        self.assertEqual(json.loads(records[0]["payload"])["after"]["until"], 253_402_214_400_000)

    def test_every_type_in_both_formats(self):
        source, target = self.start_server()
        columns = ", ".join(f"c{number} {kind}" for number, kind in enumerate(TYPES))
        row = ", ".join(values[2][0] for values in TYPES.values())
        self.table("types", f"id int PRIMARY KEY, {columns}", f"(1, {row})")
        self.create({"debezium.defaults": "true", "topic.prefix": "own"})

        for name, setting in ("typed", "kafka.value.schemas.enable=true"), ("plain", "kafka.format=row"):
            settings = [f"--sink-set=kafka.topics={name}.{self.name}.{{schema}}.{{table}}", f"--sink-set={setting}"]
            self.command("replicate", source, target, f"--name={name}", "--until-caught-up", *settings)
            self.command("pipeline", "verify", name, "--recheck=0s")

        own = self.first_record("own")
        delivered = self.first_record("typed")
        self.assertEqual(delivered["after"], own["after"])
        self.assertEqual(delivered["source"].keys(), own["source"].keys())
        self.assertEqual(delivered["source"]["name"], "typed")
