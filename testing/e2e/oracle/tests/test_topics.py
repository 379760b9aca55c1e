"""The topics of tables, as a template names them."""

# suite: part=oracle-topics full

from testing.e2e.oracle.tests.pipeline import PipelineTest


class Topics(PipelineTest):
    def test_a_template_that_merges_tables_on_a_compacted_topic_warns(self):
        self.cli("topic", "create", "cdc.SHOP")
        self.cli("topic", "set", "cdc.SHOP", "cleanup.policy=compact")
        template = {"topic.routing": "table", "cdc.topic.template": "${prefix}.${schema}"}
        tables = {"cdc.tables.include": r"PDB1\.SHOP\.(ORDERS|ITEMS)"}
        self.create(self.simulate(actions=100, actions_per_second=3_000) | template | tables)
        self.work()
        self.until("it warns", lambda: "topic cdc.SHOP is compacted" in str(self.task()))
