"""`highwater pipeline promote`, and the schema of a shaped copy."""

# suite: part=cutover/promotion full

import json
import re

from testing.e2e.cutover.bank import COUNTS, PASSWORD, BankTest
from testing.e2e.verify.test_reverse import PAY
from testing.support.postgres_source import cheap_verifier
from testing.support.waiting import wait_until

PROMOTE = "highwater pipeline promote bank --destination moved"
KEY = "the mask key of this test"
RULES = {"mask": {"users.email": "hash", "users.city": "nowhere"}, "mask_key": KEY}

VIEWS = """
    CREATE VIEW large AS SELECT id, amount FROM payments WHERE amount > 1;
    CREATE VIEW mail AS SELECT id, email FROM users;
    CREATE VIEW boss AS SELECT id FROM users WHERE email = 'PRIVATE-1';
    CREATE VIEW of_boss AS SELECT id FROM boss;
    CREATE TABLE salaries (id int PRIMARY KEY, amount int);
    CREATE VIEW pay AS SELECT amount FROM salaries;
    INSERT INTO users (email) VALUES ('PRIVATE-1'), ('PRIVATE-2');"""

POSTGRES = f"""
    CREATE TABLE users (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email text NOT NULL,
        city text DEFAULT 'PRIVATE-city', size int GENERATED ALWAYS AS (length(email)) STORED);
    CREATE UNIQUE INDEX ON users (lower(email));
    ALTER TABLE entries ADD owner int REFERENCES users;
    CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS
        $$BEGIN IF NEW.email = 'PRIVATE-1' THEN RETURN OLD; END IF; RETURN NEW; END$$;
    CREATE TRIGGER guard BEFORE UPDATE ON users FOR EACH ROW EXECUTE FUNCTION guard();
    CREATE SEQUENCE tickets; SELECT setval('tickets', 70);
    CREATE MATERIALIZED VIEW total AS SELECT sum(amount) FROM payments; CREATE INDEX ON total (sum);
    CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id); CREATE INDEX pages ON visits (page);
    CREATE TABLE first_visits PARTITION OF visits FOR VALUES FROM (0) TO (10);
    CREATE TABLE notes (tenant text PRIMARY KEY) PARTITION BY LIST (tenant);
    CREATE TABLE own_notes PARTITION OF notes FOR VALUES IN ('own');
    CREATE TABLE other_notes PARTITION OF notes FOR VALUES IN ('PRIVATE-tenant');
    INSERT INTO visits VALUES (1, 'a'); INSERT INTO notes VALUES ('own'), ('PRIVATE-tenant'); {VIEWS}"""

MYSQL = f"""
    CREATE TABLE users (id int AUTO_INCREMENT PRIMARY KEY, email varchar(80) NOT NULL UNIQUE,
        city varchar(80) DEFAULT 'PRIVATE-city', size int AS (length(email)) STORED);
    CREATE FUNCTION twice(n int) RETURNS int DETERMINISTIC RETURN 2 * n;
    CREATE TABLE visits (id int PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 2; {VIEWS}"""

TENANTS = """
    CREATE TABLE notes (id int PRIMARY KEY, tenant varchar(20) DEFAULT 'PRIVATE-a', status varchar(9) DEFAULT 'new',
        CONSTRAINT known CHECK (status IN ('new', 'paid')), CONSTRAINT banned CHECK (tenant <> 'PRIVATE-b'));
    INSERT INTO notes (id, tenant) VALUES (1, 'own'), (2, 'PRIVATE-a');"""

