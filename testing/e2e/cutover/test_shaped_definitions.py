"""The types, partitions, routines and views of a copy whose rules hide rows or change names."""

# suite: full

import json
import re

from testing.e2e.cutover.bank import CUT_OVER, BankTest

PROMOTE = "highwater pipeline promote bank --destination moved --yes"
UNINTENDED = "comment|differs from the source's"
OWN = {"*": "tenant = 'own'", "payments": "true", "entries": "true"}

TYPES = """
    CREATE TYPE firm AS ENUM ('own', 'PRIVATE-a'); CREATE TYPE state AS ENUM ('new', 'paid');
    CREATE TABLE notes (id int PRIMARY KEY, tenant firm DEFAULT 'own', state state DEFAULT 'new');
    CREATE INDEX ours ON notes (id) WHERE tenant = 'own';
    CREATE VIEW own_notes AS SELECT id, state FROM notes WHERE tenant = 'own';
    CREATE TABLE ranged (tenant text PRIMARY KEY) PARTITION BY RANGE (tenant);
    CREATE TABLE early PARTITION OF ranged FOR VALUES FROM (MINVALUE) TO ('PRIVATE-b');
    CREATE TABLE late PARTITION OF ranged DEFAULT;
    CREATE TABLE visits (day date PRIMARY KEY) PARTITION BY RANGE (day);
    CREATE TABLE recent PARTITION OF visits FOR VALUES FROM ('2020-01-01') TO ('2030-01-01');
    ALTER TABLE notes REPLICA IDENTITY FULL;
    INSERT INTO notes VALUES (1, 'own'), (2, 'PRIVATE-a'); INSERT INTO ranged VALUES ('own');
    INSERT INTO visits VALUES ('2026-01-01')"""

STATES = """
    CREATE TYPE state AS ENUM ('draft', 'paid', 'done');
    CREATE TABLE orders (id int PRIMARY KEY, status state NOT NULL DEFAULT {default});
    CREATE TABLE history (id int PRIMARY KEY, was state DEFAULT 'paid', earlier state[]);
    CREATE INDEX unsent ON orders (id) WHERE status = 'paid';
    CREATE VIEW settled AS SELECT id FROM orders WHERE status = 'paid';
    CREATE FUNCTION pay(i int) RETURNS state LANGUAGE plpgsql AS $$DECLARE s state; BEGIN -- a comment
        UPDATE orders SET status = 'paid'::state WHERE id = i RETURNING status INTO s; RETURN s; END$$;
    COMMENT ON TABLE orders IS 'a comment'; ALTER TABLE orders REPLICA IDENTITY FULL;
    INSERT INTO orders VALUES (1, 'draft'), (2, 'paid'); INSERT INTO history VALUES (1, 'done', '{{paid,done}}')"""

CALLS = """
    CREATE FUNCTION is_vip(t text) RETURNS bool IMMUTABLE LANGUAGE sql AS $$SELECT t = 'PRIVATE-a'$$;
    CREATE FUNCTION tidy(t text) RETURNS text IMMUTABLE LANGUAGE sql AS $$SELECT btrim(t) -- for PRIVATE$$;
    CREATE FUNCTION boss() RETURNS text LANGUAGE sql AS $$SELECT 'PRIVATE-a'$$;
    CREATE TABLE notes (id int PRIMARY KEY, tenant text, state text DEFAULT tidy(' new'));
    CREATE INDEX vips ON notes (id) WHERE is_vip(tenant);
    CREATE VIEW of_boss AS SELECT id FROM notes WHERE tenant = boss();
    CREATE PROCEDURE settle(t text) LANGUAGE plpgsql AS $$BEGIN -- PRIVATE is slow
        UPDATE notes /* not PRIVATE's */ SET state = state || '--' WHERE tenant = t; END$$;
    CREATE PROCEDURE nightly() LANGUAGE plpgsql AS $$BEGIN CALL settle('PRIVATE-a'); END$$;
    ALTER TABLE notes REPLICA IDENTITY FULL; INSERT INTO notes VALUES (1, 'own'), (2, 'PRIVATE-a')"""

MYSQL = """
    CREATE TABLE notes (id int PRIMARY KEY, tenant enum('own', 'PRIVATE-a') DEFAULT 'own', state enum('new', 'paid'))
        PARTITION BY RANGE (id) (PARTITION first VALUES LESS THAN (100) COMMENT 'of PRIVATE');
    CREATE PROCEDURE settle(t text) COMMENT 'for PRIVATE' UPDATE notes SET state = 'paid' WHERE tenant = t;
    CREATE PROCEDURE nightly() CALL settle('PRIVATE-a');
    INSERT INTO notes VALUES (1, 'own', 'new'), (2, 'PRIVATE-a', 'new')"""

