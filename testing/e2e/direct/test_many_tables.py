"""Many tables, and trouble while the next one is announced and the current one is not committed."""

# suite: part=direct/many-tables full

from testing.e2e.direct.pipeline import Pipeline
from testing.e2e.direct.shop import ROWS, TABLES, ShopTest
from testing.support.waiting import wait_until

NAMES = [f"t{number:02}" for number in range(12)]
CURRENT, NEXT = NAMES[1:3]


class ManyTablesTest(ShopTest):
    def create_many(self, names):
        self.create("archive")
        for name in names:
            rows = ", ".join(self.row(name, number) for number in range(1, ROWS + 1))
            self.source.run(f"CREATE TABLE {name} ({TABLES['archive']}); INSERT INTO {name} VALUES {rows}")
        self.tables = ("archive", *names)
        self.analyze(*names)


class Postgres(ManyTablesTest):
    def test_each_table_is_read_once(self):
        self.create_many(NAMES)
        self.source.run("CREATE TABLE t05_small (id int PRIMARY KEY); INSERT INTO t05_small VALUES (1)")
        pipeline = Pipeline(self, "postgres", "lake")
        pipeline.apply()
        self.await_direct(*self.tables)

        self.assertEqual(pipeline.gate.seen, dict.fromkeys(self.tables, 1))
        self.assertEqual(pipeline.snapshot_rows(), {"t05_small": 1})
        self.write()
        pipeline.assert_equal()


class MariaDb(Postgres):
    engine = "mysql"


class Overlap(ManyTablesTest):
    """Only a PostgreSQL source announces a table early."""

    def start_until_announced(self, *others):
        self.create_many(NAMES[:4])
        pipeline = Pipeline(self, "postgres", *others)
        gate = pipeline.copies["postgres"].gate
        gate.hold_at(CURRENT)
        pipeline.apply()
        self.await_hold(gate)

        wait_until("the next table is announced", lambda: NEXT in pipeline.announced(), details=self.details)
        self.assertNotIn(CURRENT, self.direct_copies())
        self.assertEqual(pipeline.announced()[-2:], [CURRENT, NEXT])
        return pipeline, gate

    def test_a_kill(self):
        pipeline, gate = self.start_until_announced()
        self.write()
        self.server.kill()
        gate.go_down()
        gate.release()
        self.server.start()

        self.await_direct(*self.tables)
        self.assertEqual(pipeline.gate.seen, dict.fromkeys(self.tables, 1) | {CURRENT: 2})
        pipeline.assert_equal()

    def test_a_lost_connection_to_the_target(self):
        pipeline, gate = self.start_until_announced()
        gate.go_down()
        gate.release()

        self.await_direct(*self.tables)
        self.write()
        pipeline.assert_equal()

    def test_the_target_rejects_the_current_table(self):
        self.create_many(NAMES[:4])
        pipeline = Pipeline(self, "postgres")
        target = pipeline.copies["postgres"]
        # The constraint rejects the last row only once.
        check = f"CASE WHEN id = {ROWS} THEN nextval('public.loads') > 1 END"
        target.database.run(f"CREATE SEQUENCE loads; CREATE TABLE {CURRENT} ({TABLES['archive']}, CHECK ({check}))")
        target.gate.hold_at(CURRENT)
        pipeline.apply()
        wait_until("the next table is announced", lambda: NEXT in pipeline.announced(), details=self.details)
        target.gate.release()

        self.await_direct(*(table for table in self.tables if table != CURRENT))
        pipeline.assert_equal()
        self.assertEqual(pipeline.snapshot_rows(), {CURRENT: ROWS}, self.details())

    def migrate_the_announced_table(self, statement):
        pipeline, gate = self.start_until_announced("lake")
        # The source must hold no lock while the sink is busy.
        self.source.run(f"SET lock_timeout = '10s'; BEGIN; LOCK {CURRENT}; {statement}; COMMIT")
        gate.release()

        self.await_direct(CURRENT, NAMES[3])
        self.assertEqual(pipeline.gate.seen[CURRENT], 1)
        return pipeline

    def test_the_announced_table_is_truncated(self):
        self.migrate_the_announced_table(f"TRUNCATE {NEXT}").assert_equal()

    def test_the_announced_table_is_dropped(self):
        self.migrate_the_announced_table(f"DROP TABLE {NEXT}").verify()
