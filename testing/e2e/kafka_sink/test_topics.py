"""Delivers PostgreSQL's and MariaDB's tables to a second Highwater's log."""

# suite: full
# suite: only=through_kills test

import json
import time

from testing.demos.replicate.engines import MySqlEngine
from testing.e2e.kafka_sink.bus import BusTest
from testing.peers.debezium.jdbc.jdbc_worker import start_registry
from testing.support.partitions import add_partitions
from testing.support.server import Server, build
from testing.support.waiting import wait_until

WHOLE_ROWS = "".join(f"ALTER TABLE {table} REPLICA IDENTITY FULL;" for table in ("customers", "orders", "salaries"))
LONG_TEXT = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 500) n)"
TYPES = r"""
    CREATE TABLE typed (a boolean, b numeric(10,2), c numeric, d date, e time(3), f timestamp, g timestamptz, h bytea,
        i jsonb, j real, k char(4), l interval, m int[], n money, PRIMARY KEY (d, b));
    ALTER TABLE typed REPLICA IDENTITY FULL;
    INSERT INTO typed VALUES (true, -0.50, 100, '1969-12-31', '10:00:00.5', '2024-02-29 12:00:00.000001',
        '2024-02-29 12:00+02', '\x00ff', '{"a": 1}', 0.1, 'ab', '1 day', '{1,2}', 12.30);
    INSERT INTO typed (d, b, f) VALUES ('0044-03-15 BC', 10, 'infinity')"""


