"""Takes over from a connector whose offset does not list the transactions in its journal."""

# suite: part=oracle-takeover

from testing.e2e.oracle.tests.pipeline import PipelineTest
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
        self.rest("PATCH", "/offsets", {"offsets": [{"partition": entry["partition"], "offset": offset}]})
        self.rest("PATCH", "/config", {"cdc.txjournal.topic": "new-journal"})
        self.rest("PUT", "/resume")
        self.catch_up()

        rows = [headers for headers, value in self.records("cdc")[delivered:] if value["op"] in ("c", "u", "d")]
        changes = [(headers["cdc.xid"], int(headers["cdc.event_index"])) for headers in rows]
        self.assertEqual(changes, changes_of([commit for commit in history if commit["scn"] >= largest["scn"]]))
        self.assertNotIn("takeover_pending", self.offset())
