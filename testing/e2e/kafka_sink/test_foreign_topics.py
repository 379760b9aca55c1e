"""A destination writes no compacted topic that has another producer's records, and none of Highwater's own."""

# suite: full
# suite: only=later_table_waits system

from testing.e2e.kafka_sink.bus import BusTest, read_topic
from testing.support.waiting import wait_until

NOTES = "CREATE TABLE notes (id int PRIMARY KEY, note text);"
HELD = "is stopped by KAFKA_SINK_TOPIC_REJECTED while the others continue"


class ForeignTopics(BusTest):
    def create_foreign_topic(self, table):
        self.bus.run(f"highwater topic create bus.{table} cleanup.policy=compact").check_returncode()
        self.produce(table, 1, "theirs")

    def others_continue(self):
        self.sql("UPDATE salaries SET amount = amount || '+'")
        self.mirrors("salaries")

    def test_a_later_table_waits_until_its_topic_is_adopted(self):
        self.start_bus()
        self.create_foreign_topic("notes")
        self.deliver()
        self.sql(f"{NOTES} INSERT INTO notes VALUES (1, 'ours'), (2, 'ours')")
        self.highwater("pipeline", "verify", "shop", "--recheck=0s", code=1)
        self.reports(f"table public.notes {HELD}")
        self.sql("DELETE FROM notes WHERE id = 1")
        self.others_continue()
        self.has("notes", "1|theirs")

        self.deliver({"kafka.adopted.topics": "bus.notes"})
        self.has("notes", "2|ours")

    def test_a_renamed_table_waits_for_another_name(self):
        self.start_bus()
        self.create_foreign_topic("notes")
        self.deliver()
        self.mirrors("orders")
        self.sql("ALTER TABLE orders RENAME TO notes")
        self.reports(f"table public.notes {HELD}")
        self.sql("TRUNCATE notes; INSERT INTO notes VALUES (1, 'ours')")
        self.restart()
        self.others_continue()

        self.deliver(rename={"notes": "our_notes"})
        self.has("our_notes", "1|ours")
        self.sql("DROP TABLE notes")
        self.others_continue()
        self.assertEqual(len(self.records("notes")), 1)

    def test_events_need_the_same_consent(self):
        self.start_bus()
        self.create_foreign_topic("orders")
        self.assertIn("kafka.adopted.topics", self.deliver(mode="events", code=3))
        self.deliver({"kafka.adopted.topics": "bus.orders"}, mode="events")
        self.sql("UPDATE orders SET note = 'ours'")
        self.has("orders", "1|ours")

    def test_an_empty_topic_belongs_to_the_destination_that_writes_first(self):
        self.start_bus()
        self.sql(NOTES)
        self.sql(NOTES, "other")
        self.deliver()
        self.mirrors("orders")
        second = self.folder / "second.yaml"
        second.write_text(self.file.read_text().replace('"shop"', '"second"').replace('/shop"', '/other"'))
        self.highwater("pipeline", "apply", second, "--yes")
        self.highwater("pipeline", "verify", "second", "--recheck=0s")

        self.sql("INSERT INTO notes VALUES (1, 'first')", "other")
        self.has("notes", "1|first")
        self.sql("INSERT INTO notes VALUES (1, 'second')")
        self.reports("delete its state topic bus.highwater-state.second-bus")
        self.others_continue()
        self.has("notes", "1|first")

    def test_a_table_whose_topic_is_another_tables_stops_alone(self):
        self.start_bus()
        self.deliver()
        self.mirrors("salaries")
        self.sql("""CREATE SCHEMA old; CREATE TABLE old.salaries (id int PRIMARY KEY, amount text);
            INSERT INTO old.salaries VALUES (1, 'other')""")
        self.reports(f"table old.salaries {HELD}")
        self.others_continue()

        self.deliver(exclude_tables=["old.salaries"])
        self.others_continue()
        wait_until("no table is stopped", lambda: HELD not in self.status(), details=self.status)

    def test_the_servers_own_topics_are_never_written(self):
        self.start_bus()
        self.bootstrap = self.broker = self.server.kafka
        self.allow(f"kafka://{self.bootstrap}")
        self.assertIn("Highwater's own", self.deliver({"kafka.state.topic": "highwater.streams"}, code=3))
        self.assertIn("Highwater's own", self.deliver(topics="highwater.{table}", rename={"orders": "status"}, code=3))

        self.deliver(topics="{table}", mode="events")
        self.sql("CREATE TABLE shop (id int PRIMARY KEY); INSERT INTO shop VALUES (1)")
        published = "SELECT 1 FROM pg_publication_tables WHERE tablename = 'shop'"
        wait_until("the table is published", lambda: self.sql(published))
        self.highwater("snapshot", "shop", "public.shop")
        self.sql("INSERT INTO shop VALUES (2); UPDATE orders SET note = 'later'")
        self.reports("topic shop has Highwater's own trail or state")
        wait_until("the others continue", lambda: read_topic(self.broker, "orders"))
        self.assertNotIn("hw.sink", str(read_topic(self.broker, "shop")))
