"""Streams and webhooks report the foreign key actions that MariaDB does not log."""

# suite: full

import json
import tempfile
import unittest
from pathlib import Path

from testing.e2e.rules.heartbeats import stale_tables
from testing.support.barrier import await_barrier
from testing.support.http_sink import Receiver
from testing.support.mysql import Database
from testing.support.server import Server, build
from testing.support.waiting import wait_until

PARENTS = {"orders": "users", "items": "orders", "notes": "uncaptured"}


class Cascades(unittest.TestCase):
    def setUp(self):
        self.database = Database()
        self.addCleanup(self.database.stop)
        self.database.start()
        self.database.run("CREATE DATABASE shop")
        for table in "users", "uncaptured", *PARENTS:
            action = "ON DELETE CASCADE ON UPDATE CASCADE"
            key = f", FOREIGN KEY (up) REFERENCES {PARENTS[table]} (id) {action}" if table in PARENTS else ""
            self.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, up int {key}); INSERT INTO {table} VALUES (1, 1)")
        self.receiver = self.enterContext(Receiver())
        self.server = Server(build(), Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.addCleanup(self.server.stop)
        self.server.configure(f'worker.allowed_urls = ["{self.receiver.origin}"]')
        self.server.start()
        config = {"connector.class": "mysql", "topic.prefix": "shop", "database.include.list": "shop"}
        config |= self.database.login() | {"table.exclude.list": "shop.uncaptured"}
        self.server.rest("PUT", "/connectors/shop/config", config)
        await_barrier(self.server, "shop")

    def sql(self, statements):
        self.database.run(statements, "shop")

    def expect_stale(self, *tables):
        await_barrier(self.server, "shop")
        names = [f"shop.{table}" for table in tables]
        wait_until(f"{names} are stale", lambda: stale_tables(self.server, "app") == names)

    def hook(self):
        return json.dumps(self.server.rest("GET", "/connectors/hook/status"))

    def test_a_child_is_stale_from_a_cascade_until_its_snapshot(self):
        self.server.rest("POST", "/services/v2/stream/app", {"source": {"trail": "shop"}})
        rules = [{"action": "exclude", "filter": {"objectNames": ["shop.orders"]}}]
        config = {"connector.class": "HttpSink", "topics": "shop", "http.url": self.receiver.origin}
        self.server.rest(
            "PUT", "/connectors/hook/config", config | {"http.mode": "copy", "http.rules": json.dumps(rules)}
        )
        wait_until("the webhook starts", lambda: self.receiver.requests)
        self.sql("UPDATE users SET up = 77")
        self.expect_stale("notes")
        wait_until("the update arrives", lambda: any(b'"up":77' in it.body for it in self.receiver.requests))
        self.assertNotIn("foreign key", self.hook())

        self.sql("DELETE FROM users")
        self.expect_stale("items", "notes", "orders")
        wait_until("the webhook warns", lambda: "changed rows of shop.items" in self.hook())
        self.assertNotIn("shop.orders", self.hook())
        self.server.stop()
        self.server.start()
        self.server.run(["snapshot", "shop", "shop.orders", "--wait"]).check_returncode()
        self.expect_stale("items", "notes")
