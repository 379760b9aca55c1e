"""Writes, kills and DDL while a gate holds a direct copy in the middle of a table."""

# suite: part=direct/kill only=MariaDb.test_a_kill_keeps
# suite: part=direct/interruptions full
# suite: part=direct/interruptions-mysql only=.MariaDb. mysql=8.4 repeat full

import subprocess

from testing.e2e.direct.pipeline import KINDS, Pipeline
from testing.e2e.direct.shop import TABLES, ShopTest
from testing.support.waiting import wait_until

WAITS_FOR_A_LOCK = {
    "postgres": "SELECT 1 FROM pg_locks WHERE NOT granted",
    "mysql": "SELECT 1 FROM information_schema.processlist WHERE state LIKE '%metadata lock'",
}


class Postgres(ShopTest):
    def start(self, *kinds, held_at):
        pipeline = Pipeline(self, *kinds)
        if not self.is_postgres:
            pipeline.source["settings"]["incremental.snapshot.chunk.size"] = "200"
        pipeline.gate.hold_at(held_at)
        pipeline.apply()
        self.await_hold(pipeline.gate)
        return pipeline

    def kill(self, gate, next_hold=None):
        """Writes before the kill and after it. The gate's old connections end with the server."""
        self.write()
        self.server.kill()
        gate.go_down()
        gate.release()
        self.write()
        if next_hold:
            gate.hold_at(next_hold)
        self.server.start()

    def await_interrupted(self, *tables):
        """Waits until the tables are read again. Returns those that took the trail, each with a stated reason."""
        if self.is_postgres:
            self.await_direct(*tables)
            return set()

        # From MySQL, a table takes the trail if some of its changes may have been delivered.
        through_trail = self.await_direct_or_explained(*tables)
        wait_until(
            "the tables are read",
            lambda: all(f".{table} is complete" in self.log() for table in tables),
            details=self.details,
        )
        self.assertEqual(through_trail, set(tables) - self.direct_copies().keys())
        return through_trail

    def test_a_kill_keeps_the_finished_table(self):
        self.create("archive", "customers")
        pipeline = self.start("postgres", "lake", held_at="customers")
        self.await_direct("archive")

        self.kill(pipeline.gate)
        through_trail = self.await_interrupted("customers")
        self.assertEqual(pipeline.gate.seen["archive"], 1)
        self.assertEqual(set(pipeline.snapshot_rows()), through_trail)
        pipeline.assert_equal()

    def test_a_kill_in_every_table(self):
        self.create(*TABLES)
        first, *later = TABLES
        pipeline = self.start(*KINDS, held_at=first)
        for table in later:
            self.kill(pipeline.gate, next_hold=table)
            self.await_hold(pipeline.gate)

        self.kill(pipeline.gate)
        self.await_interrupted(*TABLES)
        self.write()
        pipeline.assert_equal()
        self.assertEqual([table for table, count in self.direct_copies().items() if count > 1], [])

    def test_a_kill_after_only_one_destination_has_the_table(self):
        self.create("customers", "visits")
        pipeline = Pipeline(self, "postgres", "mysql")
        slow = pipeline.copies["mysql"].gate
        slow.hold_at("customers")
        pipeline.apply()
        self.await_hold(slow)

        def has_table():
            # The next table is announced early, so it may exist already.
            return set(pipeline.copies["postgres"].differences(customers)) <= {"postgres: extra table: visits"}

        customers = {"customers": pipeline.source_tables()["customers"]}
        wait_until("PostgreSQL has the table", has_table, every=0.5, details=self.details)
        self.kill(slow)
        pipeline.assert_equal()

    def write_in_every_table(self, tables, changes_keys):
        self.create(*tables)
        pipeline = self.start(*KINDS, held_at=tables[0])
        for table in tables[1:]:
            self.write(changes_keys)
            pipeline.gate.hold_at(table)
            self.await_hold(pipeline.gate)

        self.write(changes_keys)
        pipeline.gate.release()
        self.write(changes_keys)
        pipeline.assert_equal()
        return pipeline

    def test_plain_writes_leave_the_copy_direct(self):
        tables = ["archive", "customers", "names", "visits"]
        pipeline = self.write_in_every_table(tables, changes_keys=False)
        self.await_direct(*tables)
        self.assertEqual(pipeline.snapshot_rows(), {})

    def test_changed_keys_and_cascades(self):
        self.write_in_every_table(list(TABLES), changes_keys=True)

    def migrate_during_the_read(self, *statements):
        self.create("archive", "customers", "names")
        pipeline = self.start(*KINDS, held_at="customers")
        self.write()

        with subprocess.Popen(self.source.client(), stdin=subprocess.PIPE, text=True) as client:
            client.stdin.write("".join(f"{statement};\n" for statement in statements))
            client.stdin.close()
            waits = WAITS_FOR_A_LOCK[self.engine]
            wait_until("the DDL ends or waits", lambda: client.poll() is not None or self.source.run(waits))
            pipeline.gate.release()
        self.assertEqual(client.returncode, 0)
        return pipeline

    def test_new_columns_in_a_finished_a_running_and_a_later_table(self):
        added = [f"ALTER TABLE {table} ADD later int DEFAULT 7" for table in ("names", "archive", "customers")]
        pipeline = self.migrate_during_the_read(*added, "UPDATE customers SET later = id WHERE id % 100 = 1")
        self.write()
        pipeline.assert_equal()

    def test_renamed_columns_in_a_finished_a_running_and_a_later_table(self):
        renamed = [f"ALTER TABLE {table} RENAME COLUMN pad TO note" for table in ("names", "archive", "customers")]
        self.migrate_during_the_read(*renamed, "UPDATE customers SET note = 'late' WHERE id % 100 = 1").assert_equal()

    def test_truncation(self):
        pipeline = self.migrate_during_the_read("TRUNCATE names", "TRUNCATE archive", "TRUNCATE customers")
        self.write()
        pipeline.assert_equal()


class MariaDb(Postgres):
    engine = "mysql"
