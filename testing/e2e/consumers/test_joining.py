"""A property over random writes, retention, kills, and consumers that join at any time.

- Each new consumer equals the tables when it has caught up.
- Each old consumer receives exactly the workload's changes, as it would have without the new ones.
- The copies of a set of shards together equal the tables.

HW_SEED selects the statements and the steps; their interleaving depends on timing. HW_CASES sets the number of rounds.
"""

# suite: part=consumers/postgres full
# suite: part=consumers/mysql only=mysql full
# suite: part=consumers/kafka only=kafka full

import os
import random
import time
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event

from testing.e2e.consumers import retention
from testing.e2e.consumers.comparison import UNKNOWN, entry_of, line_of, replay
from testing.e2e.consumers.pipeline import Pipeline
from testing.e2e.consumers.reader import Reader
from testing.e2e.consumers.workload import KEYS, Workload
from testing.support.barrier import await_barrier
from testing.support.waiting import wait_until

SEED = int(os.environ.get("HW_SEED", "1"))
ROUNDS = int(os.environ.get("HW_CASES", 3 * int(os.environ.get("HW_SCALE", "1"))))
MAX_TRANSACTIONS_PER_ROUND = 300


class Joining(unittest.TestCase):
    def test_postgres_on_the_embedded_log(self):
        self.check("postgres", "embedded")

    def test_mysql_on_the_embedded_log(self):
        self.check("mysql", "embedded")

    def test_postgres_on_apache_kafka(self):
        self.check("postgres", "apache")

    def check(self, source, log):
        self.random, self.workload = random.Random(SEED), Workload(SEED)
        self.pipeline = Pipeline(self.enterContext(ExitStack()), source, log)
        self.server = self.pipeline.servers[0]
        self.readers, self.steps = [], []
        # The copies of a group's readers together must equal the tables.
        self.groups = []
        for _ in range(100):
            self.pipeline.sql(self.workload.transaction())
        self.pipeline.capture()
        self.old = [self.reader(begin="earliest"), self.reader(begin="now", transactions="whole")]
        self.catch_up(self.old)
        # For each reader that has caught up: the number of its records at the last comparison.
        self.compared = {reader: len(reader.records) for reader in self.old}
        try:
            for _ in range(ROUNDS):
                self.workload.ledger.clear()
                self.play_round()
                self.compare()
                self.retire_groups()
        except Exception as error:
            error.add_note(f"HW_SEED={SEED}, steps: {' '.join(self.steps)}\n{self.pipeline.logs()}")
            raise
        print(dict(sum((reader.counts for reader in self.readers), Counter(self.steps))))

    def play_round(self):
        optional = self.random.choices([self.join, self.join_shards, self.kill, self.expire], k=2)
        steps = [self.join, self.join_shards, self.kill, *optional]
        self.random.shuffle(steps)
        done = Event()
        with ThreadPoolExecutor(1) as pool, ExitStack() as cleanup:
            cleanup.callback(done.set)
            writing = pool.submit(self.write, done)
            for step in [self.expire, *steps]:
                self.steps.append(step.__name__)
                step()
                time.sleep(self.random.choice([0, 0.1, 0.3, 1]))
            self.catch_up(self.active())
        writing.result()

    def write(self, done):
        for _ in range(MAX_TRANSACTIONS_PER_ROUND):
            self.pipeline.sql(self.workload.transaction())
            if done.wait(0.03):
                return

    def join(self):
        self.groups.append([self.reader(begin="snapshot", **self.random.choice([{}, {"transactions": "whole"}]))])

    def join_shards(self):
        count = self.random.randint(2, 3)
        self.groups.append([self.reader(begin="snapshot", shard=f"{index}/{count}") for index in range(count)])

    def kill(self):
        server = self.random.choice(self.pipeline.servers)
        server.kill()
        server.start()

    def expire(self):
        """Deletes records that the older consumers have read. It can cut a snapshot, or overtake a new consumer."""
        end = retention.end_offset(self.server.kafka, "shop")
        self.catch_up(list(self.compared))
        for reader in self.active():
            reader.may_expire = reader not in self.compared
        retention.delete_before(self.server.kafka, "shop", max(0, end - self.random.choice([0, 1, 20, 100])))

    def compare(self):
        await_barrier(self.server, "shop")
        self.catch_up(self.active())
        for reader, start in self.compared.items():
            received = [entry_of(record) for record in reader.records[start:]]
            self.assertEqual([entry for entry in received if entry.operation.startswith("SNAPSHOT")], [], reader.name)
            if reader in self.old or [reader] in self.groups:
                self.assertEqual(received, self.workload.ledger, reader.name)
        for group in [self.old[:1], *self.groups]:
            for table in KEYS:
                self.compare_table(group, table)
        for reader in self.active():
            reader.may_expire = False
            self.compared[reader] = len(reader.records)
            identities = Counter(record["record_id"] for record in reader.records)
            self.assertEqual([identity for identity, count in identities.items() if count > 1], [], reader.name)

    def compare_table(self, group, table):
        rows = [row for reader in group for row in replay(reader.records, table)]
        expected = self.pipeline.rows(table)
        if len(group) > 1 and table == "items" and self.pipeline.is_postgres:
            # PostgreSQL does not log the large value of a row that moves to another shard, and the record says so.
            moved = tuple(f"{row['id']}|" for row in rows if row["body"] == UNKNOWN)
            expected = [f"{line.rpartition('|')[0]}|{UNKNOWN}" if line.startswith(moved) else line for line in expected]
        self.assertCountEqual(map(line_of, rows), expected, f"{table} of {group[0].name}")

    def retire_groups(self):
        self.random.shuffle(self.groups)
        while len(self.groups) > 2:
            for reader in self.groups.pop():
                reader.stopped.set()
                del self.compared[reader]

    def reader(self, **query):
        reader = Reader([server.http for server in self.pipeline.servers], query, self.random.random())
        reader.start()
        self.addCleanup(reader.stopped.set)
        self.readers.append(reader)
        return reader

    def active(self):
        return [*self.old, *(reader for group in self.groups for reader in group)]

    def catch_up(self, readers):
        for reader in readers:
            reader.request_catch_up()
        for reader in readers:
            wait_until(f"{reader.name} has caught up", reader.has_caught_up, details=lambda r=reader: r.last_error)
