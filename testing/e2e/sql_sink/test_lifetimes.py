"""What a sink keeps across its restarts, and what ends with it."""

# suite: packages=confluent-kafka==2.16.2 full

import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from testing.e2e.sql_sink.sink_test import SinkTest
from testing.support.waiting import wait_until


class Lifetimes(SinkTest):
    def runs(self):
        self.wait("the task runs", lambda: self.task().get("state") == "RUNNING")

    def test_now_is_the_first_start(self):
        file = self.folder / "files" / "lines"
        self.config = lambda: {"connector.class": "file-sink", "file": str(file), "begin": "now"}
        self.delivered = lambda: file.read_text() if file.exists() else ""
        self.highwater("topic", "create", "early")
        producer = Producer({"bootstrap.servers": self.server.kafka})
        producer.produce("early", "future", timestamp=int(time.time() + 1800) * 1000)
        producer.flush()
        self.assertIn("future", self.highwater("topic", "read", "early"))
        text = dict.fromkeys(["key.converter", "value.converter"], "StringConverter")
        self.create(text | {"topics": "early,late", "offset.flush.interval.ms": "100"})
        self.runs()
        self.stop()
        self.highwater("topic", "create", "late")
        self.produce("late", "meanwhile")
        self.resume()
        self.expect("meanwhile")

        self.stop()
        self.produce("late", "passed")
        self.rest("DELETE", "/offsets")
        self.resume()
        self.runs()
        self.produce("late", "last")
        self.expect("last")
        self.assertEqual(self.delivered().split(), ["meanwhile", "last"])

        # The deletion of the group has the effect of its expiry.
        self.stop()
        admin, group = AdminClient({"bootstrap.servers": self.server.kafka}), f"connect-{self.name}"
        admin.delete_consumer_groups([group])[group].result()
        self.produce("late", "expired")
        self.resume()
        self.expect("expired")
        self.assertEqual(self.delivered().split(), ["meanwhile", "last", "expired"])

    def test_now_outlasts_an_empty_target(self):
        self.capture()
        self.wait("the snapshot ends", lambda: "snapshot_end" in self.highwater("topic", "read", self.name))
        self.create({"begin": "now"})
        self.runs()
        self.stop()
        self.insert("meanwhile")
        self.wait("the row is in the trail", lambda: "meanwhile" in self.highwater("topic", "read", self.name))
        self.resume()
        self.insert("last")
        self.expect("last")
        self.assertEqual(sorted(self.delivered().split()), ["last", "meanwhile"])

    def test_verify_ends_with_its_connectors(self):
        route = f"/highwater/v1/connectors/{self.name}/verify"
        self.replicate()
        self.expect("first")

        def state():
            return self.server.rest("GET", route)["state"]

        def verify():
            self.runs()
            self.server.rest("POST", route, {"recheck_seconds": 0})
            wait_until("the comparison ends", lambda: state() != "running")
            self.assertEqual(state(), "equal")

        unverified = state()
        verify()
        self.highwater("connector", "delete", self.name)
        self.create()
        self.assertEqual(state(), unverified)
        verify()
        self.server.rest("PATCH", f"/connectors/{self.name}-source/config", {"table.include.list": "public.t"})
        self.assertEqual(state(), unverified)
