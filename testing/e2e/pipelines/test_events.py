"""A warning means that somebody should act. Everything else is an event, or needs --verbose."""

# suite: only=FromPostgres.test_twenty_migrations full
# suite: full

import json

from testing.e2e.pipelines.shop import PASSWORD, SCHEMA, ShopTest
from testing.support.barrier import await_barrier
from testing.support.mysql import Database
from testing.support.waiting import wait_until

COMMON_MIGRATIONS = [
    "ALTER TABLE orders ADD COLUMN total int",
    "ALTER TABLE orders ADD COLUMN state varchar(10) NOT NULL DEFAULT 'new'",
    "CREATE INDEX by_state ON orders (state)",
    "ALTER TABLE orders RENAME COLUMN note TO remark",
    "ALTER TABLE orders ALTER COLUMN state SET DEFAULT 'open'",
    "CREATE TABLE items (id int PRIMARY KEY, order_id int)",
    "ALTER TABLE items ADD CONSTRAINT of_order FOREIGN KEY (order_id) REFERENCES orders (id) ON DELETE CASCADE",
    "ALTER TABLE items RENAME TO positions",
    "ALTER TABLE customers DROP COLUMN card",
    "ALTER TABLE orders ADD CONSTRAINT positive CHECK (total > 0)",
    "ALTER TABLE customers ADD COLUMN email varchar(50) UNIQUE",
    "TRUNCATE salaries",
    "DROP TABLE salaries",
    "ALTER TABLE orders ADD COLUMN created timestamp DEFAULT current_timestamp",
    "CREATE VIEW open_orders AS SELECT id FROM orders",
]


