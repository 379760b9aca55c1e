"""A webhook's table waits at its own position, for a review or for the receiver, and later gets all its changes."""

# suite: full

import json

from testing.e2e.pipelines.shop import ShopTest
from testing.support.barrier import await_barrier
from testing.support.waiting import wait_until


class Waiting(ShopTest):
    def start(self, **keys):
        self.write({"hook": {"url": self.receiver.origin, "mode": "events"} | keys})
        self.apply("--yes")

    def status(self):
        return json.dumps(self.server.rest("GET", "/connectors/shop-hook/status"))

    def received(self, table):
        """Returns the operation and the note of each accepted change of a table."""
        values = [record["value"] for record in self.receiver.accepted()]
        own = [it for it in values if it["source"].get("table") == table and it["op"] != "ddl"]
        return [f"{it['op']} {(it['after'] or {}).get('note')}" for it in own]

    def fence(self, key):
        self.sql(f"INSERT INTO orders (id, note) VALUES ({key}, 'fence-{key}')")
        wait_until("the fence arrives", lambda: f"c fence-{key}" in self.received("orders"), details=self.status)

    def wait_through_a_restart(self):
        self.sql("INSERT INTO cards VALUES (1, 'first', 'CARD-1')")
        wait_until("the status names the table", lambda: "public.cards" in self.status(), details=self.status)
        self.fence(101)
        self.server.stop()
        self.serve()
        self.sql("UPDATE cards SET note = 'second'")
        self.fence(102)
        self.assertEqual(self.received("cards"), [])

    def expect_all_changes_once(self):
        expected = ["c first", "u second"]
        wait_until("the table catches up", lambda: self.received("cards") == expected, details=self.status)
        self.fence(103)
        self.assertEqual(self.received("orders"), [f"c fence-{key}" for key in (101, 102, 103)])
        self.assertNotIn('"op":"gap"', self.sent())

    def test_a_review_loses_no_event(self):
        self.serve()
        self.start(mask={"customers.card": "hidden"})
        self.sql("CREATE TABLE cards (id int PRIMARY KEY, note text, card text)")
        await_barrier(self.server, "shop")
        self.wait_through_a_restart()

        self.start(mask={"customers.card": "hidden", "cards.card": "hidden"}, reviewed=["cards"])
        self.expect_all_changes_once()
        self.assertNotIn("CARD", self.sent())

    def test_a_new_table_without_events_does_not_wait(self):
        self.serve()
        self.start(format="simple", mask={"customers.card": "hidden"})
        for statement in ("CREATE TABLE cards (id int PRIMARY KEY)", "ALTER TABLE cards ADD a int", "DROP TABLE cards"):
            self.sql(statement)
            await_barrier(self.server, "shop")
        self.sql("INSERT INTO orders (id, note) VALUES (101, 'fence')")
        wait_until("the fence arrives", lambda: "fence" in self.sent(), details=self.status)
        wait_until("no table waits", lambda: "for a review" not in self.status(), details=self.status)

    def test_a_rejected_row_holds_back_only_its_table(self):
        self.sql("CREATE TABLE cards (id int PRIMARY KEY, note text, card text)")
        self.receiver.respond = lambda request: 422 if b"CARD" in request.body else 200
        self.serve()
        self.start(settings={"http.retry.max.backoff.ms": 500})
        self.wait_through_a_restart()
        wait_until("the stop is found again", lambda: "stopped by HTTP_SINK_RECORD_REJECTED" in self.status())

        self.receiver.respond = lambda _: 200
        self.expect_all_changes_once()
        requests = [it for it in self.receiver.requests if b'"first"' in it.body and b"second" not in it.body]
        self.assertEqual(len({it.headers["webhook-id"] for it in requests}), 1)
