"""Grants and credentials, through the server's own login."""

import json
import unittest

import requests
from testing.support.packages import run
from testing.e2e.streams.secured import KAFKA_LOGIN, PASSWORD, WithUsers
from testing.e2e.streams.served import BASE, only, running, until
from testing.e2e.streams.trail import Trail
from websockets.sync.client import connect

from testing.support.waiting import wait_until


class Granted(unittest.TestCase):
    """The stream `shop` requires grants."""

    def setUp(self):
        self.server = self.enterContext(running(kind=WithUsers))
        self.trail = Trail(self.server.kafka, "shop", login=KAFKA_LOGIN)
        self.server.rest("POST", f"{BASE}/shop", {"source": {"trail": "shop"}, "requireGrants": True})
        self.place = f"{self.server.http}{BASE}/shop"

    def user(self, *arguments):
        """Changes the users."""
        run(self.server.binary, "user", *arguments, f"--users-file={self.server.folder / 'users.toml'}")

    def test_a_token_reads_its_column_until_it_is_revoked(self):
        self.trail.describe("secrets", {"id": "number"})
        self.trail.insert({"id": 1}, table="secrets")
        self.trail.write([2], "secret")
        self.user("change", "reader", "--grant", "read column public.orders.id")
        self.user("token", "reader", "--to-file", str(file := self.server.folder / "token"))
        login = {"Authorization": f"Bearer {file.read_text().strip()}"}
        is_known = lambda: requests.get(f"http://{self.place}", headers=login, timeout=60).ok
        wait_until("the token is known", is_known, every=1)
        with connect(f"ws://{self.place}?heartbeat=3600", additional_headers=login) as connection:
            coming = (record for message in connection for record in json.loads(message))
            backlog = list(until("CAUGHT_UP", coming))
            self.user("token", "reader", "--revoke")
            self.assertEqual(next(coming)["code"], "credential_ended")
        self.assertEqual([row["after"] for row in only("INSERT", backlog)], [{"id": 2}])
        self.assertNotIn("secret", str(backlog))

    def test_a_reader_changes_nothing_whatever_its_headers_say(self):
        asking = {"json": {"requireGrants": False}, "auth": ("reader", PASSWORD), "headers": {"Upgrade": "websocket"}}
        for method in ("PATCH", "DELETE", "POST"):
            self.assertEqual(requests.request(method, f"http://{self.place}", timeout=60, **asking).status_code, 403)

    def test_a_stream_that_nobody_reads_has_its_gauges(self):
        gauges = {f'highwater_stream_{name}{{stream="shop"}} 0' for name in ("sessions", "retention_used_ratio")}
        wait_until("they are there", lambda: gauges <= set(self.server.rest("GET", "/metrics").split("\n")), every=1)
