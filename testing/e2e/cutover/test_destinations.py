"""The destinations that a cut-over leaves behind, and those that move under `highwater run`."""

# suite: part=cutover/destinations full

from typing import Any

from testing.e2e.kafka_sink.bus import read_topic
from testing.e2e.pipelines import test_moving_along as along
from testing.e2e.pipelines.unattended import UnattendedTest
from testing.support.health import assert_views_agree
from testing.support.server import Server, build
from testing.support.waiting import wait_until

ORDERS = "1|old order\n2|new order"


class Staying(along.MoveTest, UnattendedTest):
    def move_without_salaries(self, **others: Any) -> str:
        self.destinations = {
            "moved": self.login("other") | {"exclude_tables": ["salaries"], "exclude_columns": ["customers.card"]},
            "reports": self.login("copy"),
            "hook": self.hook(tables=["orders"]),
            **others,
        }
        self.serve()
        self.write(self.destinations)
        self.apply()
        self.expect("orders", "1|old order")
        return self.cut_over(*along.WITHOUT_SECRETS)

    def conditions(self) -> dict[str, str]:
        [pipeline] = self.server.rest("GET", "/highwater/v1/overview")["pipelines"]
        return {step["name"]: step["condition"] for step in pipeline["readers"]}

    def test_a_copy_is_stopped_until_it_is_narrowed_and_the_webhook_moves(self) -> None:
        self.assertIn("shop-reports stays with the old database and is stopped", self.move_without_salaries())
        self.sql("INSERT INTO orders VALUES (2, 'new order')", "other")
        wait_until("the webhook has the order", lambda: "new order" in self.sent())

        self.server.kill()
        self.serve()
        self.apply()
        self.highwater("pipeline", "resume", "shop")
        self.is_degraded("shop-reports stays with the old database")
        self.assertEqual(self.conditions()["shop-reports"], "degraded")
        self.assertEqual(self.rows("orders"), "1|old order")

        self.destinations["reports"] |= {"tables": ["orders", "customers"], "exclude_columns": ["customers.card?"]}
        self.write(self.destinations)
        self.apply("--yes")
        self.highwater("connector", "resume", "shop-reports")
        self.expect("orders", ORDERS)
        self.is_applied()

    def test_a_resumed_copy_is_degraded_until_it_is_removed(self) -> None:
        self.move_without_salaries()
        self.highwater("connector", "resume", "shop-reports")
        self.is_degraded("shop-reports selects data that has stayed with the old database")

        del self.destinations["reports"]
        self.write(self.destinations)
        self.apply("--yes")
        self.is_applied()

        self.write(self.destinations | {"reports": self.login("copy") | {"overwrite": True}})
        self.apply("--yes")
        self.sql("INSERT INTO orders VALUES (2, 'new order')", "other")
        self.expect("orders", ORDERS)
        self.is_applied()

    def test_a_stream_that_cannot_move_keeps_every_destination(self) -> None:
        printed = self.move_without_salaries(app={"stream": {}})
        self.assertRegex(printed, "shop-hook stays .*together with shop-app")
        self.assertEqual(self.sql(along.SLOTS), "shop")

        assert_views_agree([self.server], "shop", "degraded")
        conditions = self.conditions()
        self.assertEqual({conditions[f"shop-{it}"] for it in ("reports", "hook", "app")}, {"degraded"})


class Unattended(along.MoveTest, UnattendedTest):
    def test_kafka_and_a_shaped_copy_move_and_outlast_restarts(self) -> None:
        (self.folder / "bus").mkdir()
        bus = Server(build(), self.folder / "bus")
        self.addCleanup(bus.stop)
        bus.start()

        shape = {"where": {"orders": "id < 5"}, "mask": {"customers.card": None}, "rename": {"orders": "sales"}}
        others = {
            "reports": self.login("copy") | shape,
            "bus": {"url": f"kafka://{bus.kafka}", "topics": "bus.{table}", "exclude_columns": ["customers.card"]},
        }
        self.write({"moved": self.login("other") | {"schema": "full"}} | others)
        self.run_file()
        self.expect("sales", "1|old order")
        self.cut_over("--reverse")

        self.run_file()
        self.sql("ALTER TABLE customers RENAME card TO pan; INSERT INTO customers VALUES (2, 'Bob', 'CARD-2')", "other")
        self.sql("INSERT INTO orders VALUES (2, 'new order'), (9, 'filtered')", "other")
        self.expect("sales", ORDERS)
        self.expect("customers", "1|Ada\n2|Bob")
        wait_until("Kafka has the orders", lambda: len(read_topic(bus.kafka, "bus.orders")) >= 3, 120)
        self.assertEqual(len(read_topic(bus.kafka, "bus.orders")), 3)
        self.assertRegex(str(read_topic(bus.kafka, "bus.customers")), "^(?!.*CARD).*Bob")

        # The way back still needs the variable that only the first file names.
        login = {"password": along.PASSWORD}
        self.write(others | {"reports": others["reports"] | login}, url=self.url("other"), **login)
        self.run_file()
        self.run_file()
        self.sql("INSERT INTO orders VALUES (3, 'last order')", "other")
        self.expect("sales", f"{ORDERS}\n3|last order")
        self.expect("orders", f"{ORDERS}\n3|last order\n9|filtered", "shop")