TENANT_CODE = """
    ALTER TABLE notes REPLICA IDENTITY FULL;
    CREATE DOMAIN firm AS varchar(20) CHECK (VALUE <> 'PRIVATE-c'); ALTER TABLE notes ALTER tenant TYPE firm;
    CREATE INDEX theirs ON notes (id) WHERE tenant = 'PRIVATE-a'; CREATE INDEX ours ON notes (id) WHERE tenant = 'own';
    CREATE PROCEDURE variable() LANGUAGE plpgsql AS
        $$DECLARE t text := 'PRIVATE-a'; BEGIN DELETE FROM notes WHERE tenant = t; END$$;
    CREATE PROCEDURE dynamic() LANGUAGE plpgsql AS
        $$BEGIN EXECUTE format('DELETE FROM notes WHERE tenant = %L', 'PRIVATE-a'); END$$;
    CREATE PROCEDURE seed() LANGUAGE sql AS $$INSERT INTO notes VALUES (9, 'PRIVATE-a')$$;
    CREATE PROCEDURE settle(t text) LANGUAGE sql AS $$UPDATE notes SET status = 'paid' WHERE tenant = t$$;"""

DEFINITIONS = """SELECT definition FROM pg_views WHERE schemaname = 'public';
    SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef; SELECT pg_get_expr(relpartbound, oid) FROM pg_class;
    SELECT prosrc FROM pg_proc WHERE pronamespace = 'public'::regnamespace"""


