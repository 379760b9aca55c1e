"""Follows the remedies of the Iceberg sink's errors."""

# suite: part=remedies/iceberg-sink full

import shutil

from testing.e2e.destinations import destination_test


class Remedies(destination_test.IcebergDestination):
    def test_values_that_do_not_fit(self):
        self.trail.connector = "sqlserver"
        self.trail.describe("t", "*id int, at datetime2(7)")
        self.create()
        self.trail.insert("t", id=1, at="2024-01-02 03:04:05.1234567")
        self.follow("ICEBERG_RECORD", "six fractional digits")
        self.shows("t", "1 2024-01-02 03:04:05.123456")
        self.trail.insert("t", id=2, at="0000-00-00 00:00:00")
        self.follow("ICEBERG_RECORD", "store NULL")
        self.shows("t", "1 2024-01-02 03:04:05.123456", "2 None")

    def test_a_key_that_does_not_fit(self):
        self.trail.describe("t", "*day date")
        self.create({"iceberg.unfit.values": "null"})
        rows = [{"day": "2024-01-02"}, {"day": "infinity"}]
        self.trail.snapshot("t", *rows)
        self.follow("ICEBERG_RECORD", "as text")
        self.warns("public.t may have wrong or missing values")
        self.trail.snapshot("t", *rows)
        self.shows("t", "2024-01-02", "infinity")
        self.has_no_warning()

    def test_an_unreadable_record(self):
        self.start()
        self.produce(self.topic, "not JSON")
        self.recover("ICEBERG_RECORD")
        self.warns("public.bag lacks changes")

    def test_a_taken_table_is_avoided(self):
        self.start()
        self.restart({"write.mode": "history"})
        self.namespace = "*_public"
        self.recover("ICEBERG_TABLE_TAKEN", "other namespaces")

    def test_a_taken_table_is_dropped(self):
        self.start()
        self.restart({"write.mode": "history"})
        self.recover("ICEBERG_TABLE_TAKEN", "drop that table", lambda: shutil.rmtree(self.lake / "public/bag"))

    def test_transforms(self):
        kind = "org.apache.kafka.connect.transforms.ReplaceField$Value"
        self.create(
            {"transforms": "hide", "transforms.hide.type": kind, "transforms.hide.exclude": "after"}
            | {
                "value.converter": "org.apache.kafka.connect.json.JsonConverter",
                "value.converter.schemas.enable": "false",
            }
        )
        self.insert("secret")
        self.recover("ICEBERG_NOT_A_TRAIL", "remove the sink's transforms", self.create)

    def test_another_trail(self):
        self.start()
        self.trail.topic = f"{self.topic}2"
        for topic in (self.trail.topic, f"{self.trail.topic}.schema"):
            self.highwater("topic", "create", topic)
        self.trail.describe("bag", "note text")
        self.restart({"topics": self.trail.topic})
        self.recover("ICEBERG_NOT_A_TRAIL", "change to this one")

    def test_a_position_beyond_the_log(self):
        self.start()
        self.stop()
        self.move_offset(100)
        self.recover("ICEBERG_POSITION_LOST")
