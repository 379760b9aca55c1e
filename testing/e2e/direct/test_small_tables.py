"""Small tables take the trail in groups: their round trips, and trouble in the middle of a group."""

# suite: part=direct/small-tables full

import contextlib
import subprocess
from urllib.parse import urlsplit

from testing.e2e.direct.pipeline import DirectTest, Pipeline
from testing.e2e.verify.engines import ENVIRONMENT
from testing.support.counting_relay import CountingRelay
from testing.support.gate import marked
from testing.support.waiting import wait_until

# A group has 32 of these tables.
NAMES = [f"t{number:02}" for number in range(96)]
COLUMNS = "id int PRIMARY KEY, n int, note varchar(20)"
ROWS = 3
# The answers are late enough that statements which are sent together count as one trip.
DELAY = 0.03


class SmallTablesTest(DirectTest):
    names = NAMES

    def setUp(self):
        super().setUp()
        rows = "(1, 1, {0}), (2, 2, 'two'), (3, 3, NULL)"
        create = "CREATE TABLE {0} ({1}); INSERT INTO {0} VALUES {2};"
        self.source.run("".join(create.format(name, COLUMNS, rows.format(marked(name))) for name in self.names))

    def counted(self, keys):
        """Puts a relay before the URL in `keys`."""
        port = urlsplit(keys["url"]).port
        relay = self.enterContext(contextlib.closing(CountingRelay(port)))
        keys["url"] = keys["url"].replace(f":{port}/", f":{relay.port}/")
        return relay

    def await_trail(self, pipeline):
        def is_complete():
            return pipeline.snapshot_rows()[self.names[-1]] == ROWS

        wait_until("the trail has the last table", is_complete, every=0.3, details=self.details)

    def source_trips_per_table(self):
        # The count begins in a large first table, because a group that waits is given up.
        rows = ", ".join(f"({number}, repeat('x', 500))" for number in range(1, 800))
        self.source.run("CREATE TABLE large (id int PRIMARY KEY, pad text)")
        self.source.run(f"INSERT INTO large VALUES {rows}, (800, {marked('large')})")
        pipeline = Pipeline(self, "postgres", is_direct=False)
        relay = self.counted(pipeline.source)
        target_gate = pipeline.copies["postgres"].gate
        pipeline.gate.hold_at("large")
        # A target that has caught up would read the source's schema.
        target_gate.hold_at("large")
        pipeline.apply()
        self.await_hold(pipeline.gate)

        relay.delay = DELAY
        relay.take()
        pipeline.gate.hold_at(self.names[-1])
        self.await_hold(pipeline.gate)
        trips = relay.take()["trips"]

        relay.delay = 0
        pipeline.gate.release()
        target_gate.release()
        pipeline.assert_equal()
        return trips / len(self.names)

    def assert_few_trips_to(self, kind):
        pipeline = Pipeline(self, kind)
        target = pipeline.copies[kind]
        relay = self.counted(target.keys)
        target.gate.hold_at(NAMES[0])
        pipeline.apply()
        self.await_hold(target.gate)
        self.await_trail(pipeline)

        relay.delay = DELAY
        relay.take()
        target.gate.hold_at(NAMES[-1])
        self.await_hold(target.gate)
        trips = relay.take()["trips"]

        relay.delay = 0
        target.gate.release()
        pipeline.assert_equal()
        self.assertLess(trips / len(NAMES), 1.5)

    def write_and_migrate(self):
        """Changes tables before, in and after the second group."""
        for name in "t05", "t35", "t40", "t45", "t80":
            self.source.run(
                f"INSERT INTO {name} VALUES (4, 4, 'new'); UPDATE {name} SET n = 0 WHERE id = 2;"
                f"DELETE FROM {name} WHERE id = 3; ALTER TABLE {name} ADD extra int;"
                f"UPDATE {name} SET extra = 7 WHERE id = 4"
            )
        retyping = "ALTER n TYPE bigint" if self.is_postgres else "MODIFY n bigint"
        self.source.run(f"TRUNCATE t50; INSERT INTO t50 VALUES (9, 9, 'only'); ALTER TABLE t55 {retyping}")

    def kill_at(self, gate, pipeline, marker="t40"):
        gate.hold_at(marker)
        pipeline.apply()
        self.await_hold(gate)
        self.server.kill()
        gate.go_down()
        gate.release()

        self.write_and_migrate()
        self.server.start()
        pipeline.assert_equal()


