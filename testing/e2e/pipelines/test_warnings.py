"""A pipeline is degraded by real obstacles and unaccepted warnings, and by nothing else."""

# suite: full

import subprocess

from testing.e2e.pipelines.shop import ShopTest
from testing.support.waiting import wait_until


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

        wait_until(f"the pipeline is {condition}", is_reached, 60, 0.2, self.show)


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
            wait_until("the table is published", lambda: "public.late is now captured" in self.show(), 60, 0.2)
            writer.communicate("INSERT INTO late VALUES (1); COMMIT;")

        self.highwater("snapshot", "shop", "public.orders", "--wait")
        self.sql("INSERT INTO late VALUES (4711)")
        wait_until("the last change arrives", lambda: '"id":4711' in self.sent(), 60, 0.2, self.sent)
        wait_until("nothing is left", lambda: self.overview("shop-hook")["lag_records"] == "0", 60)
        self.assertEqual(self.overview("shop-hook")["warnings"], [])
