"""Takes over from a connector whose offset does not list the transactions in its journal."""

# suite: part=oracle-takeover full

from testing.e2e.oracle.tests.pipeline import PipelineTest, RestError
from testing.e2e.oracle.tests.test_offsets_and_recovery import changes_of


class Takeover(PipelineTest):
    def test_open_transactions_arrive_whole_although_the_connector_has_run_before(self) -> None:
        config = self.simulate(actions=1_500, actions_per_second=1_000)
        self.create(config | {"cdc.txjournal.threshold.events": "1"})
        history = self.work()
        self.catch_up()
        self.assertEqual(self.cli("connector", "stop", self.name).returncode, 0)
        [entry] = self.rest("GET", "/offsets")["offsets"]
        self.rest("DELETE", "/offsets")
        delivered = len(self.records("cdc"))

        # The offset lies just before the commit of the largest transaction, so all its changes precede it.
        largest = max(history, key=lambda commit: len(commit["changes"]))
        identity = {name: entry["offset"][name] for name in ("v", "dbid", "resetlogs_scn", "schema_epoch")}
        offset = identity | {"resume_scn": largest["scn"], "journal_generation": 7}
        with self.assertRaisesRegex(RestError, "did you mean resume_scn"):
            self.rest("PATCH", "/offsets", {"offsets": [entry | {"offset": offset | {"resume_snc": 1}}]})
        self.rest("PATCH", "/offsets", {"offsets": [entry | {"offset": offset | {"lineage": "theirs"}}]})
        self.rest("PATCH", "/config", {"cdc.txjournal.topic": "new-journal"})
        self.rest("PUT", "/resume")
        self.catch_up()

        rows = [headers for headers, value in self.records("cdc")[delivered:] if value["op"] in ("c", "u", "d")]
        changes = [(headers["cdc.xid"], int(headers["cdc.event_index"])) for headers in rows]
        self.assertEqual(changes, changes_of([commit for commit in history if commit["scn"] >= largest["scn"]]))
        self.assertNotIn("takeover_pending", self.offset())
        self.assertEqual(self.offset()["lineage"], "theirs")
        self.assertIn("kept but have no effect: lineage", self.facts()["warnings"])

    def test_osos_class_runs_with_its_formats_a_converter_and_a_transform(self) -> None:
        config = self.simulate(actions=200, actions_per_second=3_000) | {
            "connector.class": "sh.oso.connect.oracle.OracleCdcSourceConnector",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "transforms": "unwrap",
            "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
        }
        self.create(config)
        self.work()
        self.catch_up()
        schema = self.values("cdc.PDB1.SHOP.ORDERS")[0]["schema"]
        self.assertEqual(schema["name"], "cdc.PDB1.SHOP.ORDERS.Value")
        names = {field.get("name") for field in schema["fields"]}
        self.assertLessEqual({"org.apache.kafka.connect.data.Decimal", "io.debezium.time.Timestamp"}, names)
