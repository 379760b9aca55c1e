"""Checks that a cut-over without options creates the whole schema, and needs consent for whatever else differs."""

# suite: part=cutover only=in_postgres_without_options
# suite: part=cutover/same-behaviour full

from testing.e2e.schema.dumps import dump, script
from testing.e2e.verify.engines import PASSWORD, Schema
from testing.e2e.verify.test_cutover import GATE, CutoverTest, consents, statements
from testing.support.waiting import wait_until

ORDERS = """
    CREATE TABLE buyers (id int PRIMARY KEY, mail varchar(20) NOT NULL UNIQUE);
    CREATE TABLE orders (id serial PRIMARY KEY, state varchar(9) DEFAULT 'new', total int CHECK (total >= 0),
        buyer int, CONSTRAINT link FOREIGN KEY (buyer) REFERENCES buyers (id));
    INSERT INTO buyers VALUES (1, 'a'); INSERT INTO orders (total, buyer) VALUES (1, 1), (2, 1);"""
OBJECTS = {
    "postgres": """CREATE VIEW totals AS SELECT total FROM orders;
        CREATE FUNCTION twice() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.total := NEW.total * 2; RETURN NEW; END';
        CREATE TRIGGER twice BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION twice();""",
    "mysql": """CREATE VIEW totals AS SELECT total FROM orders;
        CREATE TRIGGER twice BEFORE INSERT ON orders FOR EACH ROW SET NEW.total = NEW.total * 2;""",
}
CARDS = """
    CREATE TABLE cards (id int PRIMARY KEY, pin varchar(9), holder varchar(9), n int,
        next_n int GENERATED ALWAYS AS (n + 1) STORED);
    INSERT INTO cards (id, pin, holder, n) VALUES (1, 'PRIVATE', 'PRIVATE', 1);
    CREATE VIEW numbers AS SELECT next_n FROM cards;
    CREATE VIEW pins AS SELECT id FROM cards WHERE pin = 'PRIVATE';
    CREATE VIEW holders AS SELECT id FROM cards WHERE holder = 'PRIVATE';"""
CARD_ROUTINES = {
    "postgres": """CREATE FUNCTION one() RETURNS int LANGUAGE sql AS $$SELECT /* not PRIVATE */ 1$$;
        CREATE FUNCTION unlock() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.pin := 'PRIVATE'; RETURN NEW; END$$;
        CREATE TRIGGER opens BEFORE INSERT ON cards FOR EACH ROW EXECUTE FUNCTION unlock();""",
    "mysql": """CREATE PROCEDURE one() COMMENT 'not PRIVATE' SELECT 1;
        CREATE TRIGGER opens BEFORE INSERT ON cards FOR EACH ROW SET NEW.pin = 'PRIVATE';""",
}
NEW_ORDER = "INSERT INTO orders (total) VALUES (5); SELECT concat(id, state, total) FROM orders WHERE buyer IS NULL"


