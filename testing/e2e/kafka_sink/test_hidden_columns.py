"""Columns that the source hides, in topics and in the metadata of a stream."""

# suite: full

import json

from testing.e2e.kafka_sink.bus import BusTest
from testing.e2e.pipelines.tail import events_until


class HiddenColumns(BusTest):
    def test_records_lack_the_columns_that_the_source_hides(self):
        self.start_bus()
        self.sql("ALTER TABLE customers ADD pin int NOT NULL DEFAULT 7, ADD age int DEFAULT 36, REPLICA IDENTITY FULL")
        masks = {"column.mask.with.3.chars": "public.customers.pin", "column.truncate.to.1.chars": ".*.age"}
        rows = self.destination(topics="bus.row_{table}", format="row")
        destinations = {"bus": self.destination(), "rows": rows, "app": {"stream": {}}}
        self.write(destinations, tables=["customers"], exclude_columns=["customers.card"], settings=masks)
        self.apply("--yes")
        self.has("customers", "1|Ada|36")

        self.sql("UPDATE customers SET name = 'Grace'")
        for topic in "customers", "row_customers":
            self.has(topic, "1|Grace|36")
            records = self.records(topic)
            self.assertNotRegex(json.dumps(records), r"\bcard\b|unavailable")
            # A header may still name the masked number, as a value that the record lacks.
            self.assertNotIn("pin", "".join(record["payload"] for record in records))
        self.assertIn("ignored  public.customers: card", self.verify())
        self.assertNotIn("REPLICA IDENTITY", self.highwater("pipeline", "show", "shop"))

        streamed = events_until(self.server, "shop-app", "Grace")
        self.assertIn("OBJECT_METADATA", streamed)
        self.assertNotIn("card", streamed)

    def test_a_masked_date_or_decimal_is_left_out(self):
        self.start_bus()
        self.sql(
            """ALTER TABLE customers ADD born date NOT NULL DEFAULT '1815-12-10', ADD pay numeric(6, 2) DEFAULT 47.11,
            REPLICA IDENTITY FULL"""
        )
        masks = {"column.mask.with.3.chars": "public.customers.(born|pay|card)"}
        self.write({"bus": self.destination()}, tables=["customers"], settings=masks)
        self.apply("--yes")
        self.has("customers", "1|Ada|***")

        self.sql("UPDATE customers SET name = 'Grace'")
        self.has("customers", "1|Grace|***")
        self.verify()
        self.sql("DELETE FROM customers")
        self.has("customers")

    def test_no_image_has_a_masked_json_field(self):
        self.start_bus()
        self.sql(
            r"""ALTER TABLE customers ADD profile json, ALTER profile SET STORAGE EXTERNAL;
            UPDATE customers SET name = 'SECRET', profile =
                format('{"phone": "SECRET", "ph\u006fne": "SECRET", "long": "%s"}', repeat('x', 5000))::json"""
        )
        masks = {"customers.name": {"template": "{hash}@example.com"}, "customers.profile": {"fields": {"phone": None}}}
        self.write({"bus": self.destination(mask=masks, mask_key="the key of this test")}, tables=["customers"])
        self.apply("--yes")
        self.verify()

        # The first update lacks the long value, and the second has it in its old row.
        self.sql("UPDATE customers SET card = 'CARD-2'")
        self.sql("ALTER TABLE customers REPLICA IDENTITY FULL")
        self.sql("UPDATE customers SET id = 2")
        self.verify()
        records = json.dumps(self.records("customers"))
        self.assertIn("@example.com", records)
        self.assertNotIn("SECRET", records)
