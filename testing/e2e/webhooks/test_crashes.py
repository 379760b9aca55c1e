"""Kills the server and moves partitions while the HTTP sink delivers to a receiver that fails at random."""

# suite: part=kills/webhook only=survives_kills test
# suite: full

import json
import os
import random
import threading
import time
from typing import Any

from standardwebhooks import Webhook

from testing.support.http_sink import SECRET, HttpSinkTest, Request
from testing.support.postgres_source import Cluster

SEED = int(os.environ.get("HW_SEED", "1"))
ROUNDS = int(os.environ.get("HW_CASES", "3"))
TABLES = ["a", "b", "keyless"]


class Crashes(HttpSinkTest):
    def setUp(self) -> None:
        super().setUp()
        self.random = random.Random(SEED)
        self.lock = threading.Lock()
        # The first copy of each record, in the order of processing.
        self.applied: dict[str, Any] = {}
        self.repeats = 0

    def apply(self, request: Request) -> int:
        """Takes a random time, so that concurrent requests overtake. May fail before or after it applies them."""
        Webhook(SECRET).verify(request.body, request.headers)
        time.sleep(random.random() * 0.01)
        with self.lock:
            for record in request.records:
                self.repeats += record["id"] in self.applied
                self.applied.setdefault(record["id"], record)
        return 200

    def flaky(self, request: Request) -> int:
        chance = random.random()
        status = 503 if chance < 0.03 else self.apply(request)
        return 500 if chance > 0.97 else status

    def workload(self, first: int) -> str:
        """Returns statements with inserts, updates, key changes, deletes and truncates. Each sets a new value."""
        statements = []
        for value in range(first, first + 300):
            table, key, other = self.random.choice(TABLES), self.random.randrange(6), self.random.randrange(6)
            choices = {
                f"INSERT INTO {table} VALUES ({key}, {value}) ON CONFLICT DO NOTHING": 30,
                f"UPDATE {table} SET value = {value} * 10 + id WHERE id = {key}": 40,
                f"UPDATE {table} SET id = {other} WHERE id = {key} AND {other} NOT IN (SELECT id FROM {table})": 15,
                f"DELETE FROM {table} WHERE id = {key}": 14,
                f"TRUNCATE {table}": 1,
            }
            statements += self.random.choices(list(choices), list(choices.values()))
        return ";\n".join(statements)

    def mirror(self) -> dict[str, list[tuple[int, int]]]:
        """Applies the records in the order of processing. Fails if a change finds another row than it left."""
        tables: dict[str, list[tuple[int, int]]] = {table: [] for table in TABLES}
        for record in self.applied.values():
            change = record["value"]
            rows = tables.get(change["source"].get("table"), [])
            if change["op"] in ("t", "snapshot_begin"):
                rows.clear()
            if before := change.get("before"):
                self.assertIn((before["id"], before["value"]), rows, record)
                rows.remove((before["id"], before["value"]))
            if after := change.get("after"):
                if record["key"]:
                    self.assertNotIn(after["id"], dict(rows), record)
                rows.append((after["id"], after["value"]))
        return {table: sorted(rows) for table, rows in tables.items()}

    def test_trail_survives_kills(self) -> None:
        cluster = Cluster()
        self.addCleanup(cluster.stop)
        for table in TABLES:
            cluster.run(f"""
                CREATE TABLE {table} (id int {"" if table == "keyless" else "PRIMARY KEY"}, value int);
                ALTER TABLE {table} REPLICA IDENTITY FULL; INSERT INTO {table} VALUES (0, -1), (1, -2)""")
        source = {"connector.class": "postgres", "database.hostname": "127.0.0.1", "database.port": cluster.port}
        source |= {"database.user": "open", "database.dbname": "postgres", "topic.prefix": "trail"}
        self.server.rest("PUT", "/connectors/trail/config", source | {"skipped.operations": "none"})
        self.addCleanup(self.server.rest, "DELETE", "/connectors/trail")
        self.respond(self.flaky)
        self.create({"topics": "trail", "consumer.override.group.instance.id": "hook"})
        self.wait("the snapshot arrives", lambda: self.delivered().count("snapshot_end") >= len(TABLES))
        for number in range(ROUNDS):
            self.rest("PATCH", "/config", {"http.batch.max.records": "5" if number % 2 else "1"})
            goal = len(self.applied) + self.random.randrange(20, 60)
            cluster.run(self.workload(number * 300))
            self.wait("records arrive", lambda goal=goal: len(self.applied) >= goal)
            self.server.kill()
            self.server.start()
        cluster.run("INSERT INTO keyless VALUES (-1, 987654321)")
        self.expect("987654321")

        def rows(table: str) -> list[tuple[int, ...]]:
            return sorted(tuple(map(int, row.split("|"))) for row in cluster.run(f"TABLE {table}").split())

        self.assertEqual(self.mirror(), {table: rows(table) for table in TABLES})
        logged = self.shell(f"kcat -C -e -q -b {self.server.kafka} -t trail -J").splitlines()
        logged_headers = (json.loads(line)["headers"] for line in logged)
        expected = {identity(headers[headers.index("hw") + 1]) for headers in logged_headers}
        received = [identity(record["headers"]["hw"]) for record in self.applied.values()]
        self.assertEqual(set(received), expected)
        changes = [each for each in received if each[0]]
        self.assertEqual(len(changes), len(set(changes)))
        self.assertGreater(self.repeats, 0)
        print(f"\n{len(logged)} records in the trail, {len(received)} applied, {self.repeats} repeats ignored")

    def test_rebalances_keep_the_order(self) -> None:
        self.topic = "wide"
        self.highwater("topic", "create", self.topic, "--partitions", "4")
        self.respond(self.flaky)
        self.write((note % 40, note) for note in range(1500))
        self.create({"tasks.max": "2", "consumer.override.heartbeat.interval.ms": "100"})
        for goal in (100, 400, 700):
            self.wait("records arrive", lambda goal=goal: len(self.applied) >= goal)
            self.rest("POST", f"/tasks/{goal // 100 % 2}/restart")
        self.wait("all records arrive", lambda: len(self.applied) == 1500)
        notes = [record["value"]["note"] for record in self.applied.values()]
        self.assertEqual(sorted(notes, key=lambda note: note % 40), sorted(range(1500), key=lambda note: note % 40))

    def test_a_stop_commits_what_was_sent(self) -> None:
        self.respond(self.apply)
        self.write((self.random.randrange(20), note) for note in range(400))
        self.create({"offset.flush.interval.ms": "600000"})
        self.wait("records arrive", lambda: len(self.applied) >= 50)
        self.stop()
        self.wait("the offset covers them", lambda: self.offset().get("kafka_offset") == len(self.applied))


def identity(header: str) -> tuple[object, ...]:
    hw = json.loads(header)
    return tuple(hw.get(field) for field in ("lane", "g", "pos", "i", "part"))
