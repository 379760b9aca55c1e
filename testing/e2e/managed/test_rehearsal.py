"""A rehearsal, or already the plan, finds what a target without a superuser would reject in the pause."""

# suite: skip=.OnMySql. full
# suite: only=.OnMySql. part=managed/rehearsal-mysql mysql=8.4 full

import os
from concurrent.futures import ThreadPoolExecutor

from testing.e2e.managed.two_databases import TwoDatabasesTest
from testing.e2e.verify.test_cutover import statements
from testing.support.postgres import Session
from testing.support.waiting import wait_until

SALE = "CREATE TABLE sale (id int PRIMARY KEY, total int); INSERT INTO sale VALUES (1, 1);"
TRIGGER = "CREATE DEFINER = {} TRIGGER rounds BEFORE INSERT ON sale FOR EACH ROW SET new.total = abs(new.total);"
TRUST = "--log-bin-trust-function-creators"
KEYLESS = """CREATE TABLE log (n int, body text); INSERT INTO log VALUES (1, 'a'), (1, 'a');
    CREATE TABLE coded (code int NOT NULL UNIQUE); INSERT INTO coded VALUES (1);"""
GENERATED_KEYS = "SELECT table_name FROM information_schema.columns WHERE column_name = 'my_row_id'"


class Triggers(TwoDatabasesTest):
    def test_a_trigger_that_needs_the_servers_trust(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql()
        old.run(SALE + TRIGGER.format("admin"), "shop")
        self.replicate()

        printed = self.cut_over("--check", 3)
        self.assertRegex(printed, r"(?s)rejected trigger rounds.*log_bin_trust_function_creators")
        new.run(statements(printed))
        self.cut_over("--check")
        self.assertNotIn("rounds", new.run("SHOW TRIGGERS", "shop"))

        self.cut_over()
        self.assertEqual(new.run("INSERT INTO sale VALUES (2, -2); SELECT sum(total) FROM sale", "shop"), "3")

    def test_a_trigger_whose_definer_cannot_be_named(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql(TRUST)
        new.run("CREATE USER app")
        old.run(SALE + "CREATE USER app;" + TRIGGER.format("app"), "shop")
        self.replicate()

        consent = "--accept 'definer of the triggers of sale'"
        self.assertIn(consent, self.cut_over("--check", 3))
        self.cut_over(f"--check {consent}")
        self.cut_over(consent)

    def test_a_trigger_that_fails_after_the_stop_is_retried(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql(TRUST)
        old.run(SALE + TRIGGER.format("admin"), "shop")
        self.replicate()

        # An open transaction makes the creation wait, so that the test can end it.
        reader = Session([*new.command("shop"), "--unbuffered"], os.environ)
        reader.run("BEGIN; SELECT * FROM sale;")
        waiting = (
            "SELECT id FROM information_schema.processlist WHERE state LIKE '%lock' AND info LIKE 'CREATE%rounds%'"
        )
        with ThreadPoolExecutor() as pool:
            first = pool.submit(self.cut_over, exit_code=5)
            wait_until("the trigger waits", lambda: first.done() or new.run(waiting))
            self.assertIn("STOPPED", str(self.server.rest("GET", "/connectors/shop-sink/status")))
            new.run(f"KILL QUERY {new.run(waiting)}")
            reader.close()
        self.assertIn("the cut-over is not complete", first.result())

        self.cut_over()
        self.assertEqual(new.run("INSERT INTO sale VALUES (2, -2); SELECT sum(total) FROM sale", "shop"), "3")

    def test_held_rows_on_a_server_that_requires_keys(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql()
        parts = "PARTITION early VALUES LESS THAN (2), PARTITION late VALUES LESS THAN (9)"
        old.run(f"{SALE} ALTER TABLE sale PARTITION BY RANGE (id) ({parts})", "shop")
        self.replicate()
        old.run(f"GRANT {'READ_ONLY ADMIN' if old.is_mariadb else 'CONNECTION_ADMIN'} ON *.* TO admin")
        old.run("SET GLOBAL read_only = ON")
        old.run(f"SET GLOBAL {'innodb_force_primary_key' if old.is_mariadb else 'sql_require_primary_key'} = ON")
        self.cut_over("--reverse")

        new.run("ALTER TABLE sale DROP PARTITION early; INSERT INTO sale VALUES (2, 2)", "shop")
        wait_until(
            "the old database follows",
            lambda: old.run("SELECT id FROM sale", "shop") == "2",
            details=lambda: self.run_command("highwater status")[1],
        )
        [held] = old.run("SHOW TABLES LIKE 'sale__old%'", "shop").split()
        self.assertEqual(old.run(f"SELECT * FROM {held}", "shop"), "1\t1")

    def test_grants_that_the_user_may_not_give(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql()
        new.run("CREATE USER app; REVOKE GRANT OPTION ON *.* FROM admin")
        old.run(SALE + "CREATE USER app; GRANT SELECT ON shop.sale TO app", "shop")
        self.replicate()

        new.run(statements(self.cut_over("--check", 3)))
        self.cut_over("--check")
        self.cut_over()


class OnMySql(Triggers):
    def test_lower_case_names_and_generated_keys(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql("--lower-case-table-names=1", "--sql-generate-invisible-primary-key", TRUST)
        new.run("GRANT SESSION_VARIABLES_ADMIN ON *.* TO admin; CREATE USER app")
        old.run(
            f"""{KEYLESS} CREATE TABLE Orders (id int AUTO_INCREMENT PRIMARY KEY, total int);
            INSERT INTO Orders () VALUES (), (), (); DELETE FROM Orders WHERE id = 3;
            CREATE VIEW Large AS SELECT id FROM Orders; CREATE USER app; GRANT SELECT ON shop.Orders TO app;
            GRANT SELECT ON shop.Large TO app;
            CREATE DEFINER = admin TRIGGER Fills BEFORE INSERT ON Orders FOR EACH ROW SET new.total = 7""",
            "shop",
        )
        self.replicate()
        self.cut_over("--check")
        self.cut_over()

        inserted = new.run("INSERT INTO Orders () VALUES (); SELECT * FROM Orders WHERE id > 2", "shop")
        self.assertEqual(inserted, "4\t7")
        self.assertRegex(new.run("SHOW GRANTS FOR app"), r"(?s)`large`.*`orders`")
        self.assertEqual(new.run(GENERATED_KEYS), "")

    def test_generated_keys_that_the_user_cannot_prevent(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql("--sql-generate-invisible-primary-key")
        old.run(KEYLESS, "shop")
        self.replicate()
        self.assertRegex(self.cut_over("--check", 3), r"(?s)would fail.*shop.log.*sql_generate_invisible_primary_key")

        new.run("SET GLOBAL sql_generate_invisible_primary_key = OFF")
        self.cut_over("--check")
        old.run("INSERT INTO log VALUES (2, 'b'); DELETE FROM log WHERE n = 1 LIMIT 1", "shop")
        self.cut_over()
        self.assertEqual(new.run(GENERATED_KEYS), "")

    def test_a_target_that_requires_keys(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql("--sql-require-primary-key")
        old.run(SALE + KEYLESS, "shop")

        printed = self.replicate(exit_code=3)
        self.assertIn("sql_require_primary_key on, and these tables have no primary key: shop.log", printed)
        new.run(statements(printed))
        self.replicate()


class OnPostgres(TwoDatabasesTest):
    def test_a_foreign_key_to_a_table_of_another_role(self) -> None:
        cluster = self.postgres("CREATE ROLE vendor")
        users = """CREATE TABLE users (id int PRIMARY KEY); ALTER TABLE users OWNER TO vendor;
            GRANT SELECT ON users TO admin;"""
        cluster.run(users, "moved")
        cluster.run(
            f"""{users} CREATE TABLE sale (id int PRIMARY KEY, buyer int REFERENCES users);
            ALTER TABLE sale OWNER TO app""",
            "shop",
        )
        self.replicate("--schema full --tables public.sale")

        self.assertRegex(self.cut_over("--check", 3), r"(?s)permission denied for table users.*rejected foreign key")
        cluster.run("GRANT REFERENCES ON users TO admin", "moved")
        self.cut_over("--check --accept 'table public.users'")
        self.assertEqual(cluster.run("SELECT count(*) FROM pg_constraint WHERE contype = 'f'", "moved"), "0")

    def test_large_objects_that_the_user_may_not_read(self) -> None:
        cluster = self.postgres("CREATE ROLE clerk")
        cluster.run(
            """SET ROLE app; CREATE TABLE sale (id int PRIMARY KEY);
            RESET ROLE; SET ROLE clerk; SELECT lo_from_bytea(7, 'scan')""",
            "shop",
        )
        self.replicate()
        self.assertIn("permission denied for large object 7", self.cut_over("--check", 3))
        cluster.run("GRANT clerk TO admin")
        self.cut_over("--check")
        self.cut_over()
