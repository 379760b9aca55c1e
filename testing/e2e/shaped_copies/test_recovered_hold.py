"""Tables and columns that wait for a review while the data folder is lost."""

# suite: full

import shutil

from testing.e2e.pipelines.shop import ShopTest
from testing.support.waiting import wait_until

RECORD = "SELECT source_name FROM highwater_tables WHERE target_table = '=rules'"


class RecoveredHold(ShopTest):
    def names_what_waits(self) -> bool:
        status = self.server.run(["pipeline", "show", "shop"]).stdout.split("Recent events")[0]
        return "notes" in status and "customers.phone" in status

    def test_what_waited_still_waits(self) -> None:
        rules = {"mask": {"customers.card": "hidden"}}
        hook = {"url": self.receiver.origin, "mode": "copy"}
        self.serve()
        self.write({"staging": self.login("copy") | rules, "hook": hook | rules})
        self.apply("--yes")
        wait_until("the copy has the names", lambda: "reviewed" in self.sql(RECORD, "copy"))
        self.sql("""CREATE TABLE notes (id int PRIMARY KEY, body text); INSERT INTO notes VALUES (1, 'LATER-1');
            ALTER TABLE customers ADD phone text; UPDATE customers SET phone = 'LATER-2'""")
        wait_until("the status names both", self.names_what_waits)

        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.serve()
        self.apply("--recover", "--yes")
        # A repetition, as after an interruption, releases nothing either.
        self.apply("--recover", "--yes")

        self.sql("UPDATE customers SET name = 'Bo'; INSERT INTO orders VALUES (2, 'fence')")
        self.expect("orders", "1|old order\n2|fence")
        self.expect("customers", "1|Bo|hidden")
        wait_until("the webhook has the fence", lambda: "fence" in self.sent())
        self.assertNotIn("LATER", self.rows("notes") + self.sent())
        wait_until("the status names both again", self.names_what_waits)

        listed = {"reviewed": ["notes", "customers.phone"]}
        self.write({"staging": self.login("copy") | rules | listed, "hook": hook | rules})
        self.apply("--yes")
        self.expect("notes", "1|LATER-1")
        self.expect("customers", "1|Bo|hidden|LATER-2")
