"""Follows the remedies of the Kafka sink's errors. The server's own log is the target cluster."""

# suite: part=remedies/kafka-sink full

import json

from testing.e2e.destinations.destination_test import DestinationTest
from testing.e2e.kafka_sink.bus import read_topic


class Remedies(DestinationTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.serve(f'worker.allowed_urls = ["kafka://{cls.server.kafka}"]')

    def config(self):
        return super().config() | {"connector.class": "kafka-sink", "kafka.bootstrap.servers": self.server.kafka}

    def rows(self, table):
        records = read_topic(self.server.kafka, f"{self.topic}.public.{table}")
        return [json.loads(record["payload"])["after"] for record in records]

    def set_topic(self, table, setting):
        return lambda: self.highwater("topic", "set", f"{self.topic}.public.{table}", setting)

    def test_an_oversized_record(self):
        self.start({"kafka.topic.config.max.message.bytes": "2000"})
        self.trail.insert("t", id=7, note="x" * 2000)
        self.recover("KAFKA_SINK_RECORD_REJECTED", "raise", self.set_topic("t", "max.message.bytes=9000"))
        self.assertRegex(self.seen[0]["what"], "public.t with key .?id=7")
        self.shows("t", "7 " + "x" * 2000)

    def test_a_value_without_a_form(self):
        self.trail.describe("prices", "*id integer, price numeric")
        self.start()
        self.trail.insert("prices", id=1, price="NaN")
        self.recover("KAFKA_SINK_RECORD_REJECTED", "value mode", patch={"decimal.handling.mode": "string"})
        self.shows("prices", "1 NAN")

    def test_an_unreadable_record(self):
        self.start()
        self.produce(self.topic, "not JSON")
        self.recover("KAFKA_SINK_RECORD_REJECTED", patch={"errors.tolerance": "all"})

    def test_a_compacted_topic_without_keys(self):
        self.highwater("topic", "create", f"{self.topic}.public.bag", "cleanup.policy=compact")
        self.create()
        self.insert("first")
        self.recover("KAFKA_SINK_TOPIC_REJECTED", "cleanup.policy", self.set_topic("bag", "cleanup.policy=delete"))

    def test_colliding_names(self):
        self.start()
        for table in "a@b", "a#b":
            self.trail.describe(table, "*id integer")
            self.trail.insert(table, id=1)
        self.warns("table public.a#b is stopped by KAFKA_SINK_TOPIC_REJECTED")
        self.flows()
        self.restart({"table.exclude.list": "public.a#b"})
        self.flows()
        self.has_no_warning()

    def test_colliding_fields(self):
        self.start({"field.name.adjustment.mode": "avro"})
        self.trail.describe("pairs", "*id integer, a-b integer, a_b integer")
        self.trail.insert("pairs", **{"id": 1, "a-b": 2, "a_b": 3})
        self.recover("KAFKA_SINK_TOPIC_REJECTED", "exclude", patch={"column.exclude.list": "public.pairs.a-b"})
        self.assertIn("a-b and a_b", self.seen[0]["what"])
        self.shows("pairs", "1 3")

    def test_a_taken_state_topic(self):
        self.create({"kafka.state.topic": f"{self.topic}.schema"})
        self.recover("KAFKA_SINK_TOPIC_REJECTED", patch={"kafka.state.topic": "unused"})

    def test_a_position_beyond_the_log(self):
        self.start()
        self.stop()
        self.move_offset(100)
        self.recover("KAFKA_SINK_POSITION_LOST")
