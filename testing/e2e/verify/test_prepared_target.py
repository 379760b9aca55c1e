"""Checks that `replicate` fills tables that already have the source's schema, and converts values by rule."""

# suite: part=replicate-command full
# suite: part=verify-mysql-8.4 only=json_numbers,without_a_key,hidden_triggers mysql=8.4 full repeat

import json
import random
import re

from testing.e2e.verify.engines import PASSWORD, Schema, mysql_server
from testing.e2e.verify.replicate_test import ReplicateTest

POSTGRES = """CREATE TABLE z_parent (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, seat int UNIQUE, stamp text,
        n int GENERATED ALWAYS AS IDENTITY, twice int GENERATED ALWAYS AS (seat * 2) STORED);
    CREATE TABLE a_child (id int PRIMARY KEY, parent int REFERENCES z_parent ON UPDATE CASCADE,
        place int UNIQUE DEFERRABLE);
    CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.stamp = current_database(); RETURN new; END';
    CREATE TRIGGER stamp BEFORE INSERT OR UPDATE ON z_parent FOR EACH ROW EXECUTE FUNCTION stamp();"""

MYSQL = """CREATE TABLE z_parent (id int AUTO_INCREMENT PRIMARY KEY, seat int UNIQUE, twice int AS (seat * 2) STORED);
    CREATE TABLE a_child (id int PRIMARY KEY, parent int, FOREIGN KEY (parent) REFERENCES z_parent (id));"""


class Pipeline(ReplicateTest):
    def prepare(self, engines: str, source: str, target: str = "") -> None:
        self.source, self.target = (Schema.create(engine) for engine in engines.split())
        self.source.run(source)
        self.target.run(target)
        self.url, self.sink = self.target.url(), f"{self.source.name}-sink"

    def catch_up(self, flags: str = "", exit_code: int = 0) -> str:
        return self.replicate(self.source, self.url, f"--until-caught-up {flags}", exit_code)

    def copy(self, flags: str = "") -> None:
        self.printed = self.catch_up(flags)
        self.addCleanup(self.paste, "Remove", self.printed)

    def change(self, sql: str) -> None:
        self.source.run(sql)
        self.assertNotIn("could not be applied", self.catch_up())
        self.verify()

    def verify(self) -> None:
        self.paste("Verify", self.printed, "--recheck 0s")

    def remove_obstacles(self, exit_code: int, *names: str) -> None:
        """Expects one error that has all the names, and runs the SQL that it prints."""
        printed = self.catch_up(exit_code=exit_code)
        for name in ("REPLICATE_TARGET_REJECTED", *names):
            self.assertIn(name, printed)
        self.assertNotIn(self.sink, self.shell("highwater connector list"))
        self.target.run("\n".join(re.findall(r"^ +([A-Z]+ .*;)$", printed, re.MULTILINE)))


