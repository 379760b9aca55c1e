"""Spark as a reader, and as a second writer that maintains the sink's tables."""

# suite: part=iceberg/production full

import atexit
import functools
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testing.e2e.iceberg import partitioned
from testing.e2e.iceberg.production import CatalogTest, ProductionTest, reference, root
from testing.support.iceberg_servers.spark import Spark, SparkError
from testing.support.waiting import wait_until

REWRITE_ALL = ", options => map('rewrite-all', 'true')"


@functools.cache
def spark():
    catalogs = {
        "rest": {"type": "rest", "uri": reference().url},
        "folder": {"type": "hadoop", "warehouse": f"{root()}/allowed/folder"},
    }
    session = Spark(root(), catalogs)
    atexit.register(session.stop)
    return session


def assert_finds(test, table, filters):
    """Compares the rows that Spark finds for each filter with those of the source's table `sales`."""
    for where in ["true", *filters]:
        found = spark().sql(f"SELECT id FROM {table} WHERE {where}")
        expected = test.sql(f"SELECT id FROM sales WHERE {where}").split()
        test.assertCountEqual([str(row["id"]) for row in found], expected, where)


class Folder(ProductionTest):
    def prepare_target(self):
        self.url = f"iceberg:{root()}/allowed/folder"

    def test_spark_reads_deletes_schema_changes_and_types(self):
        columns = [
            ("boolean", "true", "true"),
            ("bigint", "-9223372036854775808", "-9223372036854775808L"),
            ("real", "NaN", "float('NaN')"),
            ("float8", "-Infinity", "double('-Infinity')"),
            ("numeric(5, 2)", "-2.5", "-2.50"),
            ("numeric(38, 10)", f"-{'9' * 28}.5", f"-{'9' * 28}.5"),
            ("numeric", "1e40", f"'1{'0' * 40}'"),
            ("date", "0001-01-01", "DATE '0001-01-01'"),
            ("time", "24:00:00", "'24:00:00'"),
            ("timestamp", "9999-12-31 23:59:59.999999", "TIMESTAMP_NTZ '9999-12-31 23:59:59.999999'"),
            ("timestamptz", "1969-01-01 02:00+02", "TIMESTAMP '1969-01-01 00:00:00'"),
            ("bytea", r"\x00ff", "X'00ff'"),
            ("text", "é" * 90, f"'{'é' * 90}'"),
        ]
        values = ", ".join(f"'{text}'::{kind} AS \"c {number}\"" for number, (kind, text, _) in enumerate(columns))
        self.sql(f"CREATE TABLE types AS SELECT 1 AS id, {values}; ALTER TABLE types ADD PRIMARY KEY (id)")
        self.replicate()
        self.sql("ALTER TABLE items RENAME note TO remark; ALTER TABLE items ADD note int")
        self.change()
        self.replicate()
        for table in ("items", "events"):
            self.assertTrue(self.equals_source(table, spark().sql(f"SELECT * FROM folder.{self.name}.{table}")))
        for number, (kind, _, literal) in enumerate(columns):
            found = spark().sql(f"SELECT id FROM folder.{self.name}.types WHERE `c {number}` = {literal}")
            self.assertEqual(found, [{"id": 1}], kind)

    def test_spark_reads_a_table_whose_partition_columns_were_retyped(self):
        self.sql(partitioned.TABLE)
        self.replicate(*partitioned.SETTINGS)
        table = f"folder.{self.name}.sales"
        (first,) = spark().sql(f"SELECT snapshot_id FROM {table}.refs")
        for change in partitioned.RETYPES:
            self.sql(f"ALTER TABLE sales ALTER {change}; DELETE FROM sales WHERE id = (SELECT min(id) FROM sales)")
            self.replicate()
        assert_finds(self, table, partitioned.RETYPED_FILTERS)
        earlier = spark().sql(f"SELECT id FROM {table} VERSION AS OF {first['snapshot_id']} WHERE region = 'eu'")
        self.assertEqual(len(earlier), 40)
        for view in ("partitions", "all_files", "all_entries"):
            self.assertTrue(spark().sql(f"SELECT * FROM {table}.{view}"), view)