class Topics(BusTest):
    def test_topics_equal_their_tables_through_kills(self):
        self.start_bus()
        self.deliver({"kafka.topic.partitions": 3}, exclude_columns=["customers.card"])
        self.has("customers", "1|Ada")
        self.mirrors("orders")
        self.mirrors("salaries")
        sources = [json.loads(self.records(table)[0]["payload"])["source"] for table in ("customers", "salaries")]
        self.assertEqual([source["snapshot"] for source in sources], ["first", "last"])
        self.assertIsNotNone(sources[0]["txId"])

        self.sql("INSERT INTO orders VALUES (2, 'new'); UPDATE orders SET id = 3 WHERE id = 1")
        self.restart()
        self.has("orders", "2|new", "3|old order")

        self.bus.kill()
        self.sql("BEGIN; INSERT INTO orders VALUES (4, 'x'); TRUNCATE orders; INSERT INTO orders VALUES (5, 'y'); END")
        self.bus.start()
        self.has("orders", "5|y")

        operations = {}
        for record in self.records("orders"):
            key = json.loads(record["key"])["id"]
            operations[key] = operations.get(key, "") + json.loads(record["payload"] or '{"op": "-"}')["op"]
        self.assertEqual(operations, {1: "rd-", 2: "c-", 3: "c-", 4: "c-", 5: "c"})
        self.verify()

    def test_a_late_destination_and_an_outage(self):
        self.start_bus()
        copy = {"copy": self.login("copy")}
        self.write(copy)
        self.apply()
        self.sql("UPDATE orders SET note = 'current'")
        self.expect("orders", "1|current")

        self.write(copy | {"bus": self.destination()})
        self.apply("--yes")
        self.mirrors("orders")
        self.assertIn("topics: 'bus.{table}'", self.export_has_empty_plan())

        self.bus.kill()
        self.sql("UPDATE orders SET note = 'during'")
        self.expect("orders", "1|during")
        self.reports("KAFKA_SINK_INTERRUPTED")
        self.bus.start()
        self.mirrors("orders")

        self.highwater("pipeline", "delete", "shop", "--yes")
        self.assertEqual(self.replayed("orders"), ["1|during"])

    def test_only_adopted_topics_lose_keys(self):
        self.start_bus()
        self.bus.run("highwater topic create bus.orders cleanup.policy=compact").check_returncode()
        self.produce("orders", 9, "earlier")
        self.assertIn("kafka.adopted.topics", self.deliver(code=3))
        self.sql("TRUNCATE orders; INSERT INTO orders VALUES (2, 'new')")

        self.deliver({"kafka.adopted.topics": "bus.orders"})
        self.has("orders", "2|new")

        self.highwater("connector", "stop", "shop-bus")
        wait_until("the sink has stopped", lambda: "RUNNING" not in self.status())
        self.bus.run("highwater topic delete bus.orders --yes").check_returncode()
        self.bus.run("highwater topic create bus.orders cleanup.policy=compact").check_returncode()
        self.produce("orders", 8, "later")
        self.highwater("connector", "resume", "shop-bus")
        self.reports("covered only the earlier topic")
        self.has("orders", "8|later")

        self.deliver()
        self.reports("add the topic to kafka.adopted.topics")
        self.deliver({"kafka.adopted.topics": "bus.orders"})
        self.has("orders", "2|new")

    def test_another_destinations_rows_stay_until_it_is_gone(self):
        self.start_bus()
        self.deliver()
        self.mirrors("orders")

        first = self.server
        (self.folder / "second").mkdir()
        self.server = Server(build(), self.folder / "second")
        self.addCleanup(self.server.stop)
        self.allow(f"kafka://{self.bootstrap}")
        self.sql("CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (7, 'a')", "other")
        source = {"url": self.url("other"), "settings": {"slot.name": "second"}}
        self.write({"bus": self.destination()}, **source)
        self.assertIn("another Highwater server", self.apply("--yes", code=3))

        settings = {"kafka.state.topic": "bus.second", "kafka.adopted.topics": "bus.orders"}
        self.write({"bus": self.destination(settings)}, **source)
        self.assertIn("delete its state topic bus.highwater-state.shop-bus", self.apply("--yes", code=3))
        self.has("orders", "1|old order")

        first.stop()
        self.bus.run("highwater topic delete bus.highwater-state.shop-bus --yes").check_returncode()
        self.apply("--yes")
        self.has("orders", "7|a")
        self.verify()

    def test_the_guard_keeps_another_programs_rows_until_a_repair(self):
        self.start_bus()
        self.deliver()
        self.mirrors("orders")
        self.produce("orders", 9, "foreign")
        self.sql("TRUNCATE orders; INSERT INTO orders VALUES (2, 'new')")
        self.has("orders", "2|new", "9|foreign")
        self.sql("ALTER TABLE orders ALTER note TYPE varchar(9) USING upper(note)")
        self.reports("keeps 1 row")
        self.has("orders", "2|NEW", "9|foreign")

        self.verify(code=1)
        self.highwater("pipeline", "repair", "shop", "--yes", "--recheck=1s")
        self.mirrors("orders")

    def test_migrations_and_a_deleted_topic(self):
        self.start_bus()
        self.deliver()
        self.mirrors("salaries")
        self.bus.run("highwater topic delete bus.salaries --yes").check_returncode()
        self.sql("ALTER TABLE orders RENAME id TO number; UPDATE orders SET note = 'renamed'")
        self.sql("ALTER TABLE customers RENAME TO clients; INSERT INTO clients VALUES (2, 'Bo', 'CARD-2')")
        for table in "salaries", "orders", "clients":
            self.mirrors(table)
        self.has("customers")
        self.verify()

    def test_added_partitions_stay_empty_until_the_topic_is_recreated(self):
        def used_partitions():
            return {record["partition"] for record in self.records("orders")}

        self.start_bus()
        self.deliver({"kafka.topic.partitions": 1})
        self.mirrors("orders")
        add_partitions(self.broker, "bus.orders", 3)
        self.restart()
        self.sql("INSERT INTO orders SELECT n, 'more' FROM generate_series(2, 30) n")
        self.mirrors("orders")
        self.reports("the added partitions of the compacted topic bus.orders stay empty")
        self.assertEqual(used_partitions(), {0})

        self.deliver({"kafka.topic.partitions": 3})
        self.bus.run("highwater topic delete bus.orders --yes").check_returncode()
        self.mirrors("orders")
        self.assertEqual(used_partitions(), {0, 1, 2})
        wait_until("the warning ends", lambda: "stay empty" not in self.status())

    def test_a_read_that_skips_a_row_is_not_repeated(self):
        self.start_bus()
        self.sql(f"INSERT INTO orders VALUES (2, {LONG_TEXT})")
        self.deliver({"kafka.topic.config.max.message.bytes": 2000, "errors.tolerance": "all"})
        self.reports("a change was skipped")
        self.bus.run("highwater topic delete bus.orders --yes").check_returncode()
        self.has("orders", "1|old order")
        self.reports("a change was skipped")
        self.assertEqual(len(self.records("orders")), 1)

    def test_the_flag_sets_the_identities_that_whole_rows_need(self):
        self.start_bus()
        full = "SELECT relname FROM pg_class WHERE relreplident = 'f' ORDER BY 1"
        self.write({"bus": self.destination(format="row", exclude_columns=["salaries.amount"])})

        # Under FULL, this column list would make the application's updates fail.
        self.sql("CREATE PUBLICATION theirs FOR TABLE orders (id)")
        self.assertNotIn("--set-replica-identity", self.apply("--set-replica-identity", code=3))
        self.assertEqual(self.sql(full), "")

        self.sql("DROP PUBLICATION theirs")
        self.assertIn("With --set-replica-identity", self.apply(code=3))
        self.apply("--set-replica-identity")
        self.assertEqual(self.sql(full).split(), ["customers", "orders"])
        self.has("orders", "1|old order")

    def test_a_late_destination_changes_the_defaults_of_a_copys_source(self):
        self.start_bus()
        copy = {"copy": self.login("copy")}
        for destinations, expected in (copy, ["auto", None]), (copy | {"bus": self.destination()}, ["key", "true"]):
            self.write(destinations)
            self.apply()
            source = self.server.rest("GET", "/connectors/shop/config")
            self.assertEqual([source.get("snapshot.read.order"), source.get("consumers.need.events")], expected)

    def test_shaped_rows_without_transactions(self):
        self.start_bus()
        self.assertIn("public.orders REPLICA IDENTITY FULL", self.deliver(format="row", code=3))
        self.sql(WHOLE_ROWS)
        self.deliver(
            {"kafka.delivery": "at_least_once"},
            format="row",
            where={"orders": "id < 5"},
            mask={"customers.card": "null"},
            rename={"orders": "public.sales", "orders.note": "remark"},
        )
        self.has("customers", "1|Ada|None")
        self.has("sales", "1|old order")
        self.sql("INSERT INTO orders VALUES (2, 'in'), (7, 'out'); UPDATE orders SET id = 8 WHERE id = 1")
        self.has("sales", "2|in")
        self.assertIn('{"id":2,"remark":"in"}', [record["payload"] for record in self.records("sales")])
        self.verify()

        self.sql(f"ALTER TABLE customers REPLICA IDENTITY DEFAULT; UPDATE customers SET name = {LONG_TEXT}")
        self.sql("UPDATE customers SET card = 'CARD-2'")
        self.reports("without its unchanged values")
        self.assertNotIn("CARD", str(self.records("customers")))

    def test_an_unchanged_long_value_has_the_placeholder(self):
        self.start_bus()
        self.sql(f"UPDATE customers SET name = {LONG_TEXT}")
        statement = "ALTER TABLE public.customers REPLICA IDENTITY FULL"
        self.assertIn(statement, self.deliver())
        self.mirrors("customers")
        self.sql("UPDATE customers SET card = 'new'")
        self.has("customers", "1|__debezium_unavailable_value|new")
        self.reports("without its unchanged values")
        self.assertRegex(self.status(), "REPLICA IDENTITY FULL, then .*: highwater snapshot shop public.customers")
        self.assertIn("log whole rows", self.verify(code=1))

        self.sql(statement)
        self.write({"bus": self.destination(), "late": self.destination(topics="bus.late.{table}")})
        self.apply("--yes")
        self.has("late.customers", *self.sql("SELECT * FROM customers").splitlines())

        self.highwater("snapshot", "shop", "public.customers")
        self.mirrors("customers")
        self.assertNotIn("log whole rows", self.verify() + self.status())

    def test_verify_reads_every_encoding(self):
        registry = start_registry()
        self.addCleanup(registry.stop)
        self.start_bus(registry.url)
        self.sql(TYPES)
        avro = {"kafka.schema.registry.url": registry.url}
        schemas = {"kafka.key.schemas.enable": True, "kafka.value.schemas.enable": True}
        forms = [("debezium", {}), ("debezium", schemas), ("debezium", avro), ("row", {}), ("row", avro)]
        destinations = {
            f"bus{at}": self.destination(settings, format=name, topics=f"bus.{at}-{{table}}")
            for at, (name, settings) in enumerate(forms)
        }
        self.write(destinations, tables=["typed"])
        self.apply()
        self.assertIn("public.typed.l", self.verify())
        self.assertIn('{"d":-1,"b":"zg=="}', [record["key"] for record in self.records("0-typed")])

        self.sql("UPDATE typed SET b = b + 1")
        self.verify()

    def test_avro_takes_any_name_and_a_new_required_column(self):
        registry = start_registry()
        self.addCleanup(registry.stop)
        self.start_bus(registry.url)
        self.sql('CREATE TABLE odd ("1st id" int PRIMARY KEY, "total$" int NOT NULL); INSERT INTO odd VALUES (1, 2)')
        avro = {"kafka.schema.registry.url": registry.url}
        forms = {name: self.destination(avro, format=name, topics=name + ".{table}") for name in ("debezium", "row")}
        self.write(forms, tables=["odd"])
        self.apply()
        self.verify()

        self.sql("ALTER TABLE odd ADD count int NOT NULL DEFAULT 5; INSERT INTO odd VALUES (3, 4)")
        self.verify()
        envelope = json.loads([schema for schema in registry.schemas if "Envelope" in schema][-1])
        fields = envelope["fields"][0]["type"][1]["fields"]
        # A backward-compatible schema has a default for each new field.
        defaults = {field["name"]: "default" in field for field in fields}
        self.assertEqual(defaults, {"_1st_id": False, "total_": False, "count": True})

    def test_a_backlog_of_many_tables_outlasts_the_transaction_timeout(self):
        registry = start_registry()
        self.addCleanup(registry.stop)
        self.start_bus(registry.url)
        tables = [f"t{number}" for number in range(80)]
        self.sql("".join(f"CREATE TABLE {table} (id int PRIMARY KEY);" for table in tables))
        self.deliver({"kafka.schema.registry.url": registry.url, "kafka.transaction.timeout.ms": 12_000})
        self.verify()

        # The first row of each table needs two new schemas.
        register = registry.register
        registry.register = lambda schema: time.sleep(0.15) or register(schema)
        self.sql("BEGIN;" + "".join(f"INSERT INTO {table} VALUES (1);" for table in tables) + "END")
        wait_until("the last row arrives", lambda: self.records(tables[-1]), 120, 1, self.status)

    def test_mariadb(self):
        source = MySqlEngine()
        self.addCleanup(source.stop)
        source.start()
        source.run("""
            CREATE TABLE parents (id int PRIMARY KEY, a decimal(5,2), b datetime(3), c time, d timestamp NULL,
                e blob, f enum('x', 'y'), g bit(1), h year, i bigint unsigned, j boolean);
            CREATE TABLE children (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES parents (id) ON DELETE CASCADE);
            INSERT INTO parents VALUES
                (1, 1.50, '1970-01-01 00:00:01.5', '-25:00', '2024-02-29 12:00', 'a', 'y', 1, 2024, 7, true);
            INSERT INTO children VALUES (1);""")
        self.start_bus()
        pipeline = {"name": "shop", "source": {"url": source.url()}, "destinations": {"bus": self.destination()}}
        self.file.write_text(json.dumps(pipeline))
        self.apply()
        self.has("parents", "1|AJY=|1500|-90000000000|2024-02-29T12:00:00Z|YQ==|y|True|2024|7|1")
        self.verify()

        source.run("DELETE FROM parents;")
        self.has("parents")
        self.reports("foreign key action")
        self.highwater("snapshot", "shop", source.run("SELECT concat(database(), '.children');"))
        self.has("children")

    def test_mistakes_change_nothing(self):
        self.start_bus()
        self.assertIn("{table}", self.deliver(topics="orders", code=3))
        self.assertIn("retention.mss", self.deliver({"kafka.topic.config.retention.mss": 1}, code=3))
        self.assertNotIn("hunter2", self.deliver(url=f"kafka://app:hunter2@{self.broker}", code=3))

        self.sql('CREATE TABLE "a@b" (id int PRIMARY KEY); CREATE TABLE "a.b" (id int PRIMARY KEY)')
        self.assertIn("collides", self.deliver(code=3))
        self.sql('DROP TABLE "a@b"')

        # The cluster announces itself as 127.0.0.1.
        alias = f"kafka://{self.broker.replace('127.0.0.1', 'localhost')}"
        self.assertIn(f"--allow-url {alias}", self.deliver(url=alias, code=3))
        self.allow(alias)
        self.assertIn(f"--allow-url kafka://{self.broker}", self.deliver(url=alias, code=3))

        self.assertEqual(self.traces(), [])
        self.assertNotIn("bus.", self.bus.run("highwater topic list").stdout)