class Postgres(SmallTablesTest):
    def test_round_trips_to_the_source(self):
        self.assertLess(self.source_trips_per_table(), 1.5)

    def test_round_trips_to_postgres(self):
        self.assert_few_trips_to("postgres")

    def test_round_trips_to_mysql(self):
        self.assert_few_trips_to("mysql")

    def test_a_kill_while_a_group_is_read(self):
        pipeline = Pipeline(self, "postgres")
        self.kill_at(pipeline.gate, pipeline)
        # Only the table that DDL has rewritten may be read twice.
        self.assertLessEqual({name for name, rows in pipeline.snapshot_rows().items() if rows > ROWS}, {"t55"})

    def test_a_kill_while_a_group_is_written(self):
        pipeline = Pipeline(self, "postgres")
        self.kill_at(pipeline.copies["postgres"].gate, pipeline)

    def test_a_kill_while_a_group_is_written_to_mysql(self):
        pipeline = Pipeline(self, "mysql")
        self.kill_at(pipeline.copies["mysql"].gate, pipeline)

    def test_a_kill_while_a_group_is_created_in_mysql(self):
        self.source.run('ALTER TABLE t40 ADD "<<definition>>" int')
        pipeline = Pipeline(self, "mysql")
        self.kill_at(pipeline.copies["mysql"].gate, pipeline, "definition")

    def test_mysql_rejects_a_table_of_a_group(self):
        # InnoDB accepts so many text columns only at the sink's second attempt.
        self.source.run("ALTER TABLE t40 " + ", ".join(f"ADD wide{number} text" for number in range(250)))
        pipeline = Pipeline(self, "mysql")
        pipeline.apply()
        pipeline.verify()

    def test_tables_that_change_between_the_snapshot_and_their_group(self):
        pipeline = Pipeline(self, "postgres")
        pipeline.gate.hold_at(NAMES[0])
        pipeline.apply()
        self.await_hold(pipeline.gate)

        self.write_and_migrate()
        pipeline.gate.release()
        pipeline.assert_equal()

    def test_a_locked_table_leaves_the_others_of_its_group_unlocked(self):
        pipeline = Pipeline(self, "postgres")
        pipeline.gate.hold_at(NAMES[0])
        pipeline.apply()
        self.await_hold(pipeline.gate)

        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(self.source.client(), env=ENVIRONMENT, text=True, **pipes) as holder:
            print("BEGIN; LOCK t40; SELECT 1;", file=holder.stdin, flush=True)
            holder.stdout.readline()
            pipeline.gate.release()
            wait_until("t39 is read", lambda: pipeline.snapshot_rows()["t39"] == ROWS, every=0.3, details=self.details)
            # A group that waited for t40 would hold t35, and deadlock with this migration.
            holder.communicate("ALTER TABLE t35 ADD extra int; COMMIT;")
        self.assertEqual(holder.returncode, 0)
        pipeline.assert_equal()

    def test_the_target_rejects_a_group_once(self):
        pipeline = Pipeline(self, "postgres")
        check = "CASE WHEN id = 2 THEN nextval('public.writes') > 1 ELSE true END"
        target = pipeline.copies["postgres"].database
        target.run(f"CREATE SEQUENCE writes; CREATE TABLE t40 ({COLUMNS}, CHECK ({check}))")
        pipeline.apply()
        pipeline.assert_equal()


class DescribedAhead(SmallTablesTest):
    """The source stops in a group, whose later tables then have descriptions but no rows."""

    names = NAMES[:7]

    def stop_at_second_table(self, pipeline):
        # An error discards the records of its poll, so the large row comes after a full one.
        self.source.run(
            "ALTER TABLE t01 ADD pad text; INSERT INTO t01 SELECT generate_series(4, 2500);"
            "UPDATE t01 SET pad = repeat('x', 20000) WHERE id = 2500"
        )
        pipeline.source["settings"]["producer.override.max.request.size"] = "10000"
        self.server.run(["pipeline", "apply", pipeline.write()])
        wait_until("the source stops", lambda: "RECORD_TOO_LARGE" in self.log(), every=0.3, details=self.details)

        def is_described():
            command = ["kcat", "-C", "-q", "-e", "-b", self.server.kafka, "-t", f"{pipeline.name}.schema"]
            return b"t06" in subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout

        wait_until("the last table is described", is_described, every=0.3, details=self.details)
        self.assertNotIn("t06", pipeline.snapshot_rows())
        self.server.kill()
        self.source.run("UPDATE t01 SET pad = NULL")

    def test_tables_that_change_before_their_rows_are_read(self):
        pipeline = Pipeline(self, "postgres", "mysql", "lake")
        self.stop_at_second_table(pipeline)

        self.source.run(
            "ALTER TABLE t02 RENAME n TO m; UPDATE t02 SET m = 5 WHERE id = 1;"
            "ALTER TABLE t03 RENAME TO renamed; DELETE FROM renamed WHERE id = 1;"
            "ALTER TABLE t04 DROP n; ALTER TABLE t04 ADD extra int DEFAULT 8;"
            "TRUNCATE t05; INSERT INTO t05 VALUES (9, 9, 'only'); ALTER TABLE t06 ALTER n TYPE bigint"
        )
        self.server.start()
        # The first command may have seen the source stop before it started the destinations.
        pipeline.apply()
        pipeline.assert_equal()


