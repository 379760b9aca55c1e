"""Checks the owners, privileges, settings and unlogged tables that a target has after `highwater cutover`."""

# suite: part=cutover-access full
# suite: part=cutover-access-18 only=random_grants postgres=18 full repeat
# suite: part=cutover-mysql-8.4 only=mysql mysql=8.4 full repeat

import os
import random
import re
import subprocess

from testing.e2e.verify.engines import PASSWORD, TIMEOUT, Schema, mysql_server, postgres_server
from testing.e2e.verify.test_cutover import GATE, CutoverTest, statements
from testing.support.waiting import wait_until

FULL = "--until-caught-up --schema full"

OBJECTS = """
CREATE SCHEMA "Odd one"; CREATE EXTENSION citext; CREATE TYPE mood AS ENUM ('a'); CREATE DOMAIN amount AS int;
CREATE TYPE span AS RANGE (SUBTYPE = int); CREATE TYPE pair AS (a int); CREATE COLLATION plain FROM "C";
CREATE TABLE item (id serial PRIMARY KEY, "a b" int); INSERT INTO item DEFAULT VALUES;
CREATE TABLE "Odd one".sale (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, "a b" int);
CREATE TABLE visit (id int PRIMARY KEY, "a b" int) PARTITION BY LIST (id);
CREATE TABLE visit_1 PARTITION OF visit DEFAULT; CREATE STATISTICS related ON id, "a b" FROM item;
CREATE VIEW items AS TABLE item; CREATE MATERIALIZED VIEW stock AS SELECT 1 AS id, 2 AS "a b"; CREATE SEQUENCE ticket;
CREATE FUNCTION feel(mood) RETURNS int SECURITY DEFINER LANGUAGE sql AS 'SELECT 1';
CREATE PROCEDURE tidy(INOUT n int) LANGUAGE sql AS 'SELECT 1'; SELECT lo_create(7);
CREATE AGGREGATE tally(*) (SFUNC = int8inc, STYPE = int8, INITCOND = 0);
CREATE AGGREGATE total(int) (SFUNC = int4pl, STYPE = int);
CREATE OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = int4eq);"""

RELATIONS = ("item", '"Odd one".sale', "visit", "visit_1", "items", "stock")
PRIVILEGES = {
    **{f"TABLE {name}": ["SELECT", "INSERT, DELETE", 'UPDATE ("a b")', "SELECT (id)"] for name in RELATIONS},
    **{f"SEQUENCE {name}": ["USAGE", "UPDATE"] for name in ("ticket", "item_id_seq", '"Odd one".sale_id_seq')},
    **{f"ROUTINE {name}": ["EXECUTE"] for name in ("feel", "tidy", "total", "tally")},
    **{f"TYPE {name}": ["USAGE"] for name in ("mood", "amount", "span", "pair")},
    **{f"SCHEMA {name}": ["CREATE"] for name in ("public", '"Odd one"')},
    "LARGE OBJECT 7": ["SELECT"],
}
OWNED = [name for name in PRIVILEGES if not name.endswith("_seq")]
OWNED += ["COLLATION plain", "STATISTICS related", "OPERATOR === (int, int)"]

# The privileges that a dump of the schema lacks.
UNDUMPED = """SELECT lomowner, aclexplode(coalesce(lomacl, acldefault('L', lomowner))) FROM pg_largeobject_metadata;
    SELECT datdba, datacl FROM pg_database WHERE datname = current_database()"""


def random_grants(draw: random.Random, roles: list[str]) -> str:
    steps = [f"ALTER {name} OWNER TO {draw.choice(roles)}" for name in OWNED if draw.random() < 0.7]
    for name in draw.choices(list(PRIVILEGES), k=70):
        privilege, anybody = draw.choice(PRIVILEGES[name]), draw.choice([*roles, "PUBLIC", "postgres"])
        defaults = f"ALTER DEFAULT PRIVILEGES FOR ROLE {draw.choice(roles)} {draw.choice(['', 'IN SCHEMA public'])}"
        kind = draw.choice(["TABLES", "SEQUENCES", "FUNCTIONS", "TYPES"])
        choices = [
            f"GRANT {privilege} ON {name} TO {anybody}",
            f"GRANT ALL ON {name} TO {draw.choice(roles)} WITH GRANT OPTION",
            f"REVOKE {privilege} ON {name} FROM {anybody} CASCADE",
            f"{defaults} GRANT ALL ON {kind} TO {anybody}",
            f"{defaults} REVOKE ALL ON {kind} FROM {anybody}",
        ]
        steps.append(draw.choice(choices))
    draw.shuffle(steps)
    for name in draw.sample([name for name in PRIVILEGES if "Odd" not in name], k=4):
        grant, (first, second) = f"GRANT {PRIVILEGES[name][0]} ON {name}", draw.sample(roles, k=2)
        steps += [f"{grant} TO {first} WITH GRANT OPTION", f"SET ROLE {first}", f"{grant} TO {second}", "RESET ROLE"]
    return ";\n".join(steps)


