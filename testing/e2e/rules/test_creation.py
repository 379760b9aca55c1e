"""What pipeline files and commands say about new rules, and what their readers then get."""

# suite: full

import json

from testing.e2e.pipelines.shop import ShopTest
from testing.e2e.rules.heartbeats import stale_tables
from testing.support.barrier import await_barrier
from testing.support.waiting import wait_until


def rules(tests, tables=("public.orders",)):
    return [{"action": "include", "filter": {"where": tests} | ({"objectNames": tables} if tables else {})}]


class Creation(ShopTest):
    def hook(self, mode, tests):
        return {"url": self.receiver.origin, "mode": mode, "settings": {"http.rules": json.dumps(rules(tests))}}

    def stale(self, stream):
        return stale_tables(self.server, stream)

    def test_a_mistaken_rule_is_rejected_before_anything_exists(self):
        self.serve()
        for destination, expected in [
            ({"stream": {"rules": rules({"ntoe": {"eq": "a"}})}}, r"line \d+: .*did you mean note\?"),
            ({"stream": {"rules": rules({"card": {"eq": "a"}}, ())}}, "the source leaves out"),
            (self.hook("events", {"id": {"gt": "one"}}), "write a number"),
            (self.hook("copy", {"note": {"eq": "a"}}), "REPLICA IDENTITY FULL"),
        ]:
            self.write({"app": destination}, exclude_columns=["customers.card"])
            self.assertRegex(self.apply(code=3), expected)
        self.assertEqual(self.traces(), [])

        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL")
        app = {"stream": {"rules": rules({"note": {"eq": "a"}}, ())}}
        self.write({"app": app, "hook": self.hook("copy", {"note": {"ne": "a"}})})
        passing = "pass the test: public.customers, public.salaries"
        self.assertIn(passing, self.apply())
        wait_until("the stream warns too", lambda: passing in self.highwater("stream", "show", "shop-app"))
        self.check_strict_requests()
        self.assertRegex(self.highwater("stream", "patch", "shop-app", "--exclude", "*.salaries"), 'dropped.*"note"')
        self.assertNotIn("dropped", self.highwater("stream", "patch", "shop-app", "--exclude", "*.salaries"))

    def test_a_rule_that_follows_its_migration_finds_the_column(self):
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL")
        self.serve()
        never = {"slot.watch.interval.ms": "3600000", "trail.freshness.interval.ms": "0"}
        self.write({"all": {"stream": {}}}, settings=never)
        self.apply()
        await_barrier(self.server, "shop")
        self.sql("ALTER TABLE orders ADD tier int")
        self.write({"all": {"stream": {}}, "app": {"stream": {"rules": rules({"tier": {"eq": 1}})}}}, settings=never)
        printed = self.apply()
        await_barrier(self.server, "shop")
        warnings = self.server.rest("GET", "/highwater/v1/streams/shop-app")["warnings"]
        # The command waits only briefly for a slow source, and then reports that.
        self.assertTrue(not warnings or "the source is behind" in printed, warnings)

    def check_strict_requests(self):
        """Sends what the console sends for a webhook. Other clients only get a warning."""
        patch = {"http.rules": json.dumps(rules({"ntoe": {"eq": "a"}}))}
        config = self.server.rest("GET", "/connectors/shop-hook/config") | patch
        for query, count in ("", 0), ("?strict=true", 1):
            plan = self.server.rest("POST", f"/highwater/v1/connectors/shop-hook/config/plan{query}", patch)
            checked = self.server.rest("PUT", f"/connector-plugins/HttpSink/config/validate{query}", config)
            self.assertEqual((len(plan["problems"]), checked["error_count"]), (count, count))

    def test_an_excluded_value_has_no_size_and_heartbeats_name_stale_tables(self):
        self.serve()
        destinations = {"hook": {"url": self.receiver.origin, "mode": "copy"}, "app": {"stream": {}}}
        destinations["narrow"] = {"stream": {}, "tables": ["orders"]}
        settings = {"producer.override.max.request.size": "100000", "table.change.handling.mode": "warn"}
        self.sql("INSERT INTO customers VALUES (2, 'read', repeat('x', 900000))")
        self.write(destinations, exclude_columns=["customers.card"], settings=settings)
        self.apply()
        wait_until("the snapshot's row arrives", lambda: '"read"' in self.sent())
        self.sql("INSERT INTO customers VALUES (3, 'streamed', repeat('x', 900000))")
        wait_until("the new row arrives", lambda: '"streamed"' in self.sent())

        self.assertIsNone(self.stale("shop-app"))
        self.sql("ALTER TABLE orders ALTER note TYPE text USING upper(note)")
        self.highwater("connector", "patch", "shop", "table.exclude.list=public.salaries", "--wait")
        wait_until("both are named", lambda: self.stale("shop-app") == ["public.orders", "public.salaries"])
        self.assertEqual(self.stale("shop-narrow"), ["public.orders"])
        self.highwater("snapshot", "shop", "public.orders", "--wait")
        wait_until("the snapshot ends it", lambda: self.stale("shop-narrow") is None)
