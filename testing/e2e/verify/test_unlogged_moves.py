"""Checks that an excluded MySQL column stays out of the log when DDL that is not logged moves it."""

# suite: part=replicate-command full

import re

from testing.e2e.verify.engines import TIMEOUT, Schema, mysql_server
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.waiting import wait_until

COLUMNS = "(id int PRIMARY KEY, note text, a int, b int, card text)"
# For each table, the statement's clauses, and the name that the excluded column has afterwards.
MOVES = {
    "moved": ("MODIFY card text AFTER id", "card"),
    "replaced": ("DROP note, CHANGE card note text AFTER id", "note"),
    "renamed": ("CHANGE card old text, ADD card text AFTER b", "old"),
    "first": ("CHANGE card old text FIRST, ADD card text", "old"),
}


class UnloggedMoves(ReplicateTest):
    def start(self, tables: list[str], metadata: str) -> None:
        mysql_server().run(f"SET GLOBAL binlog_row_metadata = {metadata}")
        self.addCleanup(mysql_server().run, "SET GLOBAL binlog_row_metadata = FULL")
        self.source, self.target = Schema.create("mysql"), Schema.create("mysql")
        for table in tables:
            self.source.run(f"CREATE TABLE {table} {COLUMNS}; INSERT INTO {table} VALUES (1, 'open', 1, 1, 'hush')")
        self.addCleanup(self.paste, "Remove", self.catch_up())

    def catch_up(self) -> str:
        rule = f"--set 'column.exclude.list={self.source.name}.[a-z]+.card'"
        return self.replicate(self.source, self.target, f"--until-caught-up {rule}")

    def trail(self) -> str:
        return self.shell(f"highwater topic read {self.source.name}")

    def test_the_values_are_withheld_under_any_name(self) -> None:
        for metadata in ("FULL", "MINIMAL"):
            self.start(list(MOVES), metadata)
            for table, (clauses, name) in MOVES.items():
                self.source.run(f"""SET sql_log_bin = 0; ALTER TABLE {table} {clauses}; SET sql_log_bin = 1;
                    INSERT INTO {table} (id, {name}) VALUES (2, 'hush')""")
            self.catch_up()
            self.assertNotIn("hush", self.trail())
            for table in MOVES:
                self.assertEqual(self.target.run(f"SELECT count(*) FROM {table}"), "2")

    def test_a_move_right_after_the_server_reopened_the_table(self) -> None:
        self.start(["t"], "MINIMAL")
        for row in ("2, 'before'", "3, 'reopened'"):
            self.source.run(f"FLUSH LOCAL TABLES t; INSERT INTO t (id, note) VALUES ({row})")
        wait_until("the rows arrive", lambda: self.target.run("SELECT count(*) FROM t") == "3", TIMEOUT)
        self.source.run("""SET sql_log_bin = 0; ALTER TABLE t MODIFY card text AFTER id, MODIFY note text AFTER b;
            SET sql_log_bin = 1; INSERT INTO t (id, card) VALUES (4, 'hush')""")
        self.catch_up()
        self.assertNotIn("hush", self.trail())

    def test_the_printed_statement_releases_a_column(self) -> None:
        self.start(["t"], "MINIMAL")
        self.source.run("""SET sql_log_bin = 0;
            ALTER TABLE t MODIFY card text AFTER note, ADD city text DEFAULT ('Oslo')""")
        self.catch_up()
        self.assertNotIn("Oslo", self.trail())
        for _ in ("note", "a", "b", "city"):
            status = " ".join(self.shell(f"highwater connector show {self.source.name}").split())
            statement = re.search(r"ALTER TABLE \S+ RENAME COLUMN `\w+` TO `\w+`", status)
            assert statement, status
            self.source.run(statement[0])
            self.catch_up()
        self.assertEqual(self.target.run("SELECT note, a, b, city FROM t"), "open\t1\t1\tOslo")
        self.assertNotIn("hush", self.trail())
        self.assertNotIn("withheld, because", self.shell(f"highwater connector show {self.source.name}"))
