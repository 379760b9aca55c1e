"""Partitions, sort orders and properties, as outside readers see them."""

# suite: part=iceberg/changes full
# suite: part=iceberg/changes-long only=.Long. full
# suite: part=iceberg/changes-readers only=.Polars. full rotates

import re
from pathlib import Path

from testing.e2e.iceberg import partitioned
from testing.e2e.iceberg.lake_test import LakeTest
from testing.support import iceberg_readers as readers
from testing.support.waiting import wait_until


class Partitions(LakeTest):
    def test_filters_skip_files_and_find_moved_rows(self):
        self.sql(partitioned.TABLE)
        self.replicate(*partitioned.SETTINGS)
        self.sql(partitioned.CHANGES)
        self.assert_mirrored()
        table = self.table("sales")
        self.assertEqual(readers.describe(table)["properties"]["comment"], "sales")
        for where in partitioned.FILTERS:
            expected = self.sql(f"SELECT id FROM sales WHERE {where} ORDER BY 1").split()
            self.assertEqual(self.column("sales", "id", where), list(map(int, expected)), where)
            self.assertLess(readers.planned_files(table, where), readers.planned_files(table, "true") * 0.7, where)


class Polars(Partitions):
    reader = "polars"

    def column(self, table, column, where=""):
        # Polars does not compare dates with untyped literals.
        return super().column(table, column, where.replace("day >=", "day >= DATE").replace("at <", "at < TIMESTAMP"))


class Long(LakeTest):
    def test_the_design_survives_migrations_and_a_rename(self):
        self.sql(partitioned.TABLE)
        self.replicate(*partitioned.SETTINGS)
        for change in ("ALTER id TYPE bigint, ALTER n TYPE text", "RENAME region TO area", "DROP n", "RENAME TO sold"):
            self.sql(f"ALTER TABLE sales {change}")
            self.assert_mirrored()
        self.assertEqual(readers.planned_files(self.table("sold"), "area = 'eu'"), 4)
        self.assertEqual(self.fact("warnings"), "")

    def test_partitions_follow_retyped_columns_despite_kills(self):
        self.sql(partitioned.TABLE)
        self.replicate(*partitioned.SETTINGS, "--sink-set=iceberg.table.public.sales.sort.by=at")
        table = self.table("sales")
        first, first_rows = readers.describe(table)["snapshots"][-1], readers.rows(table)
        for key, change in enumerate(partitioned.RETYPES):
            self.sql(f"""BEGIN; DELETE FROM sales WHERE id = {key + 1}; ALTER TABLE sales ALTER {change};
                DELETE FROM sales WHERE id = {key + 11}; COMMIT""")
            self.server.kill()
            self.server.start()
            self.assert_mirrored()

        self.sql("ALTER TABLE sales ADD note text; UPDATE sales SET region = 7, note = 'moved' WHERE id % 9 = 0")
        self.assert_mirrored()
        self.verify()
        for where in partitioned.RETYPED_FILTERS:
            expected = self.sql(f"SELECT id FROM sales WHERE {where} ORDER BY 1").split()
            self.assertEqual(self.column("sales", "id", where), list(map(int, expected)), where)
            self.assertLess(readers.planned_files(table, where), readers.planned_files(table, "true"), where)
        self.assertEqual(list(readers.rows(table)[0]), ["id", "at", "day", "region", "n", "note"])
        self.assertCountEqual(readers.rows_at(table, first), first_rows)
        self.assertEqual(self.fact("warnings"), "")

        self.sql("ALTER TABLE sales RENAME TO sold")
        self.assert_mirrored()
        self.assertEqual(len(readers.describe(self.table("sold"))["columns"]), 6)
        self.sql("ALTER TABLE sold RENAME TO sales")
        self.assert_mirrored()

    def test_a_type_that_does_not_suit_the_partitions_needs_a_new_table(self):
        self.sql(f"{partitioned.TABLE}; CREATE TABLE other (id int PRIMARY KEY)")
        self.replicate(*partitioned.SETTINGS)
        self.sql("""BEGIN; DELETE FROM sales WHERE id = 1; ALTER TABLE sales ALTER at TYPE text;
            DELETE FROM sales WHERE id = 2; COMMIT""")
        self.assertIn(f"pipeline repair {self.name}", self.replicate(code=1))
        self.assertEqual(len(self.column("sales", "id")), 120)
        self.cli(["connector", "patch", self.sink, "iceberg.table.public.sales.partition.by=region"])
        self.cli(["pipeline", "repair", self.name, "--yes", "--recheck=0s"])
        self.assert_mirrored()

    def test_idle_partitions_end_with_one_file_each(self):
        self.sql("""CREATE TABLE t (id int PRIMARY KEY, part int, n int);
            INSERT INTO t SELECT n, n % 365, 0 FROM generate_series(1, 3650) n""")
        self.replicate("--sink-set=iceberg.table.public.t.partition.by=part")
        self.sql("UPDATE t SET n = 1 WHERE id <= 365")
        self.replicate()

        def count_files():
            return len(readers.describe(self.table("t"))["files"])

        wait_until("no partition has a second file", lambda: count_files() == 365, every=5, details=count_files)
        self.assertEqual(self.column("t", "id", "n = 1"), list(range(1, 366)))
        self.verify()

    def test_a_thousand_partitions_need_little_memory(self):
        self.sql("CREATE TABLE t (id int PRIMARY KEY, part int, note text)")
        self.server.kill()
        self.server.start()
        self.replicate("--sink-set=iceberg.table.public.t.partition.by=part")
        self.sql("INSERT INTO t SELECT n, n % 1000, repeat(md5(n::text), 60) FROM generate_series(1, 80000) n")
        self.replicate()
        self.assertEqual(self.column("t", "id", "part = 7"), list(range(7, 80000, 1000)))
        status = Path(f"/proc/{self.server.child.pid}/status").read_text()
        self.assertLess(int(re.search(r"VmHWM:\s+(\d+)", status)[1]), 300_000)
