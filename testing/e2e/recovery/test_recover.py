"""Runs incidents under writes, and checks that the copy ends equal after no command or one."""

# suite: part=recovery/postgres only=a_restore_waits
# suite: part=recovery/lost-folder only=reveals_nothing
# suite: part=recover full

import contextlib
import subprocess
import tempfile
import threading
import unittest

from testing.support.http_sink import Receiver
from testing.support.mysql import CAPTURE, CAPTURE_PASSWORD, Database
from testing.support.postgres_source import Cluster
from testing.support.server import Server, build
from testing.support.waiting import wait_until

ROWS = "SELECT id, n FROM orders ORDER BY id"
ORDERS = "CREATE TABLE orders (id int PRIMARY KEY, n int); INSERT INTO orders VALUES (1, 1), (2, 2), (3, 3)"
RULES = "SELECT source_name FROM highwater_tables WHERE target_table = '=rules'"
RECOVER = "highwater pipeline recover shop"


class RecoverTest(unittest.TestCase):
    """A subclass provides `write` and `source_url`."""

    @classmethod
    def setUpClass(cls):
        cls.target = Cluster()
        cls.addClassCleanup(cls.target.stop)
        cls.receiver = cls.enterClassContext(Receiver())
        cls.target_url = f"postgres://postgres:secret@127.0.0.1:{cls.target.port}/copy"

    def setUp(self):
        self.target.run("DROP DATABASE IF EXISTS copy WITH (FORCE); CREATE DATABASE copy")
        self.server = self.serve()

    def serve(self, prepare=None):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        server = Server(build(), folder)
        server.configure(
            f'worker.offset_flush_interval_ms = 100\nlog.retention_interval_ms = 200\nbackup.dir = "{folder}/backups"'
            f'\nworker.allowed_urls = ["{self.receiver.origin}/"]'
        )
        if prepare:
            prepare(server)
        server.start()
        self.addCleanup(server.stop)
        return server

    def command(self, command, exit_code=0):
        done = self.server.run(command)
        self.assertEqual(done.returncode, exit_code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def replicate(self, flags="", exit_code=0):
        command = f"highwater replicate {self.source_url} {self.target_url} --until-caught-up {flags}"
        return self.command(command, exit_code)

    @contextlib.contextmanager
    def writes(self):
        """Inserts rows in the background. Afterwards, the copy must become equal."""
        done = threading.Event()

        def insert():
            while not done.wait(0.2):
                self.write("INSERT INTO orders SELECT greatest(max(id), 100) + 1, 0 FROM orders")

        writer = threading.Thread(target=insert)
        writer.start()
        try:
            yield
        finally:
            done.set()
            writer.join()
        self.wait("the copy is equal", lambda: self.copied() == self.write(ROWS).replace("\t", "|"))

    def wait(self, what, condition):
        return wait_until(what, condition, every=0.2, details=lambda: self.server.run("highwater status").stdout)

    def copied(self):
        return self.target.run(f"SET search_path = public, shop; {ROWS}", "copy")

    def error(self, connector="shop"):
        def failed():
            task = (self.server.rest("GET", f"/connectors/{connector}/status")["tasks"] or [{}])[0]
            return task.get("state") == "FAILED" and task["highwater"]["error"]

        return self.wait(f"{connector} fails", failed)

    def reasons(self, connector="shop"):
        return [
            move["reason"] for move in self.server.rest("GET", f"/highwater/v1/connectors/{connector}/history")["moves"]
        ]

    def count(self, operation):
        return self.command("highwater topic read shop").count(f'"op":"{operation}"')

    def resume(self, connector="shop"):
        self.server.rest("PUT", f"/connectors/{connector}/resume")

    def lose_data_folder(self, recorded="shop-sink"):
        self.wait("the copy has the rules", lambda: recorded in self.target.run(RULES, "copy"))
        self.server.kill()
        self.write("DELETE FROM orders WHERE id = 1")
        self.server = self.serve()

    def settings(self):
        return self.server.rest("GET", "/connectors/shop/config")


class Postgres(RecoverTest):
    def setUp(self):
        super().setUp()
        self.source = Cluster()
        self.addCleanup(self.source.stop)
        self.source.run("CREATE DATABASE shop")
        self.source_url = f"postgres://postgres:secret@127.0.0.1:{self.source.port}/shop"
        self.write(ORDERS)

    def write(self, sql):
        return self.source.run(sql, "shop")

    def confirm(self):
        end = self.write("SELECT pg_current_wal_lsn()")
        is_confirmed = f"SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots"
        self.wait("the slot advances", lambda: self.write(is_confirmed) == "t")

    def stop_source(self):
        self.command("highwater connector stop shop")
        self.wait("the slot is released", lambda: self.write("SELECT active FROM pg_replication_slots") == "f")

    def drop_slot(self):
        self.stop_source()
        self.write("SELECT pg_drop_replication_slot('highwater_shop'); DELETE FROM orders WHERE id = 1")
        self.resume()

    def invalidate_slot(self):
        self.write("ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf()")
        self.write("UPDATE orders SET n = n + 1; SELECT pg_switch_wal(); CHECKPOINT;" * 5)
        self.write("ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()")

    def test_a_restore_waits_shows_the_loss_and_takes_one_command(self):
        self.replicate()
        self.stop_source()
        self.source.control("pause", "save", "resume")
        self.write("INSERT INTO orders VALUES (77, 7)")
        self.resume()
        self.replicate()
        self.confirm()
        self.stop_source()
        self.source.control("pause", "swap", "resume")
        # The invalidated slot must not pass for an outage, from which the pipeline would recover by itself.
        self.invalidate_slot()
        self.resume()
        with self.writes():
            error = self.error()
            self.assertEqual(error["code"], "PG_HISTORY_UNPROVEN")
            self.assertTrue(error["do"].startswith(RECOVER), error)
            plan = self.command(RECOVER, exit_code=3)
            self.assertIn("1 extra", plan)
            self.assertIn("77|7", self.copied())
            self.assertIn("sink: equal", self.command(f"{RECOVER} --yes"))
        self.assertEqual(self.reasons(), ["highwater pipeline recover: PG_HISTORY_UNPROVEN"])

    def test_an_invalidated_slot_needs_no_command_and_leaves_a_gap(self):
        self.replicate()
        self.assertEqual(self.count("gap"), 0)
        self.stop_source()
        self.write("DELETE FROM orders WHERE id = 1")
        self.invalidate_slot()
        self.resume()
        with self.writes():
            self.wait("the pipeline recovers", self.reasons)
        self.assertEqual(self.reasons(), ["automatic recovery: PG_SLOT_LOST"])
        self.assertEqual(self.count("gap"), 1)
        status = self.server.rest("GET", "/highwater/v1/pipelines/shop/status")
        [recovery] = [event for event in status["events"] if event["kind"] == "recovery"]
        self.assertIn("PG_SLOT_LOST", recovery["what"])
        self.assertIn('recoveries_total{connector="shop"} 1', self.server.request("GET", "/metrics").body)
        self.assertNotIn("a snapshot replaces", self.command("highwater connector show shop"))
        # The count of its recoveries must not keep a deleted pipeline in the list.
        self.command("highwater connector delete shop-sink && highwater connector delete shop")
        self.wait("the pipeline is gone", lambda: not self.server.rest("GET", "/highwater/v1/pipelines")["pipelines"])

    def test_a_missing_slot_needs_no_command_if_the_policy_says_so(self):
        self.replicate("--set recovery.policy=always")
        self.drop_slot()
        with self.writes():
            self.wait("the pipeline recovers", self.reasons)

    def test_a_recovery_survives_a_kill_of_the_server_and_a_second_run(self):
        self.replicate()
        self.drop_slot()
        with self.writes():
            self.assertEqual(self.error()["code"], "PG_SLOT_MISSING")
            self.server.rest("POST", "/highwater/v1/pipelines/shop/recover", {"yes": True})
            self.server.kill()
            self.server.start()
            # The consent is stored, so the second run does not ask.
            self.assertIn("sink: equal", self.command(RECOVER))
            self.assertNotIn("Plan for", self.command(RECOVER))

    def test_a_pause_ends_a_recovery(self):
        self.replicate()
        self.drop_slot()
        self.error()
        self.server.rest("POST", "/highwater/v1/pipelines/shop/recover", {"yes": True})
        self.command("highwater pipeline pause")
        # Only a pipeline without a stored recovery has a plan.
        self.wait("the recovery has ended", lambda: "Resume the paused" in self.server.run(RECOVER).stdout)
        self.command("highwater pipeline resume")
        with self.writes():
            self.assertIn("sink: equal", self.command(f"{RECOVER} --yes"))

    def test_replicate_outlasts_an_automatic_recovery(self):
        self.replicate()
        self.stop_source()
        self.invalidate_slot()
        self.resume()
        with self.writes():
            self.assertIn("has caught up", self.replicate())
        self.assertEqual(self.reasons(), ["automatic recovery: PG_SLOT_LOST"])

    def has_expired(self, text):
        # The read fails if retention deletes the records under it.
        done = self.server.run("highwater topic read shop")
        return done.returncode == 0 and text not in done.stdout

    def outlast_retention(self):
        self.command("highwater connector stop shop-sink")
        self.write("DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (50, 424242)")
        self.wait("the row is in the log", lambda: "424242" in self.command("highwater topic read shop"))
        self.command("highwater topic set shop retention.ms=1")
        self.wait("retention deletes it", lambda: self.has_expired("424242"))
        self.command("highwater topic set shop retention.ms=-1")
        self.resume("shop-sink")

    def test_expired_records_need_no_command(self):
        self.replicate("--set trail.retention.policy=time")
        self.outlast_retention()
        with self.writes():
            self.wait("the sink recovers", lambda: self.reasons("shop-sink"))
        self.assertEqual(self.reasons(), [])

    def test_expired_records_of_a_pipeline_without_a_policy_need_no_command(self):
        self.replicate("--set trail.retention.policy=time")
        self.server.rest("PATCH", "/connectors/shop/config", {"recovery.policy": None})
        self.outlast_retention()
        with self.writes():
            self.wait("the sink recovers", lambda: self.reasons("shop-sink"))

    def test_expired_records_under_the_manual_policy_take_the_printed_command(self):
        self.replicate("--set trail.retention.policy=time --set recovery.policy=manual")
        self.outlast_retention()
        with self.writes():
            command = self.error("shop-sink")["do"].split(",")[0]
            self.assertIn("sink: equal", self.command(f"{command} --yes"))

    def test_a_restored_backup_takes_one_command(self):
        self.replicate()
        self.command("highwater backup nightly")
        self.write("DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (4, 4)")
        self.replicate()
        self.confirm()
        lost = self.server
        lost.kill()
        self.write("DELETE FROM orders WHERE id = 2")

        def restore(server):
            flags = server.home.flags()
            data = flags[flags.index("--data-dir") + 1]
            subprocess.run([build(), "restore", lost.folder / "backups" / "nightly", "--data-dir", data], check=True)

        self.server = self.serve(restore)
        with self.writes():
            self.assertIn("sink: equal", self.command(f"{RECOVER} --yes"))

    def test_replicate_leads_to_the_recovery_of_a_lost_data_folder(self):
        self.replicate()
        self.lose_data_folder()
        with self.writes():
            self.assertIn("--recover", self.replicate("--overwrite", exit_code=1))
            self.assertIn("lost, run this command again with --recover", self.replicate(exit_code=3))
            self.assertIn("Exclusions and masks", self.replicate("--recover", exit_code=3))
            self.assertIn("sink: equal", self.replicate("--recover --yes"))
        self.assertFalse({"slot.adopt", "recovery.gap.enabled"} & set(self.settings()))
        self.assertEqual(self.count("gap"), 1)

    def test_a_lost_data_folder_needs_the_masks_again(self):
        self.write("ALTER TABLE orders ADD card text DEFAULT 'secret', ADD pin text DEFAULT 'older'")
        mask = "--set 'column.mask.hash.SHA-256.with.salt.pepper=public.orders.card'"
        self.replicate(mask)
        self.command("highwater connector patch shop column.exclude.list=public.orders.pin")
        self.lose_data_folder(recorded="pin")
        self.assertNotIn("pepper", self.target.run(RULES, "copy"))
        refusal = self.replicate("--recover --yes", exit_code=3)
        for text in ("SHA-256 on public.orders.card", "column public.orders.pin", "--reveal-missing"):
            self.assertIn(text, refusal)
        repeated = f"--recover --yes {mask} --set column.exclude.list=public.orders.pin"
        self.assertIn("no copy has a record", self.replicate(f"{repeated} --name other", exit_code=3))
        self.replicate(repeated)
        self.assertNotIn("secret", self.target.run("TABLE orders", "copy"))

    def test_a_lost_data_folder_needs_a_webhooks_exclusions_again_and_gives_it_a_gap(self):
        self.write("ALTER TABLE orders ADD card text DEFAULT 'secret'")
        text = f"name: shop\nsource:\n  url: {self.source_url}\ndestinations:\n  sink:\n    url: {self.target_url}\n"
        text += f"  hook:\n    url: {self.receiver.origin}/hook\n    mode: events\n"
        forgetful, complete = self.server.folder / "forgetful.yaml", self.server.folder / "shop.yaml"
        forgetful.write_text(text)
        complete.write_text(f"{text}    exclude_columns: [orders.card]\n")
        self.command(f"highwater pipeline apply {complete} && highwater pipeline verify")
        self.lose_data_folder(recorded="shop-hook")
        refusal = self.command(f"highwater pipeline apply {forgetful} --recover --yes", exit_code=3)
        self.assertIn("public.orders.card in shop-hook", refusal)
        self.receiver.reset()
        self.command(f"highwater pipeline apply {complete} --recover --yes")
        self.write("INSERT INTO orders VALUES (9, 9)")
        self.wait("the row arrives", lambda: any(it["value"]["op"] == "c" for it in self.receiver.accepted()))
        self.assertEqual([it["value"]["op"] for it in self.receiver.accepted()], ["gap", "c"])
        self.assertNotIn("secret", str(self.receiver.accepted()))

    def test_a_file_leads_to_the_recovery_of_a_lost_data_folder(self):
        text = f"name: shop\nsource:\n  url: {self.source_url}\ndestinations:\n  sink:\n    url: {self.target_url}\n"
        file = self.server.folder / "shop.yaml"
        file.write_text(text)
        self.command(f"highwater pipeline apply {file} && highwater pipeline verify")
        self.lose_data_folder()
        with self.writes():
            self.assertIn("--recover", self.server.run(f"highwater pipeline apply {file}").stderr)
            self.assertIn("sink: equal", self.command(f"highwater pipeline apply {file} --recover --yes"))
        self.assertNotIn("slot.adopt", self.settings())
        self.assertEqual(self.settings()["recovery.policy"], "safe")

    def test_a_lost_data_folder_reveals_nothing_that_was_excluded(self):
        self.write("ALTER TABLE orders ADD card text DEFAULT 'secret'; CREATE TABLE gone (id int PRIMARY KEY)")
        self.write("CREATE TABLE priv (id int PRIMARY KEY); INSERT INTO priv VALUES (1); INSERT INTO gone VALUES (1)")
        self.replicate("--exclude-columns orders.card --exclude-tables priv")
        self.lose_data_folder()
        self.write("DROP TABLE gone")
        file = self.server.folder / "shop.yaml"
        file.write_text(
            f"name: shop\nsource:\n  url: {self.source_url}\ndestinations:\n  sink:\n    url: {self.target_url}\n"
        )
        for refusal in (
            self.replicate("--recover --yes", exit_code=3),
            self.command(f"highwater pipeline apply {file} --recover --yes", exit_code=3),
        ):
            for text in ("column public.orders.card", "table public.priv", "--reveal-missing"):
                self.assertIn(text, refusal)
        flags = "--recover --yes --exclude-columns orders.card"
        self.assertNotIn("column public.orders.card", self.replicate(flags, exit_code=3))
        self.assertIn("public.gone", self.replicate(f"{flags} --reveal-missing"))
        self.assertEqual(self.target.run("SELECT id FROM priv", "copy"), "1")
        self.assertNotIn("secret", self.target.run("SELECT * FROM orders", "copy"))

    def upgrade(self, meanwhile):
        self.replicate()
        before = self.settings()
        self.source.control("pause", "upgrade", "resume")
        self.write(meanwhile)
        self.assertIn("PG_OTHER_SERVER", self.command(f"{RECOVER} --yes"))
        self.assertEqual(self.settings(), before)
        with self.writes():
            self.write("CREATE TABLE plans (id int PRIMARY KEY); INSERT INTO plans VALUES (1)")
            self.replicate()
        self.assertEqual(self.target.run("SELECT id FROM plans", "copy"), "1")
        return self.command("highwater topic read shop").count('"after":{"id":3,"n":3}')

    def test_an_upgrade_reads_no_table_if_the_copy_is_equal(self):
        self.assertEqual(self.upgrade(meanwhile="SELECT"), 1)

    def test_an_upgrade_reads_the_tables_if_a_change_was_missed(self):
        self.assertEqual(self.upgrade(meanwhile="DELETE FROM orders WHERE id = 1"), 2)


class MariaDb(RecoverTest):
    def setUp(self):
        super().setUp()
        self.source = Database()
        self.addCleanup(self.source.stop)
        self.source.start()
        self.source.run("CREATE DATABASE shop")
        self.source_url = f"mysql://{CAPTURE}:{CAPTURE_PASSWORD}@127.0.0.1:{self.source.port}/shop"
        self.write(ORDERS)
        self.replicate()
        self.command("highwater connector stop shop")
        self.write("DELETE FROM orders WHERE id = 1; FLUSH BINARY LOGS")

    def write(self, sql):
        return self.source.run(sql, "shop")

    def test_a_purged_log_needs_no_command_and_leaves_a_gap(self):
        purge = f"PURGE BINARY LOGS TO '{self.source.log_end()[0]}'; SHOW BINARY LOGS"
        self.wait("the binary logs are purged", lambda: len(self.write(purge).splitlines()) == 1)
        self.resume()
        with self.writes():
            self.wait("the pipeline recovers", self.reasons)
        self.assertEqual(self.reasons(), ["automatic recovery: MYSQL_LOG_PURGED"])
        self.assertEqual(self.count("gap"), 1)

    def test_a_lost_data_folder_leaves_a_gap(self):
        self.lose_data_folder()
        with self.writes():
            self.assertIn("sink: equal", self.replicate("--recover --yes"))
        self.assertEqual(self.count("gap"), 1)

    def test_a_reset_log_takes_one_command_although_the_source_is_stopped(self):
        self.write("RESET MASTER")
        with self.writes():
            self.assertIn("sink: equal", self.command(f"{RECOVER} --yes"))
        self.assertEqual(self.reasons(), ["highwater pipeline recover: MYSQL_LOG_RESET"])
