"""Topics with `format: simple` and `message_key`."""

# suite: full

import json

from testing.e2e.kafka_sink.bus import BusTest
from testing.e2e.webhooks.simple_events import schema_errors
from testing.support.waiting import wait_until


class SimpleFormat(BusTest):
    def await_records(self, table, count):
        def read():
            records = self.records(table)
            return records if len(records) >= count else None

        return wait_until(f"bus.{table} has {count} records", read, 60, 0.2, self.status)

    def test_a_copy_is_verified_through_deletes_and_key_changes(self):
        self.start_bus()
        self.sql("ALTER TABLE orders ADD big bigint DEFAULT 7, ADD seen timestamptz DEFAULT now(), ADD data bytea")
        self.deliver({"kafka.topic.partitions": 1}, format="simple", tables=["orders"])
        self.await_records("orders", 1)
        self.sql(r"UPDATE orders SET id = 2, data = '\x00ff'")

        records = self.await_records("orders", 4)
        events = [json.loads(record["payload"]) for record in records if record["payload"]]
        self.assertEqual(schema_errors(events), [])
        operations = [(event["operation"], event["key"]["id"]) for event in events]
        self.assertEqual(operations, [("read", 1), ("delete", 1), ("insert", 2)])
        self.assertEqual((records[2]["key"], records[2]["payload"]), ('{"id":1}', None))
        self.assertEqual(len({event["id"] for event in events}), 3)
        self.verify()

    def test_a_delete_has_the_message_key_of_its_row(self):
        self.start_bus()
        self.sql("CREATE TABLE lines (id int PRIMARY KEY, order_id int)")
        keys = {"format": "simple", "tables": ["lines"], "message_key": {"lines": ["order_id"]}}
        one_partition = {"kafka.topic.partitions": 1}
        self.assertIn("REPLICA IDENTITY FULL", self.deliver(one_partition, code=3, mode="events", **keys))

        self.sql("ALTER TABLE lines REPLICA IDENTITY FULL")
        self.assertIn("needs mode: events", self.deliver(one_partition, code=3, **keys))
        self.deliver(one_partition, mode="events", rename={"lines.order_id": "parent"}, **keys)
        self.sql(
            """INSERT INTO lines VALUES (1, 7), (2, NULL);
            UPDATE lines SET id = 3, order_id = 8 WHERE id = 1;
            DELETE FROM lines WHERE id = 3;
            TRUNCATE lines"""
        )

        records = self.await_records("lines", 5)
        events = [json.loads(record["payload"]) for record in records]
        self.assertEqual(schema_errors(events), [])
        self.assertEqual([it["operation"] for it in events], ["insert", "insert", "update", "delete", "truncate"])
        expected = ['{"parent":7}', '{"parent":null}', '{"parent":8}', '{"parent":8}', None]
        self.assertEqual([record["key"] for record in records], expected)
