"""A user's view on a PostgreSQL copy postpones a wider type, and is never dropped."""

# suite: part=sql-sink/views full

import re

from testing.e2e.sql_sink.sink_test import FOLLOW, FOLLOWED, SinkTest
from testing.e2e.verify.engines import Schema
from testing.e2e.verify.test_cutover import CutoverTest
from testing.support.postgres import Session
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

    def test_a_row_without_a_key_is_found_by_its_wider_value(self):
        self.source("CREATE TABLE k (price numeric(4, 2)); ALTER TABLE k REPLICA IDENTITY FULL")
        self.source("INSERT INTO k VALUES (1.5), (2.5)")
        self.copy_with_view()
        self.target("CREATE VIEW prices AS TABLE k")
        first_copy = self.target("SELECT xmin FROM k LIMIT 1")
        self.source("ALTER TABLE k ALTER price TYPE numeric(8, 4)")
        # The source reads a rewritten table again. That empties the copy, and would hide a change that found no row.
        self.shows(f"SELECT price FROM k WHERE xmin <> '{first_copy}'", "1.50", "2.50")
        self.has_no_warning()

        self.source("DELETE FROM k WHERE price = 1.5; UPDATE k SET price = 3")
        self.shows("TABLE prices", "3.00")
        self.has_no_warning()

    def test_a_view_that_is_recreated_during_the_change_postpones_it_again(self):
        self.copy_with_view()
        self.source("ALTER TABLE e ALTER name TYPE varchar(9)")
        self.source("UPDATE e SET name = 'Grace'")
        self.wait("the status names the view", lambda: "but VIEW report" in str(self.task()))

        # The session creates the view as soon as the sink waits for its lock.
        url = f"postgres://open@127.0.0.1:{self.cluster.port}/{self.copy}"
        session = Session([f"{self.cluster.programs}/psql", "-XqAt", url], None)
        self.addCleanup(session.close)
        session.run("BEGIN; LOCK e IN ACCESS SHARE MODE;")
        self.target("DROP VIEW report")
        waiter = "SELECT FROM pg_locks WHERE relation = 'e'::regclass AND NOT granted"
        session.run(f"DO $$ BEGIN WHILE NOT EXISTS ({waiter}) LOOP PERFORM pg_sleep(0.05); END LOOP; END $$;")
        session.run("CREATE VIEW report AS TABLE e; COMMIT;")
        self.shows("SELECT count(*) FROM pg_locks WHERE relation = 'e'::regclass", "0")

        self.target("DROP VIEW report")
        self.shows("SELECT name FROM e", "Grace")

    def test_no_type_is_applied_after_the_sink_has_stopped_following(self):
        self.copy_with_view()
        self.source("ALTER TABLE e ALTER name TYPE varchar(9)")
        self.wait("the status has the type", lambda: self.fact("types_postponed"))

        self.highwater("connector", "patch", self.name, "schema.evolution=none")
        self.settle()
        self.target("DROP VIEW report")
        self.wait("nothing is postponed", lambda: not self.fact("types_postponed"))
        self.highwater("connector", "restart", self.name)
        self.settle()
        self.assertEqual(self.target(TYPE.format("name")), "character varying(3)")


class Pipelines(CutoverTest):
    def test_a_cascaded_value_that_does_not_fit_waits(self):
        source, target = Schema.create("mysql"), Schema.create("postgres")
        source.run("""CREATE TABLE shift (at datetime PRIMARY KEY); CREATE TABLE job (id int PRIMARY KEY, at datetime);
            INSERT INTO shift VALUES ('2020-01-01 10:00'); INSERT INTO job SELECT 1, at FROM shift""")
        self.addCleanup(self.paste, "Remove", self.replicate(source, target, "--until-caught-up --schema none"))
        path = f"SET search_path = {source.name}, public;"
        target.run(f"{path} CREATE VIEW report AS TABLE job")
        source.run("""ALTER TABLE shift MODIFY at datetime(3); ALTER TABLE job MODIFY at datetime(3);
            ALTER TABLE job ADD FOREIGN KEY (at) REFERENCES shift (at) ON UPDATE CASCADE""")
        self.replicate(source, target, "--until-caught-up --schema none")

        source.run("UPDATE shift SET at = '2020-01-01 11:00:00.250'")
        status = f"/connectors/{source.name}-sink/status"
        wait_until("the status names the view", lambda: "job.at, but VIEW" in str(self.server.rest("GET", status)))
        target.run(f"{path} DROP VIEW report")
        wait_until("the value arrives", lambda: target.run(f"{path} SELECT at FROM job") == "2020-01-01 11:00:00.25")

    def test_a_postponed_type_is_verified_and_refuses_the_cutover(self):
        source, target = Schema.create("postgres"), Schema.create("postgres")
        source.run(TABLE)
        self.replicate(source, target, "--until-caught-up --schema full")
        target.run("CREATE VIEW report AS TABLE e")
        source.run("ALTER TABLE e ALTER price TYPE numeric(8, 4); INSERT INTO e VALUES (2, 'Bo', 2.25)")
        self.replicate(source, target, "--until-caught-up --schema full")
        printed = self.command("cutover", source, target, "", 3)
        self.assertIn("rejected type numeric(8,4) of column public.e.price", printed)

        [change] = re.findall(r"run (ALTER TABLE .*), and recreate", printed)
        target.run(f"BEGIN; DROP VIEW report; {change}; CREATE VIEW report AS TABLE e; COMMIT")
        self.command("cutover", source, target)
