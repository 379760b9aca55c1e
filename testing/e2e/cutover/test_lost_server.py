"""Goes back to the old database after the new one's server was killed."""

# suite: part=cutover/lost-server full
# suite: part=cutover/lost-server-mysql-8.4 only=mysql mysql=8.4 full repeat

import os
import re

from testing.e2e.cutover.bank import COUNTS, CUT_OVER, BankTest
from testing.e2e.verify.test_cutover import statements
from testing.e2e.verify.test_reverse import PAY
from testing.support.waiting import wait_until

GO_BACK = "highwater pipeline cutover bank-back --to sink"
GIVE_UP = f"{GO_BACK} --source-lost --yes"

INVOICES = """CREATE SEQUENCE numbers; CREATE SEQUENCE tickets INCREMENT -5;
    CREATE TABLE invoices (code text PRIMARY KEY DEFAULT 'INV-' || nextval('numbers'));"""

# The order, the SQL mode and the quoting each change the result.
NOTES = """CREATE TABLE notes (id int PRIMARY KEY, body varchar(20) CHARACTER SET utf8mb4);
    SET sql_mode = 'PIPES_AS_CONCAT';
    CREATE TRIGGER a BEFORE INSERT ON notes FOR EACH ROW SET NEW.body = NEW.body || 'é''s';
    CREATE TRIGGER z BEFORE INSERT ON notes FOR EACH ROW PRECEDES a SET NEW.body = NEW.body || 'caf';"""

# A printed script must keep the semicolons, the line break, the tab and the accent.
LABELS = """CREATE TABLE labels (id int PRIMARY KEY, body varchar(20) CHARACTER SET utf8mb4);
DELIMITER ;;
CREATE TRIGGER label BEFORE INSERT ON labels FOR EACH ROW BEGIN
\tSET NEW.body = 'a\n\té';
END;;
DELIMITER ;
"""


