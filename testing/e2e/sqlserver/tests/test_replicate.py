"""Runs `highwater replicate` from the SQL Server double into a real PostgreSQL and a real MariaDB."""

# suite: part=sqlserver-replicate full

from testing.e2e.sqlserver.tests.harness import PASSWORD, READER, SourceTest
from testing.e2e.verify.engines import Schema


class Replicate(SourceTest):
    def setUp(self):
        super().setUp()
        self.use_own_server()
        self.table("t", "id int PRIMARY KEY, note nvarchar(9)", "(1, N'one'), (2, N'two')")

    def replicate(self, target, *flags, code=0):
        url = f"sqlserver://{READER}:{PASSWORD}@127.0.0.1:{self.address.port}/{self.name}?encrypt=disable"
        done = self.server.run(["replicate", url, target.url(), "--until-caught-up", *flags])
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertNotIn(PASSWORD, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def test_postgres_gets_rows_changes_and_a_dropped_copy(self):
        target = Schema.create("postgres")
        self.assertIn("highwater pipeline verify", self.replicate(target))
        self.assertEqual(target.run("SELECT * FROM dbo.t ORDER BY 1").split(), ["1|one", "2|two"])
        self.sql("DELETE t WHERE id = 1; INSERT INTO t VALUES (3, N'three')")
        self.assertIn("Resumed", self.replicate(target))
        self.assertEqual(target.run("SELECT id FROM dbo.t ORDER BY 1").split(), ["2", "3"])
        target.run("DROP TABLE dbo.t")
        self.assertIn("was dropped in the target", self.replicate(target))
        self.assertEqual(target.run("SELECT id FROM dbo.t ORDER BY 1").split(), ["2", "3"])

    def test_an_emptied_or_replaced_copy_is_refilled(self):
        self.table("empty", "id int PRIMARY KEY", "(1)")
        self.sql("DELETE empty")
        target = Schema.create("postgres")
        self.assertNotIn("again", self.replicate(target))
        for damage in (
            "TRUNCATE dbo.t",
            "DROP TABLE dbo.t; CREATE TABLE dbo.t (id int PRIMARY KEY, note text)",
        ):
            target.run(damage)
            self.replicate(target)
            self.assertEqual(target.run("SELECT id FROM dbo.t ORDER BY 1").split(), ["1", "2"])

    def test_only_filled_tables_that_the_sink_may_write_are_an_obstacle(self):
        target = Schema.create("mysql")
        target.run("CREATE TABLE mine (id int PRIMARY KEY); INSERT INTO mine VALUES (9)")
        self.assertRegex(self.replicate(target, code=3), r"(?s)mine already has rows.*--tables")
        self.assertEqual(self.server.rest("GET", "/connectors"), [])
        self.replicate(target, "--tables", "t")
        self.assertEqual(target.run("SELECT note FROM t ORDER BY id").split(), ["one", "two"])
        self.assertIn("already has rows", self.replicate(target, "--tables", "t", "--name", "second", code=3))