class Constraints(Pipeline):
    def test_a_dumped_postgres_schema_is_filled_by_an_ordinary_user(self) -> None:
        rows = "INSERT INTO z_parent (seat) VALUES (1), (2); INSERT INTO a_child VALUES (1, 1, 1), (2, 2, 2)"
        self.prepare("postgres postgres", POSTGRES + rows, POSTGRES)
        user = f"{self.target.name}_user"
        self.target.run(f"""CREATE USER {user} PASSWORD '{PASSWORD}'; GRANT ALL ON SCHEMA public TO {user};
            GRANT ALL ON ALL TABLES IN SCHEMA public TO {user}; ALTER TABLE z_parent ENABLE ALWAYS TRIGGER stamp""")
        self.url = self.target.url(f"{user}:{PASSWORD}")
        self.remove_obstacles(3, "trigger stamp", "session_replication_role")
        self.copy()
        self.change("""UPDATE a_child SET place = 3 - place; UPDATE z_parent SET n = DEFAULT WHERE id = 1;
            UPDATE z_parent SET id = DEFAULT WHERE id = 2;
            WITH c AS (INSERT INTO a_child VALUES (3, 9, 3) RETURNING parent)
                INSERT INTO z_parent (id) OVERRIDING SYSTEM VALUE SELECT parent FROM c""")
        self.assertEqual(self.target.run("SELECT DISTINCT stamp FROM z_parent"), self.source.name)

    def test_a_dumped_mysql_schema_reports_all_obstacles(self) -> None:
        logs = "CREATE TABLE log1 (id int PRIMARY KEY) ENGINE={0}; CREATE TABLE log2 (id int PRIMARY KEY) ENGINE={0};"
        rows = "INSERT INTO z_parent (seat) VALUES (1), (2); INSERT INTO a_child VALUES (1, 1), (2, 2)"
        trigger = "CREATE TRIGGER moved BEFORE INSERT ON z_parent FOR EACH ROW SET new.seat = new.seat + 100"
        self.prepare("mysql mysql", MYSQL + logs.format("InnoDB") + rows, MYSQL + logs.format("MyISAM") + trigger)
        self.remove_obstacles(3, "log1 (MyISAM)", "log2 (MyISAM)", "trigger moved")
        self.copy()
        self.change("UPDATE z_parent SET seat = seat + 1 ORDER BY seat DESC; DELETE FROM a_child WHERE id = 1")

    def test_obstacles_of_both_databases_are_reported_together(self) -> None:
        table = "CREATE TABLE keyless (n int)"
        self.prepare("postgres mysql", table, f"{table} ENGINE=MyISAM")
        printed = self.catch_up(exit_code=3)
        self.assertIn("keyless (MyISAM)", printed)
        self.assertIn("REPLICA IDENTITY FULL", printed)

    def test_hidden_triggers_are_reported(self) -> None:
        table = "CREATE TABLE t (id int PRIMARY KEY, n int);"
        trigger = "CREATE TRIGGER moved BEFORE INSERT ON t FOR EACH ROW SET new.n = 0"
        self.prepare("postgres mysql", table + "INSERT INTO t VALUES (1, 1)", table + trigger)
        user = f"{self.target.name}_user"
        self.target.run(f"""CREATE USER {user} IDENTIFIED BY '{PASSWORD}';
            GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, INDEX ON {self.target.name}.* TO {user}""")
        self.url = self.target.url(f"{user}:{PASSWORD}")
        if not mysql_server().is_mariadb:
            self.remove_obstacles(4, "GRANT TRIGGER")
        self.remove_obstacles(3, "trigger moved")
        self.copy()
        self.verify()

    def test_unique_values_move_in_a_statement_and_before_a_snapshot(self) -> None:
        table = "CREATE TABLE t (id int PRIMARY KEY, seat int UNIQUE {}, note text);"
        rows = "INSERT INTO t VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 3, NULL)"
        for engine in ("postgres", "mysql"):
            self.prepare(f"postgres {engine}", table.format("DEFERRABLE") + rows, table.format(""))
            self.copy()
            self.change("UPDATE t SET seat = seat % 3 + 1")
            self.change("""BEGIN; SET CONSTRAINTS ALL DEFERRED; INSERT INTO t VALUES (4, 1, 'd'), (5, 2, 'e');
                UPDATE t SET id = 6 WHERE id = 4; DELETE FROM t WHERE id IN (3, 5); COMMIT""")
            self.target.run("""UPDATE t SET seat = 9 WHERE id = 1; UPDATE t SET seat = 2 WHERE id = 2;
                INSERT INTO t VALUES (7, 3, '')""")
            self.shell(f"highwater snapshot {self.source.name} public.t --wait")
            self.change("")

    def test_a_lasting_violation_stops_the_sink(self) -> None:
        table = "CREATE TABLE t (id int PRIMARY KEY, seat int {});"
        rows = "INSERT INTO t VALUES (1, 1), (2, 2)"
        self.prepare("postgres postgres", table.format("") + rows, table.format("UNIQUE"))
        self.copy()
        self.source.run("UPDATE t SET seat = 1")
        self.assertIn("t_seat_key", self.catch_up(exit_code=1))
        self.assertEqual(self.target.run("SELECT seat FROM t ORDER BY id").split(), ["1", "2"])
        self.target.run("ALTER TABLE t DROP CONSTRAINT t_seat_key")
        self.change("")

    def test_changes_without_a_key_keep_the_number_of_equal_rows(self) -> None:
        table = """CREATE TABLE t (n int, note text, ratio float8); ALTER TABLE t REPLICA IDENTITY FULL;
            INSERT INTO t SELECT n % 50, nullif(chr(65 + n % 2 * 32), 'a'), 0.1 FROM generate_series(1, 300) n"""
        for engine in ("postgres", "mysql"):
            self.prepare(f"postgres {engine}", table)
            self.copy()
            self.change("""BEGIN; DELETE FROM t WHERE ctid IN (SELECT ctid FROM t LIMIT 70); UPDATE t SET n = n + 1;
                INSERT INTO t VALUES (7, 'a', 0.1), (7, 'A ', 0.1);
                DELETE FROM t WHERE n < 10 AND note = 'A'; COMMIT""")

    def test_deletes_without_a_key_of_numbers_that_mysql_finds_equal(self) -> None:
        self.prepare("postgres mysql", """CREATE TABLE t (n numeric); ALTER TABLE t REPLICA IDENTITY FULL;
            INSERT INTO t VALUES (1.0), (1.00), (1.0); INSERT INTO t SELECT generate_series(2, 50)""")
        self.copy()
        self.change("DELETE FROM t WHERE ctid <> '(0,1)'")


