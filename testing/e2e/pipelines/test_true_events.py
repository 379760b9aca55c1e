"""A webhook of events gets what the application did, and nothing else."""

# suite: full

import json
from typing import Any

from testing.e2e.pipelines.shop import ShopTest
from testing.e2e.pipelines.tail import events_until
from testing.support.waiting import wait_until

PAID = {"where": {"orders": "note = 'paid'"}}
WHOLE_ROWS = "ALTER TABLE orders REPLICA IDENTITY FULL"


class TrueEvents(ShopTest):
    def hook(self, **members: Any) -> dict[str, Any]:
        settings = {"http.max.concurrent.requests": "1"} | members.pop("settings", {})
        return {"url": self.receiver.origin, "mode": "events", "settings": settings} | members

    def orders(self, last: int) -> list[Any]:
        """Inserts a last order, and returns the earlier row events of that table, without duplicates."""
        self.sql(f"INSERT INTO orders (id, note) VALUES ({last}, 'paid')")

        def received() -> list[Any]:
            values = {it["id"]: it["value"] for it in self.receiver.accepted()}.values()
            return [it for it in values if it["source"]["table"] == "orders" and it["op"] != "ddl"]

        wait_until("the last order arrives", lambda: any((it["after"] or {}).get("id") == last for it in received()))
        events = received()[:-1]
        self.receiver.requests.clear()
        return events

    def test_updates_keep_their_operation_and_the_rows_come_once(self) -> None:
        self.serve()
        self.sql("ALTER TABLE orders ADD total int; INSERT INTO orders VALUES (2, 'paid', 0)")
        when = {"when": {"orders": "insert, update of NOTE"}}
        self.write({"hook": self.hook(settings={"begin": "snapshot"}, **when, **PAID), "app": {"stream": {}} | when})
        self.assertIn("REPLICA IDENTITY FULL", self.apply(code=3))
        self.sql(WHOLE_ROWS)
        self.apply()
        self.assertIn("update of NOTE", self.export_has_empty_plan())
        wait_until("the current row arrives", lambda: "paid" in self.sent())
        self.assertEqual([(it["op"], it["after"]["id"]) for it in self.orders(100)], [("r", 2)])

        self.server.stop()
        self.serve()
        self.highwater("snapshot", "shop", "orders", "--wait")
        self.sql("""UPDATE orders SET note = 'paid' WHERE id = 1; UPDATE orders SET total = 777777 WHERE id = 2;
            UPDATE orders SET note = 'shipped' WHERE id = 1; DELETE FROM orders WHERE id = 100""")
        events = [it for it in self.orders(424242) if (it["after"] or {}).get("id") != 100]
        found = [(it["op"], it["filter"], it["before"] is None, it["after"] is None) for it in events]
        self.assertEqual(found, [("u", "entered", True, False), ("u", "left", False, True)])
        self.assertNotIn("shipped", str(events))

        streamed = [json.loads(line) for line in events_until(self.server, "shop-app", "424242").splitlines()]
        changes = [it for it in streamed if it.get("op_type") in {"UPDATE", "DELETE"}]
        self.assertEqual([it["after"]["note"] for it in changes], ["paid", "shipped"])
