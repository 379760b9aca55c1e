"""Follows the remedies of the Iceberg sink's errors."""

# suite: part=remedies/iceberg-sink full

import json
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

    def test_a_damaged_file(self):
        file = self.stopped_metadata()
        content = file.read_text()
        file.write_text(content[:-20])
        self.resume()
        self.recover("ICEBERG_TABLE_INVALID", "restore the file", lambda: file.write_text(content))

    def test_a_rollback(self):
        file = self.stopped_metadata()
        content = file.read_text()
        metadata = json.loads(content)
        oldest = metadata["snapshots"][0]["snapshot-id"]
        metadata["current-snapshot-id"] = metadata["refs"]["main"]["snapshot-id"] = oldest
        file.write_text(json.dumps(metadata))
        self.resume()
        newest = json.loads(content)["current-snapshot-id"]
        self.assertNotEqual(oldest, newest)
        self.recover("ICEBERG_ROLLED_BACK", f"make snapshot {newest} current", lambda: file.write_text(content))

    def test_a_folder_that_is_not_allowed(self):
        self.lake.mkdir()
        outside = self.folder / "outside"
        outside.mkdir()
        (self.lake / "public").symlink_to(outside)
        self.create()
        self.insert("first")
        self.recover("ICEBERG_REJECTED", "correct the", (self.lake / "public").unlink)
        self.assertEqual(list(outside.iterdir()), [])

    def stopped_metadata(self):
        self.start()
        self.insert("third")
        self.expect("third")
        self.stop()
        folder = self.lake / "public/bag/metadata"
        return folder / f"v{(folder / 'version-hint.text').read_text()}.metadata.json"
