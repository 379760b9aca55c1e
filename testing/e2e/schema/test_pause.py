"""Checks that the slow work of a cut-over is done beforehand, and that a rehearsal estimates what must remain."""

# suite: part=cutover-pause full
# suite: part=cutover-pause-mysql-8.4 only=lost_expression mysql=8.4 full
# suite: part=cutover-rebuilds-mysql-8.4 only=mysql mysql=8.4 full repeat

import re

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.test_cutover import CutoverTest
from testing.support.waiting import wait_until

FULL = "--until-caught-up --schema full"
RANGES = """CREATE TABLE visit (id int AUTO_INCREMENT PRIMARY KEY, n int)
    PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (10), PARTITION b VALUES LESS THAN (20));
    INSERT INTO visit VALUES (1, 1), (11, 2);"""


def files(database: Schema) -> set[str]:
    """Returns the tablespace of each table and partition. A rebuild replaces it."""
    view = "innodb_sys_tables" if "MariaDB" in database.run("SELECT VERSION()") else "innodb_tables"
    rows = database.run(f"SELECT name, space FROM information_schema.{view} WHERE name LIKE '{database.name}/%'")
    return set(rows.splitlines())


class Pause(CutoverTest):
    def test_no_mysql_table_is_rebuilt_after_a_rehearsal(self) -> None:
        source, target = self.pair("mysql", "mysql")
        source.run(f"""{RANGES} CREATE TABLE packed (id int PRIMARY KEY) ROW_FORMAT=COMPACT COMMENT 'small';
            CREATE TABLE log (n mediumint unsigned NOT NULL, at timestamp NULL, y year, t tinytext) CHARSET latin1
                PARTITION BY KEY (n) PARTITIONS 2;
            CREATE TABLE prefixed (name varchar(99), PRIMARY KEY (name(9))); INSERT INTO log (n) VALUES (1)""")
        self.replicate(source, target, FULL)
        source.run("""ALTER TABLE orders ADD score int AFTER id, MODIFY note varchar(9) FIRST;
            CREATE TABLE later (id smallint PRIMARY KEY, n int) PARTITION BY HASH (id) PARTITIONS 2""")
        self.assertRegex(self.command("cutover", source, target, "--check"), "later.*orders altered")
        before = files(target)

        source.run("""UPDATE orders SET score = 5, n = 6; UPDATE log SET y = 2020; INSERT INTO prefixed VALUES ('a');
            ALTER TABLE visit ADD PARTITION (PARTITION c VALUES LESS THAN (30)); INSERT INTO visit VALUES (21, 3);
            ALTER TABLE orders ADD extra int; INSERT INTO orders (id, extra) VALUES (3, 4);
            ALTER TABLE later ADD INDEX (n); INSERT INTO visit VALUES (25, 0); DELETE FROM visit WHERE id = 25""")
        self.command("cutover", source, target, "--strict")
        self.assertEqual(before - files(target), set())
        self.assertEqual(target.run("SELECT * FROM orders"), source.run("SELECT * FROM orders"))

    def test_no_mysql_table_is_rebuilt_without_a_rehearsal(self) -> None:
        source, target = self.pair("mysql", "mysql")
        source.run(RANGES)
        self.replicate(source, target, "--detach --schema full")
        before = files(target)

        wait_until("the first copy", lambda: target.run("SELECT count(*) FROM orders") == "2")
        source.run("""ALTER TABLE orders ADD score int AFTER id, ADD kind int FIRST;
            ALTER TABLE visit ADD m int DEFAULT 3 AFTER id""")
        self.command("cutover", source, target, "--strict")
        self.assertEqual(before - files(target), set())

    def test_a_long_mysql_rebuild_in_the_pause_needs_consent(self) -> None:
        source, target = self.pair("mysql", "mysql")
        self.replicate(source, target, FULL)
        source.run("ALTER TABLE orders MODIFY note varchar(20) FIRST")
        # The statistics make the table look as if it had 16 GB.
        target.run(f"""UPDATE mysql.innodb_table_stats SET clustered_index_size = 1000000
            WHERE database_name = '{target.name}' AND table_name = 'orders';
            RENAME TABLE orders TO reopened, reopened TO orders; FLUSH TABLES""")
        before = files(target)

        self.assertIn("--accept 'rebuild of table orders'", self.command("cutover", source, target, "", 3))
        self.assertEqual(before - files(target), set())
        self.command("cutover", source, target, "--check")
        self.command("cutover", source, target, "--strict")

    def test_moving_a_mysql_column_twice_loses_no_values(self) -> None:
        source, target = self.pair("mysql", "mysql")
        self.replicate(source, target, FULL)
        source.run("ALTER TABLE orders MODIFY note varchar(20) FIRST")
        self.command("cutover", source, target, "--check")

        source.run("ALTER TABLE orders MODIFY n int FIRST; UPDATE orders SET n = 5")
        wait_until("the update", lambda: target.run("SELECT sum(n) FROM orders") == "10")
        self.assertNotIn("orders", str(self.server.rest("GET", f"/connectors/{source.name}-sink/status")))
        self.command("cutover", source, target, "--strict")

    def test_an_exclusion_keeps_other_partitions_in_postgres_and_mysql(self) -> None:
        ranges = """CREATE TABLE visit (id int PRIMARY KEY, n int) PARTITION BY RANGE (id); CREATE INDEX ON visit (n);
            CREATE TABLE a PARTITION OF visit FOR VALUES FROM (0) TO (10);
            CREATE TABLE b PARTITION OF visit FOR VALUES FROM (10) TO (20); INSERT INTO visit VALUES (1, 1), (11, 2);
            CREATE TABLE card (id int, pin int) PARTITION BY LIST (pin);
            CREATE TABLE c PARTITION OF card FOR VALUES IN (4711); ALTER TABLE c REPLICA IDENTITY FULL"""
        lists = f"{RANGES} CREATE TABLE card (id int, pin int) PARTITION BY LIST (pin) (PARTITION c VALUES IN (4711))"
        for engine, tables, partition, bounds in (
            ("postgres", ranges, "b", "SELECT pg_get_expr(relpartbound, oid) FROM pg_class"),
            ("mysql", lists, "visit PARTITION (b)", "SHOW CREATE TABLE card"),
        ):
            source, target = self.pair(engine, engine)
            source.run(f"{tables}; INSERT INTO card VALUES (1, 4711); ALTER TABLE visit ADD note int")
            self.replicate(source, target, f"{FULL} --exclude-columns visit.note,card.pin")
            self.assertEqual(target.run(f"SELECT id FROM {partition}"), "11")
            self.assertNotIn("4711", target.run(bounds))

            printed = self.command("cutover", source, target, "", 3)
            self.assertNotRegex(printed, r"partitioning of \S*visit|visit_n_idx")
            self.assertIn("partitioning of", printed)

    def test_rehearsed_mysql_partitions_do_not_stop_the_sink(self) -> None:
        for migration in (
            "ALTER TABLE visit REMOVE PARTITIONING; INSERT INTO visit VALUES (99, 3)",
            "ALTER TABLE visit REMOVE PARTITIONING; ALTER TABLE visit DROP id, ADD PRIMARY KEY (n)",
            "ALTER TABLE visit DROP PARTITION a",
        ):
            source, target = self.pair("mysql", "mysql")
            source.run(RANGES)
            self.replicate(source, target, FULL)
            self.command("cutover", source, target, "--check")
            source.run(migration)
            self.command("cutover", source, target, "--strict")

    def test_the_estimate_covers_the_steps_that_remain(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run("""CREATE MATERIALIZED VIEW slow AS SELECT 1 AS n FROM pg_sleep(2);
            CREATE UNLOGGED TABLE cache (id int PRIMARY KEY); SELECT lo_from_bytea(0, 'a')""")
        self.replicate(source, target, FULL)
        printed = self.command("cutover", source, target, "--check")
        [(seconds, steps)] = re.findall(r"in the pause +about ([\d.]+) s for (.*)", printed)
        self.assertGreaterEqual(float(seconds), 2)
        self.assertEqual(steps, "materialized view public.slow, large objects, unlogged table cache")

    def test_a_lost_expression_that_fails_inserts_is_an_obstacle(self) -> None:
        source, target = self.pair("mysql", "postgres")
        source.run("ALTER TABLE orders ADD twice int AS (id * 2) STORED NOT NULL, ADD optional int AS (n) STORED")
        self.replicate(source, target, FULL)
        for flags in ("--check", ""):
            printed = self.command("cutover", source, target, flags, 3)
            self.assertIn("--accept 'expression of column twice", printed)
            self.assertNotIn("--accept 'expression of column optional", printed)

        table = f"{source.name}.orders"
        target.run(f"ALTER TABLE {table} DROP twice, ADD twice int GENERATED ALWAYS AS (id * 2) STORED")
        source.run("INSERT INTO orders (id) VALUES (3)")
        [flags] = re.findall(r"add (--accept .*)", self.command("cutover", source, target, "", 3))
        self.assertNotIn("expression of column twice", flags)
        self.command("cutover", source, target, flags)
        self.assertEqual(target.run(f"INSERT INTO {table} (id) VALUES (4) RETURNING twice"), "8")
