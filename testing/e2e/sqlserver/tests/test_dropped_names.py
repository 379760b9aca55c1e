"""A file that no longer names a dropped column of SQL Server."""

# suite: part=sqlserver-dropped full

import json

from testing.e2e.sqlserver.tests.harness import PASSWORD, READER, SourceTest, new_folder
from testing.e2e.verify.engines import Schema
from testing.support.waiting import wait_until


class Simulated(SourceTest):
    def setUp(self):
        super().setUp()
        self.use_own_server()
        self.target = Schema.create("postgres")

    def command(self, *words):
        done = self.server.run(words)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def apply(self, in_source, in_copy):
        url = f"sqlserver://{READER}:{PASSWORD}@127.0.0.1:{self.address.port}/{self.name}?encrypt=disable"
        source = {"url": url, "exclude_columns": in_source}
        destinations = {"copy": {"url": self.target.url(), "exclude_columns": in_copy}}
        self.file.write_text(json.dumps({"name": "shop", "source": source, "destinations": destinations}))
        return self.command("pipeline", "apply", str(self.file))

    def expect(self, rows):
        def found():
            exists = self.target.run("SELECT to_regclass('dbo.t')")
            return exists and self.target.run("SELECT * FROM dbo.t")

        self.captured()
        wait_until(
            f"the copy has {rows}", lambda: found() == rows, every=0.2, details=lambda: found() + self.cli("status")
        )

    def test_older_values_stay_hidden_after_a_move_back(self):
        self.file = new_folder() / "shop.yaml"
        self.table("t", "id int PRIMARY KEY, n int, card varchar(9), pin varchar(9)", "(1, 1, 'CARD-1', 'PIN-1')")
        self.captured()
        self.apply(["t.card"], ["t.pin"])
        self.expect("1|1")

        earlier = self.captured().hex()
        self.sql("UPDATE t SET n = 2, card = 'CARD-2', pin = 'PIN-2'")
        self.sql("ALTER TABLE t DROP COLUMN card; ALTER TABLE t DROP COLUMN pin; UPDATE t SET n = 3")
        self.expect("1|3")

        printed = self.apply([], [])
        self.assertEqual(printed.count("Remove the dropped"), 2, printed)
        self.assertNotRegex(printed, r"(?m)^\s*(! \w+|read) ")

        self.command("connector", "stop", "shop")
        self.command("offsets", "set", "shop", "--to", earlier, "--reason", "a test", "--resume")
        self.sql("UPDATE t SET n = 4")
        self.expect("1|4")

        trail = self.command("topic", "read", "shop")
        self.assertEqual(trail.count('"after":{"id":1,"n":2'), 2, trail)
        self.assertNotIn("CARD-", trail)
