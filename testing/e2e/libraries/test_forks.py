"""The Python library in processes that fork, against a real server."""

import asyncio
import os
import signal
import sqlite3
import subprocess
import sys
import tempfile
import unittest
import urllib.request
import uuid
from contextlib import suppress
from pathlib import Path

import psycopg
from highwater_client import AsyncConsumer, CheckpointTaken, Consumer, Error, FileStore, LiveTable, Options, SqliteStore
from highwater_client.postgres import AsyncPostgresStore, PostgresStore

from testing.e2e.libraries.programs import LIBRARY
from testing.e2e.libraries.shop import PATIENCE, opened
from testing.support import processes
from testing.support.waiting import wait_until

TABLE = "public.payments"
CHECK = unittest.TestCase()

# Only the worker knows its id, so the example is wrapped.
WORKER = """
import os
import web

def application(request, respond):
    return [f"{os.getpid()} ".encode(), *web.application(request, respond)]
"""


class Scenario:
    """Each method runs in a process of its own, so that a child can end with Python's whole cleanup."""

    def __init__(self, server, conninfo, folder):
        self.options = Options(server, "shop", uuid.uuid4().hex, heartbeat=1)
        self.conninfo = conninfo
        self.folder = Path(folder)

    def pay(self):
        with psycopg.connect(self.conninfo) as connection:
            return connection.execute("INSERT INTO payments (amount) VALUES (1) RETURNING id").fetchone()[0]

    def store(self, kind):
        if kind == "file":
            return FileStore(self.folder)
        if kind == "postgres":
            return PostgresStore(self.conninfo)
        store = SqliteStore(self.folder / f"{kind}.db")
        store.connection.execute(f"PRAGMA journal_mode = {kind}")
        return store

    def is_child(self):
        """Forks. The parent continues when the child has succeeded."""
        child = os.fork()
        if child == 0:
            signal.alarm(PATIENCE)
            return True
        CHECK.assertEqual(os.waitpid(child, 0)[1], 0)
        return False

    def read_until_paid(self, consumer, batches):
        paid = self.pay()
        for batch in batches:
            consumer.commit(batch)
            if any(change.key == {"id": paid} for change in batch.changes):
                return

    def follows(self, table):
        paid = self.pay()
        wait_until("the table has the row", lambda: table.is_live and paid in table)
        CHECK.assertEqual(table.status.retries, 0)

    def live_table(self):
        sizes = []
        with LiveTable(self.options, TABLE, on_change=lambda table: sizes.append(len(table))) as table:
            if self.is_child():
                size = len(table)
                self.pay()
                wait_until("the callback runs without a read", lambda: sizes[-1] > size)
                self.follows(table)
                CHECK.assertEqual(table.status.changes, 2, "the child reads no snapshot")
                if self.is_child():
                    self.follows(table)
                sys.exit()
            self.follows(table)

    def async_live_table(self):
        async def use():
            async with LiveTable(self.options, TABLE) as table:
                is_child = self.is_child()
                if is_child:  # it has no running event loop
                    self.follows(table)
                else:
                    await asyncio.to_thread(self.follows, table)
            if is_child:
                os._exit(0)

        asyncio.run(use())

    def running_consumer(self, kind):
        store = self.store(kind)
        consumer = Consumer(self.options, store)
        batches = iter(consumer)
        batch = next(batches)
        if self.is_child():
            CHECK.assertFalse(consumer.status.connected)
            CHECK.assertRaises(CheckpointTaken, consumer.commit, batch)
            CHECK.assertRaises(CheckpointTaken, store.save, batch.checkpoint)
            CHECK.assertRaises(CheckpointTaken, next, iter(consumer))
            CHECK.assertRaises(CheckpointTaken, next, batches)
            store.close()
            sys.exit()
        consumer.commit(batch)
        self.read_until_paid(consumer, batches)
        CHECK.assertEqual(consumer.status.retries, 0)

    def idle_consumer(self, kind):
        consumer = Consumer(self.options, self.store(kind))
        if self.is_child():
            self.read_until_paid(consumer, iter(consumer))
            sys.exit()
        CHECK.assertRaises(CheckpointTaken, next, iter(consumer))

    def transaction(self, kind):
        store = self.store(kind)
        consumer = Consumer(self.options, store)
        batch = next(iter(consumer))
        is_child = False
        with suppress(Error), store.transaction(batch.checkpoint) as connection:
            connection.execute("CREATE TABLE effects (id int)")
            is_child = self.is_child()
        if is_child:
            CHECK.assertRaises((Error, AssertionError), lambda: CHECK.assertTrue(store.load(batch.checkpoint.scope)))
            sys.exit()
        CHECK.assertEqual(store.load(batch.checkpoint.scope), batch.checkpoint.pos)
        store.connection.execute("DROP TABLE effects")
        if kind != "postgres":
            check = sqlite3.connect(self.folder / f"{kind}.db").execute("PRAGMA integrity_check")
            CHECK.assertEqual(check.fetchall(), [("ok",)])

    def async_consumer(self, kind):
        async def read(consumer):
            paid = self.pay()
            async for batch in consumer:
                await consumer.commit(batch)
                if any(change.key == {"id": paid} for change in batch.changes):
                    return

        store = asyncio.run(AsyncPostgresStore.connect(self.conninfo)) if kind == "postgres" else self.store(kind)
        consumer = AsyncConsumer(self.options, store)
        asyncio.run(read(consumer))
        if self.is_child():
            asyncio.run(read(consumer))
            sys.exit()
        with CHECK.assertRaises(CheckpointTaken):
            asyncio.run(read(consumer))

    def orphan(self):
        ended, ending = os.pipe()
        if self.is_child():
            consumer = Consumer(self.options, FileStore(self.folder))
            batches = iter(consumer)
            next(batches)
            started, starting = os.pipe()
            if os.fork() == 0:
                os.close(ending)
                os.close(starting)
                os.read(ended, 1)
            else:
                os.close(starting)
                os.read(started, 1)
            os._exit(0)
        Consumer(self.options, FileStore(self.folder))


