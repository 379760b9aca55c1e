"""Feeds scripted records to the live tables of Python and TypeScript."""


import asyncio
import queue
import threading
import unittest
import uuid

from highwater_client import AsyncConsumer, Error, LiveTable, MemoryStore, Options
from highwater_client.exact_json import dumps

from testing.e2e.libraries.driver import Library
from testing.e2e.libraries.programs import python, typescript
from testing.e2e.libraries.scripted import Scripted, change, heartbeat
from testing.support.waiting import TIMEOUT, wait_until

METADATA = {"op_type": "STREAM_METADATA"}
BEGIN, END = change("p", op_type="SNAPSHOT_BEGIN"), change("p", op_type="SNAPSHOT_END")
SKIPPED = change("p", op_type="GAP", code="RECORD_TOO_LARGE", what="a row was skipped")


def described(*names, key=("id",)):
    columns = {name: {"id": str(n), "ordinal": n, "key": name in key} for n, name in enumerate(names)}
    return {"op_type": "OBJECT_METADATA", "qual_table": "t", "columns": columns}


def insert(**row):
    return change("p", after=row)


def update(after, **members):
    return change("p", op_type="UPDATE", after=after, **members)


FIRST = [METADATA, described("id", "v"), BEGIN, insert(id=1, v="a"), insert(id=2, v="b"), END]


class Scripts:
    def open(self, *later_connections, **options):
        messages = self.messages = queue.Queue()

        def relay(socket):
            while message := messages.get():
                socket.send(dumps(message))

        self.server = Scripted(self, [relay], *later_connections)
        self.addCleanup(messages.put, None)
        self.table = self.probe(self.server.url, self.program(), table="t", **options)

    def state_at(self, pos):
        def state():
            answer = self.table.ask("next")
            return answer if "error" in answer or answer["pos"] == pos else None

        return wait_until("the table has applied the records", state)

    def send(self, *records, **status):
        pos = uuid.uuid4().hex
        self.messages.put([*records, heartbeat(pos=pos, **status)])
        return self.state_at(pos)

    def values(self, *records):
        return {row["id"]: row["v"] for row in self.send(*records)["rows"]}

    def test_a_repeated_snapshot_removes_rows_only_at_its_end(self):
        self.open()
        self.assertEqual(self.send(*FIRST)["calls"], 1)
        self.assertEqual(self.send(insert(id=9) | {"qual_table": "other"})["calls"], 1)
        self.assertEqual(self.values(BEGIN, insert(id=3, v="c")), {1: "a", 2: "b", 3: "c"})
        self.assertFalse(self.send(BEGIN, update({"id": 4}, unchanged=["v"]), insert(id=4, v="d"))["is_live"])
        state = self.send(described("id", "w"), insert(id=1, w="e"), END)
        self.assertCountEqual(state["rows"], [{"id": 1, "w": "e"}, {"id": 4, "w": "d"}])
        self.assertEqual((state["is_live"], state["calls"]), (True, 4))

    def test_it_is_live_only_while_the_source_delivers_its_table(self):
        self.open()
        running = {"state": "RUNNING", "stale": ["other"]}
        self.assertTrue(self.send(*FIRST, capture=running)["is_live"])
        for capture in (running | {"stale": ["t"]}, {"state": "FAILED"}, None):
            state = self.send(capture=capture)
            self.assertEqual((state["is_live"], len(state["rows"])), (False, 2), capture)
        for action, is_live in ("table_dropped", False), ("table_created", True):
            schema = {"table": "t", "version": 2, "columns": [], "actions": [{"action": action}]}
            self.assertEqual(self.send(change("p", op_type="DDL", schema_change=schema))["is_live"], is_live)

    def test_partial_images_keep_the_other_values(self):
        self.open()
        moved = update({"id": 3}, before={"id": 1, "v": None}, unchanged=["v"])
        minimal = update({"v": "c"}, before={"id": 2}, unchanged=["id"])
        self.assertEqual(self.values(*FIRST, moved, minimal), {2: "c", 3: "a"})
        self.assertEqual(self.values(METADATA | {"omits_nulls": True}, update({"id": 2})), {2: None, 3: "a"})

    def test_a_composite_key_is_in_table_order_and_exact(self):
        self.open()
        rows = [{"__proto__": 2**53 + n, "7": "x"} for n in range(2)]
        self.send(METADATA, described(*rows[0], key=rows[0]), BEGIN, END, *(insert(**row) for row in rows))
        self.assertEqual(self.table.ask(f'[{2**53}, "x"]'), rows[0])
        self.assertIsNone(self.table.ask(f'["x", {2**53}]'))

    def test_a_row_that_leaves_the_condition_is_removed(self):
        self.open(where={"v": "a"})
        self.assertEqual(self.values(*FIRST, METADATA | {"filters": ["values"]}), {1: "a"})
        self.assertEqual(self.values(update({"id": 1, "v": "b"}), update({"id": 2, "v": "a"})), {2: "a"})

    def test_only_a_skipped_row_of_this_table_stops_it(self):
        self.open()
        harmless = SKIPPED | {"qual_table": "other"}, SKIPPED | {"code": "CHANGES_REPLACED"}
        self.assertEqual(len(self.values(*FIRST, *harmless)), 2)
        self.assertEqual(self.send(SKIPPED)["error"], "table_incomplete")
        self.open(accept_gaps=True)
        self.assertEqual(len(self.values(*FIRST, SKIPPED)), 2)

    def test_it_loads_again_after_retention(self):
        self.open((410, {"code": "position_gone"}), [[*FIRST[:4], END, heartbeat(pos="reloaded")], list])
        self.send(*FIRST)
        self.messages.put([{"op_type": "GAP", "code": "records_purged", "what": "some"}, heartbeat(pos="p")])
        self.assertEqual(self.state_at("reloaded")["rows"], [{"id": 1, "v": "a"}])
        self.assertEqual(self.server.begins(), ["snapshot"] * 3)

    def test_a_copy_that_would_be_wrong_is_an_error(self):
        for code, records in (
            ("table_unknown", [*FIRST[:2], insert(id=1, v="without a snapshot")]),
            ("table_unsupported", [METADATA, described("id", key=()), insert(id=1)]),
            ("table_unsupported", [*FIRST, insert(id="****") | {"masked": ["id"]}]),
            ("table_unsupported", [*FIRST, change("p", op_type="D")]),
            ("table_unsupported", [*FIRST, METADATA | {"filters": ["values"]}]),
            ("table_unsupported", [*FIRST, METADATA | {"filters": ["changes"]}]),
            ("table_incomplete", [*FIRST, insert(id=3) | {"unchanged": ["v"]}]),
        ):
            self.open()
            self.assertEqual(self.send(*records).get("error"), code, records[-1])


