"""A file that nobody attends hides its columns first, and says why the rest is not applied."""

# suite: full

import json
import threading

from testing.e2e.pipelines.tail import events_until
from testing.e2e.pipelines.unattended import UnattendedTest
from testing.support.waiting import wait_until


class Unattended(UnattendedTest):
    def write_all(self, of_source, of_destinations):
        own = {"exclude_columns": of_destinations}
        destinations = {"replica": self.login("copy") | own, "crm": self.hook(**own), "app": {"stream": {}} | own}
        self.write(destinations, exclude_columns=of_source)

    def test_run_hides_columns_before_it_starts_despite_a_mistake(self):
        self.write_all([], [])
        self.run_file()
        self.expect("orders", "1|old order")
        self.server.stop()

        self.sql("INSERT INTO customers VALUES (2, 'HIDDEN-NAME', 'HIDDEN-CARD')")
        self.write_all(["customers.card", "salaries.amuont"], ["customers.nmae", "customers.name"])
        self.run_file()
        self.order(2)
        self.expect("customers", "1\n2")
        self.assertNotIn("HIDDEN", self.sent() + events_until(self.server, "shop-app", "order 2"))
        self.is_degraded("no column salaries.amuont")

        self.write_all(["customers.card", "salaries.amount"], ["customers.name"])
        self.run_file()
        self.is_applied()
        self.assertNotRegex(self.export_has_empty_plan(), "amuont|nmae")

    def test_a_renamed_or_unreadable_file_leaves_its_pipeline_running(self):
        self.write({"crm": self.hook()})
        self.run_file()

        self.write({"crm": self.hook(exclude_columns=["card"])})
        self.file.write_text(self.file.read_text().replace('"shop"', '"store"'))
        self.assertIn("cannot be renamed", self.apply("--yes", code=3))
        self.run_file()
        self.is_degraded("cannot be renamed to store")

        renamed = self.file.read_text()
        self.file.write_text(renamed.replace("mode", "mdoe"))
        self.run_file()
        self.is_degraded("has no key mdoe")
        self.sql("INSERT INTO customers VALUES (2, 'Grace', 'HIDDEN')")
        self.order(2)
        self.assertNotIn("HIDDEN", self.sent())

        self.file.write_text(renamed)
        self.highwater("pipeline", "delete", "shop", "--yes")
        self.apply()
        self.assertEqual(sorted(self.server.rest("GET", "/connectors")), ["store", "store-crm"])

    def test_a_waiting_pipeline_says_why_holds_up_no_other_and_is_deleted(self):
        self.use_folder()
        self.write({"crm": self.hook()})
        self.follow()
        self.is_applied()

        self.sql("CREATE TABLE jobs (id int PRIMARY KEY)", "other")
        wait = "WHILE NOT EXISTS (SELECT FROM jobs WHERE id = 2) LOOP PERFORM pg_sleep(0.1); END LOOP"
        job = f"DO $$ BEGIN INSERT INTO jobs VALUES (1); {wait}; END $$"
        transaction = threading.Thread(target=self.sql, args=(job, "other"))
        transaction.start()
        self.addCleanup(transaction.join)
        self.addCleanup(self.sql, "INSERT INTO jobs VALUES (2)", "other")
        sleeping = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
        pid = wait_until("the transaction is open", lambda: self.sql(sleeping))

        waiting = self.file.with_name("jobs.yaml")
        waiting.write_text(json.dumps({"name": "jobs", "source": self.login("other")}))
        self.says("pipeline show jobs", f"of process {pid}")
        self.write({"crm": self.hook(), "app": {"stream": {}}})
        self.says("pipeline show shop", "shop-app")

        newer = {"name": "jobs", "source": self.login("other") | {"tables": ["jbos"]}}
        waiting.write_text(json.dumps(newer))
        self.says("pipeline show jobs", "no table jbos")
        waiting.write_text(json.dumps(newer).replace("jbos", "jobs"))
        self.says("pipeline show jobs", f"of process {pid}")

        waiting.unlink()
        self.says("doctor", "is gone")
        self.highwater("pipeline", "delete", "jobs", "--yes")
        self.assertEqual([name for name in self.traces() if "jobs" in name], [])
