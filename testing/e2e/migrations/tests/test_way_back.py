"""Migrates the new database of a move. The old one must follow without a command, and lose nothing without consent."""

# suite: part=migrations/way-back full
# suite: part=migrations/way-back-8.4 only=mysql mysql=8.4 full repeat

import unittest

from testing.e2e.migrations.move import Move
from testing.e2e.migrations.replication import replication
from testing.support.waiting import wait_until

JOBS = """CREATE TABLE team (id int PRIMARY KEY);
    CREATE TABLE job (id int PRIMARY KEY, stage {stage}, owner varchar(5) NOT NULL, ticket int, cost int, team int,
        CONSTRAINT cheap CHECK (cost < 10), CONSTRAINT positive CHECK (id > 0),
        CONSTRAINT known FOREIGN KEY (team) REFERENCES team (id));
    CREATE UNIQUE INDEX one_ticket ON job (ticket);"""
SCHEMAS = {
    "postgres": "CREATE TYPE stage AS ENUM ('new');" + JOBS.format(stage="stage"),
    "mysql": JOBS.format(stage="enum('new')"),
}
ROWS = "INSERT INTO team VALUES (1); INSERT INTO job VALUES (1, 'new', 'a', 1, 1, 1);"
RELAXATIONS = {
    "postgres": (
        "ALTER TYPE stage ADD VALUE 'held' BEFORE 'new'",
        "ALTER TABLE job ALTER owner DROP NOT NULL",
        "DROP INDEX one_ticket",
        "ALTER TABLE job DROP CONSTRAINT cheap, DROP CONSTRAINT known",
        "ALTER TABLE job ALTER owner TYPE varchar(20)",
    ),
    "mysql": (
        "ALTER TABLE job MODIFY stage enum('new', 'held')",
        "ALTER TABLE job MODIFY owner varchar(5) NULL",
        "DROP INDEX one_ticket ON job",
        "ALTER TABLE job DROP CONSTRAINT cheap; ALTER TABLE job DROP FOREIGN KEY known",
        "ALTER TABLE job MODIFY owner varchar(20)",
    ),
}
# Each row needs the relaxation at its place.
RELAXED_ROWS = (
    "2, 'held', 'b', 2, 1, 1",
    "3, 'new', NULL, 3, 1, 1",
    "4, 'new', 'd', 1, 1, 1",
    "5, 'new', 'e', 5, 50, 9",
    "6, 'new', 'a longer name', 6, 1, 1",
)


def table(name: str, value: int) -> str:
    return f"""CREATE TABLE {name} (id serial PRIMARY KEY, a int NOT NULL); CREATE UNIQUE INDEX {name}_a ON {name} (a);
        INSERT INTO {name} (a) VALUES ({value});"""


