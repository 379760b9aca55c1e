"""The Iceberg sink's rounds: incomplete ones, large transactions and lost tables."""

# suite: part=destinations only=an_excluded_column,never_shows_rows_twice,without_its_ledger,its_own_offset test
# suite: part=iceberg/rounds full

import shutil
from contextlib import contextmanager

from testing.e2e.destinations import destination_test
from testing.support import iceberg_readers as readers


class Rounds(destination_test.IcebergDestination):
    @contextmanager
    def lost_commits(self, *folders):
        """Takes back the commits to these folders, as if the sink had crashed before them."""
        self.settle()
        self.stop()
        saved = self.lake.with_suffix(".saved")
        shutil.copytree(self.lake, saved)
        self.resume()
        yield
        self.settle()
        self.stop()
        for folder in folders:
            shutil.rmtree(self.lake / folder)
            shutil.copytree(saved / folder, self.lake / folder)
        self.resume()

    def catches_up(self, table, *rows):
        """Waits for a table that was stopped. The sink's offset has passed it, and so promises nothing."""
        self.wait(f"{table} has caught up", lambda: len(self.rows(table)) == len(rows))
        self.shows(table, *rows)

    def test_each_table_resumes_at_its_own_offset(self):
        self.trail.insert("t", id=1, note="a")
        self.insert("a")
        self.create()
        with self.lost_commits("highwater", "public/t"):
            self.trail.insert("t", id=2, note="b", ends=False)
            self.insert("b")
            self.trail.write("d", "bag", {"note": "absent"})
            self.trail.describe("bag", "note text, size integer")
            self.trail.insert("bag", note="c", size=3)
        self.trail.insert("bag", note="d", size=4)
        self.shows("bag", "a None", "b None", "c 3", "d 4")
        self.has("t", "1 a", "2 b")
        self.warns("public.bag has changes that could not be applied")

    def test_a_large_transaction_waits_in_files(self):
        self.create({"iceberg.memory.bytes": "65536"})
        for number in range(6):
            self.trail.insert("t", id=number, note="x" * 800_000, ends=False)
        self.wait("rows are in files", lambda: list(self.lake.glob("public/t/data/*")))
        self.stop()
        self.has("t")
        self.resume()
        self.trail.write("d", "t", {"id": 0})
        self.shows("t", *"12345", columns="id")

    def test_a_second_snapshot_never_shows_rows_twice(self):
        self.create({"iceberg.commit.interval.ms": "0"})
        for _ in range(2):
            self.trail.snapshot("bag", {"note": "a"}, {"note": "b"})
            self.settle()
        table = self.lake / "public/bag"
        sizes = [len(readers.rows_at(table, snapshot)) for snapshot in readers.describe(table)["snapshots"]]
        self.assertEqual(max(sizes), 2)

    def test_a_deleted_table_is_reported_until_a_snapshot(self):
        self.trail.insert("t", id=1, note="a")
        self.create()
        self.settle()
        (self.lake / "public/t").rename(self.lake.with_suffix(".deleted"))
        self.warns("public.t was dropped")
        self.trail.snapshot("t", {"id": 1, "note": "a"})
        self.shows("t", "1 a")
        self.has_no_warning()

    def test_an_outdated_copy_in_an_earlier_namespace_is_reported(self):
        self.trail.insert("t", id=1, note="a")
        self.create()
        self.settle()
        self.stop()
        self.trail.snapshot("t", {"id": 1, "note": "b"})
        self.resume({"iceberg.namespace": "other"})
        self.settle()
        self.has_no_warning()
        self.restart({"iceberg.namespace": "public"})
        self.warns("public.t was dropped or replaced")

    def test_an_unlogged_cascade_is_reported(self):
        self.trail.describe(
            "t", "*id integer", cascades=[{"parent_id": "t", "table_id": "bag", "on_delete": "cascade"}]
        )
        self.trail.insert("t", id=1)
        self.insert("child")
        self.trail.write("d", "t", {"id": 1})
        self.create()
        self.warns("public.bag may lack the effects of foreign key actions")

    def test_a_late_start_is_reported(self):
        self.insert("missed")
        self.insert("read")
        self.server.rest(
            "POST", "/connectors", {"name": self.name, "config": self.config(), "initial_state": "STOPPED"}
        )
        self.move_offset(1)
        self.shows("bag", "read")
        self.warns("public.bag lacks changes")

    def test_a_partitioned_table_has_no_empty_copy(self):
        self.trail.describe("part", "*id integer, note text", parents=[{"table": "public.t", "id": "t"}])
        self.trail.snapshot("t")
        self.trail.insert("part", id=1, note="a")
        self.create()
        self.shows("part", "1 a")
        self.assertEqual(list(self.lake.glob("public/t/metadata/*.json")), [])

    def test_a_key_is_widened_beyond_icebergs_rules(self):
        self.trail.connector = "mysql"
        self.trail.describe("t", "*id int unsigned, price decimal(5,2)")
        self.trail.snapshot("t", {"id": 1, "price": "-0.50"}, {"id": 2, "price": "1.00"}, {"id": 3, "price": None})
        self.create()
        self.settle()
        self.trail.describe("t", "*id bigint unsigned, price decimal(50,2)")
        self.trail.write("u", "t", {"id": 2}, {"id": 2**64 - 1, "price": "2.00"})
        self.shows("t", "1 -0.50", "3 None", f"{2**64 - 1} 2.00")
        self.has_no_warning()

    def test_a_task_without_its_ledger_does_not_commit(self):
        self.start()
        self.settle()
        (self.lake / "highwater").rename(self.lake.with_suffix(".deleted"))
        self.insert("later")
        self.warns("public.bag may have some changes twice")
        self.shows("bag", "second", "second", "later")

    def test_an_excluded_column_leaves_the_table(self):
        self.trail.insert("t", id=1, note="secret")
        hidden = {"id": "note", "name": "note", "is_excluded": True}
        self.trail.describe("t", "*id integer, note text", restricted=[hidden])
        self.trail.write("u", "t", None, {"id": 1})
        self.create()
        self.shows("t", "1")

    def test_an_excluded_column_does_not_return_while_a_description_is_late(self):
        hidden = {"id": "note", "name": "note", "is_excluded": True}
        self.trail.describe("t", "*id integer, note text", restricted=[hidden])
        self.trail.insert("t", id=1)
        kind = {"source_type": "integer", "json_type": "number", "nullable": False}
        names = {"id": "id", "note": "remark", "size": "size"}
        columns = [{"id": own, "name": name, "key": name == "id", **kind} for own, name in names.items()]
        change = {"table": "public.t", "table_id": "t", "version": 3, "columns": columns, "actions": []}
        self.trail.write("ddl", "t", members={"ddl": "ALTER TABLE t", "schema_change": change})
        self.create()
        self.settle()
        self.assertEqual(self.rows("t"), [{"id": 1, "size": None}])

    def test_a_first_copy_is_marked_and_a_second_read_is_published_with_its_schema(self):
        def mark():
            return readers.describe(self.lake / "public/t")["properties"]["highwater.complete"]

        self.trail.snapshot("t", {"id": 1, "note": "7"}, {"id": 2, "note": "8"}, ends=False)
        self.create({"iceberg.snapshot.max.count": "1"})
        self.settle()
        self.assertEqual(mark(), "false")
        self.trail.write("snapshot_end", "t")
        self.settle()
        self.trail.describe("t", "*id integer, note integer")
        self.trail.write("u", "t", None, {"id": 1, "note": 70})
        self.shows("t", "1 7", "2 8")
        with self.lost_commits("highwater"):
            self.trail.snapshot("t", {"id": 1, "note": 70}, ends=False)
        self.trail.write("r", "t", after={"id": 2, "note": 80})
        self.shows("t", "1 7", "2 8")
        self.assertEqual(mark(), "true")
        self.trail.write("snapshot_end", "t")
        self.shows("t", "1 70", "2 80")
        self.has_no_warning()

    def test_a_bad_record_stops_only_its_table(self):
        self.trail.describe("t", "*id integer, day date")
        self.trail.insert("t", id=1, day="2024-01-02")
        self.insert("a")
        self.create({"iceberg.failure.scope": "table"})
        self.settle()
        self.trail.insert("t", id=2, day="2024-01-03", ends=False)
        self.trail.insert("t", id=3, day="infinity")
        self.insert("later")
        self.warns("public.t is stopped by ICEBERG_RECORD")
        self.expect("later")
        self.has("t", "1 2024-01-02")
        self.assertEqual(self.fact("tables_stopped"), "public.t")
        self.assertIn("last version", self.highwater("doctor", check=False))
        self.paste(self.fact("table_remedy").split("; or ")[0])
        self.catches_up("t", "1 2024-01-02", "2 2024-01-03", "3 None")
        self.has("bag", "a", "later")
        self.has_no_warning()

    def test_a_stopped_table_catches_up_once_it_is_readable(self):
        self.trail.insert("t", id=1, note="a")
        self.insert("a")
        self.create({"iceberg.failure.scope": "table"})
        self.settle()
        damage = self.lake / "public/t/metadata/v99.metadata.json"
        damage.write_text("{")
        self.trail.insert("t", id=2, note="b")
        self.warns("public.t is stopped by ICEBERG_TABLE_INVALID")
        self.insert("later")
        self.expect("later")
        damage.unlink()
        self.catches_up("t", "1 a", "2 b")
        self.has("bag", "a", "later")
        self.has_no_warning()

    def test_an_exclusion_reaches_stopped_held_and_idle_tables(self):
        for table in ("stopped", "held", "idle"):
            self.trail.describe(table, "*id integer, day date, card text")
            self.trail.insert(table, id=1, day=None, card="secret")
        settings = {"iceberg.failure.scope": "table"}
        self.create(settings)
        self.settle()
        self.trail.snapshot("held", {"id": 2, "day": None, "card": "secret"}, ends=False)
        self.settle()
        self.trail.insert("stopped", id=2, day="infinity", card="secret")
        self.warns("public.stopped is stopped")
        settings["column.exclude.list"] = r".*\.card"
        self.restart(settings)
        for table in ("stopped", "held", "idle"):
            self.wait(f"{table} hides it", lambda table=table: self.rows(table) == [{"id": 1, "day": None}])
        self.trail.write("snapshot_end", "held")
        self.restart(settings | {"iceberg.unfit.values": "null"})
        self.catches_up("stopped", "1 None", "2 None")
        self.has("held", "2 None")
        self.has_no_warning()
