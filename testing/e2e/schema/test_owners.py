"""A copy replaces and drops only the definitions that it has created, and that nobody has changed since."""

# suite: part=cutover only=postgres_follows_only full
# suite: part=definition-owners full
# suite: part=definition-owners-8.4 only=mysql mysql=8.4 full repeat

from testing.e2e.cutover.bank import BankTest
from testing.e2e.verify.engines import Schema
from testing.e2e.verify.test_cutover import CutoverTest
from testing.support.waiting import wait_until

FULL = "--until-caught-up --schema full"
TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int, m int); INSERT INTO t VALUES (1, 1, 1);"
KEPT = "the target has its own object"
QUIET = "EXECUTE FUNCTION suppress_redundant_updates_trigger();"

# The ledger as releases up to 0.6.0 store it.
FORGET_FINGERPRINTS = r"""UPDATE highwater_tables
    SET source_name = regexp_replace(source_name, ',"fingerprints":.[^]]*.', '') WHERE target_table LIKE '+.%'"""


def routine(engine: str, name: str, value: int) -> str:
    if engine == "postgres":
        return f"CREATE OR REPLACE FUNCTION {name}() RETURNS int LANGUAGE sql AS 'SELECT {value}';"
    return f"DROP FUNCTION IF EXISTS {name}; CREATE FUNCTION {name}() RETURNS int DETERMINISTIC RETURN {value};"


def objects(engine: str, name: str, value: int) -> str:
    """Creates or replaces a view and a function, which both give `value`."""
    return f"CREATE OR REPLACE VIEW {name} AS SELECT {value} AS n FROM t;" + routine(engine, f"{name}_f", value)


def values(target: Schema, *names: str) -> list[str]:
    return [target.run(f"SELECT CONCAT(n, ' ', {name}_f()) FROM {name}") for name in names]


class Owners(CutoverTest):
    def begin(self, engine: str, sql: str) -> tuple[Schema, Schema]:
        source, target = Schema.create(engine), Schema.create(engine)
        source.run(TABLE + sql)
        self.addCleanup(self.paste, "Remove", self.replicate(source, target, FULL))
        return source, target

    def follow_only_own(self, engine: str) -> None:
        indexes = "CREATE INDEX copied_i ON t (n); CREATE INDEX replaced_i ON t (n);"
        drop_index = "DROP INDEX {};" if engine == "postgres" else "DROP INDEX {} ON t;"
        source, target = self.begin(engine, objects(engine, "copied", 1) + objects(engine, "replaced", 1) + indexes)
        target.run(objects(engine, "replaced", 7) + objects(engine, "later", 7) + drop_index.format("replaced_i"))
        target.run("CREATE INDEX replaced_i ON t (m); CREATE INDEX later_i ON t (m)")

        names = ["copied", "replaced", "later"]
        source.run("".join(objects(engine, name, 2) for name in names) + "CREATE INDEX later_i ON t (n)")
        self.replicate(source, target)
        self.assertEqual(values(target, *names), ["2 2", "7 7", "7 7"])

        source.run("".join(f"DROP VIEW {it}; DROP FUNCTION {it}_f; {drop_index.format(it + '_i')}" for it in names))
        self.replicate(source, target)
        self.assertEqual(values(target, "replaced", "later"), ["7 7", "7 7"])
        self.assertEqual([note for note in self.notes(source, target) if "copied" in note], [])
        target.run(drop_index.format("replaced_i") + drop_index.format("later_i"))

    def test_postgres_follows_only_its_own_views_routines_and_indexes(self) -> None:
        self.follow_only_own("postgres")

    def test_mysql_follows_only_its_own_views_routines_and_indexes(self) -> None:
        self.follow_only_own("mysql")

    def test_a_dropped_object_gives_its_name_back(self) -> None:
        source, target = self.begin("postgres", objects("postgres", "v", 1))
        target.run(objects("postgres", "v", 7) + "COMMENT ON VIEW v IS 'mine'")
        source.run("COMMENT ON VIEW v IS 'theirs'")
        self.assertIn(KEPT, self.replicate(source, target))
        self.assertEqual(target.run("SELECT obj_description('v'::regclass)"), "mine")
        self.assertIn("public.v", self.command("cutover", source, target, "", 3))
        self.assertEqual(values(target, "v"), ["7 7"])

        target.run("DROP VIEW v; DROP FUNCTION v_f")
        self.command("cutover", source, target, "--strict")
        self.assertEqual(values(target, "v"), ["1 1"])

    def test_a_column_change_drops_no_object_of_the_operator(self) -> None:
        users = f"""CREATE VIEW v AS SELECT n FROM t; CREATE POLICY p ON t USING (n > 0);
            CREATE TRIGGER g BEFORE UPDATE OF n ON t FOR EACH ROW {QUIET}"""
        drops = "DROP VIEW v; DROP POLICY p ON t; DROP TRIGGER g ON t;"
        source, target = self.begin("postgres", users)
        target.run(f"""CREATE OR REPLACE VIEW v AS SELECT n FROM t WHERE id > 0; ALTER POLICY p ON t USING (n > 7);
            DROP TRIGGER g ON t; CREATE TRIGGER g BEFORE UPDATE OF n, m ON t FOR EACH ROW {QUIET}""")
        source.run(f"BEGIN; {drops} ALTER TABLE t ALTER n TYPE numeric; {users} UPDATE t SET n = 1.5; COMMIT")

        status = f"/connectors/{source.name}-sink/status"
        wait_until("the change waits", lambda: "prevents the change" in str(self.server.rest("GET", status)))
        for name in "VIEW v", "POLICY p ON t", "TRIGGER g ON t":
            self.assertIn(name, str(self.server.rest("GET", status)))
        target.run(drops)
        self.replicate(source, target)
        self.assertEqual(target.run("TABLE v"), "1.5")

    def test_a_rename_leaves_the_objects_highwaters(self) -> None:
        for engine in "postgres", "mysql":
            source, target = self.begin(engine, "CREATE VIEW v AS SELECT n FROM t; CREATE UNIQUE INDEX i ON t (n)")
            source.run("ALTER TABLE t RENAME COLUMN n TO k; CREATE OR REPLACE VIEW v AS SELECT k + 1 AS n FROM t")
            source.run("DROP INDEX i" + " ON t" * (engine == "mysql") + "; INSERT INTO t VALUES (2, 1, 1)")
            self.replicate(source, target)
            self.assertEqual(target.run("SELECT n FROM v"), "2\n2")

    def test_a_replaced_constraint_still_rejects_rows(self) -> None:
        source, target = self.begin("postgres", "ALTER TABLE t ADD CONSTRAINT small CHECK (n < 100)")
        target.run("ALTER TABLE t DROP CONSTRAINT small, ADD CONSTRAINT small CHECK (n < 10)")
        source.run("INSERT INTO t VALUES (2, 50, 1)")
        self.assertIn("small", self.replicate(source, target, exit_code=1))
        target.run("ALTER TABLE t DROP CONSTRAINT small")

    def test_a_copy_without_fingerprints_follows_what_is_proved_in_postgres_and_mysql(self) -> None:
        for engine in "postgres", "mysql":
            source, target = self.begin(engine, objects(engine, "copied", 1) + objects(engine, "replaced", 1))
            target.run(FORGET_FINGERPRINTS)
            self.assertNotIn("fingerprints", target.run("SELECT source_name FROM highwater_tables"))
            target.run(objects(engine, "replaced", 7))
            # MySQL does not show when a view was written, so only one that equals the source's is proved.
            if engine == "mysql":
                self.replicate(source, target)

            source.run(objects(engine, "copied", 2) + objects(engine, "replaced", 2))
            self.replicate(source, target)
            self.assertEqual(values(target, "copied", "replaced"), ["2 2", "7 7"])


