"""A webhook with `format: simple` and `message_key`."""

# suite: full

import threading

from testing.e2e.pipelines.shop import ShopTest
from testing.e2e.webhooks.simple_events import schema_errors
from testing.support.waiting import wait_until

TABLES = """
    CREATE TABLE things (
        id bigint PRIMARY KEY, status text, price numeric(8, 2), doc jsonb, sizes int[], seen timestamptz,
        data bytea, card text);
    ALTER TABLE things REPLICA IDENTITY FULL;
    CREATE TABLE articles (id int PRIMARY KEY, title text, body text);
    ALTER TABLE articles ALTER body SET STORAGE EXTERNAL;
    CREATE TABLE lines (id int PRIMARY KEY, order_id int);
    ALTER TABLE lines REPLICA IDENTITY FULL"""


class SimpleFormat(ShopTest):
    def setUp(self):
        super().setUp()
        self.sql(TABLES)
        self.serve()

    def deliver(self, code=0, **keys):
        self.write({"hook": {"url": self.receiver.origin, "mode": "events", "format": "simple"} | keys})
        return self.apply("--yes", code=code)

    def events(self, count):
        def received():
            events = [event for event in self.receiver.accepted() if event["operation"] != "test"]
            return events if len(events) >= count else None

        return wait_until(f"{count} events arrive", received, every=0.1, details=self.sent)

    def test_events_are_typed_and_fit_the_schema(self):
        self.deliver(exclude_columns=["things.card"], where={"things": "status <> 'gone'"})
        self.assertIn("format: simple", self.export_has_empty_plan())
        self.sql(
            r"""INSERT INTO things VALUES
                (9007199254740993, 'new', 7.5, '{"a": [1]}', '{1,2}', '2024-02-29 13:14:15+00', '\x00ff', 'CARD-2');
            UPDATE things SET status = 'paid', card = 'CARD-3';
            UPDATE things SET status = 'gone';
            ALTER TABLE things ADD later int;
            INSERT INTO articles VALUES (1, 'Draft', repeat('x', 9000));
            UPDATE articles SET title = 'Final';
            DELETE FROM articles;
            TRUNCATE articles"""
        )
        events = self.events(7)
        self.assertEqual(schema_errors(events), [])
        self.assertNotRegex(self.sent(), "CARD|card|unavailable")

        inserted, paid, left = (event for event in events if event["table"] == "things")
        row = {"id": "9007199254740993", "status": "new", "price": "7.50", "doc": {"a": [1]}, "sizes": [1, 2]}
        self.assertEqual(inserted["row"], row | {"seen": "2024-02-29T13:14:15Z", "data": "AP8="})
        self.assertEqual((paid["changed"], paid["old"]), (["status"], inserted["row"]))
        self.assertEqual((left["operation"], left["filter"], left["row"]), ("update", "left", None))

        _, partial, deleted, truncated = (event for event in events if event["table"] == "articles")
        self.assertEqual((partial["row"], partial["omitted"]), ({"id": 1, "title": "Final"}, ["body"]))
        self.assertIsNone(partial["changed"])
        self.assertEqual((deleted["key"], deleted["old_omitted"]), ({"id": 1}, ["title", "body"]))
        self.assertEqual(truncated["operation"], "truncate")

    def test_a_copy_has_its_rows_between_marks(self):
        self.deliver(mode="copy", tables=["orders"], rename={"orders": "sales"})
        wait_until("the snapshot ends", lambda: "snapshot_end" in self.sent(), every=0.1, details=self.sent)
        events = self.events(3)
        self.assertEqual(schema_errors(events), [])

        rows = [(it["operation"], it["table"], it["row"]) for it in events if it["operation"] != "schema_change"]
        read = ("read", "sales", {"id": 1, "note": "old order"})
        self.assertEqual(rows, [("snapshot_begin", "sales", None), read, ("snapshot_end", "sales", None)])

    def test_only_the_rows_of_one_message_key_wait_for_each_other(self):
        self.deliver(message_key={"lines": ["order_id"]})
        self.assertIn("message_key", self.export_has_empty_plan())
        self.sql("ALTER TABLE lines RENAME order_id TO parent; INSERT INTO orders VALUES (2, 'after the migration')")
        self.events(1)

        released = threading.Event()
        self.addCleanup(released.set)

        def hold_first_line(request):
            if request.records[0]["key"] == {"id": 1}:
                released.wait(25)
            return 200

        self.receiver.reset()
        self.receiver.respond = hold_first_line
        self.sql("INSERT INTO lines VALUES (9, 9)")
        self.events(1)
        self.sql("INSERT INTO lines VALUES (1, 7), (2, 7), (3, 8), (4, NULL)")
        self.assertEqual(sorted(event["key"]["id"] for event in self.events(3)), [3, 4, 9])

        released.set()
        self.assertEqual([event["key"]["id"] for event in self.events(5) if event["row"]["parent"] == 7], [1, 2])

    def test_the_plan_names_each_mistake(self):
        for keys, cause in [
            ({"format": "debezium"}, "a webhook has no format debezium"),
            ({"message_key": {"line": ["order_id"]}}, "gets no such table"),
            ({"message_key": {"lines": ["orderid"]}}, "did you mean order_id"),
            ({"message_key": {"lines": ["order_id"]}, "exclude_columns": ["lines.order_id"]}, "which is excluded"),
        ]:
            with self.subTest(cause):
                self.assertRegex(self.deliver(code=3, **keys), rf"(?s)line \d+: .*{cause}")
        self.assertIn("REPLICA IDENTITY FULL", self.deliver(message_key={"articles": ["title"]}))
