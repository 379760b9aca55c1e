"""Checks that `verify` and `cutover` compare definitions in both directions, and that a full copy follows them."""

# suite: part=definitions full
# suite: part=definitions-8.4 only=mysql mysql=8.4 full repeat
# suite: part=definitions-18 only=every_kind postgres=18 full repeat

import itertools
import re
from pathlib import Path

from testing.e2e.schema.dumps import dump, script
from testing.e2e.verify.engines import PASSWORD, Schema
from testing.e2e.verify.test_cutover import CutoverTest, statements

FULL = "--until-caught-up --schema full"
OBJECTS = Path(__file__).with_name("objects.sql").read_text()

# A change of each object, by the name under which the difference is listed.
CHANGES = {
    "type public.mood": "ALTER TYPE mood RENAME VALUE 'sad' TO 'low'",
    "type public.pair": "ALTER TYPE pair ADD ATTRIBUTE c date",
    "type public.span": "DROP TYPE span",
    "default of domain public.amount": "ALTER DOMAIN amount SET DEFAULT 5",
    "domain constraint positive of public.amount": "ALTER DOMAIN amount DROP CONSTRAINT positive",
    'sequence "Odd\'s"."a ticket"': 'ALTER SEQUENCE "Odd\'s"."a ticket" MINVALUE 90 START 90 RESTART',
    "function public.mark()": "ALTER FUNCTION mark SECURITY DEFINER",
    "procedure public.rest(integer)": "DROP PROCEDURE rest; CREATE PROCEDURE rest(m int) LANGUAGE sql AS 'SELECT 1'",
    "aggregate public.total(integer)": "CREATE OR REPLACE AGGREGATE total(int) (SFUNC = int4mi, STYPE = int)",
    "operator public.===(integer,integer)": "DROP OPERATOR === (int, int)",
    "text search configuration public.search": "ALTER TEXT SEARCH CONFIGURATION search DROP MAPPING FOR url",
    "server far": "ALTER SERVER far OPTIONS (SET place 'b')",
    "identity of column id of public.client": "ALTER TABLE client ALTER id SET INCREMENT 3",
    "default of column n of public.client": "ALTER TABLE client ALTER n DROP DEFAULT",
    "storage of column note of public.client": "ALTER TABLE client ALTER note SET STORAGE EXTENDED",
    "options of column n of public.client": "ALTER TABLE client ALTER n SET (n_distinct = 6)",
    "option fillfactor of public.client": "ALTER TABLE client SET (fillfactor = 70)",
    "comment on column n of public.client": "COMMENT ON COLUMN client.n IS NULL",
    "foreign key sale_client_fkey of public.sale": "ALTER TABLE sale ALTER CONSTRAINT sale_client_fkey DEFERRABLE",
    "statistics related of public.client": "DROP STATISTICS related",
    "view public.moods": "ALTER VIEW moods RENAME mood TO temper",
    "state of trigger mark of public.sale": "ALTER TABLE sale DISABLE TRIGGER mark",
    "trigger mark of public.visit": "DROP TRIGGER mark ON visit",
    "rule kept of public.moods": "DROP RULE kept ON moods",
    "policy own of public.sale": "ALTER POLICY own ON sale TO PUBLIC",
    "forced row security of public.sale": "ALTER TABLE sale FORCE ROW LEVEL SECURITY",
}

VISITS = """CREATE TABLE visit (id int PRIMARY KEY, n int DEFAULT 1) PARTITION BY RANGE (id); CREATE INDEX ON visit (n);
    CREATE TABLE early PARTITION OF visit FOR VALUES FROM (0) TO (10);
    CREATE TABLE late PARTITION OF visit FOR VALUES FROM (10) TO (20);"""
MOODS = """CREATE TYPE mood AS ENUM ('sad', 'ok');
    CREATE TABLE t (id int PRIMARY KEY, mood mood DEFAULT 'sad', past mood[]);
    INSERT INTO t VALUES (1, 'sad', '{sad}')"""
