"""A cut-over takes the pipeline's other destinations to the new database, and back again."""

# suite: full

import itertools
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from testing.e2e.pipelines.shop import PASSWORD, SCHEMA, ShopTest
from testing.e2e.pipelines.tail import events_until
from testing.e2e.verify.test_cutover import statements
from testing.support.mysql import Database
from testing.support.postgres_source import Cluster, cheap_verifier
from testing.support.waiting import wait_until

SLOTS = "SELECT database FROM pg_replication_slots"
WITHOUT_SECRETS = ("--accept", "table public.salaries", "--accept", "column card of public.customers")


class MoveTest(ShopTest):
    def command(self, *arguments: str, code: int = 0) -> str:
        passwords = dict.fromkeys(["PGPASSWORD", "MYSQL_PWD"], PASSWORD)
        done = self.server.run(arguments, env=self.server.environment() | passwords)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertNotIn(PASSWORD, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def cut_over(self, *flags: str, code: int = 0) -> str:
        return self.command("pipeline", "cutover", "shop", "--to", "moved", *flags, code=code)

    def passwords(self) -> set[str]:
        """Returns the passwords of all connectors, in which only a reference is not masked."""
        configs = [self.server.rest("GET", f"/connectors/{it}/config") for it in self.server.rest("GET", "/connectors")]
        return {value for config in configs for key, value in config.items() if key.endswith(".password")}


class OneServer(MoveTest):
    def start(self, moved: dict[str, Any], **others: Any) -> dict[str, Any]:
        destinations = {"moved": self.login("other") | moved, "reports": self.login("copy"), **others}
        self.serve()
        self.write(destinations)
        self.apply()
        self.expect("orders", "1|old order")
        return destinations

    def test_a_copy_follows_and_the_old_file_does_not_move_it_back(self) -> None:
        destinations = self.start({})
        self.assertIn(f'url: "{self.url("other")}"', self.cut_over())
        self.assertEqual(self.sql(SLOTS), "other")
        self.assertEqual(self.passwords(), {"${env:SHOP_PASSWORD}"})

        self.write(destinations, exclude_columns=["customers.card"])
        printed = self.apply()
        self.assertIn(f"write url: {self.url('other')}", printed)
        self.assertNotIn("keeps bookkeeping", printed)
        self.sql("INSERT INTO customers VALUES (2, 'Bob', 'CARD-2')", "other")
        self.expect("customers", "1|Ada\n2|Bob")

        del destinations["moved"]
        self.write(destinations, url=self.url("other"), exclude_columns=["customers.card"])
        self.assertNotIn("ignored", self.apply())
        self.export_has_empty_plan()

    def test_the_first_file_applies_after_a_second_move(self) -> None:
        self.start({}, app={"stream": {}})
        self.cut_over()
        self.command("pipeline", "cutover", "shop", "--to", "reports")

        printed = self.apply()
        self.assertIn(f"write url: {self.url('copy')}", printed)
        self.assertRegex(printed, "(?s)moved is ignored.*reports is ignored")

    def test_a_narrowed_copy_moves_although_the_new_database_lacks_data(self) -> None:
        narrow = {"exclude_tables": ["salaries"], "exclude_columns": ["customers.card"]}
        destinations = self.start(narrow, app={"stream": {}, "tables": ["orders"]})
        printed = self.cut_over("--check", *WITHOUT_SECRETS)
        self.assertRegex(printed, "shop-reports stays .*public.customers.card.*public.salaries")
        self.assertIn("shop-app can move along", printed)

        destinations["reports"] |= narrow
        self.write(destinations)
        self.apply("--yes")
        self.assertNotIn("stays with", self.cut_over(*WITHOUT_SECRETS))
        self.sql("INSERT INTO orders VALUES (2, 'new order')", "other")
        self.expect("orders", "1|old order\n2|new order")
        self.assertEqual(self.rows("salaries"), "1|SALARY-1")

    def test_a_missing_privilege_strands_nobody_without_consent(self) -> None:
        self.cluster.run(f"CREATE USER plain PASSWORD '{PASSWORD}'; ALTER DATABASE other OWNER TO plain")
        self.start({"url": self.url("other").replace("app@", "plain@")})
        self.assertRegex(self.cut_over(code=1), "(?s)shop-reports would stay.*REPLICATION")
        self.assertIn("shop-reports stays", self.cut_over("--accept", "destinations stay"))

    def test_the_released_command_names_those_that_stay(self) -> None:
        self.start({})
        for flags in ["--check"], []:
            self.assertIn("shop-reports stays", self.command("cutover", self.url("shop"), self.url("other"), *flags))
        self.assertIn("with the old database", self.server.run(["pipeline", "show", "shop"]).stdout)


class BetweenPostgres(MoveTest):
    # The new database numbers these columns and the type otherwise.
    history = """
        ALTER TABLE orders DROP note; ALTER TABLE orders ADD note text;
        CREATE TYPE mood AS ENUM ('calm'); ALTER TABLE orders ADD mood mood;
        CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id);
        CREATE TABLE early_visits PARTITION OF visits FOR VALUES FROM (0) TO (10);
        INSERT INTO visits VALUES (1, 'home')"""

    def start_servers(self) -> None:
        new = Cluster()
        self.addCleanup(lambda: new.child.poll() is None and new.stop())
        new.run(f"CREATE ROLE app LOGIN SUPERUSER PASSWORD '{cheap_verifier(PASSWORD)}'; CREATE DATABASE shop")
        # The new server's log is the shorter one.
        self.sql("CREATE TABLE filler (); DROP TABLE filler; SELECT pg_switch_wal();" * 3)
        self.old: Cluster | Database = self.cluster
        self.new: Cluster | Database = new
        self.scheme = "postgres"

    def start(self, **source: Any) -> None:
        self.start_servers()
        self.old.run(self.history, "shop")
        self.numbers = itertools.count(2)
        self.written: list[int] = []

        old, new = (f"{self.scheme}://app@127.0.0.1:{it.port}/shop" for it in (self.old, self.new))
        hidden = {"exclude_columns": ["customers.card"]}
        destinations = {
            "moved": self.login("shop") | {"url": new, "schema": "full"},
            "reports": self.login("copy") | hidden,
            "lake": {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": "500"}},
            "hook": {"url": self.receiver.origin, "mode": "events"} | hidden,
            "app": {"stream": {}} | hidden,
        }
        self.serve()
        self.write(destinations, url=old, **source)
        self.apply()
        self.assert_equal_copies()

    def order(self, database: Cluster | Database) -> None:
        numbers = [next(self.numbers) for _ in range(3)]
        database.run(f"INSERT INTO orders (id) VALUES {', '.join(f'({it})' for it in numbers)}", "shop")
        self.written += numbers

    @contextmanager
    def writing(self, database: Cluster | Database) -> Iterator[None]:
        done = threading.Event()

        def write() -> None:
            self.order(database)
            while not done.wait(1):
                self.order(database)

        with ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                yield
            finally:
                done.set()
            writer.result()

    def assert_equal_copies(self) -> None:
        printed = self.highwater("pipeline", "verify", "shop")
        self.assertIn("reports: equal", printed)
        self.assertIn("lake: equal", printed)

    def assert_each_order_arrived_once(self) -> None:
        def orders() -> list[int]:
            values = [record["value"] for record in self.receiver.accepted()]
            return sorted(it["after"]["id"] for it in values if it["op"] == "c" and it["source"]["table"] == "orders")

        wait_until(
            "the webhook has the orders", lambda: set(orders()) >= set(self.written), every=0.2, details=self.sent
        )
        self.assertEqual(orders(), self.written)
        self.assert_equal_copies()

    def trail(self, text: str) -> list[str]:
        found = self.server.rest("GET", f"/highwater/v1/topics/shop/records?from=0&limit=100&q={text}")
        return [record["value"] for record in found["records"]]

    def test_a_move_under_writes_a_migration_and_the_loss_of_the_new_server(self) -> None:
        self.start()
        with self.writing(self.old):
            self.assertIn("can move along", self.cut_over("--check", "--reverse"))
        self.cut_over("--reverse")

        with self.writing(self.new):
            self.new.run("ALTER TABLE customers RENAME COLUMN card TO pan; ALTER TABLE orders ADD total int", "shop")
            self.new.run("INSERT INTO customers VALUES (2, 'Bob', 'CARD-2'); UPDATE visits SET page = 'cart'", "shop")
        self.assert_each_order_arrived_once()
        self.highwater("pipeline", "verify", "shop-back")
        self.assertNotIn("missed changes", self.server.run(["doctor"]).stdout)

        # Neither server shuts down in order.
        self.new.stop()
        printed = self.command("pipeline", "cutover", "shop-back", "--to", "sink", "--source-lost", "--yes")
        self.assertRegex(printed, "shop-reports.* may be ahead")
        if self.scheme == "postgres":
            self.assertIn("slot highwater_shop_back stays", printed)
            self.assertIn("read-only by default", printed)
        self.assertIn("reversed, from moved", self.server.run(["pipeline", "show", "shop"]).stdout)
        self.old.run("INSERT INTO customers VALUES (3, 'Cy', 'CARD-3')", "shop")
        self.order(self.old)
        self.assert_each_order_arrived_once()
        self.assertNotIn("CARD", self.sent() + events_until(self.server, "shop-app", '"Cy"'))
        self.assertEqual(len(self.trail("SALARY-1")), 1, "a table was read again")
        self.assertEqual(self.passwords(), {"${env:SHOP_PASSWORD}"})
        wait_until("the webhook warns", lambda: "missed changes" in self.server.run(["doctor"]).stdout)

    def test_a_planned_return_takes_the_destinations_back(self) -> None:
        self.start()
        self.old.run(statements(self.cut_over("--reverse")), "shop")
        self.order(self.new)

        printed = self.command("pipeline", "cutover", "shop-back", "--to", "sink")
        self.old.run(statements(printed.partition("To keep them")[0]), "shop")
        self.order(self.old)
        self.assert_each_order_arrived_once()
        self.assertIn("moved is ignored", self.apply())
        self.assertNotIn("missed changes", self.server.run(["doctor"]).stdout)

    def lose_after_unread_migration(self, migration: str) -> str:
        """Goes back after a migration that only the way back has read."""
        self.start()
        self.cut_over("--reverse")
        self.highwater("connector", "stop", "shop")
        self.new.run(migration, "shop")
        self.highwater("pipeline", "verify", "shop-back")

        self.new.stop()
        return self.command("pipeline", "cutover", "shop-back", "--to", "sink", "--source-lost", "--yes")

    def test_a_column_whose_rename_was_not_read_stays_hidden(self) -> None:
        self.lose_after_unread_migration("ALTER TABLE customers RENAME COLUMN card TO pan")
        self.old.run("INSERT INTO customers VALUES (2, 'Bob', 'CARD-2')", "shop")

        self.expect("shop.customers" if self.scheme == "mysql" else "customers", "1|Ada\n2|Bob")
        wait_until("the webhook has the customer", lambda: '"Bob"' in self.sent())
        self.assertNotIn("CARD", self.sent() + events_until(self.server, "shop-app", '"Bob"'))

    def test_nothing_returns_if_a_hidden_column_has_left_its_name_to_another(self) -> None:
        printed = self.lose_after_unread_migration(
            "ALTER TABLE customers RENAME COLUMN card TO pan; ALTER TABLE customers ADD card text"
        )
        self.assertRegex(printed, "shop-reports.* stay with the lost database.*customers.card to pan")
        self.assertEqual(self.server.rest("GET", "/connectors/shop/config")["database.port"], str(self.new.port))
        self.assertIn("shop-hook stays with the abandoned", self.server.run(["pipeline", "show", "shop"]).stdout)

    def test_positions_and_renamed_hidden_columns_outlast_the_move(self) -> None:
        self.start(exclude_columns=["salaries.amount"], exclude_tables=["visits"])
        self.old.run("ALTER TABLE salaries RENAME COLUMN amount TO pay", "shop")
        self.old.run("ALTER TABLE customers RENAME COLUMN card TO pan", "shop")
        self.assert_equal_copies()
        self.old.run("INSERT INTO customers VALUES (2, 'Bob', 'CARD-2')", "shop")
        position = json.loads(events_until(self.server, "shop-app", '"Bob"').splitlines()[-1])["pos"]
        self.cut_over()

        # Only a position that exists already can have these changes.
        self.server.kill()
        self.new.run("INSERT INTO customers VALUES (3, 'Cy', 'CARD-3')", "shop")
        # A MySQL copy lacks the excluded column, which must stay hidden once it is added.
        self.new.run("ALTER TABLE salaries ADD COLUMN IF NOT EXISTS pay text", "shop")
        self.new.run("INSERT INTO salaries VALUES (2, 'SALARY-2')", "shop")
        self.serve()
        self.assert_equal_copies()

        resumed = self.highwater("stream", "tail", "shop-app", f"--begin={position}", "--count=1", "--output=json")
        self.assertIn('"Cy"', resumed)
        wait_until("the webhook has the customer", lambda: '"Cy"' in self.sent())
        self.assertNotIn("CARD", resumed + self.sent())
        self.assertEqual(self.trail("SALARY-"), [])


class BetweenMySql(BetweenPostgres):
    history = f"""{SCHEMA}; FLUSH BINARY LOGS; FLUSH BINARY LOGS;
        CREATE TABLE visits (id int PRIMARY KEY, page text); INSERT INTO visits VALUES (1, 'home')"""

    def start_servers(self) -> None:
        servers = [Database(), Database()]
        for server in servers:
            self.addCleanup(server.stop)
            server.start()
            server.run(f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO app")
        self.old, self.new = servers
        self.scheme = "mysql"