class Python(Scripts, Library):
    def program(self):
        return python("live_probe")


class TypeScript(Scripts, Library):
    def program(self):
        return typescript("live-probe")


class LifeCycle(unittest.IsolatedAsyncioTestCase):
    def options(self, *connections):
        self.server = Scripted(self, *connections)
        return Options(self.server.url, "shop", "cache")

    async def test_leaving_the_block_disconnects_and_ends_reads(self):
        closed = threading.Event()
        async with LiveTable(self.options([[*FIRST, heartbeat(pos="1")], list, lambda _: closed.set()]), "t") as table:
            self.assertEqual(table, {1: {"id": 1, "v": "a"}, 2: {"id": 2, "v": "b"}})
        self.assertTrue(closed.wait(TIMEOUT))
        self.assertRaisesRegex(Error, "table_closed", table.get, 1)

    async def test_a_uuid_finds_its_row_in_each_spelling(self):
        key = uuid.UUID("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11")
        for text in (str(key), str(key).upper(), key.hex, "oO68mZwLTvi7bWu5vTgKEQ=="):
            for names, wanted in (["id"], key), (["id", "v"], (key, 1)):
                records = [METADATA, described("id", "v", key=names), BEGIN, insert(id=text, v=1), END]
                async with LiveTable(self.options([[*records, heartbeat(pos="1")], list]), "t") as table:
                    self.assertEqual(table.get(wanted), {"id": text, "v": 1})
                    self.assertNotIn(uuid.UUID(int=1), table)

    async def test_a_key_error_in_a_callback_is_not_a_missing_row(self):
        table = LiveTable(self.options([FIRST, list]), "t", where=lambda row: row["typo"])
        with self.assertRaisesRegex(Error, "typo"):
            await self.enterAsyncContext(table)
        self.assertRaisesRegex(Error, "typo", table.get, 1)

    async def test_a_batch_that_fails_is_never_visible(self):
        opened = threading.Event()
        partial = [insert(id=3) | {"unchanged": ["v"]}, heartbeat(pos="2")]
        script = [[*FIRST, heartbeat(pos="1")], lambda _: opened.wait(TIMEOUT), partial, list]
        async with LiveTable(self.options(script), "t") as table:
            opened.set()
            with self.assertRaisesRegex(Error, "table_incomplete"):
                while 3 not in table:
                    await asyncio.sleep(0)

    def test_an_unfinished_snapshot_times_out_and_leaves_no_thread(self):
        table = LiveTable(self.options([[*FIRST[:-1], heartbeat(pos="1")], list]), "t", timeout=1)
        self.assertRaises(TimeoutError, self.enterContext, table)
        self.assertNotIn("highwater-live-table", [thread.name for thread in threading.enumerate()])

    async def test_a_cancelled_consumer_resumes_at_its_checkpoint(self):
        consumer = AsyncConsumer(self.options([[change("1")], list], [[change("2")], list]), MemoryStore())
        for _ in range(2):
            batches = aiter(consumer)
            await consumer.commit(await anext(batches))
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(anext(batches), 0.1)
            self.assertFalse(consumer.status.connected)
        self.assertEqual(self.server.begins(), ["earliest", "1"])
