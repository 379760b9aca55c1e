"""A position brings exactly what is behind it: after a cut, across DDL, and after a restore."""

import json
import re
import shutil
import subprocess

from testing.e2e.streams.served import Served, connect, ids, only, read
from testing.support.websocket import Refused

ROW = re.compile(rb'\{"op_type":"INSERT".*?\}\}')
DESCRIBING = ["includeJSONSchemaRecord", "includeObjectMetadataRecords", "includeStreamMetadataRecord"]
# A column is added, gets another type, another is dropped, one is renamed.
SHAPES = [{"note": "a", "total": 1}, {"note": "a", "total": "1"}, {"total": "1"}, {"sum": "1"}]


def columns_of(row):
    """The JSON type of each column."""
    return {name: "string" if isinstance(value, str) else "number" for name, value in row.items()}


class Cut(Served):
    """The client takes each record that came whole, even of half a message."""

    def test_at_every_byte_of_a_batch(self):
        self.stream("bare", encoding={"json": dict.fromkeys(DESCRIBING, False)})
        for number in (0, 1, 0, 1, 2):  # the source began a transaction again
            self.trail.insert({"id": number, "note": "né €"}, index=number, last=number == 2)
        self.trail.write([3])
        whole = read(self.server, "bare")
        self.assertEqual(ids(whole), [0, 1, 2, 3])
        # With the head of its frame; in several messages it is longer.
        length, counts = 4 + len(json.dumps(whole, separators=(",", ":"), ensure_ascii=False).encode()), set()
        for cut in range(length + 1):
            with connect(self.server.http, "bare") as connection:
                taken = [json.loads(row) for row in ROW.findall(connection.stream.read(cut))]
                if len(taken) not in counts:  # once at each position the server dies, too
                    counts.add(len(taken))
                    self.server.kill()
                    self.server.start()
            rest = read(self.server, "bare", taken[-1]["pos"] if taken else "earliest")
            self.assertEqual(taken + rest, whole, f"cut behind {cut} bytes")
        self.assertLessEqual({0, 1, 2, 3}, counts)


class Ddl(Served):
    """Two tables change in turn."""

    def decoded(self, begin):
        """The changes from there; each row has the columns that this connection was last told."""
        tables, coming = {}, read(self.server, "shop", begin)
        for record in coming:
            if record.get("op_type") == "OBJECT_METADATA":
                tables[record["qual_table"]] = {name: column["type"] for name, column in record["columns"].items()}
            elif "after" in record:
                self.assertEqual(columns_of(record["after"]), tables[record["qual_table"]])
        return [record for record in coming if "pos" in record]

    def test_between_disconnect_and_resume_at_each_position(self):
        self.trail.write([0])
        seen, written = self.decoded("earliest"), [{"id": 0, "note": "né €"}]
        for table, shape in [(table, shape) for shape in SHAPES for table in ("orders", "items")]:
            rows = [{"id": len(written) + n} | shape for n in (0, 1)]
            self.trail.describe(table, columns_of(rows[0]))
            self.trail.change(f'"op":"ddl","ddl":"ALTER TABLE {table}"', table)
            for row in rows:
                self.trail.insert(row, table=table)
            self.trail.flush()
            written += [f"ALTER TABLE {table}", *rows]
            seen += self.decoded(seen[-1]["pos"])
            self.assertEqual([record.get("after") or record["ddl"] for record in seen], written)
            for at, record in enumerate(seen, 1):
                self.assertEqual(self.decoded(record["pos"]), seen[at:])


class Restore(Served):
    """A backup has five rows of ten."""

    def while_stopped(self, command):
        """Makes the backup, or puts it in the place of the data folder."""
        data = self.server.home.data
        self.server.stop()
        if command == "restore":
            shutil.rmtree(data)
        arguments = [command, f"{data}-backup", "--data-dir", data]
        subprocess.run([self.server.binary, *arguments], check=True, stdout=subprocess.DEVNULL)
        self.server.start()
        self.trail.connect()

    def refused(self, rows):
        """Their positions are of another history."""
        for row in rows:
            with self.assertRaisesRegex(Refused, "HTTP 409.*history_changed"):
                read(self.server, "shop", row["pos"])

    def test_positions_in_the_backup_are_good_and_those_beyond_are_refused(self):
        self.trail.write(range(5))
        self.while_stopped("backup")
        self.trail.write(range(5, 10))
        rows = list(only("INSERT", read(self.server, "shop")))
        self.assertEqual(ids(rows), list(range(10)))
        self.while_stopped("restore")
        self.assertEqual(list(only("INSERT", read(self.server, "shop"))), rows[:5])
        self.refused(rows[5:])
        self.trail.write(range(20, 30))  # their offsets are there again
        self.refused(rows[5:])
        for at, row in enumerate(rows[:5], 1):
            self.assertEqual(ids(read(self.server, "shop", row["pos"])), [*range(at, 5), *range(20, 30)])