def dump(database: Schema) -> list[str]:
    command = [f"{postgres_server()[1]}/pg_dump", "-s", "--no-publications", "-T", "*.highwater_*", database.url()]
    text = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    return [line for line in text.splitlines() if line and not line.startswith(("--", "\\"))]


class Access(CutoverTest):
    maxDiff = None

    def cut_over(self, source: Schema, target: Schema, flags: str = "--strict") -> str:
        printed = self.command("cutover", source, target, flags)
        self.command("cutover", source, target, "--finish")
        return printed

    def test_the_dumps_are_equal_after_random_grants(self) -> None:
        for case in range(int(os.environ.get("HW_CASES") or os.environ.get("HW_SCALE") or 1)):
            source, target = Schema.create("postgres"), Schema.create("postgres")
            # The grants may leave an object without any role that can read it.
            self.use_superuser(source)
            roles = [f'"{source.name} {name}"' for name in ("App", "it's", "web")]
            grants = random_grants(random.Random(f"{os.environ.get('HW_SEED', 1)} {case}"), roles)
            source.run("".join(f"CREATE ROLE {role};" for role in roles) + OBJECTS + grants)
            source.run(f"""REVOKE ALL ON FUNCTION citext_hash, pg_sleep FROM PUBLIC;
                ALTER DATABASE {source.name} OWNER TO {roles[0]}; REVOKE TEMP ON DATABASE {source.name} FROM PUBLIC""")
            target.run("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC")
            self.replicate(source, target, FULL)
            self.assertEqual(target.run("SELECT has_function_privilege('public', 'feel(mood)', 'EXECUTE')"), "f")
            self.cut_over(source, target)
            self.assertEqual(dump(target), dump(source), grants)
            self.assertEqual(target.run(UNDUMPED), source.run(UNDUMPED), grants)

    def test_a_missing_role_is_listed_and_settings_are_copied(self) -> None:
        source, target = self.pair("postgres", "postgres")
        old, new = f"{source.name}_web", f"{target.name}_web"
        source.run(f"""CREATE USER {old} PASSWORD '{PASSWORD}'; GRANT SELECT ON orders TO {old}; CREATE SCHEMA "A, b";
            ALTER ROLE {old} SET work_mem = '7MB'; ALTER DATABASE {source.name} SET search_path = "A, b";
            ALTER DATABASE {source.name} SET app.key = '{PASSWORD}'""")
        # The cut-over copies a custom setting only as a superuser.
        self.use_superuser(target)
        self.assertIn("OLD=NEW", self.replicate(source, target, f"{FULL} --map-role {old}", 3))
        self.replicate(source, target, f"{FULL} --map-role {old}={new}")
        source.run(f"ALTER DATABASE {source.name} SET default_transaction_read_only = on")
        target.run(f"ALTER DATABASE {target.name} SET timezone = 'Asia/Tokyo'")
        printed = self.command("cutover", source, target, "", 3)
        self.assertEqual(self.sink_state(source), "RUNNING")
        self.assertEqual(re.findall("--accept '(.*?)'", printed), [f"role {new}", "setting TimeZone"])
        target.run(statements(printed))
        self.command("cutover", source, target, "--strict")
        query = "SHOW search_path; SHOW app.key; SHOW default_transaction_read_only; SELECT count(*) FROM public.orders"
        self.assertEqual(target.run(f"SET ROLE {new}; {query}").splitlines(), ['"A, b"', PASSWORD, "off", "2"])
        settings = target.run(f"SELECT setconfig FROM pg_db_role_setting WHERE setrole = '{new}'::regrole")
        self.assertEqual(settings, "{work_mem=7MB}")
        # The sink must find the cut-over's marker under the new search path.
        self.shell(f"highwater connector resume {source.name}-sink || true")
        show = f"highwater connector show {source.name}-sink || true"
        wait_until("the sink refuses", lambda: "CUTOVER_REFUSED" in self.shell(show))
        self.command("cutover", source, target, "--finish")

    def test_an_ordinary_user_transfers_owners_and_maps_policies(self) -> None:
        source, target = self.pair("postgres", "postgres")
        user, app, old, new = (f"{source.name}_{name}" for name in ("user", "app", "old", "new"))
        source.run(f"""CREATE USER {user} PASSWORD 'w'; CREATE ROLE {app} ROLE admin; CREATE ROLE {old};
            CREATE ROLE {new}; ALTER DATABASE {target.name} OWNER TO {user}; GRANT CREATE ON SCHEMA public TO {app};
            ALTER TABLE orders OWNER TO {app}, ENABLE ROW LEVEL SECURITY; GRANT SELECT ON orders, other TO {old};
            CREATE POLICY own ON orders TO {old} USING (id = 2)""")
        source.run(f"ALTER DATABASE {source.name} OWNER TO admin; ALTER TABLE other OWNER TO admin")
        self.replicate(source, target.url(f"{user}:w"), f"{FULL} --map-role {old}={new}")
        command = f"highwater cutover {source.url()} {target.url(f'{user}:w')} --strict"
        target.run(statements(self.shell(command, 3)))
        printed = self.shell(f"{command} --accept 'privileges on table public.other'")
        self.assertIn(f"role {user} takes the place of the source's role admin", printed)
        self.assertEqual(target.run("SELECT tableowner FROM pg_tables WHERE tablename = 'orders'"), app)
        self.assertEqual(target.run(f"SET ROLE {new}; SELECT id FROM orders"), "2")
        self.assertRaisesRegex(RuntimeError, "denied", target.run, f"SET ROLE {new}; TABLE other")

    def test_a_materialized_view_is_filled_as_its_owner_under_the_settings(self) -> None:
        source, target = self.pair("postgres", "postgres")
        web = f"{source.name}_web"
        source.run(f"""CREATE ROLE {web} ROLE admin; ALTER DATABASE {source.name} SET timezone = 'Asia/Tokyo';
            ALTER TABLE orders ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON orders USING (id = 2);
            CREATE MATERIALIZED VIEW feed AS SELECT id, timestamptz '2020-01-01 20:00Z'::date FROM orders;
            CREATE MATERIALIZED VIEW digest AS TABLE feed; ALTER MATERIALIZED VIEW feed OWNER TO {web}""")
        self.replicate(source, target, FULL)
        printed = self.command("cutover", source, target, "--check", 3)
        self.assertIn("rejected rows of materialized view public.feed\n", printed)
        source.run(f"GRANT SELECT ON orders TO {web}")
        self.cut_over(source, target)
        self.assertEqual(target.run("TABLE digest"), "2|2020-01-02")

    def test_a_lower_level_gets_the_privileges_at_the_cutover(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run("GRANT SELECT ON orders TO PUBLIC; CREATE VIEW v AS TABLE orders")
        self.replicate(source, target)
        self.assertIn("do not change the exit code", self.command("verify", source, target, "--strict"))
        target.run("GRANT DELETE ON other TO PUBLIC")
        note = "access: privileges on table public.other differ: only the target grants DELETE TO PUBLIC"
        self.assertIn(note, self.notes(source, target))
        self.cut_over(source, target)
        self.assertEqual(self.notes(source, target), [])

    def test_a_role_that_administers_only_the_target_is_refused(self) -> None:
        source, target = self.pair("postgres", "postgres")
        old, new, group = (f"{source.name}_{name}" for name in ("old", "new", "group"))
        source.run(f"""CREATE ROLE {old}; GRANT SELECT ON orders TO {old};
            CREATE ROLE {group} IN ROLE pg_read_server_files; CREATE ROLE {new} REPLICATION IN ROLE {group}""")
        self.replicate(source, target, f"{FULL} --map-role {old}={new}")
        remedy = statements(self.command("cutover", source, target, "", 3))
        self.assertIn(f'NOREPLICATION;\nREVOKE "{group}" FROM', remedy)
        target.run(remedy)
        self.cut_over(source, target)

    def test_mysql_accounts_get_their_grants_and_definitions(self) -> None:
        source, target = self.pair("mysql", "mysql")
        old, new = f"{source.name}_web", f"{target.name}_web"
        mysql_server().run("GRANT GRANT OPTION ON *.* TO admin")
        source.run(f"""CREATE USER {old}; GRANT SELECT, TRIGGER ON {source.name}.* TO {old};
            GRANT UPDATE (n), DELETE ON orders TO {old}; GRANT INSERT ON other TO {old} WITH GRANT OPTION;
            CREATE DEFINER = {old} VIEW numbers AS SELECT n FROM orders;
            CREATE DEFINER = {old} FUNCTION who() RETURNS text NO SQL RETURN CURRENT_USER();
            GRANT EXECUTE, ALTER ROUTINE ON FUNCTION who TO {old}; ALTER DATABASE COLLATE latin1_german1_ci;
            CREATE DEFINER = {old} TRIGGER b BEFORE INSERT ON orders FOR EACH ROW SET new.n = 1;
            CREATE DEFINER = admin TRIGGER a BEFORE INSERT ON orders FOR EACH ROW SET new.n = new.n * 5""")
        self.replicate(source, target, f"{FULL} --map-role {old}={new}")
        target.run(f"GRANT DELETE ON other TO {old}")
        target.run(statements(self.command("cutover", source, target, "", 3)))
        self.cut_over(source, target)
        query = """SHOW GRANTS FOR {}; SELECT who(), @@collation_database;
            INSERT INTO orders (id) VALUES (3); SELECT MAX(n) FROM numbers;
            SELECT definer FROM information_schema.views WHERE table_schema = DATABASE();
            SELECT trigger_name, definer FROM information_schema.triggers WHERE trigger_schema = DATABASE()"""
        expected = source.run(query.format(old)).replace(source.name, target.name)
        self.assertCountEqual(target.run(query.format(new)).splitlines(), expected.splitlines())

    def test_mysql_routines_keep_their_collation_and_a_shadowed_grant_is_not_copied(self) -> None:
        source, target = self.pair("mysql", "mysql")
        user = f"{source.name}_dev"
        # The pattern also matches the databases of later tests.
        self.addCleanup(source.run, f"DROP USER {user}")
        source.run(f"""GRANT GRANT OPTION ON *.* TO admin; ALTER DATABASE COLLATE utf8mb4_bin; CREATE USER {user};
            GRANT DELETE ON `{source.name}%`.* TO {user}; GRANT SELECT ON {source.name}.* TO {user};
            CREATE DEFINER = admin FUNCTION same(a text, b text) RETURNS int DETERMINISTIC RETURN a = b""")
        self.replicate(source, target, FULL)
        self.cut_over(source, target)
        granted = f"SELECT select_priv, delete_priv FROM mysql.db WHERE user = '{user}' AND DATABASE() LIKE db"
        self.assertRegex(target.run(f"SELECT same('a', 'A'); {granted}"), r"^0\nY.N$")

    def freeze(self, engine: str) -> tuple[Schema, str, str]:
        """Cuts over after two users have lost their writes: the first for the pause, the second for good."""
        source, target = self.pair(engine, engine)
        app, retired = f"{source.name}_app", f"{source.name}_retired"
        source.run(f"CREATE USER {app}; CREATE USER {retired}; GRANT INSERT, UPDATE (n) ON orders TO {app}, {retired}")
        self.replicate(source, target, FULL)
        source.run(f"REVOKE INSERT, UPDATE (n) ON orders FROM {app}, {retired}")
        # A later run must not take the freeze for the normal state.
        self.replicate(source, target)
        printed = self.command("cutover", source, target, "", 3)
        self.assertEqual(self.sink_state(source), "RUNNING")
        flags = re.findall(f"--accept '(?:freeze of {app}|revocation from {retired}).*?'", printed)
        self.command("cutover", source, target, " ".join(["--strict", *flags]))

        def advises_removal() -> bool:
            findings = self.server.rest("GET", "/highwater/v1/doctor")["findings"]
            remedies = " ".join(it["do"] for it in findings if it["subject"] == f"connector {source.name}-sink")
            return "--finish" in remedies and "resume" not in remedies

        wait_until("the doctor knows of the cut-over", advises_removal)
        self.command("cutover", source, target, "--finish")
        return target, app, retired

    def test_a_revoke_that_freezes_postgres_is_not_copied(self) -> None:
        target, app, retired = self.freeze("postgres")
        target.run(f"SET ROLE {app}; INSERT INTO orders VALUES (3); UPDATE orders SET n = 1")
        self.assertRaisesRegex(RuntimeError, "denied", target.run, f"SET ROLE {retired}; UPDATE orders SET n = 2")

    def test_a_revoke_that_freezes_mysql_is_not_copied(self) -> None:
        mysql_server().run("GRANT GRANT OPTION ON *.* TO admin")
        target, app, retired = self.freeze("mysql")
        self.assertIn(f"INSERT, UPDATE (`n`) ON `{target.name}`", target.run(f"SHOW GRANTS FOR {app}"))
        self.assertNotIn("orders", target.run(f"SHOW GRANTS FOR {retired}"))

    def test_a_freeze_from_before_the_pipeline_is_named(self) -> None:
        source, target = self.pair("postgres", "postgres")
        frozen, writer = (f"{source.name}_{name}" for name in ("frozen", "writer"))
        source.run(f"""CREATE ROLE {frozen}; CREATE ROLE {writer}; GRANT ALL ON orders TO {frozen}, {writer};
            REVOKE INSERT, UPDATE, DELETE ON orders FROM {frozen}""")
        self.replicate(source, target, FULL)
        self.assertIn(f"no table grants writes to {frozen} in", self.command("cutover", source, target, "", 0))

    def test_a_partial_or_unrecorded_freeze_is_named_in_postgres_and_mysql(self) -> None:
        mysql_server().run("GRANT GRANT OPTION ON *.* TO admin")
        for engine, host in (("postgres", ""), ("mysql", "@%")):
            source, target = self.pair(engine, engine)
            app, early = f"{source.name}_app", f"{source.name}_early"
            source.run(f"""CREATE USER {app}; CREATE USER {early}; GRANT INSERT, DELETE ON orders TO {app}, {early};
                GRANT INSERT ON other TO {app}; REVOKE ALL ON orders FROM {early}""")
            self.replicate(source, target, FULL)
            # The first is a migration, and the second a freeze of one table.
            for privilege in ("DELETE", "INSERT"):
                source.run(f"REVOKE {privilege} ON orders FROM {app}")
                self.replicate(source, target)
            printed = self.command("cutover", source, target, "--accept 'freeze of nobody'", 3)
            self.assertIn("--accept 'freeze of nobody' matches no difference", printed)
            printed = self.cut_over(source, target, f"--accept 'freeze of {app}{host}'")
            self.assertNotIn("matches no difference", printed)
            self.assertIn(f"{app}{host} has lost DELETE on table", printed)
            self.assertRegex(printed, f"no privilege of their own .*{early}")
            granted = target.run(f"""SELECT privilege_type FROM information_schema.table_privileges
                WHERE grantee LIKE '%{app}%' AND table_name = 'orders'""")
            self.assertEqual(granted, "INSERT")

    def test_a_mistyped_role_is_named_by_a_dry_run_in_postgres_and_mysql(self) -> None:
        for engine, role in (("postgres", "postgres"), ("mysql", "admin")):
            source, target = self.pair(engine, engine)
            printed = self.replicate(source, target, f"--dry-run --map-role odl={role} --map-role {role}=nwe")
            found = re.findall(r"names (\w+), which is not a role of the (\w+)", printed)
            self.assertEqual(found, [("odl", "source"), ("nwe", "target")])

    def test_a_mysql_account_needs_its_default_role(self) -> None:
        source, target = self.pair("mysql", "mysql")
        old, new, role = (f"{source.name}_{name}" for name in ("old", "new", "role"))
        word = "FOR" if "MariaDB" in source.run("SELECT VERSION()") else "TO"
        source.run(f"""GRANT GRANT OPTION ON *.* TO admin; CREATE USER {old}, {new}; CREATE ROLE {role};
            GRANT SELECT ON orders TO {role}; GRANT {role} TO {old}, {new}; SET DEFAULT ROLE {role} {word} {old}""")
        self.replicate(source, target, f"{FULL} --map-role {old}={new}")
        # On one server, the replaced account is a member in the target too.
        consent = f"--accept 'role {old}@%'"
        printed = self.command("cutover", source, target, consent, 3)
        self.assertIn(f"role {new}@% has the default role", printed)
        target.run(statements(printed))
        self.cut_over(source, target, consent)

    def test_an_unlogged_table_is_watched_for_renames_and_late_writes(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run("CREATE UNLOGGED TABLE hidden (id int)")
        self.replicate(source, target, "--until-caught-up --exclude-tables hidden")
        source.run("ALTER TABLE hidden RENAME TO cache")
        [name] = re.findall("--accept '(.*?)'", self.command("cutover", source, target, "--check", 3))
        target.run(GATE)
        with self.held(source, target, "verified", "--accept", name) as child:
            source.run("INSERT INTO cache VALUES (1)")
            target.run("DELETE FROM gate")
            self.assertIn("public.cache changed in the source", child.communicate(timeout=TIMEOUT)[0])
        self.replicate(source, target)
        self.cut_over(source, target, f"--accept '{name}'")
        self.assertEqual(target.run("TABLE cache"), "1")

    def test_unlogged_tables_are_copied_under_the_masks(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run("""CREATE TABLE twin (id int PRIMARY KEY, pin text, mail text, name text, note text);
            CREATE UNLOGGED TABLE cache (LIKE twin INCLUDING ALL); CREATE UNLOGGED TABLE skipped (id int);
            INSERT INTO twin VALUES (1, 'PIN', 'a@b', 'Ann', 'long'), (2, NULL, NULL, NULL, '');
            INSERT INTO cache TABLE twin""")
        rules = ["exclude.list=.*pin", "mask.with.3.chars=.*mail", "truncate.to.2.chars=.*note"]
        flags = " ".join(f"--set 'column.{rule}'" for rule in [*rules, "mask.hash.SHA-256.with.salt.pepper=.*name"])
        self.replicate(source, target, f"--until-caught-up --tables twin,cache {flags}")
        source.run("ALTER TABLE cache RENAME pin TO code")
        self.assertIn("--accept 'values of public.cache (code)'", self.command("cutover", source, target, "", 3))
        self.assertEqual(target.run("SELECT to_regclass('cache')"), "")
        source.run("ALTER TABLE cache RENAME code TO pin")
        hidden = [
            f"column {it} of public.{table}" for it in ("pin", "mail", "name", "note") for table in ("twin", "cache")
        ]
        self.accepting(source, target, ["table public.orders", "table public.other", "table public.skipped", *hidden])
        source.run("UPDATE cache SET note = 'late'")
        [consent] = re.findall("--accept '.*?'", self.command("cutover", source, target, "--finish", 3))
        self.command("cutover", source, target, f"--finish {consent}")
        expected = target.run("SELECT id, mail, name, note FROM twin ORDER BY id")
        self.assertEqual(target.run("TABLE cache ORDER BY id; SELECT to_regclass('skipped')"), expected)

    def test_unlogged_tables_reach_both_engines(self) -> None:
        for engine in ("postgres", "mysql"):
            source, target = self.pair("postgres", engine)
            source.run(r"""CREATE UNLOGGED TABLE cache (id int PRIMARY KEY, parent int REFERENCES orders,
                    hot boolean, seen timestamptz, body bytea, facts jsonb, tags text[], flags bit(2), code char(3));
                INSERT INTO cache SELECT n, 1, true, now(), '\x00ff', '{"a": "it''s"}', '{"\\"}', '01', 'a'
                FROM generate_series(1, 1200) n""")
            for _ in range(2):
                self.replicate(source, target, FULL)
            source.run("CREATE UNLOGGED TABLE late (id int); INSERT INTO late VALUES (1)")
            target.run(f"CREATE {'UNLOGGED' * (engine == 'postgres')} TABLE late (id int); INSERT INTO late VALUES (2)")
            [consent] = re.findall("--accept 'rows of .*?'", self.command("cutover", source, target, "", 3))
            self.assertEqual(target.run("SELECT id FROM late"), "2")
            if engine == "mysql":
                [untranslated] = re.findall(r"add (--accept .*)", self.command("cutover", source, target, consent, 3))
                consent += f" {untranslated}"
            self.cut_over(source, target, consent)
            self.assertEqual(target.run("SELECT count(*) FROM cache WHERE hot"), "1200")