class SameBehaviour(CutoverTest):
    def copied(self, engine: str, flags: str = "", more: str = "") -> tuple[Schema, Schema]:
        source, target = Schema.create(engine), Schema.create(engine)
        source.run(ORDERS + OBJECTS[engine] + more)
        self.replicate(source, target, f"--until-caught-up {flags}")
        return source, target

    def assert_same(self, source: Schema, target: Schema) -> None:
        self.assertEqual(dump(target), dump(source))
        self.assertEqual(target.run(NEW_ORDER), "3new10")

    def test_in_postgres_without_options(self) -> None:
        source, target = self.copied("postgres", "--tables buyers,orders", "CREATE TABLE notes (id int PRIMARY KEY)")
        self.accepting(source, target, ["table public.notes"])
        source.run("DROP TABLE notes")
        self.assert_same(source, target)

    def test_every_level_gets_the_schema_with_and_without_a_rehearsal(self) -> None:
        for engine in OBJECTS:
            for level, runs in (("none", ["--strict"]), ("tables", ["--check --strict", "--strict"])):
                source, target = self.copied(engine, f"--schema {level}")
                for flags in runs:
                    self.command("cutover", source, target, flags)
                self.assert_same(source, target)

    def test_the_sink_keeps_and_follows_what_a_rehearsal_has_created(self) -> None:
        source, target = self.copied("postgres")
        self.command("cutover", source, target, "--check")
        source.run("ALTER TABLE orders ALTER total SET DEFAULT 7")
        self.shell(f"highwater connector restart {source.name}-sink")
        defaults = "SELECT count(*) FROM pg_attrdef"
        wait_until("the new default joins the others", lambda: target.run(defaults) == "3")

    def test_a_later_replicate_keeps_what_a_rehearsal_has_done(self) -> None:
        for engine in OBJECTS:
            source, target = self.copied(engine)
            self.command("cutover", source, target, "--check")
            self.replicate(source, target, "--until-caught-up --schema tables")
            rehearsed = script(target)
            self.assertRegex(rehearsed, "DEFAULT 'new'")
            self.assertRegex(rehearsed, "CHECK .*total")

            printed = self.command("cutover", source, target)
            self.assertIn("the rows written since, in either database, are compared", printed)
            self.assert_same(source, target)

    def cut_over_with_hidden_columns(self, engine: str, rules: str, names: list[str]) -> None:
        source, target = self.copied(engine, rules, CARDS + CARD_ROUTINES[engine])
        schema = "public" if engine == "postgres" else source.name
        columns = [f"column {name} of {schema}.cards" for name in ("pin", "holder")]
        refusal = self.command("cutover", source, target, "--check", 3)
        self.assertCountEqual(consents(refusal), names + columns)
        for name in names:
            self.assertIn(f"{name} is missing in the target, because it involves", refusal)
        self.assertEqual(statements(refusal), "")

        source.run("INSERT INTO cards (id, n) VALUES (2, 2)")
        self.accepting(source, target, names + columns)
        self.assertNotIn("PRIVATE", script(target))
        self.assertEqual(target.run(NEW_ORDER), "3new10")
        self.assertEqual(target.run("SELECT count(*) FROM totals; SELECT sum(next_n) FROM numbers").split(), ["3", "5"])
        self.assertEqual(target.run("SELECT one()" if engine == "postgres" else "CALL one()"), "1")

    def test_hidden_columns_of_postgres_keep_out_only_their_own_objects(self) -> None:
        names = ["view public.pins", "view public.holders", "function public.unlock()", "trigger opens of public.cards"]
        rules = "--exclude-columns cards.pin --set 'column.mask.with.3.chars=.*holder'"
        self.cut_over_with_hidden_columns("postgres", rules, names)

    def test_hidden_columns_of_mysql_keep_out_only_their_own_objects(self) -> None:
        rules = "--schema full --sink-set 'column.exclude.list=.*pin,.*holder'"
        self.cut_over_with_hidden_columns("mysql", rules, ["view pins", "view holders", "trigger opens"])

    def test_no_printed_statement_needs_a_missing_object(self) -> None:
        more = "CREATE VIEW of_notes AS TABLE notes; CREATE VIEW above AS TABLE of_notes"
        notes = "CREATE TABLE notes (id int PRIMARY KEY); ALTER TABLE orders ADD note int REFERENCES notes;"
        # With this setting, the cut-over creates nothing.
        flags = "--tables buyers,orders --sink-set schema.evolution=basic"
        source, target = self.copied("postgres", flags, notes + more)
        sql = statements(self.command("cutover", source, target, "--check", 3))
        self.assertIn("SET DEFAULT 'new'", sql)
        target.run(sql)

    def test_a_cutover_that_stopped_the_sink_of_a_lower_level_sets_the_sequences(self) -> None:
        source, target = self.copied("postgres")
        target.run(GATE)
        with self.held(source, target, "stopped"):
            pass
        # This is the state in which release 0.6.0 would have left the target.
        wait_until("the marker is stored", lambda: target.run("""SELECT 1 FROM highwater_tables
            WHERE source_name LIKE '{"phase":"stopped"%'"""))  # fmt: skip
        target.run("""DROP TABLE gate; DROP FUNCTION hold CASCADE; DROP SEQUENCE orders_id_seq CASCADE;
            UPDATE highwater_tables SET source_name = replace(source_name, ',"is_schema_raised":true', '')""")
        self.command("cutover", source, target)
        self.assert_same(source, target)

    def test_the_way_back_of_a_lower_level_restores_the_triggers_of_mysql(self) -> None:
        old, new = self.copied("mysql")
        self.command("cutover", old, new, "--reverse")
        new.run("INSERT INTO orders (total, buyer) VALUES (3, 1)")
        self.command("cutover", new, old, "--check")
        self.command("cutover", new, old)
        self.assertEqual(old.run(NEW_ORDER), "4new10")
        self.assertEqual(old.run("SELECT total FROM orders WHERE id = 3"), "6")

    def test_an_event_and_a_hidden_column_of_mysql_need_consent(self) -> None:
        source, target = Schema.create("mysql"), Schema.create("mysql")
        source.run("""CREATE TABLE t (id int PRIMARY KEY, pin int, mail varchar(9));
            CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DO DELETE FROM t WHERE id < 0""")
        rules = "--set 'column.exclude.list=.*pin' --set 'column.mask.with.3.chars=.*mail'"
        self.replicate(source, target, f"--until-caught-up {rules}")
        names = ["event nightly", f"column pin of {source.name}.t", f"column mail of {source.name}.t"]
        self.assertCountEqual(consents(self.command("cutover", source, target, "--check", 3)), names)
        self.accepting(source, target, names)

    def test_a_function_that_mysql_rejects_is_an_obstacle(self) -> None:
        source, target = self.pair("mysql", "mysql")
        source.run("CREATE FUNCTION one() RETURNS int DETERMINISTIC RETURN 1")
        self.replicate(source, target)
        # Only an administrator may then create a function.
        target.run("SET GLOBAL log_bin_trust_function_creators = 0")
        self.addCleanup(target.run, "SET GLOBAL log_bin_trust_function_creators = 1")
        user = f"{target.name}_user"
        target.run(f"CREATE USER {user} IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON {target.name}.* TO {user}")
        command = f"highwater cutover {source.url()} {target.url(f'{user}:{PASSWORD}')} --accept privileges"
        for flags in ("--check", ""):
            self.assertEqual(consents(self.shell(f"{command} {flags}", 3)), ["function one"])
        self.assertEqual(self.sink_state(source), "RUNNING")
        self.shell(f"{command} --accept 'function one'")

    def test_another_engine_gets_what_can_be_translated(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("mysql")
        source.run(ORDERS + OBJECTS["postgres"] + "SELECT lo_create(0)")
        self.replicate(source, target)
        names = ["check constraint orders_total_check of public.orders", "view public.totals", "large objects"]
        self.accepting(source, target, [*names, "function public.twice", "trigger twice of public.orders"])
        self.assertEqual(target.run(NEW_ORDER), "3new5")
        self.assertRaisesRegex(RuntimeError, "foreign key", target.run, "DELETE FROM buyers")
