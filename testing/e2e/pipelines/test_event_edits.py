"""The plan checks `when`, and asks before a stored webhook gets another form of events."""

# suite: full

from testing.e2e.pipelines.shop import ShopTest
from testing.support.waiting import wait_until


class EventEdits(ShopTest):
    def test_a_mistake_in_when_has_its_cause(self) -> None:
        self.serve()
        for members, cause in [
            ({"mode": "copy", "when": {"orders": "insert"}}, "needs mode: events"),
            ({"mode": "events", "when": {"orders": "upsert"}}, "upsert is not an operation"),
            ({"mode": "events", "when": {"ordrs": "insert"}}, "matches no table"),
            ({"mode": "events", "when": {"orders": "update of notes"}}, "did you mean note?"),
        ]:
            self.write({"hook": {"url": self.receiver.origin} | members})
            done = self.server.run(["pipeline", "apply", self.file])
            self.assertIn(done.returncode, (2, 3), done.stdout)
            refusal = " ".join((done.stdout + done.stderr).split())
            self.assertRegex(refusal, r"line \d+")
            self.assertIn(cause, refusal)

        members = {"mode": "events", "tables": ["customers"], "when": {"orders": "insert"}}
        self.write({"hook": {"url": self.receiver.origin} | members})
        self.assertIn("no effect on orders", self.highwater("pipeline", "plan", self.file))

    def test_a_stored_webhook_keeps_its_deletes_until_its_file_changes(self) -> None:
        self.serve()
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL")
        hook = {"url": self.receiver.origin, "mode": "events", "where": {"orders": "note <> 'void'"}}
        self.write({"hook": hook})
        self.apply()

        # Release 0.5.0 stored no version.
        self.highwater("connector", "patch", "shop-hook", "--unset", "http.events.version")
        wait_until("the status warns", lambda: "http.events.version" in self.server.run(["status"]).stdout)
        self.sql("UPDATE orders SET note = 'void'")
        wait_until("a delete arrives", lambda: '"op":"d"' in self.sent())
        self.export_has_empty_plan()

        self.apply("--yes")
        self.assertNotIn("http.events.version", self.server.rest("GET", "/connectors/shop-hook/config"))
        self.write({"hook": hook | {"settings": {"http.events.version": "2"}}})
        self.assertIn("Stop sending", self.highwater("pipeline", "plan", self.file))
        self.apply("--yes")
        wait_until("the warning ends", lambda: "http.events.version" not in self.server.run(["status"]).stdout)
        self.sql("UPDATE orders SET note = 'open'")
        wait_until("an update arrives", lambda: '"filter":"entered"' in self.sent())
        self.export_has_empty_plan()

    def test_an_edit_adds_a_webhook_with_the_keys_of_events(self) -> None:
        self.serve()
        self.write({"app": {"stream": {}}})
        self.apply()

        events = "format: simple\nwhen: {orders: delete}\nbatch: {size: 5}"
        added = {"name": "hook", "url": self.receiver.origin, "mode": "events", "events": events}
        self.server.rest("POST", "/highwater/v1/pipelines/shop/edit", {"add": added, "apply": True})
        self.sql("INSERT INTO orders VALUES (2, 'new'); DELETE FROM orders WHERE id = 1")
        wait_until("the delete arrives", lambda: '"operation":"delete"' in self.sent())
        self.assertNotIn('"operation":"insert"', self.sent())
        self.assertIn("batch: {size: 5}", self.export_has_empty_plan())

    def test_both_requests_of_a_changed_key_are_marked(self) -> None:
        self.serve()
        settings = {"http.body": "row", "http.url.path": "/{key}"}
        self.write({"hook": {"url": self.receiver.origin, "mode": "events", "settings": settings}})
        self.apply()

        self.sql("UPDATE orders SET id = 2; DELETE FROM orders")
        wait_until("the last delete arrives", lambda: [it.method for it in self.receiver.requests].count("DELETE") == 2)
        marks = [(it.path, it.headers.get("highwater-key-change")) for it in self.receiver.requests[-3:]]
        self.assertEqual(marks, [("/1", "true"), ("/2", "true"), ("/2", None)])

    def test_a_later_webhook_begins_with_the_current_rows_and_no_past_event(self) -> None:
        self.serve()
        first = {"first": {"url": f"{self.receiver.origin}/first", "mode": "events"}}
        self.write(first)
        self.apply()
        self.sql("INSERT INTO orders VALUES (2, 'new'); UPDATE orders SET note = 'paid'")
        self.sql("DELETE FROM orders WHERE id = 1")
        wait_until("the delete arrives", lambda: '"op":"d"' in self.sent())

        def received() -> list[tuple[str, object]]:
            events = [it.records[0] for it in list(self.receiver.requests) if it.path == "/later"]
            return [(it["operation"], it["row"]) for it in events if it["operation"] != "test"]

        later = {"url": f"{self.receiver.origin}/later", "mode": "events", "format": "simple", "tables": ["orders"]}
        self.write(first | {"later": later | {"settings": {"begin": "snapshot"}}})
        self.apply()
        wait_until("a row arrives", received, 90)
        self.sql("DELETE FROM orders")
        wait_until("the next change arrives", lambda: ("delete", None) in received())
        self.assertEqual(received(), [("read", {"id": 2, "note": "paid"}), ("delete", None)])
