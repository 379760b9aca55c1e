"""Changes that other Iceberg writers have got wrong, from SQL in the source to the rows that outside readers see."""

# suite: part=iceberg/recovery only=despite_kills,.Changes.test_unchanged_large full
# suite: part=iceberg/changes
# suite: part=iceberg/changes-long only=.Long.,.FromMySql. skip=despite_kills full
# suite: part=iceberg/changes-readers only=.Polars.,.ClickHouse. full rotates

import re

from testing.e2e.iceberg.lake_test import LakeTest
from testing.support import iceberg_readers as readers

ITEMS = """CREATE TABLE items (id int PRIMARY KEY, n int, note text);
    INSERT INTO items SELECT n, 0, md5(n::text) FROM generate_series(1, 2000) n;"""


class Changes(LakeTest):
    def test_unchanged_large_values_survive_a_batch_a_kill_and_a_key_change(self):
        self.sql("""CREATE TABLE docs (id int PRIMARY KEY, n int, body text);
            ALTER TABLE docs ALTER body SET STORAGE EXTERNAL; INSERT INTO docs VALUES (1, 0, repeat('a', 9000))""")
        self.replicate()
        self.sql("""BEGIN; INSERT INTO docs VALUES (2, 0, repeat('b', 9000)), (3, 0, 'gone'); UPDATE docs SET n = 1;
            DELETE FROM docs WHERE id = 3; COMMIT""")
        self.assert_mirrored()
        self.server.kill()
        self.sql("UPDATE docs SET id = 9 WHERE id = 1; UPDATE docs SET id = 1 WHERE id = 2; UPDATE docs SET n = 2")
        self.server.start()
        self.assert_mirrored()

    def test_columns_are_added_renamed_dropped_and_retyped(self):
        self.sql(f"{ITEMS} CREATE TABLE empty (id int PRIMARY KEY)")
        self.assert_mirrored()
        for change in (
            "ALTER TABLE items RENAME note TO remark; ALTER TABLE items ADD note int DEFAULT 7",
            "ALTER TABLE items DROP n; ALTER TABLE items ADD n int, ALTER id TYPE bigint, ALTER note TYPE text",
        ):
            self.sql(f"{change}; UPDATE items SET n = 5 WHERE id < 3")
            self.assert_mirrored()


class Filters(LakeTest):
    def test_filters_find_every_value_and_no_deleted_row(self):
        self.sql("""CREATE TABLE t (id int PRIMARY KEY, small numeric(5, 2), late int, name text);
            INSERT INTO t SELECT n, (n - 300) / 100.0, CASE WHEN n > 590 THEN n END, repeat('z', 80) || n
            FROM generate_series(1, 600) n""")
        self.replicate()
        self.sql("DELETE FROM t WHERE id IN (599, 44); UPDATE t SET small = -999.99 WHERE id = 7")
        self.replicate()
        decimals = ("small = -2.50", "small < -2.50", "small >= 2.75", "small < -900.00")
        for where in ("id > 0", "id = 44", "late = 600", "late IS NULL", f"name = '{'z' * 80}99'", *decimals):
            expected = self.sql(f"SELECT id FROM t WHERE {where} ORDER BY 1").split()
            self.assertEqual(self.column("t", "id", where), list(map(int, expected)), where)


class Polars(Filters):
    reader = "polars"


class ClickHouse(Filters):
    reader = "clickhouse"


class Long(LakeTest):
    def test_a_recreated_trail_is_not_skipped_as_old(self):
        self.sql(ITEMS)
        self.replicate()
        # These commands leave the sink's position in the lake.
        self.cli(["connector", "delete", self.sink])
        self.cli(["connector", "delete", self.name, "--drop-slot"])
        self.cli(["topic", "delete", self.name, "--yes"])
        self.sql("DELETE FROM items WHERE id > 5; UPDATE items SET n = 1")
        self.replicate("--sink-set", re.search(r"iceberg.replaced.cluster=\w+", self.replicate(code=3))[0])
        self.assert_mirrored()

    def test_a_repeated_snapshot_has_no_empty_moment(self):
        self.sql(ITEMS)
        self.replicate()
        earlier = readers.describe(self.table("items"))["snapshots"]
        self.cli(["snapshot", self.name, "public.items", "--wait"])
        self.assert_mirrored()
        later = set(readers.describe(self.table("items"))["snapshots"]) - set(earlier)
        self.assertEqual({len(readers.rows_at(self.table("items"), snapshot)) for snapshot in later}, {2000})

    def test_files_and_storage_stay_in_proportion_when_the_same_rows_keep_changing(self):
        self.sql(ITEMS)
        self.replicate("--sink-set=iceberg.snapshot.max.count=2")
        fresh = sum(file["bytes"] for file in readers.describe(self.table("items"))["files"])
        for number in range(30):
            self.sql(f"UPDATE items SET n = {number} WHERE id <= 400 OR id = 1000 + {number}")
            self.replicate()
        self.server.kill()
        self.server.start()
        self.assert_mirrored()
        self.stop_sink()
        files = readers.describe(self.table("items"))["files"]
        self.assertLessEqual(len(files), 20)
        self.assertLessEqual(sum(file["bytes"] for file in files), 2 * fresh)
        self.assertLessEqual(sum(file.stat().st_size for file in self.table("items").glob("data/*")), 5 * fresh)

    def test_a_filter_finds_values_after_a_row_group_of_nulls(self):
        self.sql("""CREATE TABLE t (id int PRIMARY KEY, late int, filler text);
            INSERT INTO t SELECT n, CASE WHEN n > 3990 THEN n END, repeat(md5(n::text), 300)
            FROM generate_series(1, 4000) n""")
        self.replicate()
        self.assertEqual(self.column("t", "id", "late >= 3999"), [3999, 4000])

    def test_rewrite_mode_writes_no_delete_files(self):
        self.sql(ITEMS)
        self.replicate("--sink-set=iceberg.delete.mode=rewrite")
        self.sql("DELETE FROM items WHERE id = 1; UPDATE items SET n = 1 WHERE id = 2")
        self.assert_mirrored()
        self.assertFalse(any(file["is_delete"] for file in readers.describe(self.table("items"))["files"]))

    def test_a_history_has_each_change_once_despite_kills(self):
        self.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)")
        self.assertNotIn("Verify", self.replicate("--sink-set=write.mode=history"))
        for _ in range(4):
            self.sql("UPDATE t SET n = n + 1; SELECT pg_sleep(0.02);" * 50)
            self.server.kill()
            self.server.start()
        self.replicate()
        self.assertEqual(self.column("t", "n"), list(range(201)))
        self.assertIn("history", self.verify(code=2))

    def test_a_partitioned_table_is_one_table(self):
        self.sql("""CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE low PARTITION OF p FOR VALUES FROM (0) TO (10); CREATE TABLE rest PARTITION OF p DEFAULT;
            INSERT INTO p VALUES (1), (2), (11)""")
        self.assert_mirrored()
        self.sql("UPDATE p SET id = 12 WHERE id = 2; TRUNCATE low")
        self.assert_mirrored()
        self.verify()


class FromMySql(LakeTest):
    engine = "mysql"

    def test_catching_up_repairs_an_unlogged_cascade(self):
        self.sql("""CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1), (2);
            CREATE TABLE child (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE);
            INSERT INTO child VALUES (1, 1), (2, 2)""")
        self.replicate()
        self.sql("DELETE FROM parent WHERE id = 1")
        self.assert_mirrored()
