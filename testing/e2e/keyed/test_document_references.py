"""Documents whose foreign keys name other columns than the key of the records."""

# suite: only=MainPath part=keyed/documents
# suite: part=keyed/documents full

import json

from testing.e2e.keyed.harness import SINK
from testing.e2e.keyed.joined import JoinedTest
from testing.e2e.keyed.redis_store import RedisStore
from testing.support import mysql

# Each number is also the id of another account.
ACCOUNTS = """
    CREATE TABLE accounts (id int PRIMARY KEY, number int UNIQUE, name varchar(9));
    CREATE TABLE invoices (id int PRIMARY KEY, account_number int);
    INSERT INTO accounts VALUES (1, 2, 'Ada'), (2, 1, 'Bo'), (3, 9000, 'Cy'), (4, NULL, 'Di');
    INSERT INTO invoices VALUES (10, 1), (11, 2), (12, 9000), (13, NULL)"""
FOREIGN_KEY = """ALTER TABLE invoices ADD CONSTRAINT billed FOREIGN KEY (account_number) REFERENCES accounts (number)
    ON UPDATE CASCADE"""
SWAP = """BEGIN; UPDATE accounts SET number = 0 WHERE id = 1; UPDATE accounts SET number = 2 WHERE id = 2;
    UPDATE accounts SET number = 1 WHERE id = 1; COMMIT"""

ACCOUNT = {"one": "accounts", "by": "account_number"}
INVOICES = {"invoices": {"account": ACCOUNT}}
BOTH = INVOICES | {"accounts": {"invoices": {"many": "invoices"}}}

INVOICES_SQL = "SELECT *, (SELECT to_json(a) FROM accounts a WHERE a.number = account_number) AS account FROM invoices"
ACCOUNTS_SQL = """SELECT *, (SELECT coalesce(json_agg(i ORDER BY id), '[]') FROM invoices i
                             WHERE account_number = a.number) AS invoices FROM accounts a"""


class ReferencesTest(JoinedTest):
    start_store = RedisStore

    def setUp(self):
        super().setUp()
        self.sql(ACCOUNTS)

    def both_follow(self, *changes):
        for change in changes:
            self.sql(change)
            self.equals_join(INVOICES_SQL, "invoices")
            self.equals_join(ACCOUNTS_SQL, "accounts")


class MainPath(ReferencesTest):
    def test_a_join_leads_to_the_unique_column_that_its_foreign_key_names(self):
        self.sql(FOREIGN_KEY)
        self.nest(documents=BOTH)
        self.both_follow("SELECT", SWAP, "UPDATE accounts SET name = 'Cyd' WHERE id = 3")
        self.verify()