class Values(Pipeline):
    def follow_rules(self, count: int, flags: str = "") -> dict[str, int]:
        """Applies the rule that each of `count` errors prints. Returns the sink's counts of conversions."""
        for _ in range(count):
            flags += " --sink-set " + re.findall(r"convert\.[a-z.]+=\w+", self.catch_up(flags, 1))[-1]
        self.copy(flags)
        self.verify()
        status = json.dumps(self.server.rest("GET", f"/connectors/{self.sink}/status"))
        return {name: int(number) for name, number in re.findall(r'"converted_(\w+)": ?"?(\d+)', status)}

    def test_printed_rules_for_postgres(self) -> None:
        self.prepare("mysql postgres", r"""SET sql_mode = '';
            CREATE TABLE t (id int PRIMARY KEY, day date, seen datetime, note text, flag tinyint(1));
            INSERT INTO t VALUES (1, '0000-00-00', '2020-00-01', 'a\0b', 2), (2, '2020-01-02', NULL, 'c', 0)""")
        counts = self.follow_rules(2, "--sink-set convert.tinyint.as.boolean=true")
        self.assertEqual(counts, {"zero_dates": 2, "nul_characters": 1, "booleans": 2})
        rows = self.target.run(f"SELECT * FROM {self.source.name}.t ORDER BY id")
        self.assertEqual(rows.split(), ["1|||ab|t", "2|2020-01-02||c|f"])

    def test_printed_rules_for_mysql(self) -> None:
        self.prepare("postgres mysql", """CREATE TABLE t (id int PRIMARY KEY, code char(5), until date, third numeric);
            INSERT INTO t VALUES (1, 'ab', 'infinity', round(2, 40) / 3)""")
        self.assertEqual(self.follow_rules(2), {"infinities": 1, "long_decimals": 1})
        row = self.target.run("SELECT length(code), until, third FROM t")
        self.assertEqual(row.split(), ["2", "9999-12-31", f"0.{'6' * 29}7"])

    def test_json_numbers_keep_their_last_digit(self) -> None:
        numbers = random.Random(1)
        document = {"it's": [numbers.random() * 10**power for power in range(-30, 30)], "text": "1e5\\", "n": 7}
        self.prepare("postgres mysql", f"""CREATE TABLE t (id int PRIMARY KEY, document json);
            INSERT INTO t VALUES (1, $${json.dumps(document)}$$)""")
        self.copy()
        stored = self.target.run("SELECT hex(CAST(document AS char)) FROM t")
        self.assertEqual(json.loads(bytes.fromhex(stored)), document)
