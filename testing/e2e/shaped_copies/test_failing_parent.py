"""A parent fails its condition while its child passes, and MariaDB deletes both without logging the child."""

# suite: full

import json

from testing.e2e.kafka_sink.bus import BusTest
from testing.e2e.shaped_copies.copies import ShapedCopies
from testing.support.waiting import wait_until
from testing.support.websocket import WebSocket

SCHEMA = """
    CREATE TABLE users (login varchar(40) PRIMARY KEY, tenant int);
    CREATE TABLE visits (id int PRIMARY KEY, tenant int, login varchar(40),
        FOREIGN KEY (login) REFERENCES users (login) ON DELETE CASCADE);
    INSERT INTO users VALUES ('own', 1), ('guest', 2), ('STRANGER', 2);
    INSERT INTO visits VALUES (1, 1, 'own'), (2, 1, 'guest'), (3, 2, 'STRANGER')"""

RULES = {"where": {"users": "tenant = 1", "visits": "tenant = 1"}}


class FailingParent(ShapedCopies, BusTest):
    def test_the_child_is_deleted_and_no_destination_gets_the_key(self) -> None:
        self.start_maria(is_source=True)
        assert self.maria
        self.change(SCHEMA)
        self.serve()

        lake = {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": "1000"}}
        destinations = {
            "staging": self.login("copy") | RULES,
            "history": self.login("other") | RULES | {"settings": {"write.mode": "history"}},
            "lake": lake | RULES,
            "hook": {"url": self.receiver.origin, "mode": "copy"} | RULES,
            "app": {"stream": {}} | RULES,
        }
        self.write(destinations, url=f"mysql://app@127.0.0.1:{self.maria.port}/shop")
        self.apply("--yes")
        wait_until("the webhook has the first rows", lambda: self.sent().count("snapshot_end") >= 2)

        self.change("DELETE FROM users WHERE tenant = 2; INSERT INTO users VALUES ('latest', 1)")
        for database in "copy", "other":
            wait_until(f"{database} has the last row", lambda it=database: "latest" in self.logins(it), every=0.5)
            self.assertEqual(self.logins(database), ["latest", "own"])
        self.assertEqual(self.sql("SELECT id FROM shop.visits", "copy"), "1")

        self.highwater("pipeline", "verify", "shop", "--destination", "lake")

        socket = WebSocket(f"ws://{self.server.http}/services/v2/stream/shop-app?begin=earliest")
        self.addCleanup(socket.close)
        for message in socket.messages():
            records = json.dumps(json.loads(message))
            self.assertNotIn("STRANGER", records)
            if "latest" in records:
                break

        # The webhook cannot repeat the action, and the remedy must not show the other rows' keys either.
        self.shows("changed rows of shop.visits")
        self.change("INSERT INTO users VALUES ('STRANGER-2', 2)")
        ends = self.sent().count("snapshot_end")
        self.highwater("snapshot", "shop", "shop.users")
        wait_until(
            "the table is read again", lambda: self.sent().count("snapshot_end") > ends, every=0.5, details=self.status
        )
        self.assertNotIn("STRANGER", self.sent())

    def test_a_topic_gets_neither_a_delete_nor_a_tombstone(self) -> None:
        self.start_maria(is_source=True)
        assert self.maria
        self.change(SCHEMA)
        self.start_bus()
        self.write({"bus": self.destination() | RULES}, url=f"mysql://app@127.0.0.1:{self.maria.port}/shop")
        self.apply("--yes")
        wait_until("the topic has the first row", lambda: self.records("users"), every=0.5, details=self.status)

        self.change("DELETE FROM users WHERE tenant = 2; INSERT INTO users VALUES ('latest', 1)")
        wait_until(
            "the topic has the last row", lambda: "latest" in str(self.records("users")), every=0.5, details=self.status
        )
        self.assertNotRegex(str(self.records("users")), "STRANGER|guest")

    def logins(self, database: str) -> list[str]:
        if self.sql("SELECT to_regclass('shop.users') IS NULL", database) == "t":
            return []
        return self.sql("SELECT DISTINCT login FROM shop.users ORDER BY 1", database).split()