PLACES = "SELECT tableoid::regclass, id FROM visit ORDER BY id"


class Definitions(CutoverTest):
    maxDiff = None

    def begin(self, sql: str, flags: str = FULL, engine: str = "postgres", prepared: str = "") -> tuple[Schema, Schema]:
        source, target = Schema.create(engine), Schema.create(engine)
        source.run(sql)
        target.run(prepared)
        printed = self.replicate(source, target, flags)
        self.addCleanup(self.paste, "Remove", printed)
        self.assertNotIn("warning  left out", printed)
        return source, target

    def listed(self, source: Schema, target: Schema) -> set[str]:
        notes = "\n".join(self.notes(source, target))
        return set(re.findall(r"^definition: (.*?) (?:is missing|exists only|differs|were not)", notes, re.MULTILINE))

    def assert_moves(self, source: Schema, target: Schema) -> None:
        self.command("cutover", source, target, "--strict")
        self.assertEqual(dump(target), dump(source))

    def restored(self, source: Schema) -> Schema:
        """Returns a restore of the dump, in which the server prints some expressions differently."""
        copy = Schema.create(source.engine)
        copy.run(script(source))
        return copy

    def test_a_replaced_trigger_is_dropped_and_a_foreign_one_needs_consent(self) -> None:
        trigger = "CREATE TRIGGER {} BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION add({});"
        source, target = self.begin(f"""CREATE TABLE t (id int PRIMARY KEY); CREATE FUNCTION add() RETURNS trigger
            LANGUAGE plpgsql AS 'BEGIN NEW.id := NEW.id + TG_ARGV[0]::int; RETURN NEW; END';
            {trigger.format("first", 1)}""")
        source.run("DROP TRIGGER first ON t;" + trigger.format("second", 10))
        target.run(trigger.format("kept", 100) + trigger.format("stray", 1000))
        names = {f"trigger {name} of public.t" for name in ("first", "second", "kept", "stray")}
        self.assertEqual(self.listed(source, target), names)
        printed = self.command("cutover", source, target, "", 3)
        self.assertEqual(self.sink_state(source), "RUNNING")
        kept, _ = re.findall(r"--accept '.*?'", printed)
        target.run(statements(printed).splitlines()[-1])
        self.command("cutover", source, target, f"--strict {kept}")
        self.assertEqual(target.run("INSERT INTO t VALUES (0) RETURNING id"), "110")

    def test_every_kind_is_compared_in_both_directions(self) -> None:
        source = Schema.create("postgres")
        source.run(OBJECTS + "TRUNCATE client, sale, visit")
        self.use_superuser(source)
        target = self.restored(source)
        self.assertEqual(self.listed(source, target), set())
        source.run(";".join(CHANGES.values()))
        self.assertEqual(self.listed(source, target), set(CHANGES))
        self.assertEqual(self.listed(target, source), set(CHANGES))

    def test_every_kind_follows(self) -> None:
        # Only a superuser can create a foreign-data wrapper.
        self.use_superuser(Schema("postgres", "postgres"))
        source, target = self.begin(OBJECTS)
        self.assertEqual(self.listed(source, target), set())
        source.run(";".join(CHANGES.values()))
        self.command("cutover", source, target, "--strict")
        self.assertEqual(dump(target), dump(self.restored(source)))

    def test_an_object_stays_if_somebody_elses_depends_on_it(self) -> None:
        source, target = self.begin("CREATE TABLE t (id int PRIMARY KEY); CREATE MATERIALIZED VIEW v AS TABLE t")
        target.run("CREATE INDEX mine ON v (id)")
        source.run("DROP MATERIALIZED VIEW v")
        self.assertIn("index mine of public.v depends on it", self.command("cutover", source, target, "", 3))
        target.run("DROP INDEX mine")
        self.assert_moves(source, target)

    def test_a_lower_level_can_be_raised(self) -> None:
        for engine, extra in (
            ("postgres", "ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (n > 0)"),
            ("mysql", "ALTER TABLE t COMMENT 'a'; CREATE TRIGGER own BEFORE INSERT ON t FOR EACH ROW SET NEW.n = 1"),
        ):
            sql = f"CREATE TABLE t (id serial PRIMARY KEY, n int DEFAULT 7); CREATE VIEW v AS SELECT n FROM t; {extra}"
            for level in ("none", "tables"):
                source, target = self.begin(sql, f"--until-caught-up --schema {level}", engine)
                self.assertIn(f"default of column n of {target.table('t')}", self.listed(source, target))
                self.replicate(source, target, FULL)
                self.assert_moves(source, target)
            source, target = self.begin(sql, "--until-caught-up", engine)
            self.assert_moves(source, target)

    def test_a_copy_in_another_schema_is_compared_under_its_own_names(self) -> None:
        sql = """CREATE TYPE mood AS ENUM ('a'); CREATE TABLE p (id serial PRIMARY KEY, mood mood DEFAULT 'a');
            CREATE TABLE c (id int PRIMARY KEY REFERENCES p)"""
        source, target = self.begin(sql, FULL + " --sink-set 'table.name.format=copy.x_${source.table}'")
        self.assertEqual(self.listed(source, target), set())
        target.run("ALTER TABLE copy.x_c ADD CONSTRAINT low CHECK (id < 9)")
        self.assertEqual(self.listed(source, target), {"check constraint low of copy.x_c"})

    def test_an_unlogged_table_of_a_lower_level_gets_its_definition(self) -> None:
        sql = "CREATE TABLE t (id int PRIMARY KEY); CREATE UNLOGGED TABLE s (id int PRIMARY KEY, n int NOT NULL UNIQUE)"
        source, target = self.begin(f"{sql}; ALTER TABLE s ENABLE ROW LEVEL SECURITY", "--until-caught-up")
        self.assert_moves(source, target)

    def test_a_detached_partition_becomes_a_table(self) -> None:
        source, target = self.begin(VISITS + "INSERT INTO visit VALUES (1), (11)")
        source.run("ALTER TABLE visit DETACH PARTITION early")
        self.replicate(source, target)
        self.assertEqual(target.run(f"{PLACES}; SELECT id FROM early").split(), ["late|11", "1"])
        self.assertEqual(dump(target), dump(source))
        source.run("DROP TABLE early")
        self.replicate(source, target)
        self.assertEqual(dump(target), dump(source))

    def test_partitions_change_while_the_sink_is_stopped(self) -> None:
        source, target = self.begin(VISITS + "INSERT INTO visit VALUES (1), (11)")
        self.shell(f"highwater connector stop {source.name}-sink")
        for sql in (
            "CREATE TABLE brief PARTITION OF visit FOR VALUES FROM (50) TO (60); INSERT INTO visit VALUES (55)",
            "DROP TABLE brief, early; ALTER TABLE late RENAME TO later",
            "CREATE TABLE early PARTITION OF visit FOR VALUES FROM (-9) TO (5); INSERT INTO visit VALUES (-1), (2)",
            "CREATE TABLE log (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE logs PARTITION OF log DEFAULT",
        ):
            source.run(sql)
            # Usually the source notices each step. No result depends on that.
            self.server.rest("POST", f"/highwater/v1/connectors/{source.name}/barrier", {})
        self.replicate(source, target)
        self.assertEqual(target.run(PLACES), source.run(PLACES))
        self.assert_moves(source, target)

    def test_a_prepared_target_gets_new_partitions(self) -> None:
        for sql in (VISITS, VISITS + "CREATE TABLE rest PARTITION OF visit DEFAULT;"):
            source, target = self.begin(sql + "INSERT INTO visit VALUES (1)", "--until-caught-up", prepared=sql)
            source.run("CREATE TABLE next PARTITION OF visit FOR VALUES FROM (20) TO (30)")
            source.run("INSERT INTO visit VALUES (21)")
            self.replicate(source, target)
            self.assertEqual(target.run(PLACES).split(), ["early|1", "next|21"])

    def test_a_key_keeps_the_order_of_its_columns_from_and_into_mysql(self) -> None:
        for engines, level in itertools.product((("mysql", "postgres"), ("postgres", "mysql")), ("none", "tables")):
            source, target = (Schema.create(engine) for engine in engines)
            source.run("CREATE TABLE t (a int, b int, c int, PRIMARY KEY (b, a)); INSERT INTO t VALUES (1, 2, 3)")
            self.addCleanup(self.paste, "Remove", self.replicate(source, target, f"--until-caught-up --schema {level}"))
            self.assertRegex(script(target), r"PRIMARY KEY \(`?b`?, ?`?a`?\)")
            key = "PRIMARY KEY" if source.engine == "mysql" else "CONSTRAINT t_pkey"
            source.run(f"ALTER TABLE t DROP {key}, ADD PRIMARY KEY (c, a)")
            self.replicate(source, target)
            self.assertRegex(script(target), r"PRIMARY KEY \(`?c`?, ?`?a`?\)")

    def test_a_key_is_created_in_its_order_at_once(self) -> None:
        source, target = self.begin("CREATE TABLE first (id int PRIMARY KEY)", "--until-caught-up")
        source.run("CREATE TABLE t (a int, b int, PRIMARY KEY (b, a)); INSERT INTO t VALUES (1, 2)")
        self.replicate(source, target)
        query = """SELECT pg_get_constraintdef(k.oid), k.xmin = t.xmin FROM pg_constraint k, pg_type t
            WHERE conname = 't_pkey' AND typname = 't'"""
        self.assertEqual(target.run(query), "PRIMARY KEY (b, a)|t")

    def test_a_later_table_has_its_generated_columns_in_place(self) -> None:
        source, target = self.begin("CREATE TABLE first (id int PRIMARY KEY)")
        for name, key in (("plain", "id"), ("keyed", "twice, id")):
            source.run(f"""CREATE TABLE {name} (id int, twice int GENERATED ALWAYS AS (id * 2) STORED, n int,
                PRIMARY KEY ({key})); INSERT INTO {name} (id) VALUES (1), (2)""")
        source.run("""CREATE TABLE typed (name text COLLATE "C", size int GENERATED ALWAYS AS (length(name)) STORED,
            id int PRIMARY KEY); INSERT INTO typed (name, id) VALUES ('a', 1)""")
        self.replicate(source, target)
        source.run("UPDATE plain SET n = 1; INSERT INTO keyed (id) VALUES (3)")
        self.assert_moves(source, target)

    def test_an_update_under_a_generated_key_has_a_remedy(self) -> None:
        source, target = self.begin("CREATE TABLE first (id int PRIMARY KEY)")
        source.run("""CREATE TABLE t (n int, mail text, low text GENERATED ALWAYS AS (lower(mail)) STORED PRIMARY KEY);
            INSERT INTO t VALUES (0, 'A')""")
        self.replicate(source, target)
        source.run("UPDATE t SET n = 1")
        self.assertIn("source of public.t REPLICA IDENTITY FULL", self.replicate(source, target, exit_code=1))
        source.run("ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET n = 2")
        self.shell(f"highwater connector patch {source.name}-sink errors.tolerance=all")
        self.shell(f"highwater snapshot {source.name} public.t")
        self.replicate(source, target)
        self.assertEqual(target.run("TABLE t"), "2|A|a")

    def test_a_later_table_is_dropped_with_its_view(self) -> None:
        source, target = self.begin("CREATE TABLE first (id int PRIMARY KEY)")
        source.run("CREATE TABLE t (id int PRIMARY KEY); CREATE VIEW v AS TABLE t")
        self.replicate(source, target)
        source.run("DROP TABLE t CASCADE")
        self.assert_moves(source, target)

    def test_a_routine_that_mysql_hides_is_not_dropped(self) -> None:
        source, target = self.pair("mysql", "mysql")
        user = f"{source.name}_user"
        source.run(f"""CREATE PROCEDURE p() SELECT 7; CREATE USER {user} IDENTIFIED BY '{PASSWORD}';
            GRANT SELECT, RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user};
            GRANT SELECT ON {source.name}.* TO {user}""")
        url = source.url(f"{user}:{PASSWORD}")
        self.addCleanup(self.paste, "Remove", self.replicate(url, target, FULL))
        source.run(f"REVOKE SELECT ON *.* FROM {user}")
        self.assertIn("--accept 'procedure p'", self.shell(f"highwater cutover {url} {target.url()}", 3))
        self.assertEqual(target.run("CALL p()"), "7")
        self.assertIn("may lack routines", self.shell(f"highwater verify {url} {target.url()}"))

    def test_the_order_of_mysql_triggers_is_compared(self) -> None:
        source, target = Schema.create("mysql"), Schema.create("mysql")
        trigger = "CREATE TRIGGER {} BEFORE INSERT ON t FOR EACH ROW SET NEW.id = 1;"
        for database, names in ((source, "ab"), (target, "ba")):
            database.run("CREATE TABLE t (id int PRIMARY KEY);" + "".join(map(trigger.format, names)))
        self.assertEqual(self.listed(source, target), {f"order of triggers BEFORE INSERT of {target.table('t')}"})

    def test_a_later_mysql_table_loses_the_sinks_comment(self) -> None:
        source, target = self.begin("CREATE TABLE first (id int PRIMARY KEY)", FULL, "mysql")
        source.run("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.assert_moves(source, target)
        source.run("INSERT INTO t VALUES (2)")
        self.command("cutover", source, target, "--apply-changes")

    def test_every_kind_that_is_never_copied_is_named(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        name = source.name
        source.run(f"""SET allow_in_place_tablespaces = on; CREATE TABLESPACE {name} LOCATION '';
            SET default_tablespace = {name}; CREATE TABLE t (id int PRIMARY KEY);
            CREATE PUBLICATION same FOR TABLE t; CREATE PUBLICATION p FOR TABLE t WHERE (id > 1);
            CREATE SUBSCRIPTION s CONNECTION 'port=1' PUBLICATION p WITH (connect = false);
            CREATE ROLE {name}; GRANT CREATE ON DATABASE {name} TO {name};
            SET ROLE {name}; CREATE EXTENSION citext VERSION '1.4'""")
        target.run("""CREATE TABLE t (id int PRIMARY KEY); CREATE EXTENSION citext;
            CREATE PUBLICATION same FOR TABLE t; CREATE PUBLICATION p FOR TABLE t WHERE (id > 2)""")
        places = {"tablespace of public.t", "tablespace of index t_pkey of public.t"}
        others = {"subscription s", "version of extension citext"}
        self.assertEqual(self.listed(source, target), places | others)
        owner, publication = (note for note in self.notes(source, target) if note.startswith("remark"))
        self.assertIn("extension citext belongs to open", owner)
        self.assertIn("publication p differs", publication)

    def test_a_prepared_target_attaches_an_existing_table(self) -> None:
        table = "CREATE TABLE next (LIKE visit INCLUDING ALL);"
        for prepared in (VISITS, VISITS + table):
            rows = "INSERT INTO visit VALUES (1); INSERT INTO next VALUES (21)"
            source, target = self.begin(VISITS + table + rows, "--until-caught-up", prepared=prepared)
            source.run("ALTER TABLE visit ATTACH PARTITION next FOR VALUES FROM (20) TO (30)")
            source.run("INSERT INTO visit VALUES (22)")
            self.replicate(source, target)
            self.assertEqual(target.run(PLACES).split(), ["early|1", "next|21", "next|22"])
            self.assertEqual(self.listed(source, target), set())

    def test_somebody_elses_table_does_not_become_a_partition(self) -> None:
        for flags, prepared in ((FULL, ""), ("--until-caught-up", VISITS)):
            source, target = self.begin(VISITS + "INSERT INTO visit VALUES (1)", flags, prepared=prepared)
            target.run("CREATE TABLE next (LIKE visit INCLUDING ALL)")
            source.run("CREATE TABLE next PARTITION OF visit FOR VALUES FROM (20) TO (30)")
            source.run("INSERT INTO visit VALUES (21)")
            self.assertIn('"next" already exists', self.replicate(source, target))
            self.assertEqual(target.run("SELECT id FROM next; SELECT max(id) FROM visit"), "21")
            target.run("DROP TABLE next")
            self.replicate(source, target)
            self.assertEqual(target.run(PLACES), source.run(PLACES))

    def test_a_type_that_the_operator_has_replaced_keeps_its_labels(self) -> None:
        sql = "CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE t (id int PRIMARY KEY, mood mood)"
        source, target = self.begin(sql, "--until-caught-up")
        target.run("""BEGIN; ALTER TYPE mood RENAME TO old; CREATE TYPE mood AS ENUM ('ok', 'mine');
            ALTER TABLE t ALTER mood TYPE mood USING mood::text::mood; DROP TYPE old; COMMIT""")
        self.assertIn("did not create the type", self.replicate(source, target))
        self.assertEqual(target.run("SELECT enum_range(NULL::mood)"), "{ok,mine}")

    def test_a_renamed_label_leaves_the_rows_and_the_type(self) -> None:
        source, target = self.begin(MOODS, "--until-caught-up")
        source.run("ALTER TYPE mood RENAME VALUE 'sad' TO 'low'")
        self.replicate(source, target)
        self.assertEqual(target.run("SELECT *, enum_range(mood) FROM t"), "1|low|{low}|{low,ok}")
        target.run("CREATE VIEW mine AS TABLE t")
        source.run("ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'")
        self.assertRegex(self.replicate(source, target), "type public.mood: the removal of .*'ok'")

    def test_no_level_keeps_an_old_label_from_or_into_mysql(self) -> None:
        for engine, level in (("postgres", "none"), ("postgres", "full"), ("mysql", "tables"), ("mysql", "full")):
            source, target = Schema.create("postgres"), Schema.create(engine)
            source.run(MOODS)
            self.addCleanup(self.paste, "Remove", self.replicate(source, target, f"--until-caught-up --schema {level}"))
            source.run("ALTER TYPE mood RENAME VALUE 'sad' TO 'low'")
            self.replicate(source, target)
            self.assertNotRegex(script(target) + target.run("SELECT * FROM t"), r"\bsad\b", (engine, level))
        source, target = Schema.create("mysql"), Schema.create("postgres")
        source.run("CREATE TABLE t (id int PRIMARY KEY, m enum('sad', 'ok') DEFAULT 'ok'); INSERT t (id) VALUES (1)")
        self.addCleanup(self.paste, "Remove", self.replicate(source, target, FULL))
        source.run("ALTER TABLE t MODIFY m enum('low', 'ok') DEFAULT 'ok'")
        self.replicate(source, target)
        self.assertEqual(
            target.run(f"INSERT INTO {source.name}.t VALUES (2) RETURNING m, enum_range(m)"), "ok|{low,ok}"
        )

    def test_an_excluded_column_gets_no_not_null_in_postgres_or_mysql(self) -> None:
        sql = "CREATE TABLE t (id int PRIMARY KEY, pin int NOT NULL DEFAULT 4, n int NOT NULL) {};"
        sql += "INSERT INTO t VALUES (1, 2, 3)"
        for engine, rest, rule in (
            ("mysql", "", "--exclude-columns t.pin"),
            ("postgres", "", "--set 'column.include.list=.*[.](id|n)'"),
            ("postgres", "PARTITION BY LIST (id); CREATE TABLE p PARTITION OF t DEFAULT", "--exclude-columns t.pin"),
        ):
            with self.subTest(engine=engine, rule=rule):
                _, target = self.begin(sql.format(rest), f"{FULL} {rule}", engine)
                self.assertRegex(script(target), r"\bn\b.*NOT NULL")
