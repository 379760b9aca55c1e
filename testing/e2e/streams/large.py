"""A value of 100 MB, a transaction of a million rows, ten thousand tables."""

import json
import random

from testing.benchmarks.measure import peak_mb, reset_peak_mb
from testing.e2e.streams.served import Served, connect, ids, only, read, records, until

ROWS, TABLES, CHUNK = 1_000_000, 10_000, 500_000
# The transaction is some 400 MB as it is sent.
GROWTH_MB = 100


class Value(Served):
    """It stands between two small rows, no two parts of it are alike, and it has what JSON escapes."""

    def setUp(self):
        super().setUp()
        draw = random.Random(1)
        self.note = "".join(draw.randbytes(490).hex() + '"\\éééééééé\n.' for _ in range(100_000))
        for number, note in enumerate(["before", self.note, "behind"]):
            self.trail.write([number], note)

    def test_comes_whole_or_cut_and_marked(self):
        rows = list(only("INSERT", read(self.server, "shop")))
        self.assertTrue([row["after"]["note"] for row in rows] == ["before", self.note, "behind"])
        self.assertEqual(ids(read(self.server, "shop", rows[1]["pos"])), [2])
        self.stream("cut", encoding={"json": {"maxLobSize": 100}})
        _, row, _ = only("INSERT", read(self.server, "cut"))
        self.assertEqual(row["_truncated"], {"after": {"note": 100_000_000}})
        self.assertEqual(row["after"]["note"], self.note[:100])

    def test_comes_in_chunks(self):
        self.stream("chunks", encoding={"json": {"maxRecordSize": CHUNK, "truncateOrChunk": "chunk"}})
        coming = read(self.server, "chunks")
        first, *chunks, last = coming[coming.index(next(only("INSERT", coming))) :]
        self.assertEqual(ids([first, last]), [0, 2])
        for at, chunk in enumerate(chunks):
            self.assertEqual((chunk["op_type"], chunk["index"], chunk["last"]), ("CHUNK", at, chunk is chunks[-1]))
            self.assertLessEqual(len(chunk["text"].encode()), CHUNK)
        row = json.loads("".join(chunk["text"] for chunk in chunks))
        self.assertTrue(row["after"] == {"id": 1, "note": self.note})
        self.assertEqual([record for record in read(self.server, "chunks", row["pos"]) if "pos" in record], [last])


class Many(Served):
    """Of rows, and of tables."""

    def test_a_whole_transaction_is_not_held_in_memory(self):
        for number in range(ROWS):
            self.trail.change(f'"op":"c","after":{{"id":{number},"note":""}}', index=number, last=number == ROWS - 1)
        self.trail.flush()
        before = reset_peak_mb(self.server.child.pid)
        with connect(self.server.http, "shop", "transactions=whole&heartbeat=3600") as connection:
            coming = until("CAUGHT_UP", records(connection))
            for (number, place), row in zip(enumerate("B" + "M" * (ROWS - 2) + "E"), only("INSERT", coming)):
                self.assertTrue((row["after"]["id"], row["transInd"]) == (number, place), row)
            (commit,) = coming
        self.assertEqual((commit["op_type"], int(commit["count"]), int(commit["total"])), ("COMMIT", ROWS, ROWS))
        growth = peak_mb(self.server.child.pid) - before
        print(f"{ROWS} rows raised the server's peak of memory from {before:.0f} MB by {growth:.0f}")
        self.assertLess(growth, GROWTH_MB)

    def test_each_table_is_described_once_before_its_row_and_only_if_one_comes(self):
        expected = []
        for number in range(TABLES):
            self.trail.describe(f"t{number}", {f"c{number}": "number"})
            self.trail.insert({f"c{number}": number}, table=f"t{number}")
            expected += [(kind, f"public.t{number}", f"c{number}") for kind in ("OBJECT_METADATA", "INSERT")]
        self.trail.flush()
        told = self.tells("earliest", expected)
        self.tells(told[-3]["pos"], expected[-2:])

    def tells(self, begin, expected):
        """The records of tables from there, which have these kinds, tables and columns."""
        told = [record for record in read(self.server, "shop", begin) if "qual_table" in record]
        for record, each in zip(told, expected, strict=True):
            columns = record.get("columns") or record["after"]
            self.assertEqual((record["op_type"], record["qual_table"], *columns), each)
        return told
