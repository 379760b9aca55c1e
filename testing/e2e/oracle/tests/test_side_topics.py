"""The journal and the dead letters, which the connector writes without the worker's transforms."""

# suite: part=oracle-side-topics full

from testing.e2e.oracle.tests.pipeline import PipelineTest


class SideTopics(PipelineTest):
    def test_a_masking_transform_turns_the_journal_off(self):
        config = self.simulate(actions=400, actions_per_second=200) | {"cdc.txjournal.threshold.events": "1"}
        config |= {"transforms": "hide", "transforms.hide.exclude": "NOTE"}
        self.create(config | {"transforms.hide.type": "org.apache.kafka.connect.transforms.ReplaceField$Value"})
        self.work()
        self.catch_up()
        self.assertEqual(len(self.values("cdc.cdc.txjournal")), 0)

    def test_a_dead_letter_is_counted_and_its_table_is_stale(self):
        config = self.simulate(actions=300, actions_per_second=3_000, quirks=["Unsupported"])
        self.create(config | {"cdc.on.decode.error": "dlq"})
        self.work()
        self.catch_up()
        letters = self.values("cdc.cdc.dlq")
        self.assertEqual(self.facts().get("skipped_rows"), str(len(letters)))
        self.assertIn("EXOTIC", str(self.task()["highwater"].get("stale_tables")))
