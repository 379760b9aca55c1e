"""Debezium's settings in a Kafka destination, as the page of Kafka destinations advises them."""

# suite: full

import json
import time

from testing.e2e.kafka_sink.bus import BusTest, read_topic
from testing.peers.debezium.jdbc.jdbc_worker import start_registry
from testing.support.waiting import wait_until

NOT_COMPACTED = {"kafka.topic.config.cleanup.policy": "delete", "kafka.topic.partitions": 1}
NO_TOMBSTONES = {"tombstones.on.delete": "false"}
WHOLE_ROWS = "ALTER TABLE orders REPLICA IDENTITY FULL"
LONG_TEXT = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 500) n)"


def values(records):
    return [json.loads(record["payload"] or "null") for record in records]


def operations(records):
    """Returns a letter for each record, and `-` for a tombstone."""
    return "".join(value["op"] if value else "-" for value in values(records))


class DebeziumSettings(BusTest):
    def gets(self, topic, count):
        """Returns a topic's records once it has at least `count`."""

        def read():
            records = read_topic(self.broker, topic)
            return records if len(records) >= count else None

        return wait_until(f"{topic} has {count} records", read, 60, 0.2, self.status)

    def test_a_compacted_copy_rejects_what_would_lose_rows(self):
        self.start_bus()
        self.sql(WHOLE_ROWS)
        for settings in (
            NO_TOMBSTONES,
            {"skipped.operations": "u"},
            {"message.key.columns": "public.orders:note"},
            {"kafka.route.regex": "bus.*", "kafka.route.replacement": "bus.all"},
        ):
            refusal = self.deliver(settings, code=3)
            self.assertIn(next(iter(settings)), refusal)
            self.assertIn("cleanup.policy=delete", refusal)

        self.assertIn("no equivalent", self.deliver({"value.converter": "ByteArrayConverter"}, code=3))
        self.write({"bus": self.destination()}, settings={"message.key.columns": "public.orders:note"})
        self.assertIn("move it to the settings of the Kafka destination", self.apply(code=3))
        self.assertEqual(self.traces(), [])

    def test_the_plan_names_the_equivalent_of_a_misplaced_setting(self):
        self.start_bus()
        unwrap = {"transforms": "u", "transforms.u.type": "io.debezium.transforms.ExtractNewRecordState"}
        for in_source, in_destination, equivalent in (
            (unwrap, {}, "format: row"),
            ({}, unwrap, "format: row"),
            ({"value.converter": "JsonConverter"}, {}, "move it to the settings of the Kafka destination"),
            ({}, {"topic.creation.default.partitions": 3}, "kafka.topic.partitions"),
        ):
            self.write({"bus": self.destination(in_destination)}, settings=in_source)
            self.assertIn(equivalent, self.apply(code=3))

    def test_tombstones_skipped_operations_and_key_columns(self):
        self.start_bus()
        settings = NOT_COMPACTED | NO_TOMBSTONES | {"skipped.operations": "u"}
        typo = settings | {"message.key.columns": "public.orders:notes"}
        self.assertIn("matches no column", self.deliver(typo, code=3))
        settings["message.key.columns"] = "public.orders:note"
        self.assertIn("REPLICA IDENTITY FULL", self.deliver(settings, code=3))

        self.sql(WHOLE_ROWS)
        self.deliver(settings)
        self.gets("bus.orders", 1)
        self.sql("UPDATE orders SET id = 2; UPDATE orders SET note = 'new'; DELETE FROM orders; TRUNCATE orders")

        records = self.gets("bus.orders", 5)
        self.assertEqual(operations(records), "rdcdt")
        self.assertEqual([it["key"] for it in records], [*['{"note":"old order"}'] * 2, *['{"note":"new"}'] * 2, None])
        self.export_has_empty_plan()

    def test_key_columns_of_a_published_root_need_the_old_rows_of_its_partitions(self):
        self.start_bus()
        self.sql("""CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id);
            CREATE TABLE visits_1 PARTITION OF visits DEFAULT; INSERT INTO visits VALUES (1, 'home')""")
        bus = self.destination(NOT_COMPACTED | NO_TOMBSTONES | {"message.key.columns": "public.visits:page"})
        self.write({"bus": bus}, tables=["visits"], settings={"publish.via.partition.root": "true"})

        refusal = " ".join(self.apply("--yes", code=3).split())
        for table in ("visits", "visits_1"):
            self.assertIn(f"public.{table} REPLICA IDENTITY FULL", refusal)

        self.apply("--yes", "--set-replica-identity")
        self.gets("bus.visits", 1)
        self.sql("DELETE FROM visits")
        self.assertEqual([it["key"] for it in self.gets("bus.visits", 2)], ['{"page":"home"}'] * 2)

    def test_the_format_row_needs_the_old_rows_of_a_published_root(self):
        self.start_bus()
        self.sql("""CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id);
            CREATE TABLE visits_1 PARTITION OF visits DEFAULT; ALTER TABLE visits_1 REPLICA IDENTITY FULL""")
        bus = self.destination(format="row")
        self.write({"bus": bus}, tables=["visits"], settings={"publish.via.partition.root": "true"})
        self.assertIn("public.visits REPLICA IDENTITY FULL", " ".join(self.apply("--yes", code=3).split()))

        self.sql("ALTER TABLE visits REPLICA IDENTITY FULL")
        self.apply("--yes")

    def test_converters_choose_the_formats_of_keys_and_values(self):
        registry = start_registry()
        self.addCleanup(registry.stop)
        self.start_bus(registry.url)
        avro_values = {
            "value.converter": "io.confluent.connect.avro.AvroConverter",
            "value.converter.schema.registry.url": registry.url,
        }
        others = {
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        }
        destinations = {"bus": self.destination(avro_values), "text": self.destination(others, topics="text.{table}")}
        self.write(destinations, tables=["orders"])
        self.apply()

        [avro] = self.gets("bus.orders", 1)
        self.assertEqual((avro["key"], avro["payload"][0]), ('{"id":1}', "\0"))
        [text] = self.gets("text.orders", 1)
        self.assertEqual((text["key"], list(json.loads(text["payload"]))), ("Struct{id=1}", ["schema", "payload"]))
        self.assertNotIn("no effect", self.status())
        self.verify()
        self.export_has_empty_plan()

    def test_an_ignored_setting_of_the_source_stays_ignored(self):
        self.start_bus()
        self.write({"bus": self.destination(NOT_COMPACTED)}, settings=NO_TOMBSTONES)
        self.apply()
        self.gets("bus.orders", 1)

        # Release 0.5.0 did not pass the setting on.
        self.highwater("connector", "patch", "shop-bus", "--unset", "tombstones.on.delete")
        self.reports("tombstones.on.delete has no effect")
        self.apply("--yes")
        self.sql("DELETE FROM orders")
        self.assertEqual(operations(self.gets("bus.orders", 3)), "rd-")

        self.write({"bus": self.destination(NOT_COMPACTED | NO_TOMBSTONES)}, settings=NO_TOMBSTONES)
        self.apply("--yes")
        wait_until("the warning ends", lambda: "no effect" not in self.status())
        self.sql("INSERT INTO orders VALUES (2, 'a'); DELETE FROM orders; INSERT INTO orders VALUES (3, 'b')")
        self.assertEqual(operations(self.gets("bus.orders", 6)), "rd-cdc")

    def test_the_warning_follows_an_edit_of_the_source(self):
        self.start_bus()
        self.deliver(NOT_COMPACTED)
        self.highwater("connector", "patch", "shop", "tombstones.on.delete=false")
        self.reports("tombstones.on.delete has no effect")
        self.highwater("connector", "patch", "shop", "--unset", "tombstones.on.delete")
        wait_until("the warning ends", lambda: "no effect" not in self.status())

    def test_a_second_read_warns_that_vanished_rows_get_no_record(self):
        self.start_bus()
        self.deliver(NOT_COMPACTED | NO_TOMBSTONES, tables=["orders"])
        self.sql("INSERT INTO orders VALUES (2, 'new')")
        self.gets("bus.orders", 2)
        self.assertNotIn("vanished", self.status())

        self.highwater("snapshot", "shop", "public.orders")
        self.reports("gets no record for a row that has vanished")
        self.restart()
        self.reports("gets no record for a row that has vanished")

    def test_heartbeats_end_while_the_source_is_down(self):
        self.start_bus()
        self.deliver(NOT_COMPACTED | {"heartbeat.interval.ms": 100})
        topic = "__debezium-heartbeat.bus"
        self.gets(topic, 1)

        def is_silent():
            count = len(read_topic(self.broker, topic))
            time.sleep(2)
            return len(read_topic(self.broker, topic)) == count

        self.sql("ALTER ROLE app NOLOGIN")
        self.addCleanup(self.sql, "ALTER ROLE app LOGIN")
        self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
        wait_until("the heartbeats end", is_silent, 60)

        count = len(read_topic(self.broker, topic))
        self.sql("ALTER ROLE app LOGIN")
        self.highwater("connector", "restart", "shop")
        self.gets(topic, count + 1)

    def test_a_plain_row_marks_its_delete(self):
        self.start_bus()
        self.sql(WHOLE_ROWS)
        keys = {"format": "row", "tables": ["orders"]}
        self.assertIn("handling.mode=rewrite", self.deliver(NOT_COMPACTED | NO_TOMBSTONES, code=3, **keys))
        self.deliver(NOT_COMPACTED | {"delete.tombstone.handling.mode": "rewrite"}, **keys)
        self.gets("bus.orders", 1)

        self.sql("DELETE FROM orders; INSERT INTO orders VALUES (2, 'new')")
        rows = [tuple(row.values()) for row in values(self.gets("bus.orders", 3))]
        self.assertEqual(rows, [(1, "old order", "false"), (1, "old order", "true"), (2, "new", "false")])

    def test_tables_with_equal_ids_share_a_topic(self):
        self.start_bus()
        route = {"kafka.route.regex": r"(.*)\.(orders|salaries)", "kafka.route.replacement": "$1.money"}
        destinations = {
            "bus": self.destination(NOT_COMPACTED | route),
            "one": self.destination(NOT_COMPACTED, topics="one.all"),
            "plain": self.destination(NOT_COMPACTED | {"kafka.route.key.field": ""}, topics="plain.all"),
        }
        self.write(destinations)
        self.apply()
        self.gets("bus.customers", 1)
        self.assertEqual(len({record["key"] for record in self.gets("one.all", 3)}), 3)
        self.assertEqual({record["key"] for record in self.gets("plain.all", 3)}, {'{"id":1}'})

        keys = [json.loads(record["key"]) for record in self.gets("bus.money", 2)]
        self.assertEqual({key["__dbz__physicalTableIdentifier"] for key in keys}, {"bus.orders", "bus.salaries"})

        # Neither a restart nor another table's truncate touches a table's records.
        self.restart()
        self.sql("TRUNCATE orders; DELETE FROM salaries")
        self.assertEqual(operations(self.gets("bus.money", 5)), "rrtd-")

    def test_heartbeats_transactions_and_the_placeholder(self):
        self.start_bus()
        self.sql(f"UPDATE customers SET name = {LONG_TEXT}")
        settings = NOT_COMPACTED | {
            "heartbeat.interval.ms": 200,
            "provide.transaction.metadata": True,
            "unavailable.value.placeholder": "unchanged",
        }
        same_name = settings | {"topic.heartbeat.name": "bus.transaction"}
        self.assertIn("collides with the transaction topic", self.deliver(same_name, code=3))
        self.deliver(settings, exclude_tables=["salaries"])
        self.assertEqual(self.gets("__debezium-heartbeat.bus", 2)[0]["key"], '{"serverName":"bus"}')
        # A table's first rows would contain the earlier changes.
        self.gets("bus.customers", 1)
        self.gets("bus.orders", 1)

        self.sql("BEGIN; UPDATE customers SET card = 'new'; UPDATE orders SET id = 2; DELETE FROM salaries; COMMIT")
        begin, end = values(self.gets("bus.transaction", 2))
        self.assertEqual((begin["status"], end["status"], end["id"]), ("BEGIN", "END", begin["id"]))
        counts = {table["data_collection"]: table["event_count"] for table in end["data_collections"]}
        self.assertEqual((end["event_count"], counts), (3, {"public.customers": 1, "public.orders": 2}))

        created = values(self.gets("bus.orders", 4))[-1]
        self.assertEqual(created["transaction"], {"id": begin["id"], "total_order": 3, "data_collection_order": 2})
        self.assertEqual(values(self.gets("bus.customers", 2))[-1]["after"]["name"], "unchanged")

    def test_the_modes_of_values_are_the_destinations_or_its_sources(self):
        self.start_bus()
        self.sql("CREATE TABLE waits (id int PRIMARY KEY, wait interval, fee numeric(4, 2))")
        self.sql("INSERT INTO waits VALUES (1, '2 days', 9.9)")
        destination = self.destination({"interval.handling.mode": "string"}, tables=["waits"])
        self.write({"bus": destination}, settings={"decimal.handling.mode": "string"})
        self.apply()

        row = values(self.gets("bus.waits", 1))[0]["after"]
        self.assertEqual(row, {"id": 1, "wait": "P0Y0M2DT0H0M0S", "fee": "9.90"})

    def test_the_advice_for_names_and_for_a_lagging_consumer(self):
        self.start_bus()
        self.sql('CREATE TABLE sizes (id int PRIMARY KEY, "größe" int); INSERT INTO sizes VALUES (1, 2)')
        settings = {"field.name.adjustment.mode": "avro_unicode", "kafka.topic.config.min.compaction.lag.ms": 60_000}
        self.deliver(settings, tables=["sizes"])

        self.assertEqual(values(self.gets("bus.sizes", 1))[0]["after"], {"id": 1, "gr_u00f6_u00dfe": 2})
        self.assertIn("60000", self.bus.run("highwater topic show bus.sizes").stdout)
