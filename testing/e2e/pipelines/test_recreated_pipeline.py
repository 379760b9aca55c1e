"""A new pipeline with the name of a deleted one replaces that one's tables and topics only with consent."""

# suite: full

import re

from testing.e2e.kafka_sink.bus import BusTest

ORDERS = "CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (2, 'other')"
SALARIES = "CREATE TABLE salaries (id int PRIMARY KEY, amount text); INSERT INTO salaries VALUES (2, 'other')"
STATE_TOPIC = "bus.highwater-state.shop-bus"


class RecreatedPipeline(BusTest):
    def setUp(self):
        super().setUp()
        self.sql(ORDERS, "other")

    def copy(self, database, destinations, code=0):
        self.write(destinations, url=self.url(database))
        return self.apply("--yes", code=code)

    def lake(self, settings=None):
        settings = {"iceberg.commit.interval.ms": "200"} | (settings or {})
        return {"lake": {"url": f"iceberg:{self.folder}/lake", "settings": settings}}

    def bus_with(self, settings=None):
        return {"bus": self.destination(settings)}

    def copy_and_delete(self, destinations):
        """Also removes the destination and adds it again, which needs no consent while the trail is the same."""
        database = {"copy": self.login("copy")}
        self.copy("shop", destinations | database)
        self.verify()
        self.copy("shop", database)
        self.copy("shop", destinations | database)
        self.verify()
        self.highwater("pipeline", "delete", "shop", "--yes")

    def test_a_lake(self):
        self.serve()
        self.copy_and_delete(self.lake())

        other_ledger = self.lake({"iceberg.state.namespace": "elsewhere"})
        self.assertIn("an earlier connector shop-lake wrote it", self.copy("other", other_ledger, code=3))
        refusal = self.copy("other", self.lake(), code=3)
        [consent] = re.findall(r"iceberg\.replaced\.cluster\W+(\w+)", refusal)
        with_consent = self.lake({"iceberg.replaced.cluster": consent})
        self.copy("other", with_consent)
        self.verify()

        self.highwater("pipeline", "delete", "shop", "--yes")
        self.assertIn("an earlier connector", self.copy("shop", with_consent, code=3))

    def test_topics(self):
        self.start_bus()
        self.copy_and_delete(self.bus_with())

        self.assertIn(f"delete the state topic {STATE_TOPIC}", self.copy("other", self.bus_with(), code=3))
        self.bus.run(["topic", "delete", STATE_TOPIC, "--yes"]).check_returncode()
        self.assertIn("kafka.adopted.topics", self.copy("other", self.bus_with(), code=3))
        self.has("orders", "1|old order")
        self.copy("other", self.bus_with({"kafka.adopted.topics": "bus.orders"}))
        self.has("orders", "2|other")

        self.sql(SALARIES, "other")
        self.reports("table public.salaries is stopped by KAFKA_SINK_TOPIC_REJECTED")
        self.has("salaries", "1|SALARY-1")
        self.copy("other", self.bus_with({"kafka.adopted.topics": "bus.orders,bus.salaries"}))
        self.has("salaries", "2|other")
