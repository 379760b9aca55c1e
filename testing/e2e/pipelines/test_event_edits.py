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

    def test_a_stored_webhook_keeps_its_deletes_until_consent(self) -> None:
        self.serve()
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL")
        self.write({"hook": {"url": self.receiver.origin, "mode": "events", "where": {"orders": "note <> 'void'"}}})
        self.apply()

        # Release 0.5.0 stored no version.
        self.highwater("connector", "patch", "shop-hook", "--unset", "http.events.version")
        wait_until("the status warns", lambda: "http.events.version" in self.server.run(["status"]).stdout)
        self.sql("UPDATE orders SET note = 'void'")
        wait_until("a delete arrives", lambda: '"op":"d"' in self.sent())
        self.export_has_empty_plan()

        self.assertIn("http.events.version", self.apply(code=3))
        self.apply("--yes")
        wait_until("the warning ends", lambda: "http.events.version" not in self.server.run(["status"]).stdout)
        self.sql("UPDATE orders SET note = 'open'")
        wait_until("an update arrives", lambda: '"filter":"entered"' in self.sent())
        self.export_has_empty_plan()