RENAMED = """
    CREATE TABLE users (id int PRIMARY KEY, email text, city text); INSERT INTO users VALUES (1, 'a@b', 'Oslo');
    CREATE VIEW mail AS SELECT id, email FROM users GROUP BY id;
    CREATE VIEW of_mail AS SELECT email FROM mail;
    CREATE VIEW paid AS SELECT city, amount FROM users, payments;
    CREATE VIEW boss AS SELECT id FROM users WHERE city = 'Oslo';
    CREATE FUNCTION total() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM users'"""

POSTGRES_DEFINITIONS = """SELECT definition FROM pg_views WHERE schemaname = 'public'; SELECT enumlabel FROM pg_enum;
    SELECT pg_get_expr(relpartbound, oid) FROM pg_class WHERE relispartition;
    SELECT prosrc FROM pg_proc WHERE pronamespace = 'public'::regnamespace"""


class ShapedDefinitions(BankTest):
    def promote(self) -> str:
        """Verifies and promotes the copy, and returns the objects that its plan has named."""
        named = " ".join(re.findall("hidden value: (.*)", self.shell("highwater pipeline plan bank.yaml")))
        self.shell("highwater pipeline apply bank.yaml --yes")
        self.shell("highwater pipeline verify bank")
        self.shell(PROMOTE)
        return named

    def test_a_tested_enum_or_range_shows_no_other_tenant(self) -> None:
        self.start("postgres", TYPES, applies=False, where=OWN | {"visits": "day > '2025-01-01'"})
        named = self.promote()

        self.assertNotIn("PRIVATE", self.new.run(POSTGRES_DEFINITIONS))
        self.assertRegex(named, "enum public.notes.tenant.*partitioning public.ranged")
        self.new.run("INSERT INTO notes VALUES (3); INSERT INTO ranged VALUES ('a'::firm), ('z')")
        self.assertEqual(self.new.run("TABLE own_notes ORDER BY 1"), "1|new\n3|new")
        kept = "SELECT to_regtype('state'), to_regclass('ours'), day FROM recent"
        self.assertEqual(self.new.run(kept), "state|ours|2026-01-01")

    def promote_and_use_states(self, condition: str, default: str) -> None:
        self.start("postgres", STATES.format(default=default), where={"orders": condition})
        self.old.run("INSERT INTO orders VALUES (3, 'paid'); UPDATE history SET earlier = '{done}'")
        self.shell("highwater pipeline verify bank")
        self.assertNotRegex(self.shell(f"{CUT_OVER} --check", 3), UNINTENDED)
        self.shell(PROMOTE)

        self.new.run("INSERT INTO orders VALUES (4); INSERT INTO orders VALUES (5, 'draft'::state)")
        used = "SELECT pay(5); SELECT max(id) FROM settled; SELECT was FROM history WHERE was = ANY (earlier)"
        self.assertEqual(self.new.run(used), "paid\n5\ndone")

    def test_an_enum_stays_if_the_condition_only_excludes_labels(self) -> None:
        self.promote_and_use_states("status <> 'draft'", "'draft'")
        self.assertEqual(self.new.run("SELECT id FROM orders ORDER BY status, id").split(), ["4", "2", "3", "5"])

    def test_a_replaced_enum_keeps_its_name(self) -> None:
        self.promote_and_use_states("status = 'paid'", "'paid'")
        self.assertEqual(self.new.run("SELECT count(*) FROM pg_enum"), "0")

    def test_a_changed_view_of_a_replaced_enum_is_a_difference(self) -> None:
        self.start("postgres", STATES.format(default="'paid'"), where={"orders": "status = 'paid'"})
        self.assertNotIn("settled", self.shell(f"{CUT_OVER} --check", 3))

        # Somebody else's view keeps the cut-over from repairing this one.
        self.new.run("""DROP VIEW settled; CREATE VIEW settled AS SELECT status FROM orders WHERE status <> 'paid';
            CREATE VIEW report AS TABLE settled""")
        done = self.server.run(CUT_OVER, env=self.environment)
        self.assertRegex(done.stderr + done.stdout, "view public.settled.* differs")

    def test_mysql_can_be_cut_over_without_its_labels_and_comments(self) -> None:
        more = MYSQL.replace(" COMMENT 'of PRIVATE'", "").replace("CALL settle('PRIVATE-a')", "DO 1")
        self.start("mysql", more, where=OWN)
        self.assertNotRegex(self.shell(f"{CUT_OVER} --check --accept 'filter of *'"), UNINTENDED)

    def test_neither_a_call_nor_a_comment_shows_another_tenant(self) -> None:
        self.start("postgres", CALLS, applies=False, where=OWN)
        named = self.promote()

        self.assertNotIn("PRIVATE", self.new.run(POSTGRES_DEFINITIONS))
        self.assertRegex(named, "public.boss.*public.is_vip.*index vips.*public.nightly.*public.of_boss")
        self.new.run("INSERT INTO notes VALUES (3, 'own'); CALL settle('own')")
        self.assertEqual(self.new.run("SELECT state FROM notes"), "new--\nnew--")

    def test_constants_are_reviewed_once_and_later_ones_wait_for_the_file(self) -> None:
        users = """CREATE TABLE users (id int PRIMARY KEY, email text, state text DEFAULT 'new');
            INSERT INTO users VALUES (1, 'PRIVATE@a');
            CREATE VIEW joined AS SELECT concat(email, 'PRIVATE@a') FROM users"""
        self.start("postgres", users, applies=False, mask={"users.email": "nobody"})
        planned = self.shell("highwater pipeline plan bank.yaml")
        self.assertIn("default public.users.state: 'new'", planned)
        self.assertRegex(planned, "hidden value: .*view public.joined")
        self.assertNotIn("PRIVATE", planned)
        self.shell("highwater pipeline apply bank.yaml --yes")

        self.old.run("CREATE VIEW paying AS SELECT id FROM users WHERE state <> 'free'")
        [code] = set(re.findall(r"add (\w{8}) to the destination", " ".join(self.shell(PROMOTE, 3).split())))
        self.assertEqual(self.new.run("SELECT to_regclass('paying') IS NULL"), "t")

        self.spec["destinations"]["moved"]["settings"] = {"schema.review.consent": code}
        self.file.write_text(json.dumps(self.spec))
        self.promote()
        self.assertEqual(self.new.run("TABLE paying"), "1")
        self.assertNotIn("PRIVATE", self.new.run(POSTGRES_DEFINITIONS))

    def test_mysql_shows_no_other_tenant(self) -> None:
        self.start("mysql", MYSQL, applies=False, where=OWN)
        named = self.promote()

        definition = self.new.run("SHOW CREATE TABLE notes")
        routines = "SELECT routine_definition, routine_comment FROM information_schema.routines"
        self.assertNotIn("PRIVATE", definition + self.new.run(routines))
        self.assertRegex(definition, r"(?s)enum\('new','paid'\).*PARTITION BY RANGE")
        self.assertRegex(named, "enum bank.notes.tenant.*procedure nightly")
        self.assertEqual(self.new.run("CALL settle('own'); SELECT CONCAT(tenant, state) FROM notes"), "ownpaid")

    def test_the_operators_views_keep_the_names_of_the_sources(self) -> None:
        views = "CREATE VIEW {} AS SELECT {}; CREATE MATERIALIZED VIEW totals AS SELECT {};"
        self.start("postgres", CALLS + ";" + views.format("gone", 1, 1), where=OWN)
        # pg_dump creates a view that depends on a primary key in two steps.
        self.old.run("CREATE VIEW later AS SELECT id, state FROM notes GROUP BY id; DROP VIEW gone")
        self.new.run(views.format("of_boss", 7, 8) + "CREATE VIEW later AS SELECT 9 AS id, 'own' AS state")

        self.assertIn("the target has its own object", self.shell(PROMOTE, 3))
        self.shell(f"{PROMOTE} --accept-rejected")
        self.assertEqual(self.new.run("TABLE of_boss; TABLE totals; TABLE later").split(), ["7", "8", "9|own"])
        self.assertEqual(self.new.run("SELECT to_regclass('gone') IS NULL"), "t")

    def test_views_read_renamed_tables_and_columns(self) -> None:
        rename = {"users": "crm.people", "users.email": "address", "payments.amount": "cents"}
        self.start("postgres", RENAMED, applies=False, rename=rename, mask={"users.city": "nowhere"})
        named = self.promote()

        self.assertRegex(named, "function public.total.*view public.boss")
        self.assertNotRegex(named, "mail|paid")
        self.new.run("UPDATE crm.people SET address = 'c@d'; UPDATE payments SET cents = 9")
        self.assertEqual(self.new.run("SELECT email FROM of_mail; SELECT city, amount FROM paid"), "c@d\nnowhere|9")