class LostServer(BankTest):
    def move(self, engine: str, more: str = "") -> None:
        self.start(engine, more)
        self.old.run(statements(self.shell(f"{CUT_OVER} --reverse")))
        self.export_passwords()

    def go_back(self, flags: str = "") -> str:
        printed = self.shell(f"{GIVE_UP} {flags}")
        self.old.run(statements(printed.partition("is live again")[2]))
        return printed

    def lose_with_backlog(self, sql: str) -> None:
        """Kills both the new server and Highwater while only the trail has these changes."""
        self.shell("highwater connector stop bank-back-sink")
        self.new.run(sql)
        barrier = "/highwater/v1/connectors/bank-back/barrier"
        wait_until("the trail has them", lambda: self.server.rest("POST", barrier, {})["state"] == "reached")
        self.new.power(False)
        self.server.kill()
        self.server.start()

    def test_triggers_return_in_mysql(self) -> None:
        self.move("mysql", NOTES)
        self.new.run(PAY)
        self.expect(COUNTS, "2 2")
        self.assertIn("still answers", self.shell(GIVE_UP, 3))

        self.new.power(False)
        [command] = re.findall(r"highwater .* --source-lost", self.shell(GO_BACK, 5))
        self.assertIn("needs consent", self.shell(command, 3))
        self.assertEqual(self.old.run("SHOW TRIGGERS"), "")

        self.assertRegex(self.go_back(), r"committed up to \d{4}-")
        self.assertEqual(self.old.run(PAY + COUNTS), "3 3")
        self.assertEqual(self.old.run("INSERT INTO notes VALUES (1, ''); SELECT body FROM notes"), "café's")

    def lose_with_triggers_of_root(self) -> None:
        self.move("mysql", LABELS)
        self.new.power(False)
        # MySQL needs no such step, because only a system user may name root there.
        if not os.environ.get("MYSQL_RELEASE"):
            self.old.run("REVOKE SET USER ON *.* FROM app")

    def test_the_user_replaces_root_as_a_definer_in_mysql(self) -> None:
        self.lose_with_triggers_of_root()
        self.assertIn("trigger book now runs as Highwater's user", self.go_back())
        self.assertEqual(self.old.run(PAY + COUNTS), "2 2")

    def test_a_user_of_one_database_gets_a_script_for_the_triggers_in_mysql(self) -> None:
        self.lose_with_triggers_of_root()
        self.old.run("GRANT ALL ON bank.* TO app; REVOKE INSERT ON *.* FROM app")

        printed = self.shell(GIVE_UP, 3)
        self.assertEqual(self.old.run("SHOW TRIGGERS"), "")
        for script in re.findall(r"(?ms)^SET NAMES.*?^DELIMITER ;$", printed):
            self.old.run(f"SET NAMES latin1; {script}")

        self.go_back()
        self.assertEqual(self.old.run(PAY + COUNTS), "2 2")
        self.assertEqual(self.old.run("INSERT INTO labels VALUES (1, ''); SELECT HEX(body) FROM labels"), "610A09C3A9")

    def test_a_role_does_not_let_the_user_replace_root_in_mariadb(self) -> None:
        self.lose_with_triggers_of_root()
        self.old.run("""GRANT TRIGGER, ALTER, CREATE, DROP ON bank.* TO app; REVOKE INSERT ON *.* FROM app;
            CREATE ROLE writer; GRANT INSERT ON *.* TO writer; GRANT writer TO app; SET DEFAULT ROLE writer FOR app""")

        printed = self.shell(f"{GIVE_UP} --accept-rejected")
        self.old.run(statements(printed.partition("is live again")[2]) + PAY)
        self.assertIn("trigger book was not restored", printed)

    def test_triggers_that_were_created_out_of_order_stop_the_return_in_mysql(self) -> None:
        self.move("mysql", NOTES)
        self.new.power(False)
        self.old.run("CREATE TRIGGER a BEFORE INSERT ON notes FOR EACH ROW SET NEW.body = 'too early'")

        [remedy] = re.findall(r"DROP TRIGGER .*", self.shell(GIVE_UP, 3))
        self.old.run(remedy)
        self.go_back()
        self.assertEqual(self.old.run("INSERT INTO notes VALUES (1, ''); SELECT body FROM notes"), "café's")

    def test_a_trigger_that_a_migration_has_broken_is_named_in_mysql(self) -> None:
        self.move("mysql")
        self.new.run("""DROP TRIGGER book; ALTER TABLE payments RENAME COLUMN amount TO cents;
            CREATE TRIGGER book AFTER INSERT ON payments FOR EACH ROW INSERT INTO entries (amount) VALUES (NEW.cents);
            INSERT INTO payments (cents) VALUES (1)""")
        self.expect(COUNTS, "2 2")
        self.expect("SELECT count(*) > 0 FROM highwater_tables WHERE source_name LIKE '%NEW.cents%'", "1")
        self.new.power(False)

        [latest] = re.findall(r"this version is not restored: (.*)", self.shell(GIVE_UP, 3))
        self.assertIn("has not finished", self.status("bank-back")["sentence"])
        self.old.run(latest)
        self.go_back()
        self.assertEqual(self.old.run(f"INSERT INTO payments (cents) VALUES (1); {COUNTS}"), "3 3")

    def test_sequences_follow_and_pass_values_that_no_column_shows(self) -> None:
        self.move("postgres", INVOICES)
        self.new.run("SELECT setval('tickets', -50001)")
        self.expect("SELECT last_value < -50001 FROM tickets", "t")

        self.lose_with_backlog("INSERT INTO invoices SELECT FROM generate_series(1, 3000)")
        self.go_back()
        self.assertEqual(self.old.run("INSERT INTO invoices DEFAULT VALUES; SELECT count(*) FROM invoices"), "3001")

        ticket = int(self.old.run("SELECT nextval('tickets')"))
        self.shell(GIVE_UP)
        self.assertEqual(int(self.old.run("SELECT nextval('tickets')")), ticket - 5)

    def apply_and_fence(self, engine: str) -> None:
        self.move(engine)
        self.lose_with_backlog(f"{PAY} CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (7); {PAY}")
        printed = self.go_back()
        self.assertEqual(self.old.run(f"{PAY} {COUNTS}; SELECT id FROM later"), "4 4\n7")

        self.new.power(True)
        self.new.run("DELETE FROM payments")
        self.assertIn("given up its source", self.shell(f"{GO_BACK} --apply-changes", 3))
        for name in "bank-back", "bank-back-sink":
            self.server.rest("PUT", f"/connectors/{name}/resume")
        sink = "/connectors/bank-back-sink/status"
        wait_until("the sink refuses", lambda: "CUTOVER_REFUSED" in str(self.server.rest("GET", sink)))
        self.assertEqual(self.old.run(COUNTS), "4 4")

        self.new.power(False)
        self.finish(printed, "--yes")
        self.assertIn("no pipelines", self.shell("highwater pipeline list"))

    def test_the_trail_is_applied_and_a_returning_server_is_fenced_in_postgres(self) -> None:
        self.apply_and_fence("postgres")

    def test_the_trail_is_applied_and_a_returning_server_is_fenced_in_mysql(self) -> None:
        self.apply_and_fence("mysql")