class Promotion(BankTest):
    def expect_views(self, wanted: str) -> None:
        sql = """SELECT table_name FROM information_schema.views WHERE table_schema IN ('public', 'bank') ORDER BY 1"""
        wait_until(
            f"the copy has the views {wanted}",
            lambda: self.new.run(sql).split() == wanted.split(),
            details=lambda: self.new.run(sql) + self.server.run(["status"]).stdout,
        )

    def follow_views_and_promote(self) -> None:
        self.expect_views("large mail")
        self.old.run("""DROP VIEW large; DROP VIEW mail; CREATE VIEW large AS SELECT amount FROM payments;
            INSERT INTO users (email) VALUES ('PRIVATE-3'); DELETE FROM users WHERE id = 3""")

        self.assertIn("needs consent", self.shell(PROMOTE, 3))
        self.assertRegex(self.shell(f"{PROMOTE} --yes"), r"hidden value: .*default \w+.users.city.*view \S*of_boss")
        self.expect_views("large")
        self.assertEqual(self.new.run("SELECT * FROM large"), "5")

        # The sequences continue after the source's, and the trigger and the generated column work.
        self.assertEqual(self.new.run(f"{PAY} {PAY} {COUNTS}"), "3 3")
        self.new.run("INSERT INTO users (email) VALUES ('new')")
        sizes = self.new.run("SELECT CONCAT(id, ' ', size) FROM users ORDER BY id")
        self.assertEqual(sizes, "1 32\n2 32\n4 3")

    def test_postgres_without_a_superuser(self) -> None:
        self.start("postgres", POSTGRES, reports=True, applies=False)
        self.new.run(f"""CREATE ROLE staging LOGIN PASSWORD '{cheap_verifier(PASSWORD)}';
            ALTER DATABASE bank OWNER TO staging; ALTER SCHEMA public OWNER TO staging""")
        rules = RULES | {"where": {"notes": "tenant = 'own'"}, "exclude_tables": ["salaries"]}
        self.spec["destinations"]["moved"] |= rules | {"url": self.new.login()["url"].replace("app@", "staging@")}
        self.file.write_text(json.dumps(self.spec))

        [named] = re.findall("hidden value: (.*)", self.shell("highwater pipeline plan bank.yaml"))
        lost = "default public.users.city, function public.guard(), partitioning public.notes"
        views = "view public.boss, view public.of_boss, view public.pay"
        self.assertEqual(named, f"{lost}, trigger guard of public.users, {views}.")
        self.shell("highwater pipeline apply bank.yaml --yes")
        self.follow_views_and_promote()

        self.assertNotIn("PRIVATE", self.new.run(DEFINITIONS))
        self.assertEqual(self.new.run("SELECT nextval('tickets'); TABLE total; TABLE first_visits"), "71\n5\n1|a")
        self.assertEqual(
            self.new.run("SELECT to_regclass('pages'), to_regclass('total_sum_idx')"), "pages|total_sum_idx"
        )
        self.new.run("INSERT INTO users (email) VALUES ('NEW') ON CONFLICT (lower(email)) DO NOTHING")
        with self.assertRaisesRegex(RuntimeError, "foreign key"):
            self.new.run("INSERT INTO entries (owner) VALUES (99)")

        # The rest of the pipeline continues, and neither its file nor another one writes to the copy.
        self.assertIn("is promoted", self.shell(PROMOTE))
        self.assertIn("was promoted", self.shell("highwater pipeline apply bank.yaml"))
        self.old.run(PAY)
        self.expect(COUNTS, "2 2", "reports")
        self.assertEqual([it["name"] for it in self.status()["destinations"]], ["reports"])
        wait_until(
            "no attention is needed", lambda: not self.status()["needs_attention"], details=lambda: str(self.status())
        )

        self.spec["destinations"]["again"] = self.spec["destinations"].pop("moved") | {"overwrite": True}
        self.file.write_text(json.dumps(self.spec))
        self.assertIn("allow-overwrite", self.shell("highwater pipeline apply bank.yaml --yes", 3))
        self.assertEqual(self.new.run(COUNTS), "3 3")

    def test_mysql(self) -> None:
        self.start("mysql", MYSQL, exclude_tables=["salaries"], **RULES)
        self.follow_views_and_promote()
        self.assertEqual(self.new.run("SELECT twice(2)"), "4")
        self.assertIn("PARTITION BY HASH", self.new.run("SHOW CREATE TABLE visits"))
        self.assertNotIn("PRIVATE", self.new.run("SHOW CREATE TABLE users"))
        self.assertIn("was promoted", self.shell("highwater pipeline apply bank.yaml"))

    def promote_tenant(self, engine: str, more: str = "") -> str:
        """Promotes one tenant's copy, and returns the objects that its plan has named."""
        self.start(engine, TENANTS + more, applies=False, where={"notes": "tenant = 'own'"})
        [named] = re.findall("hidden value: (.*)", self.shell("highwater pipeline plan bank.yaml"))
        self.assertRegex(named, r"check constraint banned of \w+.notes, default \w+.notes.tenant")
        self.assertNotIn("known", named)

        self.shell("highwater pipeline apply bank.yaml --yes")
        self.shell(f"{PROMOTE} --yes")
        with self.assertRaisesRegex(RuntimeError, "known"):
            self.new.run("UPDATE notes SET status = 'void'")
        return str(named)

    def test_no_postgres_definition_shows_another_tenant(self) -> None:
        named = self.promote_tenant("postgres", TENANT_CODE)
        self.assertRegex(named, r"index theirs .*public.dynamic.*public.seed.*public.variable")
        objects = "SELECT indexdef FROM pg_indexes; SELECT pg_get_constraintdef(oid) FROM pg_constraint"
        self.assertNotIn("PRIVATE", self.new.run(f"{DEFINITIONS}; {objects}"))
        self.assertEqual(self.new.run("CALL settle('own'); SELECT status, to_regclass('ours') FROM notes"), "paid|ours")

    def test_no_mysql_definition_shows_another_tenant(self) -> None:
        self.promote_tenant("mysql")
        self.assertNotIn("PRIVATE", self.new.run("SHOW CREATE TABLE notes"))

    def test_a_filtered_mysql_copy_gets_no_comments(self) -> None:
        notes = """CREATE TABLE notes (id int PRIMARY KEY, tenant int DEFAULT 7 COMMENT 'PRIVATE''s is 9',
            KEY by_tenant (tenant) COMMENT 'for PRIVATE') COMMENT 'also of PRIVATE'; INSERT INTO notes VALUES (1, 7)"""
        self.start("mysql", notes, where={"notes": "tenant = 7"})
        self.shell(f"{PROMOTE} --yes")

        definition = self.new.run("SHOW CREATE TABLE notes")
        self.assertIn("by_tenant", definition)
        self.assertNotIn("PRIVATE", definition)

    def test_a_stored_copy_gains_partitions_and_the_checks_of_masked_columns(self) -> None:
        visits = """CREATE TABLE visits (id serial PRIMARY KEY, email text CONSTRAINT mail CHECK (email LIKE '%@%'))
                PARTITION BY RANGE (id);
            CREATE TABLE first_visits PARTITION OF visits FOR VALUES FROM (0) TO (10);
            CREATE VIEW ids AS SELECT id FROM visits; INSERT INTO visits (email) VALUES ('PRIVATE@a')"""
        mask = {"visits.email": {"template": "{hash}@example.com"}}
        self.start("postgres", visits, schema="tables", mask=mask, mask_key=KEY)
        self.shell("highwater pipeline verify bank")
        self.assertEqual(self.new.run("SELECT relkind FROM pg_class WHERE relname = 'visits'"), "r")
        self.new.run("""ALTER TABLE visits REPLICA IDENTITY FULL;
            CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE division_by_zero; END';
            CREATE TRIGGER unused AFTER INSERT ON visits FOR EACH ROW EXECUTE FUNCTION reject();
            ALTER TABLE visits DISABLE TRIGGER unused""")

        self.spec["destinations"]["moved"]["schema"] = "full"
        self.file.write_text(json.dumps(self.spec))
        self.shell("highwater pipeline apply bank.yaml --yes")
        self.shell(f"{PROMOTE} --yes")

        self.new.run("INSERT INTO visits (email) VALUES ('new@a')")
        self.assertEqual(self.new.run("SELECT id FROM first_visits JOIN ids USING (id) ORDER BY 1"), "1\n2")
        self.assertEqual(self.new.run("SELECT relreplident FROM pg_class WHERE relname = 'first_visits'"), "f")
        with self.assertRaisesRegex(RuntimeError, "mail"):
            self.new.run("INSERT INTO visits (email) VALUES ('none')")

    def test_a_copy_that_only_excludes_columns_gains_its_views(self) -> None:
        users = "CREATE TABLE users (id serial PRIMARY KEY, email text);"
        self.start("postgres", users + VIEWS, exclude_columns=["users.email"])
        self.assertRegex(self.shell(f"{PROMOTE} --yes"), r"hidden value: .*view public.mail")
        self.expect_views("large pay")

    def test_a_column_that_arrives_during_the_promotion_keeps_its_default_hidden(self) -> None:
        self.start("postgres", mask={"entries.amount": None}, new="hold")
        self.old.run("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
        wait_until("the table waits", lambda: "later waits for a review" in str(self.status()["concerns"]))
        self.old.run("ALTER TABLE payments ADD note text DEFAULT 'PRIVATE-note'")

        self.assertIn("table public.later waits for a review", self.shell(f"{PROMOTE} --yes"))
        self.assertNotIn("PRIVATE", self.new.run(DEFINITIONS))

    def test_an_unreadable_sequence_is_refused_while_the_copy_still_follows(self) -> None:
        self.start("postgres", applies=False, mask={"entries.amount": None})
        self.old.run("""REVOKE open FROM app; GRANT SELECT ON ALL TABLES IN SCHEMA public TO app;
            CREATE PUBLICATION own FOR TABLE payments, entries""")
        self.spec["source"]["settings"] = {"publication.name": "own", "publication.autocreate.mode": "disabled"}
        self.file.write_text(json.dumps(self.spec))
        self.shell("highwater pipeline apply bank.yaml --yes")

        grants = re.findall("GRANT SELECT ON SEQUENCE .*", self.shell(f"{PROMOTE} --yes", 4))
        self.old.run(PAY + "".join(grants))
        self.shell(f"{PROMOTE} --yes")
        self.assertEqual(self.new.run(PAY + COUNTS), "3 3")