class Variants(ReferencesTest):
    def test_a_replica_identity_does_not_replace_the_referenced_primary_key(self):
        self.sql("""
            DELETE FROM accounts WHERE number IS NULL; DELETE FROM invoices WHERE id = 12;
            ALTER TABLE accounts ALTER number SET NOT NULL, REPLICA IDENTITY USING INDEX accounts_number_key;
            ALTER TABLE invoices ADD FOREIGN KEY (account_number) REFERENCES accounts (id)""")
        self.nest(documents=INVOICES)
        self.equals_join(INVOICES_SQL.replace("a.number", "a.id"), "invoices")
        self.verify()

    def test_composite_keys_self_references_and_levels(self):
        self.sql("""
            CREATE TABLE staff (a int, b int, x int, y int, boss_x int, boss_y int, PRIMARY KEY (a, b), UNIQUE (y, x),
                                FOREIGN KEY (boss_y, boss_x) REFERENCES staff (y, x));
            INSERT INTO staff VALUES (1, 2, 2, 1, NULL, NULL), (2, 1, 1, 2, 2, 1), (3, 3, 4, 4, 1, 2)""")
        partial = {"staff": {"boss": {"one": "staff", "by": ["boss_x", "a"]}}}
        self.assertIn("write by: [boss_x, boss_y]", self.refusal(documents=partial))

        boss = {"one": "staff", "by": ["boss_y", "boss_x"], "with": {"team": {"many": "staff"}}}
        self.nest(documents={"staff": {"boss": boss}})
        select = """SELECT *, (SELECT to_json(boss) FROM (
                        SELECT *, (SELECT json_agg(t ORDER BY a, b) FROM staff t
                                   WHERE (t.boss_x, t.boss_y) = (m.x, m.y)) AS team
                        FROM staff m WHERE (m.x, m.y) = (s.boss_x, s.boss_y)) boss) AS boss FROM staff s"""
        for change in "SELECT", "UPDATE staff SET boss_x = 2, boss_y = 1 WHERE a = 3":
            self.sql(change)
            self.equals_join(select, "staff")
        self.verify()

    def test_renames_and_a_dropped_foreign_key_keep_the_join(self):
        self.sql(FOREIGN_KEY)
        self.nest(documents=INVOICES)
        self.equals_join(INVOICES_SQL, "invoices")

        self.sql("ALTER TABLE invoices DROP CONSTRAINT billed")
        self.server.kill()
        self.row_file().unlink()
        self.restart()
        self.sql("ALTER TABLE accounts RENAME number TO code; UPDATE accounts SET code = 7 WHERE id = 1")
        self.equals_join(INVOICES_SQL.replace("a.number", "a.code"), "invoices")
        self.verify()

    def test_the_rules_apply_to_the_referenced_column(self):
        self.sql(FOREIGN_KEY)
        self.assertIn("number of public.accounts", self.refusal(documents=INVOICES, columns={"accounts": ["id"]}))
        self.assertIn("accounts.number", self.refusal(documents=INVOICES, mask={"accounts.number": "null"}))

        keys = {"documents": INVOICES, "rename": {"accounts.number": "code"}}
        self.write({"store": self.destination(**keys)})
        self.assertIn('"code":"1","name":"Bo"', self.highwater("pipeline", "plan", self.file, "--preview"))
        self.nest(**keys)
        renamed = "(SELECT id, number AS code, name FROM accounts) a WHERE a.code"
        self.equals_join(INVOICES_SQL.replace("accounts a WHERE a.number", renamed), "invoices")
        self.verify()
        self.export_has_empty_plan()

    def test_a_later_foreign_key_rebuilds_the_documents_from_the_file(self):
        self.nest(documents=INVOICES)
        self.equals_join(INVOICES_SQL.replace("a.number", "a.id"), "invoices")
        file_id = self.row_file().stat().st_ino

        self.sql(FOREIGN_KEY)
        self.equals_join(INVOICES_SQL, "invoices")
        self.assertEqual(self.row_file().stat().st_ino, file_id)
        self.verify()

    def test_verify_rejects_a_join_that_contradicts_a_foreign_key(self):
        self.nest(documents=INVOICES)
        self.equals_join(INVOICES_SQL.replace("a.number", "a.id"), "invoices")
        self.highwater("connector", "stop", SINK)
        self.eventually("the task ends", lambda: not self.server.rest("GET", f"/connectors/{SINK}/status")["tasks"])
        self.sql(FOREIGN_KEY)
        done = self.server.run(["pipeline", "verify", "shop", "--recheck=0s"])
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("than its foreign key names", done.stdout + done.stderr)

        self.highwater("connector", "resume", SINK)
        self.equals_join(INVOICES_SQL, "invoices")
        self.verify()

    def test_stored_documents_stop_until_they_get_the_referenced_column(self):
        self.nest(documents=INVOICES, columns={"accounts": ["id", "name"]})
        self.eventually("the documents exist", lambda: self.store.rows("invoices"))
        self.sql(FOREIGN_KEY)
        self.reports("refers to column number")

        self.nest(documents=INVOICES)
        self.equals_join(INVOICES_SQL, "invoices")

    def test_a_mask_of_the_source_stops_the_documents(self):
        self.sql("ALTER TABLE accounts ALTER number TYPE text; ALTER TABLE invoices ALTER account_number TYPE text")
        self.sql(FOREIGN_KEY)
        self.nest(documents=INVOICES)
        self.equals_join(INVOICES_SQL, "invoices")

        self.highwater("connector", "patch", "shop", "column.truncate.to.1.chars=public.accounts.number")
        self.reports("which is masked")

        self.server.rest("PATCH", "/connectors/shop/config", {"column.truncate.to.1.chars": None})
        self.highwater("snapshot", "shop", "public.accounts")
        self.sql("UPDATE accounts SET name = 'Cyd' WHERE id = 3")
        self.equals_join(INVOICES_SQL, "invoices")

    def test_the_unlogged_cascades_of_mariadb(self):
        source = mysql.Database()
        self.addCleanup(source.stop)
        source.start()
        source.run(f"CREATE DATABASE shop; USE shop; {ACCOUNTS}; {FOREIGN_KEY.replace('(number)', '(NUMBER)')}")
        url = f"mysql://{mysql.CAPTURE}@127.0.0.1:{source.port}/shop"
        self.write({"store": self.destination(documents=INVOICES)}, url=url, password=mysql.CAPTURE_PASSWORD)
        self.apply("--yes")

        select = """
            SELECT CONCAT('{"id": ', i.id, ', "account_number": ', COALESCE(account_number, 'null'), ', "account": ',
                          IF(a.id IS NULL, 'null', JSON_OBJECT('id', a.id, 'number', number, 'name', name)), '}')
            FROM invoices i LEFT JOIN accounts a ON number = account_number"""
        for change in "DO 0", SWAP:
            source.run(change, "shop")
            self.has("invoices", [json.loads(line) for line in source.run(select, "shop").splitlines()])
        self.verify()
