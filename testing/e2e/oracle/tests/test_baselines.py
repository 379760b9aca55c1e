"""A new sink gets the current rows of Oracle tables that had no snapshot."""

# suite: full

import json
from pathlib import Path

from testing.e2e.oracle.tests.pipeline import PipelineTest


class Baselines(PipelineTest):
    def sink(self, name, begin):
        path = Path(self.folder, "files", name)
        config = {"connector.class": "FileStreamSink", "topics": "cdc", "file": str(path), "begin": begin}
        converters = dict.fromkeys(["key.converter", "value.converter"], "StringConverter")
        self.server.rest("PUT", f"/connectors/{name}/config", config | converters)
        return lambda: [json.loads(line) for line in path.read_text().split("\n")[:-1]] if path.exists() else []

    def setUp(self):
        super().setUp()
        Path(self.folder, "files").mkdir()
        self.server.stop()
        self.server.configure(f'worker.allowed_paths = ["{self.folder}/files"]')
        self.server.start()

    def test_a_stale_table_is_read_once_for_new_sinks(self):
        config = self.simulate(actions=600, actions_per_second=1_000, first_rows=5, quirks=["Partitions"])
        self.create(config | {"cdc.snapshot.mode": "initial"})
        self.catch_up()
        self.work()
        self.catch_up()
        stale = self.until("a table is stale", lambda: self.task()["highwater"].get("stale_tables"))
        for name in "ab":
            self.until("a new sink starts", self.sink(name, "snapshot"))
        baseline = [value for headers, value in self.records("cdc") if "hw.baseline" in headers]
        self.assertEqual([value["source"]["table"] for value in baseline if value["op"] == "snapshot_end"], ["SALES"])
        self.assertEqual(self.task()["highwater"]["stale_tables"], stale)

    def test_only_new_sinks_get_the_baseline(self):
        self.create(self.simulate(actions=60, actions_per_second=1_000, first_rows=5))
        self.work()
        self.catch_up()
        changes = self.values("cdc")
        old, first, second = self.sink("old", "earliest"), self.sink("a", "snapshot"), self.sink("b", "snapshot")
        self.until("a new sink starts", first)
        baseline = [value for headers, value in self.records("cdc") if "hw.baseline" in headers]
        self.assertEqual({value["op"] for value in baseline}, {"snapshot_begin", "r", "snapshot_end"})
        tables = [value["source"]["table"] for value in baseline if value["op"] == "snapshot_end"]
        self.assertEqual(sorted(tables), sorted(set(tables)))
        self.until("the new sinks have the baseline", lambda: first() == second() == baseline)
        self.until("the old sink has only the changes", lambda: old() == changes)
