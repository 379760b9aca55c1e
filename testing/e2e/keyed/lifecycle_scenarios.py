"""The scenarios of removed destinations and lost bookkeeping. A store's test file derives a class."""

import json
import shutil

from testing.e2e.keyed.harness import KeyedTest

LEFTOVER = "from an earlier copy"
SALARY = {"id": 1, "amount": "SALARY-1"}
THEIRS = {"id": 9, "note": "of another program"}


class Lifecycle(KeyedTest):
    """A connector's name gives no right to data, and data that no table updates is reported."""

    def lose_data_folder(self) -> None:
        """Starts a server that knows no pipeline."""
        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.restart()

    def test_a_destination_that_returns_replaces_only_its_planned_tables(self) -> None:
        self.deliver()
        self.mirrors("orders", "salaries")
        self.write({"copy": self.login("copy")})
        self.apply("--yes")
        self.sql("DROP TABLE salaries; UPDATE orders SET note = 'later'")
        self.expect("orders", "1|later")
        self.store.put("orders", THEIRS)
        self.store.put("salaries", THEIRS)

        self.write({"copy": self.login("copy"), "store": self.destination()})
        self.assertIn("overwrite: true", self.apply("--yes", code=3))
        self.write({"copy": self.login("copy"), "store": self.destination(overwrite=True)})
        self.apply("--yes")
        self.mirrors("orders")
        self.reports(LEFTOVER)

        self.sql("CREATE TABLE salaries (id int PRIMARY KEY); INSERT INTO salaries VALUES (9); TRUNCATE salaries")
        self.reports("public.salaries is stopped")
        self.has("salaries", [SALARY, THEIRS])

    def test_a_table_that_is_dropped_while_the_checkpoint_is_lost_is_removed(self) -> None:
        self.deliver()
        self.mirrors("orders", "salaries")
        self.highwater("connector", "stop", "shop-store")
        self.store.lose_checkpoint()
        self.sql("DROP TABLE salaries; UPDATE orders SET note = 'later'")
        self.highwater("connector", "resume", "shop-store")
        self.mirrors("orders")
        self.has("salaries", [])

    def test_a_table_that_is_dropped_while_checkpoint_and_trail_are_lost_is_reported(self) -> None:
        self.deliver()
        self.mirrors("orders", "salaries")
        self.lose_data_folder()
        self.store.lose_checkpoint()
        self.sql("DROP TABLE salaries; UPDATE orders SET note = 'later'")
        self.apply("--recover", "--yes", "--reveal-missing")
        self.mirrors("orders")
        self.reports(LEFTOVER)
        self.has("salaries", [SALARY])

    def test_a_recovery_replaces_the_rows_and_reports_a_dropped_table(self) -> None:
        self.deliver()
        self.mirrors("orders", "salaries")
        self.lose_data_folder()
        self.sql("DROP TABLE salaries; DELETE FROM orders; INSERT INTO orders VALUES (2, 'after the loss')")
        self.apply("--recover", "--yes", "--reveal-missing")
        self.mirrors("orders", "customers")
        self.verify()

        self.reports(LEFTOVER)
        self.eventually("the pipeline is degraded", lambda: "degraded" in self.server.run(["pipeline", "list"]).stdout)
        self.has("salaries", [SALARY])
        self.store.remove("salaries", 1)
        self.eventually("the warning has ended", lambda: LEFTOVER not in self.status())

    def test_a_recovery_gives_a_newly_listed_destination_no_right(self) -> None:
        self.write({"copy": self.login("copy")})
        self.apply("--yes")
        self.expect("orders", "1|old order")
        self.lose_data_folder()
        self.store.put("orders", THEIRS)
        self.write({"copy": self.login("copy"), "store": self.destination()})
        self.apply("--recover", "--yes", "--reveal-missing", code=3)
        self.assertEqual(self.store.rows("orders"), [THEIRS])

    def test_two_sources_never_share_a_later_table(self) -> None:
        self.deliver()
        self.sql("CREATE TABLE notes (id int PRIMARY KEY)", "other")
        second = {"name": "second", "source": self.login("other"), "destinations": {"store": self.destination()}}
        self.file.write_text(json.dumps(second))
        self.apply("--yes")
        self.mirrors("orders")

        self.sql("CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'other')", "other")
        path = "/connectors/second-store/status"
        self.eventually("the table stops", lambda: "connector shop-store" in str(self.server.rest("GET", path)))
        self.mirrors("orders")

    def test_another_server_s_connector_keeps_its_name(self) -> None:
        self.deliver(tables=["orders"])
        self.mirrors("orders")
        self.verify()
        self.lose_data_folder()
        self.sql("CREATE TABLE later (id int PRIMARY KEY)", "other")
        self.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
        self.write({"store": self.destination()}, url=self.url("other"))
        self.assertIn("may be running on another server", self.apply("--yes", code=3))