class FromPostgres(ShopTest):
    for_event_readers: tuple[str, ...] = ()
    migrations = (
        "ALTER TABLE orders ALTER COLUMN total TYPE bigint",
        "ALTER TABLE orders ALTER COLUMN state TYPE varchar(40)",
        "ALTER TABLE orders ADD COLUMN token uuid DEFAULT gen_random_uuid()",
        "ALTER TABLE positions DROP CONSTRAINT items_pkey, ADD PRIMARY KEY (id, order_id)",
        "VACUUM FULL orders",
    )

    def create(self):
        self.source = self.url("shop")
        self.change = self.sql

    def begin(self, **others):
        self.create()
        self.serve()
        self.write({"replica": self.login("copy"), **others}, url=self.source)
        printed = self.apply()
        self.assert_equal()
        return printed

    def assert_equal(self):
        self.assertIn("replica: equal", self.highwater("pipeline", "verify"))

    def warnings(self):
        connectors = self.server.rest("GET", "/highwater/v1/overview")["connectors"]
        return [warning for connector in connectors for warning in connector["warnings"]]

    def assert_no_warning(self, *except_codes):
        def is_clear():
            return tuple(warning.split(":")[0] for warning in self.warnings()) == except_codes

        wait_until("no other warning is left", is_clear, every=0.2, details=self.warnings)

    def events(self):
        return self.server.rest("GET", "/highwater/v1/pipelines/shop/status").get("events", [])

    def migrate(self, pause=lambda: None):
        for row, statement in enumerate([*COMMON_MIGRATIONS, *self.migrations], 2):
            self.change(f"{statement}; INSERT INTO orders (id) VALUES ({row})")
            pause()

    def others(self):
        lake = {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": "1000"}}
        return {"lake": lake, "hook": {"url": self.receiver.origin, "mode": "events"}}

    def test_twenty_migrations_leave_no_warning(self):
        printed = self.begin()
        self.migrate()
        self.assert_equal()
        self.assert_no_warning()
        self.assertLessEqual(len(printed.splitlines()), 10, printed)

        wait_until("an event names the table", lambda: "orders" in str(self.events()))
        before = self.events()
        self.server.stop()
        self.serve()
        self.assertEqual(self.events()[-len(before) :], before)

        self.highwater("pipeline", "delete", "shop", "--yes")
        self.write({"app": {"stream": {}}}, url=self.source)
        self.apply()
        self.assertEqual(self.events(), [])

    def test_single_migrations_leave_no_warning_at_any_destination(self):
        self.begin(**self.others())
        self.migrate(lambda: await_barrier(self.server, "shop"))
        self.assert_equal()
        self.assert_no_warning(*self.for_event_readers)

    def test_renames_during_an_outage_lose_no_event(self):
        self.begin(**self.others())
        self.server.stop()
        self.change("""INSERT INTO orders VALUES (2, 'a'); ALTER TABLE orders RENAME TO sales;
            INSERT INTO sales VALUES (3, 'b'); ALTER TABLE sales RENAME COLUMN note TO remark;
            INSERT INTO sales VALUES (4, 'c'); ALTER TABLE sales RENAME TO deals; INSERT INTO deals VALUES (5, 'd')""")
        self.serve()
        self.assert_equal()

        def inserted():
            return sorted(it["value"]["after"]["id"] for it in self.receiver.accepted() if it["value"]["op"] == "c")

        wait_until("the webhook has every insert", lambda: inserted() == [2, 3, 4, 5], every=0.2, details=self.sent)
        self.assert_no_warning()
        self.assertNotIn("CHANGES_REPLACED", self.highwater("topic", "read", "shop"))


class FromMySql(FromPostgres):
    # The webhook does not get the rows that the new foreign key deletes.
    for_event_readers = ("MYSQL_CASCADE_NOT_LOGGED",)
    migrations = (
        "ALTER TABLE orders MODIFY total bigint",
        "ALTER TABLE orders MODIFY state varchar(40) NOT NULL DEFAULT 'open'",
        "ALTER TABLE orders ADD COLUMN token char(36) DEFAULT 'none' AFTER id",
        "ALTER TABLE positions DROP PRIMARY KEY, ADD PRIMARY KEY (id, order_id)",
        "OPTIMIZE TABLE orders",
    )

    def create(self):
        database = Database()
        self.addCleanup(database.stop)
        database.start()
        database.run(f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO app")
        self.source = f"mysql://app@127.0.0.1:{database.port}/shop"
        self.change = lambda statements: database.run(statements, "shop")
        self.change(SCHEMA)


class Output(ShopTest):
    def test_lists_need_verbose(self):
        for number in range(12):
            self.sql(f"CREATE TABLE t{number} (id int PRIMARY KEY); CREATE VIEW v{number} AS TABLE t{number}")
        self.serve()
        streams = {f"app{number}": {"stream": {}} for number in range(9)}

        self.write({"replica": self.login("copy"), **streams})
        printed = self.apply()
        self.assertLessEqual(len(printed.splitlines()), 10, printed)
        self.assertRegex(printed, r"(?s)Read 15 tables.*Add 10 destinations.*view \(12\)")

        self.highwater("pipeline", "delete", "shop", "--yes")
        self.write({"replica": self.login("other"), **streams})
        self.assertRegex(self.apply("--verbose"), r"(?s)public.t11.*app8.*public.v11")

    def test_replicate_is_brief_and_verify_says_that_it_waits(self):
        self.sql("".join(f"CREATE VIEW v{number} AS TABLE orders;" for number in range(12)))
        self.serve()
        urls = [self.url(name).replace("app@", f"app:{PASSWORD}@") for name in ("shop", "copy")]
        printed = self.highwater("replicate", *urls, "--detach")
        self.assertLessEqual(len([it for it in printed.splitlines() if not it.startswith("warning")]), 10, printed)
        self.assertNotIn("waiting to check again", self.highwater("pipeline", "verify"))

        self.sql("UPDATE orders SET note = 'damaged'", "copy")
        for command in ["verify", *urls], ["pipeline", "verify"]:
            self.assertEqual(self.highwater(*command, "--recheck", "4s", code=1).count("waiting to check again"), 1)


class Webhooks(ShopTest):
    def attempts(self):
        return json.loads(self.highwater("webhook", "attempts", "shop-hook", "--output", "json"))["attempts"]

    def test_only_a_new_webhook_retries_a_404(self):
        self.serve()
        self.write({"hook": {"url": self.receiver.origin, "mode": "events"}})
        self.apply()
        self.assertNotIn("not.found", self.export_has_empty_plan())

        self.receiver.respond = lambda _: 404 if self.sent().count("deployed") < 3 else 200
        self.sql("INSERT INTO orders VALUES (2, 'deployed')")
        wait_until("the row is delivered", lambda: "deployed" in str(self.receiver.accepted()))
        self.assertRegex(self.highwater("webhook", "attempts", "shop-hook"), r"404 +\d+ +public.orders +id=2")
        self.assertRegex(self.highwater("webhook", "attempts", "shop-hook"), r"TABLE +KEY +RESPONSE\n")

        # Release 0.4.0 stored no such setting.
        self.highwater("connector", "patch", "shop-hook", "--unset", "http.retry.not.found.ms")
        self.assertIn("No changes", self.apply())
        self.receiver.respond = lambda _: 404
        self.sql("INSERT INTO orders VALUES (3, 'gone')")
        wait_until("the task stops", lambda: "HTTP_SINK_REFUSED" in self.server.run(["status"]).stdout)

    def test_attempts_show_no_masked_key(self):
        self.sql("CREATE TABLE cards (shop int, number text, PRIMARY KEY (shop, number))")
        self.serve()
        masks = json.dumps([{"table": "public.cards", "column": "number"}])
        self.write({"hook": {"url": self.receiver.origin, "mode": "events", "settings": {"http.masks": masks}}})
        self.apply()

        self.sql("INSERT INTO cards VALUES (7, 'CARD-1'); UPDATE cards SET number = 'CARD-2'; DELETE FROM cards")
        wait_until("all are sent", lambda: len(self.attempts()) == 3, every=0.2, details=self.attempts)
        row = {"table": "public.cards", "key": 'shop=7, number="****"'}
        expected = [[row | {"operation": operation}] for operation in ("insert", "update", "delete")]
        self.assertCountEqual([attempt["rows"] for attempt in self.attempts()], expected)
