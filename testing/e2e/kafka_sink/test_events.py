"""A Kafka destination with `mode: events` gets each of the application's changes once, and nothing else."""

# suite: full

import json

from testing.e2e.consumers import retention
from testing.e2e.kafka_sink.bus import BusTest
from testing.support.waiting import wait_until

WHOLE_ROWS = "ALTER TABLE orders REPLICA IDENTITY FULL"


class Events(BusTest):
    def operations(self, table):
        """Returns a letter for each record, and `-` for a tombstone."""
        return "".join(json.loads(record["payload"] or '{"op": "-"}')["op"] for record in self.records(table))

    def gets(self, table, expected):
        def details():
            return f"{self.operations(table)} {self.status()}"

        wait_until(f"bus.{table} gets {expected}", lambda: self.operations(table) == expected, 120, 0.2, details)

    def test_the_first_rows_come_once(self):
        self.start_bus()
        self.deliver({"begin": "snapshot"}, mode="events")
        self.gets("orders", "r")

        self.restart()
        self.sql("ALTER TABLE orders ADD archived boolean NOT NULL DEFAULT false; INSERT INTO orders VALUES (2, 'new')")
        self.highwater("snapshot", "shop", "public.orders")
        self.sql("UPDATE orders SET id = 3 WHERE id = 2; DELETE FROM orders WHERE id = 1")
        self.gets("orders", "rcd-cd-")

        self.assertIn("mode: events", self.export_has_empty_plan())
        self.assertIn("kafka.mode", self.deliver({"begin": "snapshot"}, code=3))

    def test_where_and_when_keep_true_operations(self):
        self.start_bus()
        self.sql(WHOLE_ROWS)
        self.deliver(mode="events", where={"orders": "note = 'paid'"}, when={"salaries": "delete"})
        wait_until("the first snapshot is read", lambda: "bus.salaries" in self.bus.run("highwater topic list").stdout)

        self.sql("UPDATE orders SET note = 'paid'; UPDATE orders SET note = 'refunded'; DELETE FROM orders")
        self.sql("UPDATE salaries SET amount = 'raised'; DELETE FROM salaries")
        self.gets("salaries", "d-")
        self.gets("orders", "uu")

        entered, left = (json.loads(record["payload"]) for record in self.records("orders"))
        self.assertEqual((entered["filter"], entered["before"], entered["after"]["note"]), ("entered", None, "paid"))
        self.assertEqual((left["filter"], left["before"]["note"], left["after"]), ("left", "paid", None))
        self.assertNotIn("begin", self.export_has_empty_plan())

    def test_a_late_destination_starts_now_and_a_truncate_reaches_every_partition(self):
        self.start_bus()
        copy = {"copy": self.login("copy")}
        self.write(copy)
        self.apply()
        self.sql("UPDATE orders SET note = 'earlier'")
        self.expect("orders", "1|earlier")

        self.write(copy | {"bus": self.destination({"kafka.topic.partitions": 3}, mode="events")})
        self.apply("--yes")
        self.sql("TRUNCATE orders")
        self.gets("orders", "ttt")
        self.assertEqual({record["partition"] for record in self.records("orders")}, {0, 1, 2})
        self.assertNotIn("bus", self.verify())
        self.assertRegex(self.highwater("pipeline", "show", "shop"), r"\nbus +events ")

    def test_the_loss_of_the_first_records_is_reported(self):
        self.start_bus()
        copy = {"copy": self.login("copy")}
        self.write(copy)
        self.apply()
        self.write(copy | {"bus": self.destination(mode="events")})
        self.apply("--yes")
        self.highwater("connector", "stop", "shop-bus")

        self.sql("UPDATE orders SET note = 'lost'")
        self.expect("orders", "1|lost")
        retention.delete_before(self.server.kafka, "shop", retention.end_offset(self.server.kafka, "shop"))
        self.highwater("connector", "resume", "shop-bus")
        self.sql("INSERT INTO orders VALUES (2, 'kept')")
        self.gets("orders", "c")

        self.restart()
        self.reports("records_lost")

    def test_a_stopped_table_continues_from_its_own_position(self):
        self.start_bus()
        self.deliver({"begin": "snapshot", "kafka.topic.config.max.message.bytes": 2000}, mode="events")
        self.gets("salaries", "r")
        self.sql("INSERT INTO salaries VALUES (2, 'a'); INSERT INTO orders VALUES (2, repeat('x', 3000))")
        self.reports("table public.orders is stopped by KAFKA_SINK_RECORD_REJECTED")

        self.sql("DELETE FROM orders WHERE id = 2; INSERT INTO salaries VALUES (3, 'b')")
        self.gets("salaries", "rcc")
        self.restart()
        self.sql("INSERT INTO salaries VALUES (4, 'c')")
        self.gets("salaries", "rccc")
        self.gets("orders", "r")

        self.bus.run("highwater topic set bus.orders max.message.bytes=100000").check_returncode()
        self.gets("orders", "rcd-")
        self.gets("salaries", "rccc")
        wait_until("the stop has ended", lambda: "tables_stopped" not in self.status(), 120, 0.2, self.status)

    def test_the_changes_of_a_waiting_table_arrive_after_its_review(self):
        self.start_bus()
        self.deliver({"begin": "snapshot"}, mode="events", new="hold")
        self.gets("orders", "r")

        self.sql("CREATE TABLE notes (id int PRIMARY KEY); INSERT INTO notes VALUES (1)")
        self.reports("table public.notes waits for a review")
        self.sql("INSERT INTO notes VALUES (2); INSERT INTO orders VALUES (2, 'new')")
        self.gets("orders", "rc")
        self.assertNotIn("bus.notes", self.bus.run("highwater topic list").stdout)

        self.deliver({"begin": "snapshot"}, mode="events", new="hold", reviewed=["notes"])
        self.sql("INSERT INTO notes VALUES (3)")

        def ids():
            return sorted(json.loads(record["key"])["id"] for record in self.records("notes"))

        wait_until("all rows arrive", lambda: ids() == [1, 2, 3], 120, 0.2, self.status)
        self.gets("orders", "rc")
        self.assertNotIn("missed_changes", self.status())

    def test_a_compacted_topic_is_reported(self):
        self.start_bus()
        self.bus.run("highwater topic create bus.orders cleanup.policy=compact").check_returncode()
        self.assertIn("topic bus.orders is compacted", self.deliver({"begin": "snapshot"}, mode="events"))
        self.gets("orders", "r")

        self.sql("TRUNCATE orders")
        self.reports("consumers have missed changes of public.orders")
        self.restart()
        self.reports("consumers have missed changes of public.orders")
