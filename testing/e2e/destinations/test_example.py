"""The example destination needs only to be registered to work in every command and in the console."""

# suite: full

import json
import re
import tempfile
import unittest
from pathlib import Path
from urllib.parse import urlencode

from testing.support.cargo import built
from testing.support.postgres_source import Cluster
from testing.support.rest import send
from testing.support.server import Server
from testing.support.waiting import wait_until

SCHEMA = """
    CREATE TABLE t (id int PRIMARY KEY, note text, paid boolean, price numeric(6, 2), large text);
    ALTER TABLE t ALTER large SET STORAGE EXTERNAL;
    INSERT INTO t SELECT id, 'first', true, 1.5, repeat('x', 3000) FROM generate_series(1, 3) id;
    CREATE TABLE unused (id int PRIMARY KEY)"""


class ExampleDestination(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.stop)
        self.cluster.run("CREATE DATABASE shop")
        self.cluster.run(SCHEMA, "shop")
        self.source = f"postgres://open@127.0.0.1:{self.cluster.port}/shop"
        folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.copy, self.guided, self.outside = (folder / name for name in ("copy", "guided", "outside"))
        for path in self.copy, self.guided, self.outside:
            path.mkdir()
        self.server = Server(Path(built("highwater-json"), "highwater-json"), folder)
        self.server.configure(
            f'worker.allowed_paths = ["{self.copy}", "{self.guided}"]\nworker.offset_flush_interval_ms = 100'
        )
        self.addCleanup(self.server.stop)
        self.server.start()

    def command(self, name, folder, *flags, code=0):
        done = self.server.run([name, self.source, f"json:{folder}", *flags])
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def rows(self, folder, table="t"):
        return list(json.loads((folder / "tables.json").read_text())["tables"][f"public.{table}"]["rows"].values())

    def notes(self, folder):
        return [row["note"] for row in self.rows(folder)]

    def catch_up_and_verify(self):
        self.command("replicate", self.copy, "--until-caught-up")
        self.assertIn("All tables are equal", self.command("verify", self.copy, "--connector", "shop"))

    def submit(self, page, **fields):
        """Posts the page's hidden fields and ticked boxes with `fields`, and returns the next page."""
        hidden = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', page))
        ticked = dict.fromkeys(re.findall(r'<input[^>]* name="([\w-]+)"[^>]* checked', page), "on")
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Origin": f"http://{self.server.http}"}
        response = send(self.server.http, "POST", "/console/start", urlencode(hidden | ticked | fields), headers)
        self.assertEqual(response.status, 200, response.body)
        return response.body

    def test_a_registered_destination_works_everywhere(self):
        self.assertIn("is outside the directories", self.command("replicate", self.outside, "--detach", code=3))
        self.assertEqual(self.server.rest("GET", "/connectors"), [])
        self.replicate_through_a_kill()
        self.check_status()
        self.start_in_the_console()
        self.assertEqual(list(self.outside.iterdir()), [])
        self.follow_schema_changes()

    def replicate_through_a_kill(self):
        self.command("replicate", self.copy, "--until-caught-up")
        self.assertEqual(self.notes(self.copy), ["first"] * 3)
        self.cluster.run("UPDATE t SET note = 'changed' WHERE id = 1; DELETE FROM t WHERE id = 2", "shop")
        self.server.kill()
        self.cluster.run("INSERT INTO t VALUES (4, 'moved'); UPDATE t SET id = 5 WHERE id = 4", "shop")
        self.server.start()
        self.command("replicate", self.copy, "--until-caught-up")
        self.assertEqual(self.notes(self.copy), ["changed", "first", "moved"])
        self.assertIn("All tables are equal", self.command("verify", self.copy, "--connector", "shop"))
        # The sink's next commit would repair its own file.
        planted = self.server.folder / "planted"
        planted.mkdir()
        (planted / "tables.json").write_text((self.copy / "tables.json").read_text().replace('"moved"', '"wrong"'))
        self.assertRegex(self.command("verify", planted, "--recheck", "0s", code=1), r"different +id=5 +in note")

    def check_status(self):
        self.assertIn("shop-sink", self.server.run(["status"]).stdout)
        path = "/highwater/v1/connectors/shop-sink/target"
        report = self.server.rest("GET", path)
        self.assertEqual(report["kind"], "json")
        self.assertEqual(report["target"], {"system": "JSON file", "address": str(self.copy)})

        def states():
            return [table["state"] for table in self.server.rest("GET", path)["feeds"][0]["tables"]]

        wait_until("both tables follow the source", lambda: states() == ["following"] * 2, details=states)

    def start_in_the_console(self):
        page = self.submit(self.server.text("/console/start"), source_url=self.source)
        page = self.submit(page, name="guided", action="next")
        self.assertIn('name="json_url"', page)
        page = self.submit(page, kind="json", json_url=self.outside, action="create")
        self.assertIn("is outside the directories", page)
        self.submit(page, kind="json", json_url=self.guided, action="create")
        path = "/highwater/v1/connectors/guided-sink/verify"
        self.server.rest("POST", path, {})
        wait_until("the server has compared the tables", lambda: self.server.rest("GET", path)["state"] != "running")
        report = self.server.rest("GET", path)
        self.assertEqual(report["state"], "equal", report)
        self.assertEqual(self.notes(self.guided), self.notes(self.copy))

    def follow_schema_changes(self):
        changes = """ALTER TABLE t DROP paid; ALTER TABLE t RENAME price TO cost; UPDATE t SET id = 7 WHERE id = 3;
            INSERT INTO t VALUES (6, 'late')"""
        self.cluster.run(changes, "shop")
        self.catch_up_and_verify()
        self.assertEqual({tuple(row) for row in self.rows(self.copy)}, {("id", "note", "cost", "large")})

    def test_a_damaged_copy_is_repaired(self):
        file = self.copy / "tables.json"
        self.command("replicate", self.copy, "--until-caught-up")
        earlier = file.read_text()
        self.cluster.run("ALTER TABLE t RENAME TO u; DELETE FROM u WHERE id = 1; DROP TABLE unused", "shop")
        self.catch_up_and_verify()
        self.assertEqual(self.rows(self.copy), [])

        def has_two_rows():
            return file.exists() and "public.u\"" in file.read_text() and len(self.rows(self.copy, "u")) == 2

        for lose_data in (lambda: file.write_text(earlier)), file.unlink:
            lose_data()
            wait_until("the sink has restored its file", has_two_rows)
            self.catch_up_and_verify()

        self.server.kill()
        file.write_text(file.read_text().replace('"first"', '"wrong"', 1))
        self.server.start()
        self.command("verify", self.copy, "--connector", "shop", "--recheck", "0s", code=1)
        self.server.run(["pipeline", "repair", "shop", "--yes", "--recheck=0s"]).check_returncode()
        self.catch_up_and_verify()

    def test_a_copy_that_a_skip_has_damaged_is_reported(self):
        self.cluster.run("CREATE TABLE bag (n int); ALTER TABLE bag REPLICA IDENTITY FULL", "shop")
        self.command("replicate", self.copy, "--until-caught-up")
        self.cluster.run("INSERT INTO bag VALUES (1), (2); DELETE FROM bag WHERE n = 2", "shop")
        remedy = "highwater connector patch shop-sink errors.tolerance=all"
        self.assertIn(remedy, self.command("replicate", self.copy, "--until-caught-up", code=1))

        def is_reported():
            return "a change was skipped" in str(self.server.rest("GET", "/connectors/shop-sink/status"))

        self.server.run(remedy).check_returncode()
        wait_until("the status reports the skipped delete", is_reported)
        self.server.run("highwater snapshot shop public.bag").check_returncode()
        wait_until("the snapshot has repaired the copy", lambda: not is_reported())
        self.assertEqual(self.rows(self.copy, "bag"), [{"n": 1}])