class ShapedOwners(BankTest):
    def start_notes(self, engine: str, more: str) -> None:
        identity = "ALTER TABLE t REPLICA IDENTITY FULL;" if engine == "postgres" else ""
        self.start(engine, TABLE + identity + more, where={"t": "id > 0"})
        self.shell("highwater pipeline verify bank")
        views = "SELECT count(*) FROM information_schema.views WHERE table_name IN ('copied', 'replaced')"
        wait_until("the views exist", lambda: self.new.run(views) == "2")
        wait_until("the schema is finished", lambda: "announced" not in self.new.run("SELECT * FROM highwater_tables"))

    def promote_with_own_objects(self, engine: str) -> None:
        self.start_notes(engine, objects(engine, "copied", 1) + objects(engine, "replaced", 1))
        self.new.run(objects(engine, "replaced", 7) + objects(engine, "later", 7))
        names = ["copied", "replaced", "later"]
        self.old.run("".join(objects(engine, name, 0) for name in names))

        self.shell("highwater pipeline promote bank --destination moved --yes --accept-rejected")
        found = [self.new.run(f"SELECT CONCAT(n, ' ', {name}_f()) FROM {name}") for name in names]
        self.assertEqual(found, ["0 0", "7 7", "7 7"])

    def test_a_promotion_in_postgres_keeps_the_operators_objects(self) -> None:
        self.promote_with_own_objects("postgres")

    def test_a_promotion_in_mysql_keeps_the_operators_objects(self) -> None:
        self.promote_with_own_objects("mysql")

    def test_a_column_change_keeps_the_operators_policy(self) -> None:
        policy = "CREATE POLICY p ON t USING (n IS NOT NULL);"
        self.start_notes("postgres", objects("postgres", "copied", 1) + objects("postgres", "replaced", 1) + policy)
        self.new.run("DROP POLICY p ON t; CREATE POLICY p ON t USING (n > 7)")
        self.old.run("DROP POLICY p ON t; ALTER TABLE t ALTER n TYPE text; UPDATE t SET n = 'a'")

        wait_until("the policy is named", lambda: "POLICY p ON t" in str(self.status()), details=self.status)
        self.assertEqual(self.new.run("SELECT qual FROM pg_policies"), "(n > 7)")
