"""Runs `highwater capture` and `highwater replicate` with the URL of a simulated Oracle database."""

# suite: part=oracle-commands full

import json

from testing.e2e.oracle.tests.pipeline import PipelineTest, read_tables
from testing.e2e.verify.engines import Schema
from testing.support.server import RestError


class Commands(PipelineTest):
    def setUp(self):
        super().setUp()
        self.simulate(actions=60, actions_per_second=1_000, first_rows=5)

    def url(self, login="c##cdc:secret", pdb="PDB1"):
        return f"oracle://{login}@127.0.0.1:{self.database.port}/ORCL?pdb={pdb}"

    def run_command(self, *words):
        done = self.cli(*words)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def test_a_wrong_password_is_reported_by_its_key_and_ends_the_inspection(self):
        url = self.url("c##cdc:wrong")
        self.assertIn("ORACLE_PASSWORD", self.cli("capture", url).stderr)
        with self.assertRaises(RestError) as raised:
            self.server.rest("POST", "/highwater/v1/pipelines/source", {"source": url})
        self.assertIn('"keys":["cdc.database.password","cdc.database.user"]', str(raised.exception))
        self.assertNotIn('"tables"', str(raised.exception))

    def test_capture_prints_rows_and_recognises_its_connector(self):
        printed = self.cli("capture", self.url(), "--print").stdout
        self.assertEqual(json.loads(printed)["config"]["cdc.database.password"], "")
        self.assertIn("ORACLE_PASSWORD", self.cli("capture", self.url("c##cdc")).stderr)
        printed = self.run_command("capture", self.url(), "--tables", "shop.orders", "--count", "3")
        self.assertIn("Capturing database PDB1 at 127.0.0.1", printed)
        self.assertIn("SHOP.ORDERS", printed)
        self.assertIn("Resumed", self.run_command("capture", self.url("c##cdc"), "--count", "0"))
        self.assertIn("CONNECTOR_EXISTS", self.cli("capture", self.url(pdb="PDB2"), "--name", "PDB1").stderr)

    def test_replicate_waits_for_the_last_commit_and_refills_a_dropped_copy(self):
        target = Schema.create("postgres")
        command = ["replicate", self.url(), target.url(), "--tables", "shop.orders", "--until-caught-up"]

        def copied():
            return sorted(map(int, target.run('SELECT "ID" FROM "SHOP"."ORDERS"').split()))

        def expected(which):
            return sorted(int(row["ID"]) for row in read_tables(self.folder, which)["PDB1.SHOP.ORDERS"])

        self.run_command(*command)
        first = copied()
        self.work()
        self.run_command(*command)
        self.assertEqual([first, copied()], [expected("first"), expected("last")])
        target.run('DROP TABLE "SHOP"."ORDERS"')
        self.assertIn("was dropped in the target", self.run_command(*command))
        self.assertEqual(copied(), expected("last"))
        target.run('TRUNCATE "SHOP"."ORDERS"')
        self.assertIn("is empty", self.run_command(*command))
        self.assertEqual(copied(), expected("last"))
