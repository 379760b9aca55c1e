"""Uses the counters of a move's new database. Those of the old one must not give out the same values."""

# suite: part=migrations/sequences full rotates
# suite: part=migrations/sequences-8.4 only=mysql mysql=8.4 full repeat

import unittest

from testing.e2e.migrations.move import Move
from testing.e2e.migrations.replication import replication
from testing.support.waiting import wait_until

COUNTERS = """CREATE TABLE sale (id serial PRIMARY KEY, ticket int GENERATED ALWAYS AS IDENTITY (INCREMENT -2));
    CREATE SEQUENCE wide; CREATE TABLE seat (id smallint PRIMARY KEY DEFAULT nextval('wide'));
    CREATE SEQUENCE numbers; INSERT INTO sale DEFAULT VALUES"""
TABLES = """CREATE TABLE sale (id int AUTO_INCREMENT PRIMARY KEY); INSERT INTO sale VALUES ();
    CREATE TABLE seat (id tinyint AUTO_INCREMENT PRIMARY KEY) AUTO_INCREMENT = 107"""


class Sequences(unittest.TestCase):
    def moved(self, engine: str, sql: str, *flags: str, left_out: tuple[str, ...] = ()) -> None:
        self.pipeline = self.enterContext(replication(engine, engine, ["--schema=full", *flags]))
        self.move = Move(self.pipeline)
        self.old, self.new = self.pipeline.source, self.move.copy
        self.old.run(sql)
        self.pipeline.catch_up()
        self.move.cut_over(*left_out)

    def expect(self, sql: str, wanted: str) -> None:
        wait_until(f"{sql} gives {wanted}", lambda: self.old.run(sql) == wanted, details=lambda: self.old.run(sql))

    def stop_reading(self) -> None:
        """Stops the source connector, and with it the server's look at the new database's counters."""
        self.pipeline.server.run(["connector", "stop", self.pipeline.name]).check_returncode()

    def test_the_sink_passes_every_row_that_it_writes(self) -> None:
        self.moved("postgres", COUNTERS)
        self.pipeline.stop("-sink")
        self.new.run("INSERT INTO sale SELECT FROM generate_series(1, 3000); INSERT INTO seat VALUES (2000), (32767)")
        barrier = f"/highwater/v1/connectors/{self.pipeline.name}/barrier"
        wait_until("the trail has them", lambda: self.pipeline.server.rest("POST", barrier, {})["state"] == "reached")

        self.stop_reading()
        self.pipeline.start()
        self.expect("SELECT count(*) FROM sale", "3001")
        self.assertEqual(self.old.run("INSERT INTO sale DEFAULT VALUES RETURNING *"), "3002|-6003")
        self.assertLess(int(self.old.run("INSERT INTO seat DEFAULT VALUES RETURNING id")), 3000)

    def test_sequences_are_ahead_until_an_ordinary_return(self) -> None:
        self.moved("postgres", COUNTERS)
        self.new.run("SELECT setval('numbers', 5000), setval('wide', 32666); INSERT INTO sale DEFAULT VALUES")
        self.expect("SELECT numbers.last_value, wide.last_value FROM numbers, wide", "6000|32676")

        self.move.run("cutover", "--strict")
        self.assertEqual(self.old.run("INSERT INTO sale DEFAULT VALUES RETURNING *, nextval('numbers')"), "3|-5|5001")

    def test_a_sequence_of_a_table_that_stayed_is_not_put_back(self) -> None:
        tables = (f"CREATE TABLE {name} (id int PRIMARY KEY DEFAULT nextval('ids'));" for name in ("sale", "stay"))
        self.moved("postgres", f"CREATE SEQUENCE ids; {''.join(tables)}", "--tables=sale", left_out=("stay",))
        self.old.run("INSERT INTO stay SELECT FROM generate_series(1, 5000)")

        self.move.run("cutover")
        self.assertGreater(int(self.old.run("SELECT nextval('ids')")), 5000)

    def test_a_return_without_the_source_skips_ids_in_mysql(self) -> None:
        self.moved("mysql", f"{TABLES}; CREATE TABLE draft (id int PRIMARY KEY)")
        self.new.run("DROP TABLE draft")
        wait_until("the drop waits", lambda: "draft" in self.move.warnings())
        self.stop_reading()
        self.new.run("INSERT INTO sale VALUES (), ()")

        done = self.pipeline.server.run(["cutover", self.new.url(), self.old.url(), "--source-lost", "--yes"])
        self.assertEqual(done.returncode, 0, done.stderr)
        self.old.run(done.stderr.split("to drop it, run: ")[1].splitlines()[0])
        self.assertGreater(int(self.old.run("INSERT INTO sale VALUES (); SELECT max(id) FROM sale")), 1000)
        self.assertEqual(self.old.run("INSERT INTO seat VALUES (); SELECT id FROM seat"), "109")

    def test_ids_without_a_row_are_followed_in_mysql(self) -> None:
        self.moved("mysql", TABLES)
        self.new.run("BEGIN; INSERT INTO sale VALUES (5000); ROLLBACK")
        wait_until("the counter is ahead", lambda: "AUTO_INCREMENT=6001" in self.old.run("SHOW CREATE TABLE sale"))

        self.move.run("cutover", "--strict")
        self.assertEqual(self.old.run("INSERT INTO sale VALUES (); SELECT max(id) FROM sale"), "5001")