class WayBack(unittest.TestCase):
    def moved(self, engine: str, sql: str, *flags: str, prepared: str = "", left_out: tuple[str, ...] = ()) -> None:
        self.pipeline = self.enterContext(replication(engine, engine, flags or ["--schema=full"]))
        self.move = Move(self.pipeline)
        self.old, self.new = self.pipeline.source, self.move.copy
        self.old.run(sql)
        if prepared:
            self.new.run(prepared)
        self.pipeline.catch_up()
        self.move.cut_over(*left_out)

    def follow(self, sql: str) -> None:
        def has_followed() -> bool:
            status = self.pipeline.server.rest("GET", f"/connectors/{self.pipeline.name}-sink/status")
            self.assertNotIn("FAILED", [task["state"] for task in status["tasks"]], status)
            try:
                return not self.move.missed_changes()
            except RuntimeError:
                # The sink has changed a table between two queries.
                return False

        self.new.run(sql)
        wait_until(f"the old database follows {sql}", has_followed, every=0.5, details=self.move.missed_changes)

    def wait_for_drops(self, *names: str) -> None:
        warnings = self.move.warnings
        wait_until(f"{names} wait", lambda: all(name in warnings() for name in names), every=0.5, details=warnings)
        self.pipeline.catch_up()

    def relax(self, engine: str, *flags: str, prepared: str = "") -> None:
        self.moved(engine, SCHEMAS[engine] + ROWS, *flags, prepared=prepared)
        for migration, row in zip(RELAXATIONS[engine], RELAXED_ROWS, strict=True):
            self.follow(f"{migration}; INSERT INTO job VALUES ({row})")

        self.move.run("cutover")
        self.assertRaisesRegex(RuntimeError, "positive", self.old.run, "INSERT INTO job (id) VALUES (0)")
        self.assertRaisesRegex(RuntimeError, "stage", self.old.run, "INSERT INTO job (id, stage) VALUES (9, 'other')")

    def test_relaxed_constraints_in_postgres(self) -> None:
        self.relax("postgres")

    def test_relaxed_constraints_in_mysql(self) -> None:
        self.relax("mysql")

    def test_relaxed_constraints_of_a_prepared_target(self) -> None:
        for engine, schema in SCHEMAS.items():
            self.relax(engine, "--schema=tables", prepared=schema)

    def test_the_way_back_of_a_lower_level_drops_nothing(self) -> None:
        for level in ("none", "tables"):
            self.moved("postgres", SCHEMAS["postgres"] + ROWS, f"--schema={level}")
            before = self.old.run(r"\d job")
            self.follow("INSERT INTO job VALUES (2, 'new', 'b', 2, 1, 1)")
            self.pipeline.catch_up()
            self.assertEqual(self.old.run(r"\d job"), before)
            self.assertRaisesRegex(RuntimeError, "cheap", self.old.run, "UPDATE job SET cost = 50")

    def drops_wait(self, engine: str) -> None:
        self.moved(engine, SCHEMAS[engine] + ROWS + table("t", 7))
        self.follow("ALTER TABLE t DROP COLUMN a; DROP TABLE job; INSERT INTO t VALUES (2); DELETE FROM team")
        self.wait_for_drops("column a", "job")
        self.pipeline.kill()
        self.pipeline.start()
        self.follow("INSERT INTO t VALUES (3)")
        self.assertEqual(self.old.run("SELECT sum(a) FROM t; SELECT owner FROM job"), "7\na")

        self.move.settle_drops()
        self.pipeline.assert_equal()

        # The consent stays in the sink's settings, and must not cover this drop.
        self.new.run("DROP TABLE t")
        self.wait_for_drops("consent: table " + ("public.t" if engine == "postgres" else "t"))
        self.assertEqual(self.old.run("SELECT count(*) FROM t; DROP TABLE t"), "3")
        wait_until("a drop by hand ends the warning", lambda: not self.move.warnings())

    def test_drops_wait_for_consent_in_postgres(self) -> None:
        self.drops_wait("postgres")

    def test_drops_wait_for_consent_in_mysql(self) -> None:
        self.drops_wait("mysql")

    def reuse_names(self, engine: str) -> None:
        self.moved(engine, "".join(table(name, value) for value, name in enumerate("tuvwx", 1)))
        self.follow(f"""BEGIN; ALTER TABLE t RENAME TO s; ALTER TABLE u RENAME TO t; ALTER TABLE s RENAME TO u; COMMIT;
            DROP TABLE v; {table("v", 30)} ALTER TABLE w DROP COLUMN a; DROP TABLE x""")
        self.wait_for_drops("v__old_", "column a")
        self.follow(f"ALTER TABLE w ADD a text; INSERT INTO w (a) VALUES ('b'); {table('x', 50)} {table('y', 60)}")

        v, x, column = (it.detail for it in self.move.differences())
        self.assertEqual(self.old.run(f"SELECT a FROM {v}; SELECT a FROM {x}; SELECT max({column}) FROM w"), "3\n5\n4")

        self.move.run("cutover")
        for name in "tuvxy":
            # PostgreSQL's sequence may keep its lead if another table had the name.
            allowed = ["2", "1002"] if engine == "postgres" and name != "y" else ["2"]
            self.assertIn(self.old.run(f"INSERT INTO {name} (a) VALUES (9); SELECT max(id) FROM {name}"), allowed)
            self.assertRaisesRegex(RuntimeError, "uplicate", self.old.run, f"INSERT INTO {name} (a) VALUES (9)")

    def test_names_of_unwritten_tables_are_used_again_in_postgres(self) -> None:
        self.reuse_names("postgres")

    def test_names_of_unwritten_tables_are_used_again_in_mysql(self) -> None:
        self.reuse_names("mysql")

    def test_a_rename_in_a_part_of_a_database(self) -> None:
        for engine in SCHEMAS:
            self.moved(engine, table("t", 1) + table("u", 2), "--schema=full", "--tables=t", left_out=("u",))
            self.follow("ALTER TABLE t RENAME TO v; INSERT INTO v (a) VALUES (5)")
            self.assertEqual(self.old.run("SELECT a FROM u"), "2")

    def test_unwritten_partitions(self) -> None:
        self.moved(
            "postgres",
            """CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE rest PARTITION OF p DEFAULT;
            CREATE TABLE p0 PARTITION OF p FOR VALUES FROM (0) TO (10);
            CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (10) TO (20);
            CREATE TABLE p2 PARTITION OF p FOR VALUES FROM (20) TO (30);
            CREATE TABLE h (id int PRIMARY KEY) PARTITION BY HASH (id);
            CREATE TABLE h0 PARTITION OF h FOR VALUES WITH (MODULUS 2, REMAINDER 0);
            CREATE TABLE h1 PARTITION OF h FOR VALUES WITH (MODULUS 2, REMAINDER 1);
            INSERT INTO p SELECT generate_series(0, 39); INSERT INTO h TABLE p""",
        )
        self.follow("TRUNCATE rest, h0")
        self.follow("DROP TABLE p0; ALTER TABLE p DETACH PARTITION p1")
        self.new.run("DROP TABLE p")
        self.wait_for_drops("p0__old_")

        kept = " UNION ALL ".join(f"TABLE {it.detail}" for it in self.move.differences())
        self.assertEqual(self.old.run(f"SELECT count(*), sum(id) FROM ({kept}) kept"), "20|290")
        self.move.settle_drops()

    def test_a_new_table_takes_the_name_of_a_former_partition(self) -> None:
        self.moved(
            "postgres",
            """CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id);
            CREATE TABLE v PARTITION OF p DEFAULT; INSERT INTO p VALUES (1)""",
        )
        self.follow("ALTER TABLE v RENAME TO w; CREATE TABLE v (id int PRIMARY KEY); INSERT INTO v VALUES (2)")
        self.move.run("cutover")

    def kept_values(self, name: str, column: str) -> str:
        """Waits for the table that keeps the rows of the table `name`, and returns a column's values."""
        self.wait_for_drops(f"{name}__old_")
        [kept] = (it.detail for it in self.move.differences() if it.detail.startswith(f"{name}__old_"))
        return " ".join(self.old.run(f"SELECT {column} FROM {kept} ORDER BY 1").split())

    def test_a_table_that_leaves_the_database_is_kept_in_mysql(self) -> None:
        self.moved("mysql", table("t", 7) + table("u", 8), "--schema=full", "--tables=t,u")
        archive = f"{self.new.name}_archive"
        self.new.run(f"CREATE DATABASE {archive}; RENAME TABLE t TO {archive}.t")
        self.wait_for_drops("consent: table")
        self.follow("INSERT INTO u (a) VALUES (9)")
        self.assertEqual(self.old.run("SELECT a FROM t"), "7")

        self.follow(f"RENAME TABLE {archive}.t TO t; UPDATE t SET a = 70")
        self.assertEqual(self.kept_values("t", "a"), "7")
        self.move.settle_drops()
        self.pipeline.assert_equal()

    def test_dropped_partitions_are_kept_in_mysql(self) -> None:
        ranges = "PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (3), PARTITION b VALUES LESS THAN (9))"
        self.moved(
            "mysql",
            f"""CREATE TABLE visit (id int PRIMARY KEY) {ranges}; CREATE TABLE log (id int) {ranges};
            INSERT INTO visit VALUES (1), (2), (3); INSERT INTO log VALUES (1), (1), (3)""",
        )
        self.follow("ALTER TABLE visit DROP PARTITION a; ALTER TABLE log DROP PARTITION a; INSERT visit VALUES (4)")
        self.assertEqual(self.kept_values("visit", "id"), "1 2")
        self.assertEqual(self.kept_values("log", "id"), "1 1 3")
        self.move.settle_drops()
        self.move.run("cutover", "--strict")

    def test_attached_detached_and_converted_tables_keep_their_rows(self) -> None:
        self.moved(
            "postgres",
            """CREATE TABLE p (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
            CREATE TABLE p0 PARTITION OF p FOR VALUES FROM (0) TO (10); INSERT INTO p VALUES (1, 2);
            CREATE TABLE p1 (id int PRIMARY KEY, n int); INSERT INTO p1 VALUES (11, 3);
            CREATE TABLE price (id int PRIMARY KEY, amount text); INSERT INTO price VALUES (1, '5EUR')""",
        )
        self.follow("""ALTER TABLE p ATTACH PARTITION p1 FOR VALUES FROM (10) TO (20);
            ALTER TABLE p DETACH PARTITION p0; ALTER TABLE price ALTER amount TYPE int USING left(amount, 1)::int""")
        self.assertEqual(self.kept_values("p1", "id"), "11")
        self.assertEqual(self.kept_values("price", "amount"), "5EUR")
        self.assertNotIn("p0", self.move.warnings())

        self.new.run("ALTER TABLE p0 DROP n")
        self.wait_for_drops("column n of public.p0")
        self.assertEqual(self.old.run("SELECT n FROM p0"), "2")
        self.move.settle_drops()
        self.move.run("cutover")

    def test_definitions_follow_without_a_row(self) -> None:
        self.moved("postgres", SCHEMAS["postgres"] + ROWS + "CREATE VIEW costs AS SELECT cost FROM job")
        self.new.run("ALTER TYPE stage ADD VALUE 'held'")
        wait_until("the label is added", lambda: "held" in self.old.run("SELECT enum_range(NULL::stage)"))

        self.follow("""DROP VIEW costs; ALTER TABLE job ALTER cost TYPE numeric;
            CREATE VIEW costs AS SELECT cost * 2 AS twice FROM job""")
        view = "SELECT definition FROM pg_views WHERE viewname = 'costs'"
        wait_until("the server replaces the view", lambda: "twice" in self.old.run(view), 300)
