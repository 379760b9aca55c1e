"""A pipeline is degraded by real obstacles and unaccepted warnings, and by nothing else."""

# suite: full

import json
import re
import shlex
import subprocess

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.mysql import Database
from testing.support.waiting import wait_until

UNPUBLISHED = "PG_TABLE_NOT_PUBLISHED"


class WarningsTest(ShopTest):
    def status(self):
        return self.server.rest("GET", "/highwater/v1/pipelines/shop/status")

    def show(self):
        return self.highwater("pipeline", "show")

    def overview(self, connector):
        return self.server.rest("GET", f"/highwater/v1/connectors/{connector}/overview")

    def wait_for(self, condition, text=""):
        def is_reached():
            return self.status()["condition"] == condition and text in self.show()

        wait_until(f"the pipeline is {condition}", is_reached, every=0.2, details=self.show)


class Webhooks(WarningsTest):
    def test_left_out_records_do_not_hide_a_failing_receiver(self):
        self.serve()
        self.write({"hook": {"url": self.receiver.origin, "mode": "events", "tables": ["orders"]}})
        self.apply()
        self.wait_for("running")
        self.receiver.respond = lambda _: 503
        self.sql("INSERT INTO orders VALUES (2, 'new')")
        self.wait_for("degraded", "HTTP 503")
        before = self.overview("shop-hook")

        for number in range(2, 5):
            self.sql(f"INSERT INTO salaries VALUES ({number}, 'left out')")

        def is_read():
            entry = self.overview("shop-hook")
            return int(entry["lag_records"]) + int(entry["records"]) >= int(before["records"]) + 4

        wait_until("the sink has seen the other table's changes", is_read)
        for retries in len(self.receiver.requests), len(self.receiver.requests) + 1:
            wait_until("a request is retried", lambda count=retries: len(self.receiver.requests) > count)
        after = self.overview("shop-hook")
        self.assertEqual((after["records"], after["since"]), (before["records"], before["since"]))
        self.assertIn("HTTP 503", after["sentence"])

        self.receiver.respond = lambda _: 200
        self.wait_for("running")
        wait_until("nothing is left", lambda: self.overview("shop-hook")["lag_records"] == "0")

    def test_a_table_that_is_published_before_its_first_row_causes_no_warning(self):
        self.serve()
        self.write({"hook": {"url": self.receiver.origin, "mode": "events"}})
        self.apply()
        command = [f"{self.cluster.programs}/psql", "-XqAt", "-h", "127.0.0.1", "-p", self.cluster.port, "shop", "open"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
            # The open transaction delays the table's snapshot until the table has a row.
            start = "CREATE TABLE late (id int PRIMARY KEY); BEGIN; UPDATE orders SET note = 'a'; DELETE FROM late;"
            print(start, file=writer.stdin, flush=True)
            wait_until("the table is published", lambda: "public.late is now captured" in self.show(), every=0.2)
            writer.communicate("INSERT INTO late VALUES (1); COMMIT;")

        self.highwater("snapshot", "shop", "public.orders", "--wait")
        self.sql("INSERT INTO late VALUES (4711)")
        wait_until("the last change arrives", lambda: '"id":4711' in self.sent(), every=0.2, details=self.sent)
        wait_until("nothing is left", lambda: self.overview("shop-hook")["lag_records"] == "0")
        self.assertEqual(self.overview("shop-hook")["warnings"], [])


class Acknowledgements(WarningsTest):
    def acknowledge(self, error_code, subject, *flags, code=0):
        return self.highwater("pipeline", "acknowledge", "--code", error_code, "--subject", subject, *flags, code=code)

    def run_printed_commands(self):
        commands = re.findall(r"if this is intended: highwater (.*)", self.show())
        self.assertTrue(commands, self.show())
        for command in commands:
            self.assertIn(command, self.highwater("status"))
            self.highwater(*shlex.split(command))

    def severities(self, code):
        findings = self.server.rest("GET", "/highwater/v1/doctor")["findings"]
        return {finding["severity"] for finding in findings if finding["code"] == code}

    def write_entries(self, *entries):
        self.file.write_text(json.dumps(json.loads(self.file.read_text()) | {"acknowledge": entries}))

    def start_with_unlogged(self, *tables):
        self.serve()
        self.write({}, settings={"slot.watch.interval.ms": "200"})
        self.apply()
        self.sql(";".join(f"CREATE UNLOGGED TABLE {table} (id int PRIMARY KEY)" for table in tables))
        self.wait_for("degraded", f"--subject public.{tables[-1]}")

    def test_a_command_acknowledges_one_subject_until_it_is_withdrawn(self):
        self.start_with_unlogged("scratch")
        self.assertIn("This is intended", self.server.text("/console/pipelines/shop"))
        self.assertIn("cannot be acknowledged", self.acknowledge("TABLE_STALE", "public.scratch", code=3))
        self.assertIn("has no warning", self.acknowledge(UNPUBLISHED, "public.*", code=3))
        self.assertEqual(self.severities(UNPUBLISHED), {"warning"})

        self.run_printed_commands()
        self.wait_for("running", "public.scratch is not captured")
        self.assertRegex(self.highwater("status", "--check"), "acknowledged +PG_TABLE_NOT_PUBLISHED")
        self.assertEqual(self.severities(UNPUBLISHED), {"note"})
        for page in "pipelines/shop", "connectors/shop":
            self.assertIn("public.scratch is not captured", self.server.text(f"/console/{page}"))
        self.assertIn("subject: public.scratch", self.export_has_empty_plan())
        self.assertIn("No changes", self.apply())

        self.sql("CREATE UNLOGGED TABLE scratch2 (id int PRIMARY KEY)")
        self.wait_for("degraded", "public.scratch2")
        self.assertEqual(self.severities(UNPUBLISHED), {"warning"})
        wait_until("the overview warns", lambda: "is not captured" in self.server.text("/console/"), every=0.5)
        self.sql("DROP TABLE scratch2")
        self.wait_for("running")

        self.acknowledge(UNPUBLISHED, "public.scratch", "--withdraw")
        self.assertEqual(self.status()["condition"], "degraded")
        self.assertIn("is not acknowledged", self.acknowledge(UNPUBLISHED, "public.scratch", "--withdraw", code=3))

    def test_an_acknowledgement_does_not_hide_a_table_that_a_copy_lacks(self):
        self.serve()
        self.write({"copy": self.login("copy")}, settings={"slot.watch.interval.ms": "200"})
        self.apply()
        self.sql("CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY); INSERT INTO scratch VALUES (1)")
        self.wait_for("degraded", "--subject public.scratch")
        self.run_printed_commands()
        self.wait_for("degraded", "has tables that are not copied")

    def test_a_file_acknowledges_and_withdraws_its_own_entries(self):
        self.start_with_unlogged("a", "b")
        self.acknowledge(UNPUBLISHED, "public.a")
        self.write_entries({"code": UNPUBLISHED, "subject": "public.b"})
        self.assertIn("Acknowledge the warning", self.highwater("pipeline", "plan", self.file))
        self.assertEqual(self.status()["condition"], "degraded")
        self.apply()
        self.wait_for("running", "public.b, by the file")

        self.write_entries()
        self.assertIn("Stop acknowledging", self.apply("--verbose"))
        self.assertEqual([it["subject"] for it in self.status()["acknowledged"]], ["public.a"])
        self.assertEqual(self.status()["condition"], "degraded")

    def test_a_webhooks_acknowledgement_survives_a_restart(self):
        self.serve()
        self.write({"hook": {"url": self.receiver.origin, "mode": "events"}})
        self.apply()
        self.sql("""BEGIN; DROP TABLE orders; CREATE TABLE orders (id int PRIMARY KEY);
            INSERT INTO orders VALUES (1); COMMIT""")
        self.wait_for("degraded", "--code CHANGES_REPLACED")
        self.run_printed_commands()
        self.wait_for("running", "may have missed changes of public.orders")
        self.assertIn("destination: hook}", self.export_has_empty_plan())

        self.server.stop()
        self.serve()
        self.wait_for("running", "may have missed changes of public.orders")
        self.assertEqual(self.severities("WEBHOOK_COPY_DIFFERS"), {"note"})

    def test_each_gap_of_an_event_webhook_is_acknowledged_by_itself(self):
        self.serve()
        self.write({"hook": {"url": self.receiver.origin, "mode": "events"}})
        self.apply()
        self.sql("INSERT INTO orders VALUES (2, 'sent')")
        wait_until("the change arrives", lambda: '"sent"' in self.sent())

        for number in 3, 4:
            self.highwater("connector", "stop", "shop")
            self.wait_for("paused")
            self.sql(f"INSERT INTO orders VALUES ({number}, 'skipped')")
            lsn = self.sql("SELECT pg_current_wal_lsn()")
            self.highwater("offsets", "set", "shop", f"lsn={lsn}", "--allow-skip", "--reason", "test")
            self.highwater("connector", "resume", "shop")
            self.sql(f"INSERT INTO orders VALUES (-{number}, 'sent')")
            self.wait_for("degraded", "--code EVENTS_MISSED")
            self.run_printed_commands()
            self.wait_for("running", "may have missed changes")

        self.assertEqual(len(self.status()["acknowledged"]), 1)
        self.server.stop()
        self.serve()
        self.wait_for("running", "may have missed changes")
        self.assertEqual(self.severities("WEBHOOK_COPY_DIFFERS"), {"note"})

    def test_a_receiver_that_differs_is_repaired_and_never_accepted(self):
        self.serve()
        settings = {"http.body": "row", "http.method": "PATCH", "errors.tolerance": "all"}
        settings["http.delete.method"] = "DELETE"
        self.write({"hook": {"url": self.receiver.origin, "mode": "copy", "settings": settings}})
        self.apply()

        for column in "card", "name":
            self.sql(f"ALTER TABLE customers DROP {column}; UPDATE customers SET id = id")
            self.wait_for("degraded", f"column {column} of public.customers was removed")
            command = shlex.split(re.findall(r"is repaired: highwater (.*)", self.show())[-1])
            self.assertIn("cannot be acknowledged", self.highwater(*command[:-1], code=3))
            self.highwater(*command)
            self.wait_for("running")
            self.assertNotIn("was removed", self.show())
            self.assertEqual(self.severities("WEBHOOK_COPY_DIFFERS"), set())
        self.assertNotIn("acknowledge", self.export_has_empty_plan())

    def test_unlogged_cascades_are_acknowledged_for_the_source_and_the_webhook(self):
        database = Database()
        self.addCleanup(database.stop)
        database.start()
        database.run(f"""CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO app;
            USE shop; CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1);
            CREATE TABLE child (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE)""")
        self.serve()
        url = f"mysql://app@127.0.0.1:{database.port}/shop"
        self.write({"hook": {"url": self.receiver.origin, "mode": "events"}}, url=url)
        self.apply()
        database.run("DELETE FROM shop.parent")
        self.wait_for("degraded", "--destination shop-hook --code MYSQL_CASCADE_NOT_LOGGED --subject shop.child")

        self.run_printed_commands()
        self.wait_for("running", "foreign keys change rows of shop.child")
        self.assertEqual(self.severities("MYSQL_CASCADE_NOT_LOGGED"), {"note"})
