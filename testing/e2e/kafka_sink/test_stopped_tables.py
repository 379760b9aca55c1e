"""A row that a topic rejects stops only its table, which continues from its position when the cause is gone."""

# suite: full

import json

from testing.e2e.consumers import retention
from testing.e2e.kafka_sink.bus import BusTest
from testing.support.waiting import wait_until

SMALL = {"kafka.topic.config.max.message.bytes": 2000}
STOPPED = "table public.orders is stopped by KAFKA_SINK_RECORD_REJECTED"


class StoppedTables(BusTest):
    def send_large_row(self, settings):
        self.start_bus()
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL")
        self.deliver(settings)
        self.mirrors("orders")
        self.sql("INSERT INTO orders VALUES (2, repeat('x', 3000))")

    def stop_orders(self):
        self.send_large_row(SMALL)
        self.reports(STOPPED)
        self.sql("DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (3, 'later')")
        self.sql("UPDATE salaries SET amount = 'raised'")
        self.mirrors("salaries")
        self.has("orders", "1|old order")

    def catches_up(self):
        self.mirrors("orders")
        wait_until("the stop has ended", lambda: "tables_stopped" not in self.status(), 120, 0.2, self.status)
        self.verify()

    def test_a_raised_limit(self):
        self.stop_orders()
        self.bus.run("highwater topic set bus.orders max.message.bytes=100000").check_returncode()
        self.catches_up()

        values = [json.loads(record["payload"]) for record in self.records("orders") if record["payload"]]
        self.assertEqual([value["op"] for value in values], ["r", "c", "d", "c"])

    def test_the_group_offset_passes_the_waiting_records(self):
        self.stop_orders()
        end = retention.end_offset(self.server.kafka, "shop")

        def offset():
            offsets = self.server.rest("GET", "/connectors/shop-bus/offsets")["offsets"]
            return offsets[0]["offset"]["kafka_offset"]

        wait_until("the group has read the trail", lambda: offset() >= end, 120, 0.2, self.status)
        self.restart()
        self.bus.run("highwater topic set bus.orders max.message.bytes=100000").check_returncode()
        self.catches_up()
        self.assertEqual(len(self.records("salaries")), 2)

    def test_a_corrected_row(self):
        self.stop_orders()
        self.sql("UPDATE orders SET note = 'short' WHERE id = 2")
        self.catches_up()

    def test_a_kill_finds_the_cause_again(self):
        self.stop_orders()
        self.restart()
        self.reports(STOPPED)
        self.sql("DELETE FROM orders WHERE id = 2")
        self.catches_up()

    def test_a_deselected_table_no_longer_waits(self):
        self.stop_orders()
        self.deliver(SMALL, exclude_tables=["orders"])
        self.reports("tables_no_longer_updated")
        wait_until("the stop has ended", lambda: "tables_behind" not in self.status(), 120, 0.2, self.status)

    def test_a_topic_that_keeps_every_change_waits_at_its_position(self):
        self.send_large_row(SMALL | {"kafka.topic.config.cleanup.policy": "delete"})
        self.reports(STOPPED)
        self.sql("DELETE FROM orders WHERE id = 2; UPDATE salaries SET amount = 'raised'")
        self.mirrors("salaries")

        self.bus.run("highwater topic set bus.orders max.message.bytes=100000").check_returncode()
        wait_until("the changes arrive", lambda: len(self.records("orders")) == 4, 120, 0.2, self.status)
        self.assertEqual(len(self.records("salaries")), 2)

    def test_a_source_that_skips_deletes_leaves_the_changes_in_the_trail(self):
        self.start_bus()
        self.deliver(SMALL)
        self.mirrors("orders")
        self.highwater("connector", "patch", "shop", "skipped.operations=d")
        self.sql("INSERT INTO orders VALUES (3, 'later')")
        self.mirrors("orders")

        self.sql("INSERT INTO orders VALUES (2, repeat('x', 3000))")
        self.reports(STOPPED)