class Forks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.shop = cls.enterClassContext(opened())
        cls.shop.pay(1)

    def play(self, scenario, *arguments):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        program = "import sys; from testing.e2e.libraries.test_forks import Scenario\n"
        program += f"Scenario(*sys.argv[1:4]).{scenario}(*sys.argv[4:])"
        command = [sys.executable, "-c", program, self.shop.url, self.shop.conninfo, folder, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertNotRegex(done.stderr, "Traceback|destroyed")

    def play_each(self, scenario, *kinds):
        for kind in kinds:
            with self.subTest(kind):
                self.play(scenario, kind)

    def test_a_live_table_follows_in_parent_and_child(self):
        self.play("live_table")

    def test_an_asyncio_live_table_follows_in_parent_and_child(self):
        self.play("async_live_table")

    def test_a_child_cannot_disturb_a_running_consumer(self):
        self.play_each("running_consumer", "file", "wal", "postgres")

    def test_a_child_can_use_an_idle_consumer(self):
        self.play_each("idle_consumer", "file", "wal", "postgres")
        self.play_each("async_consumer", "file", "postgres")

    def test_a_child_leaves_its_parents_transaction_alone(self):
        self.play_each("transaction", "delete", "wal", "postgres")

    def test_an_orphan_does_not_keep_the_lock_of_a_file(self):
        self.play("orphan")

    def test_gunicorn(self):
        self.serve()

    def test_gunicorn_with_preload(self):
        self.serve("--preload")

    def serve(self, *flags):
        [port] = processes.free_ports(1)
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "worker.py").write_text(WORKER)
        command = [sys.executable, "-m", "gunicorn", "--workers=2", f"--bind=127.0.0.1:{port}", *flags]
        command += [f"--pythonpath={folder},{LIBRARY / 'examples'}", "worker:application"]
        variables = {"SERVER": self.shop.url, "CONSUMER": "my-cache", "XDG_RUNTIME_DIR": str(folder)}
        with (folder / "log").open("w") as log:
            gunicorn = self.enterContext(subprocess.Popen(command, env=os.environ | variables, stderr=log))
        self.addCleanup(gunicorn.terminate)
        client = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def current_workers():
            paid = self.shop.pay(1)
            workers = set()

            def have_both_answered():
                with suppress(OSError), client.open(f"http://127.0.0.1:{port}/{paid}", timeout=PATIENCE) as answer:
                    workers.add(int(answer.read().split()[0]))
                return len(workers) == 2

            wait_until("both workers have the row", have_both_answered, every=0.01, details=(folder / "log").read_text)
            return workers

        first = current_workers()
        self.assertEqual(current_workers(), first)
        os.kill(first.pop(), signal.SIGTERM)
        wait_until("the worker is replaced", lambda: (folder / "log").read_text().count("Booting worker") == 3)
        self.assertLess(first, current_workers())
        self.assertNotIn("Traceback", (folder / "log").read_text())