class Maintenance(CatalogTest):
    def call(self, procedure, arguments="", table="items"):
        return spark().sql(f"CALL rest.system.{procedure}(table => '{self.name}.{table}'{arguments})")

    def try_to_compact(self, table):
        """Returns False if Spark gave up, as it must when the sink has changed the files that it rewrites."""
        try:
            self.call("rewrite_data_files", REWRITE_ALL, table)
        except SparkError as error:
            self.assertRegex(str(error), "ValidationException|CommitFailedException")
            return False
        return True

    def compact_partitions(self, table):
        # The sink merges small partitions some time after their last change, which can overtake Spark.
        wait_until("Spark has compacted the table", lambda: self.try_to_compact(table))

    def assert_both_readers_agree(self):
        self.assert_mirrored()
        for table in ("items", "events"):
            self.assertTrue(self.equals_source(table, spark().sql(f"SELECT * FROM rest.{self.name}.{table}")))

    def test_compaction_while_rows_change(self):
        self.replicate()
        spark()

        def compact():
            for table in ("items", "events") * 2:
                self.try_to_compact(table)

        with ThreadPoolExecutor() as pool:
            compaction = pool.submit(compact)
            while not compaction.done():
                self.change()
                time.sleep(1)
            compaction.result()
        self.change()
        self.assert_both_readers_agree()

    def test_maintenance_that_overtakes_a_commit(self):
        # The sink rewrites a small table at once, and an idle one that has 2 % of deleted rows. Either would leave
        # no delete files for Spark, so add many rows that no change touches.
        self.sql("""INSERT INTO items SELECT n, 0, encode(sha512(n::text::bytea), 'hex')
            FROM generate_series(10001, 30000) n WHERE n % 100 > 10""")
        self.replicate("--sink-set=iceberg.request.timeout.ms=600000")
        self.change()
        self.assert_both_readers_agree()
        pending, results = [], []

        def rule(request):
            if pending and self.is_commit(request, "items"):
                results.extend(self.call(*pending.pop()))
            return request.forward()

        self.gateway.rule = rule
        for call in (
            ["rewrite_data_files", REWRITE_ALL],
            ["rewrite_position_delete_files", REWRITE_ALL],
            ["rewrite_manifests"],
        ):
            pending.append(call)
            self.change()
            self.assert_both_readers_agree()
        data, deletes, _manifests = results
        self.assertTrue(data["rewritten_data_files_count"] and deletes["rewritten_delete_files_count"], results)

    def test_a_partitioned_table_is_read_and_compacted(self):
        def check():
            self.replicate()
            assert_finds(self, f"rest.{self.name}.sales", partitioned.FILTERS)

        self.sql(partitioned.TABLE)
        self.replicate(*partitioned.SETTINGS)
        self.sql(partitioned.CHANGES)
        check()
        self.compact_partitions("sales")
        self.sql("DELETE FROM sales WHERE id % 7 = 0")
        check()
        self.assertEqual(self.fact("warnings"), "")
        for change in ("ALTER n TYPE text", "DROP n"):
            self.sql(f"ALTER TABLE sales {change}")
            self.replicate()
        check()

    def test_a_catalog_follows_a_retyped_column_unless_it_is_its_own_partition(self):
        self.sql(partitioned.TABLE)
        self.replicate(*partitioned.SETTINGS)
        table = f"rest.{self.name}.sales"
        self.sql("ALTER TABLE sales ALTER at TYPE timestamptz, ALTER id TYPE numeric(20)")
        self.replicate()
        self.compact_partitions("sales")
        self.sql("DELETE FROM sales WHERE id % 7 = 0")
        self.replicate()
        assert_finds(self, table, partitioned.FILTERS)

        self.sql("ALTER TABLE sales ALTER region TYPE int USING length(region)")
        self.assertIn(f"pipeline repair {self.name}", self.replicate(code=1))
        assert_finds(self, table, ["id = 50"])
        self.cli(["pipeline", "repair", self.name, "--yes", "--recheck=0s"])
        self.replicate()
        assert_finds(self, table, partitioned.RETYPED_FILTERS)

    def test_erasure_removes_the_files_of_a_compaction(self):
        # Without statistics, the manifests do not show that Spark's files have the dropped column.
        self.replicate(
            "--sink-set=iceberg.table.public.items.partition.by=bucket(2, id)",
            "--sink-set=iceberg.properties=write.metadata.metrics.default=none",
        )
        self.compact_partitions("items")
        rows = spark().sql(f"SELECT file_path FROM rest.{self.name}.items.files")
        files = [Path(row["file_path"].removeprefix("file:")) for row in rows]
        self.assertEqual([file.exists() and not file.name.startswith("hw-") for file in files], [True, True])
        self.sql("ALTER TABLE items DROP note")
        self.replicate("--sink-set=iceberg.erasure.max.age.ms=0", "--sink-set=iceberg.snapshot.max.age.ms=0")
        wait_until("the files are gone", lambda: not any(file.exists() for file in files))
        self.assert_both_readers_agree()

    def test_another_writers_update_is_reported_and_repaired(self):
        self.replicate()
        spark().sql(f"UPDATE rest.{self.name}.items SET n = 9 WHERE id = 5")
        wait_until("it is reported", lambda: "another writer" in self.fact("warnings"), every=0.5)
        self.cli(["pipeline", "repair", self.name, "--yes"])
        self.assert_both_readers_agree()
        wait_until("the warning ends", lambda: not self.fact("warnings"))

    def test_the_checkpoint_outlives_its_snapshot(self):
        self.replicate()
        self.change()
        self.assert_mirrored()
        self.server.kill()
        self.call("rewrite_data_files", REWRITE_ALL, "events")
        self.call("expire_snapshots", ", older_than => TIMESTAMP '2999-01-01', retain_last => 1", "events")
        self.sql("DELETE FROM events WHERE ctid = (SELECT min(ctid) FROM events)")
        self.change()
        self.server.start()
        self.replicate()
        self.assert_both_readers_agree()
