"""A first copy into a partitioned lake, of unsorted rows that far exceed the sink's memory."""

# suite: part=direct/partitioned-lake-long full

import contextlib
import os
from pathlib import Path

from testing.e2e.direct.pipeline import DirectTest, Pipeline
from testing.support import iceberg_readers as readers
from testing.support.gate import marked
from testing.support.waiting import wait_until

PARTITIONS = 100
ROWS = 20_000
MARKED_ROW = 19_000
MEMORY_BYTES = 512 << 10


class PartitionedLake(DirectTest):
    def pipeline(self, is_direct):
        self.source.run(f"""CREATE TABLE sales (id int PRIMARY KEY, part int, note text);
            INSERT INTO sales SELECT n, nullif(n % {PARTITIONS}, 0),
                CASE n WHEN {MARKED_ROW} THEN {marked("late")} ELSE repeat(md5(n::text), 15) END
            FROM generate_series(1, {ROWS}) n""")
        self.analyze("sales")

        pipeline = Pipeline(self, "lake", is_direct=is_direct)
        copy = pipeline.copies["lake"]
        copy.keys["settings"] = {
            "iceberg.table.public.sales.partition.by": "part",
            "iceberg.memory.bytes": str(MEMORY_BYTES),
        }
        self.table = copy.lake.folder / "public" / "sales"
        return pipeline

    def written_files(self):
        """Counts the table's data files, including those that it no longer uses."""
        return len(list(self.table.glob("data/*.parquet")))

    def spilled_bytes(self):
        """Returns the size of the server's largest file without a name."""
        sizes = [0]
        for link in Path(f"/proc/{self.server.child.pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                if os.readlink(link).endswith(" (deleted)"):
                    sizes.append(link.stat().st_size)
        return max(sizes)

    def kill(self, pipeline):
        self.server.kill()
        pipeline.gate.go_down()
        pipeline.gate.release()
        self.source.run("DELETE FROM sales WHERE id = 7; UPDATE sales SET part = 1 WHERE id = 8")
        self.server.start()

    def test_a_direct_copy_writes_one_file_for_each_partition(self):
        pipeline = self.pipeline(is_direct=True)
        pipeline.apply()
        self.await_direct("sales")
        pipeline.assert_equal()

        self.assertEqual(self.written_files(), PARTITIONS)
        self.assertEqual({file["rows"] for file in readers.describe(self.table)["files"]}, {ROWS // PARTITIONS})
        self.assertIn("bytes_spilled", self.server.text("/connectors?expand=status"))

    def test_the_trail_writes_one_file_for_each_partition_and_commit(self):
        pipeline = self.pipeline(is_direct=False)
        pipeline.apply()
        pipeline.assert_equal()

        commits = len(readers.describe(self.table)["snapshots"])
        self.assertLessEqual(self.written_files(), PARTITIONS * commits)

    def test_a_kill_in_a_direct_copy_leaves_no_file_and_no_spill(self):
        pipeline = self.pipeline(is_direct=True)
        pipeline.gate.hold_at("late")
        pipeline.apply()
        wait_until("rows are spilled", lambda: self.spilled_bytes() > 4 * MEMORY_BYTES, details=self.details)
        self.assertEqual(self.written_files(), 0)

        self.kill(pipeline)
        self.await_direct("sales")
        pipeline.assert_equal()
        self.assertEqual(self.written_files(), PARTITIONS)
        self.assertLess(self.spilled_bytes(), 4 * MEMORY_BYTES)

    def test_a_kill_in_a_copy_through_the_trail_loses_no_row(self):
        pipeline = self.pipeline(is_direct=False)
        pipeline.gate.hold_at("late")
        pipeline.apply()
        # An idle sink commits, so the spill can end between two looks.
        wait_until("the sink has rows", lambda: self.spilled_bytes() > MEMORY_BYTES or self.written_files())

        self.kill(pipeline)
        pipeline.assert_equal()
