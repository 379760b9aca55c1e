"""A user's view on a PostgreSQL copy postpones a wider type, and is never dropped."""

# suite: part=sql-sink/views full

from testing.e2e.sql_sink.sink_test import FOLLOW, FOLLOWED, SinkTest
from testing.e2e.verify.test_cutover import CutoverTest
from testing.e2e.verify.engines import Schema
from testing.support.waiting import wait_until

TABLE = """CREATE TABLE e (id int PRIMARY KEY, name varchar(3), price numeric(4, 2), at timestamp(0), n smallint);
    INSERT INTO e VALUES (1, 'Ada', 1.5, '2020-01-01 10:00', 1)"""
TYPE = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'e'::regclass AND attname = '{}'"
# None of these may round, cut or skip a value that the wider type would keep.
LENIENT = {"time.truncate.enabled": "true", "convert.long.decimals": "round", "errors.tolerance": "all"}


class Views(SinkTest):
    def copy_with_view(self, settings=None):
        self.source(TABLE)
        self.replicate(FOLLOW | (settings or {}), FOLLOWED)
        self.settle()
        self.target("CREATE VIEW report AS TABLE e")

    def test_the_type_is_applied_once_the_view_is_gone(self):
        self.copy_with_view()
        self.source("ALTER TABLE e ALTER name TYPE varchar(9), ADD city text; INSERT INTO e VALUES (2, 'Bo')")
        self.source("ALTER TABLE e ALTER name TYPE varchar(20); ALTER TABLE e RENAME name TO title")
        self.has_no_warning()
        self.shows("SELECT name FROM report", "Ada", "Bo")

        self.highwater("connector", "restart", self.name)
        postponed = "type character varying(20) of column public.e.title"
        self.wait("the status has the type", lambda: self.fact("types_postponed") == postponed)
        self.target("DROP VIEW report")
        self.shows(TYPE.format("title"), "character varying(20)")
        self.wait("nothing is postponed", lambda: not self.fact("types_postponed"))

    def test_a_value_that_does_not_fit_waits_and_names_the_view(self):
        self.copy_with_view(LENIENT)
        for column, wider, value in [
            ("name", "text", "Ada "),
            ("price", "numeric(8, 4)", "1.2345"),
            ("at", "timestamp(3)", "2020-01-01 10:00:00.25"),
            ("n", "int", "40000"),
        ]:
            row = f"SELECT '<' || {column} || '>' FROM e"
            self.source(f"ALTER TABLE e ALTER {column} TYPE {wider}")
            self.settle()
            before = self.target(row)

            self.source(f"UPDATE e SET {column} = '{value}'")
            obstacle = f"public.e.{column}, but VIEW report"
            self.wait("the status names the view", lambda obstacle=obstacle: obstacle in str(self.task()))
            self.assertEqual(self.target(row), before)

            self.target("DROP VIEW report")
            self.shows(row, f"<{value}>")
            self.target("CREATE VIEW report AS TABLE e")
        self.has_no_warning()

    def test_a_prepared_column_that_is_too_narrow_is_postponed_too(self):
        self.target("CREATE TABLE t (id int PRIMARY KEY, note varchar(50)); CREATE VIEW report AS TABLE t")
        self.replicate(FOLLOW, FOLLOWED)
        self.has_no_warning()
        self.wait("the status has the type", lambda: self.fact("types_postponed"))

    def test_a_narrower_type_is_not_postponed(self):
        self.copy_with_view()
        self.source("ALTER TABLE e ALTER name TYPE varchar(9)")
        self.settle()
        self.source("ALTER TABLE e ALTER name TYPE varchar(2) USING left(name, 2)")
        self.wait("the task fails", lambda: self.task().get("state") == "FAILED")
        self.assertIn("(VIEW report)", str(self.task()))


class Cutover(CutoverTest):
    def test_a_postponed_type_is_verified_and_refuses_the_cutover(self):
        source, target = Schema.create("postgres"), Schema.create("postgres")
        source.run(TABLE)
        self.replicate(source, target, "--until-caught-up --schema full")
        target.run("CREATE VIEW report AS TABLE e")
        source.run("ALTER TABLE e ALTER price TYPE numeric(8, 4); INSERT INTO e VALUES (2, 'Bo', 2.25)")
        self.replicate(source, target, "--until-caught-up --schema full")
        self.assertIn("numeric(8,4) of column public.e.price", self.command("cutover", source, target, "", 3))

        target.run("DROP VIEW report")
        wait_until("the type is applied", lambda: target.run(TYPE.format("price")) == "numeric(8,4)")
        self.command("cutover", source, target)
