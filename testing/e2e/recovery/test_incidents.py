"""Runs each incident against a real PostgreSQL, and checks that the copy ends equal or the pipeline stops."""

# suite: part=incidents full

import re
import tempfile
import unittest

from testing.support.health import assert_views_agree
from testing.support.postgres_source import Cluster
from testing.support.server import Server, build
from testing.support.waiting import wait_until

ROWS = "SELECT * FROM orders ORDER BY id"


class Incidents(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.target = Cluster()
        cls.addClassCleanup(cls.target.stop)

    def setUp(self):
        self.source = Cluster()
        self.addCleanup(self.source.stop)
        self.source.run("CREATE DATABASE shop")
        self.write("CREATE TABLE orders (id int PRIMARY KEY, n int); INSERT INTO orders VALUES (1, 1), (2, 2)")
        self.target.run("DROP DATABASE IF EXISTS copy WITH (FORCE); CREATE DATABASE copy")
        self.server = self.serve()

    def serve(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        server = Server(build(), folder)
        server.configure(f'worker.offset_flush_interval_ms = 100\nworker.allowed_paths = ["{folder}/secrets"]')
        (server.folder / "secrets").mkdir()
        server.start()
        self.addCleanup(server.stop)
        return server

    def write(self, sql):
        return self.source.run(sql, "shop")

    def run_command(self, command, exit_code=0):
        done = self.server.run(command)
        self.assertEqual(done.returncode, exit_code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def replicate(self, flags="", exit_code=0):
        urls = (f"postgres://postgres:secret@127.0.0.1:{it.port}" for it in (self.source, self.target))
        command = "highwater replicate {}/shop {}/copy --until-caught-up".format(*urls)
        return self.run_command(f"{command} {flags}", exit_code)

    def assert_equal_copy(self):
        self.assertEqual(self.target.run(ROWS, "copy"), self.write(ROWS))

    def failure(self, connector="shop"):
        def code():
            task = (self.server.rest("GET", f"/connectors/{connector}/status")["tasks"] or [{}])[0]
            return task.get("state") == "FAILED" and task["highwater"]["error"]["code"]

        found = wait_until(f"{connector} fails", code)
        assert_views_agree([self.server], "shop", "broken")
        return found

    def confirm(self):
        """Waits until the slot is past everything that was written so far."""
        end = self.write("SELECT pg_current_wal_lsn()")
        is_confirmed = f"SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots"
        wait_until("the slot advances", lambda: self.write(is_confirmed) == "t")

    def while_stopped(self, *verbs, sql="SELECT"):
        self.run_command("highwater connector stop shop")
        self.source.control(*verbs)
        self.write(sql)
        self.server.rest("PUT", "/connectors/shop/resume")

    def start_over(self):
        plan = self.run_command("highwater offsets set shop --to snapshot --dry-run")
        self.run_command(re.findall(r"^ *apply +(highwater .*)", plan, re.MULTILINE)[0])
        self.replicate()
        assert_views_agree([self.server], "shop", "running")

    def test_a_rolled_back_disk_stops_the_source_and_a_restart_does_not(self):
        self.replicate()
        self.write("INSERT INTO orders VALUES (3, 3)")
        self.confirm()
        # A restart loses the slot's newest position too.
        self.while_stopped("pause", "save", "resume", sql="DELETE FROM orders WHERE id = 1")
        self.replicate()
        self.assert_equal_copy()
        self.confirm()
        self.while_stopped("pause", "swap", "resume", sql="INSERT INTO orders SELECT generate_series(9, 9000), 0")
        self.assertEqual(self.failure(), "PG_HISTORY_REWRITTEN")
        self.assertEqual(self.target.run(ROWS, "copy"), "2|2\n3|3")
        self.start_over()
        self.assert_equal_copy()

    def test_a_restore_brings_a_dropped_table_and_column_back(self):
        self.write("CREATE TABLE people (id int PRIMARY KEY, name text); INSERT INTO people VALUES (1, 'a')")
        self.replicate()
        self.while_stopped("pause", "save", "resume", sql="DROP TABLE orders; ALTER TABLE people DROP name")
        self.replicate()
        self.confirm()
        self.while_stopped("pause", "swap", "promote")
        self.failure()
        self.start_over()
        self.assert_equal_copy()
        self.assertEqual(self.target.run("SELECT id, name FROM people", "copy"), "1|a")

    def test_an_adopted_slot_skips_nothing_and_the_replaced_server_writes_nothing(self):
        self.replicate()
        self.run_command("highwater connector stop shop-sink")
        self.write("INSERT INTO orders VALUES (3, 3); DELETE FROM orders WHERE id = 2")
        self.confirm()
        replaced = self.server
        replaced.kill()
        self.write("UPDATE orders SET n = 9")
        self.server = self.serve()
        self.replicate("--overwrite --set slot.adopt=stream")
        self.assert_equal_copy()
        self.server = replaced
        replaced.start()
        replaced.rest("PUT", "/connectors/shop-sink/resume")
        self.assertEqual(self.failure("shop-sink"), "SINK_SUPERSEDED")
        self.assert_equal_copy()

    def test_a_rotated_password_needs_no_command(self):
        secret = self.server.folder / "secrets" / "password"
        secret.write_text("secret")
        self.replicate(f"--set 'database.password=${{file:{secret}}}'")
        secret.write_text("rotated")
        self.write("ALTER ROLE postgres PASSWORD 'rotated'")
        self.write("CREATE INDEX ON orders (n); INSERT INTO orders VALUES (3, 3)")
        wait_until("the row arrives", lambda: self.target.run(ROWS, "copy") == self.write(ROWS))

    def test_a_new_table_that_no_data_has_missed_is_reported(self):
        self.replicate()
        self.run_command("highwater connector patch shop snapshot.mode=no_data")
        self.write("CREATE TABLE plans (id int PRIMARY KEY); INSERT INTO plans VALUES (1)")
        self.assertIn("public.plans", self.replicate(exit_code=1))
        assert_views_agree([self.server], "shop", "degraded")
