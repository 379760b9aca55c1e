"""Erasure over the life of a pipeline."""

# suite: part=iceberg/changes-long full

import json

from testing.e2e.iceberg.lake_test import LakeTest
from testing.support.waiting import wait_until

AGE = "iceberg.erasure.max.age.ms"


class Erasure(LakeTest):
    def setUp(self):
        super().setUp()
        self.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE TABLE u (id int PRIMARY KEY)")

    def test_the_files_of_a_dropped_table_expire_after_a_restart(self):
        self.replicate()
        self.sql("DROP TABLE t")
        self.replicate()
        self.assertEqual(self.column("t", "id"), [])
        self.replicate("--sink-set=iceberg.snapshot.max.age.ms=0")
        wait_until("the files are gone", lambda: not list(self.table("t").rglob("*.parquet")))

    def test_an_age_that_is_removed_from_the_file_returns_to_seven_days(self):
        def apply(settings):
            source = {"url": self.source.url()}
            sink = {"url": self.lake.url(), "settings": settings}
            file = self.server.folder / "pipeline.json"
            file.write_text(json.dumps({"name": self.name, "source": source, "destinations": {"sink": sink}}))
            self.cli(["pipeline", "apply", str(file)])
            return self.server.rest("GET", f"/connectors/{self.sink}/config").get(AGE)

        self.assertEqual([apply({AGE: "1000"}), apply({}), apply({AGE: "-1"})], ["1000", "604800000", "-1"])