class MariaDb(SmallTablesTest):
    engine = "mysql"

    def test_round_trips_to_the_source(self):
        for name in NAMES[1::2]:
            self.source.run(f"ALTER TABLE {name} ADD FOREIGN KEY (n) REFERENCES t00 (id) ON DELETE CASCADE")
        self.assertLess(self.source_trips_per_table(), 1.5)

    def test_round_trips_to_postgres(self):
        self.assert_few_trips_to("postgres")

    def test_a_kill_while_a_group_is_read(self):
        pipeline = Pipeline(self, "postgres")
        # No table is described yet when the verification begins.
        self.kill_at(pipeline.gate, pipeline)
        self.assertEqual({name for name, rows in pipeline.snapshot_rows().items() if rows > ROWS}, set())

    def test_tables_that_change_while_their_group_is_read(self):
        self.source.run(
            "ALTER TABLE t10 DROP PRIMARY KEY; ALTER TABLE t11 MODIFY id varchar(9);"
            "ALTER TABLE t12 DROP PRIMARY KEY; ALTER TABLE t13 MODIFY id varchar(9);"
            "ALTER TABLE t21 ADD FOREIGN KEY (n) REFERENCES t20 (id) ON DELETE CASCADE"
        )
        pipeline = Pipeline(self, "postgres")
        pipeline.gate.hold_at("t60")
        pipeline.apply()
        self.await_hold(pipeline.gate)

        self.source.run("INSERT INTO t10 SELECT * FROM t10; DELETE FROM t11 LIMIT 1; DELETE FROM t20 WHERE id = 2")
        self.write_and_migrate()
        pipeline.gate.release()
        self.await_trail(pipeline)
        pipeline.assert_equal()
        # A changed table ends its group, and the next one has what was read in vain.
        self.assertEqual(pipeline.snapshot_rows()["t60"], ROWS)

    def test_large_and_locked_tables_are_read_alone(self):
        self.source.run(
            "INSERT INTO t10 (id) SELECT seq FROM seq_4_to_3000;"
            "ALTER TABLE t20 ADD pad longtext; INSERT INTO t20 (id) SELECT seq FROM seq_4_to_40;"
            "UPDATE t20 SET pad = repeat('x', 500000)"
        )
        pipeline = Pipeline(self, "postgres")
        pipeline.gate.hold_at(NAMES[0])
        pipeline.apply()
        self.await_hold(pipeline.gate)

        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        client = [*self.source.client(), "--unbuffered"]
        with subprocess.Popen(client, env=ENVIRONMENT, text=True, **pipes) as holder:
            print("LOCK TABLES t40 WRITE; SELECT 1;", file=holder.stdin, flush=True)
            holder.stdout.readline()
            pipeline.gate.release()
            self.await_trail(pipeline)
            self.assertNotIn("t40", pipeline.snapshot_rows())
            holder.communicate("UNLOCK TABLES;")
        pipeline.assert_equal()
        self.assertIn("t20", self.direct_copies())

    def test_a_stop_in_a_group_repeats_no_row(self):
        # An error discards the records of its poll, so the large row comes after a full one.
        for name in NAMES[:8]:
            self.source.run(f"INSERT INTO {name} (id) SELECT seq FROM seq_5_to_901")
        self.source.run("ALTER TABLE t07 ADD pad text; UPDATE t07 SET pad = repeat('x', 20000) WHERE id = 901")
        pipeline = Pipeline(self, "postgres")
        pipeline.source["settings"]["producer.override.max.request.size"] = "10000"
        self.server.run(["pipeline", "apply", pipeline.write()])
        wait_until("the source stops", lambda: "RECORD_TOO_LARGE" in self.log(), every=0.3, details=self.details)
        self.assertEqual([pipeline.snapshot_rows()[name] for name in ("t00", "t08")], [900, 0])
        self.server.kill()

        self.source.run("UPDATE t07 SET pad = NULL")
        self.write_and_migrate()
        self.server.start()
        # The first command may have seen the source stop before it started the destination.
        pipeline.apply()
        pipeline.assert_equal()
        # The sink has started while the group was written, and must not think that it has missed rows.
        self.assertNotIn("requested a baseline", self.log())
        rows = pipeline.snapshot_rows()
        self.assertEqual([rows[name] for name in ("t00", "t01", "t02", "t03", "t04", "t06", "t07")], [900] * 7)
        # A table whose rows were not written must skip its changes again.
        changed = {record["source"]["table"] for record in pipeline.trail() if record.get("op") in ("c", "u", "d")}
        self.assertEqual(changed & {"t35", "t40", "t45"}, set())
