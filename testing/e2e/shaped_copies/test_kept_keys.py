"""A foreign key between two tables that have the same condition."""

# suite: full

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.waiting import wait_until

TABLES = """
    CREATE TABLE teams (id int PRIMARY KEY, tenant int);
    CREATE TABLE members (id int PRIMARY KEY, tenant int, team int,
        CONSTRAINT of_team FOREIGN KEY (team) REFERENCES teams (id) ON DELETE CASCADE);
    ALTER TABLE teams REPLICA IDENTITY FULL;
    ALTER TABLE members REPLICA IDENTITY FULL;
    INSERT INTO teams VALUES (1, 7), (2, 8), (3, 7);
    INSERT INTO members VALUES (1, 7, 1), (2, 7, 2), (3, 7, 3)"""
KEYS = "SELECT conname FROM pg_constraint WHERE contype = 'f'"


class KeptKeys(ShopTest):
    def test_a_row_whose_parent_fails_is_copied_and_named(self) -> None:
        self.sql(TABLES)
        self.serve()
        rules = {"schema": "full", "where": {"teams": "tenant = 7", "members": "tenant = 7"}}
        self.write({"staging": self.login("copy") | rules})
        self.assertIn("copied without that parent", self.apply("--yes"))
        wait_until("the copy has the key", lambda: self.sql(KEYS, "copy") == "of_team")

        self.sql("UPDATE teams SET tenant = 8 WHERE id = 3; INSERT INTO members VALUES (4, 7, 2)")
        self.expect("teams", "1|7")
        self.expect("members", "1|7|1\n2|7|2\n3|7|3\n4|7|2")

        # The command logs in to both databases itself.
        environment = self.server.environment() | {"PGPASSWORD": PASSWORD}
        done = self.server.run(["pipeline", "promote", "shop", "--destination", "staging", "--yes"], env=environment)
        promotion = done.stdout + done.stderr
        self.assertEqual(done.returncode, 0, promotion)
        self.assertIn("rows violate the foreign key of_team", promotion)
        self.sql("DELETE FROM teams", "copy")
        self.assertEqual(self.rows("members"), "2|7|2\n3|7|3\n4|7|2")
