"""Checks each statement of OSO's page "Offsets and recovery", whose offsets and procedures Highwater supports."""

# suite: part=oracle-recovery system
# suite: part=oracle-recovery only=.SignalTopic. full

import json
import subprocess
from pathlib import Path

from testing.e2e.oracle.tests.pipeline import PipelineTest, RestError

ADDRESS = {"resume_rs_id", "resume_ssn"}
LAST_COMMIT = {f"last_commit_{part}" for part in ("scn", "xid", "thread", "rs_id", "ssn")}
START_FLOOR = {"start_floor_scn", "start_open_scn", "start_open_xids"}
ORDERS, ITEMS = "PDB1.SHOP.ORDERS", "PDB1.SHOP.ITEMS"


def without(offset, fields):
    return {name: value for name, value in offset.items() if name not in fields}


def changes_of(history):
    """Returns the transaction id and the index of each change."""
    return [(it["xid"].partition(":")[2], index) for it in history for index in range(len(it["changes"]))]


class OffsetsAndRecovery(PipelineTest):
    def test_the_page_from_top_to_bottom(self):
        config = self.simulate(actions=1_500, actions_per_second=400, quirks=["LateStrands"])
        once = {"exactly.once.support": "required", "transaction.boundary": "connector"}
        journal = {"cdc.txjournal.threshold.events": "1", "cdc.transaction.orphan.check.interval.ms": "3600000"}
        first = self.create(config | once | journal | {"cdc.snapshot.chunk.rows": "1"})
        self.fields_of_a_first_start(first)
        self.history = self.restart_rebuilds_from_the_journal()
        self.fields_after_commits(first)
        self.mine_again(first)
        self.skip_forward(first)
        self.signals_and_pending_snapshots()
        self.refusals()
        self.a_first_start_lists_open_transactions()

    def changes(self):
        rows = [headers for headers, value in self.records("cdc") if value["op"] in ("c", "u", "d")]
        return [(headers["cdc.xid"], int(headers["cdc.event_index"])) for headers in rows]

    def edit(self, change, query=""):
        """Follows the page's procedure with curl, and returns the response to the PATCH."""
        url = f"http://{self.server.http}/connectors/{self.name}"
        curl = ["curl", "-s", "--noproxy", "*"]
        subprocess.check_call([*curl, "-X", "PUT", f"{url}/stop"])
        self.until("it is stopped", lambda: self.rest("GET", "/status")["connector"]["state"] == "STOPPED")
        [entry] = json.loads(subprocess.check_output([*curl, f"{url}/offsets"]))["offsets"]
        self.assertEqual(entry["partition"], {"server": "cdc"})
        body = Path(self.folder, "offset.json")
        offsets = [{"partition": entry["partition"], "offset": change(entry["offset"])}]
        body.write_text(json.dumps({"offsets": offsets}))
        patch = ["-X", "PATCH", "-H", "Content-Type: application/json", "--data", f"@{body}"]
        return json.loads(subprocess.check_output([*curl, *patch, f"{url}/offsets{query}"]))

    def move(self, change):
        self.assertNotIn("error_code", self.edit(change))
        self.resume()

    def resume(self):
        starts = len(self.events("startup"))
        self.rest("PUT", "/resume")
        self.until("it has started", lambda: len(self.events("startup")) > starts)
        self.catch_up()

    def fields_of_a_first_start(self, first):
        self.assertEqual((first["v"], first["schema_epoch"], first["event_index"]), (1, 0, 0))
        self.assertLessEqual({"resume_scn", "dbid", "resetlogs_scn"}, first.keys())
        self.assertFalse((LAST_COMMIT | {"snapshot", "signal_offset", "snapshot_pending"}) & first.keys())

    def restart_rebuilds_from_the_journal(self):
        """Kills the server while a transaction's first change is only in the journal."""

        def relies_on_the_journal():
            stored = self.offset()
            entries = stored.get("journaled_xids", "").split(",")
            return any(int(entry.split("/")[2]) < stored["resume_scn"] for entry in entries if entry) and stored

        self.database.begin()
        stored = self.until("the position is past a journaled change", relies_on_the_journal)
        self.server.kill()
        self.server.start()
        history = self.work()
        self.catch_up()
        self.assertGreater(self.offset()["journal_generation"], stored["journal_generation"])
        # The result is exactly the unacknowledged suffix, and late redo of private strands is not missed.
        self.assertEqual(self.changes(), changes_of(history))
        return history

    def fields_after_commits(self, first):
        stored, last = self.offset(), [it for it in self.history if it["changes"]][-1]
        self.assertLessEqual(ADDRESS | LAST_COMMIT, stored.keys())
        self.assertFalse(START_FLOOR & stored.keys())
        self.assertEqual(
            [stored[name] for name in ("last_commit_scn", "last_commit_xid", "last_commit_thread", "event_index")],
            [last["scn"], last["xid"], last["thread"], len(last["changes"])],
        )
        self.assertEqual((stored["dbid"], stored["resetlogs_scn"]), (first["dbid"], first["resetlogs_scn"]))

    def mine_again(self, first):
        before, back = self.changes(), {"resume_scn": first["resume_scn"]}
        self.move(lambda offset: without(offset, ADDRESS) | back)
        self.assertEqual(self.changes(), before)
        self.move(lambda offset: without(offset, ADDRESS | LAST_COMMIT) | back | {"event_index": 0})
        self.assertEqual(self.changes(), before * 2)

    def skip_forward(self, first):
        before, target = self.changes(), self.history[len(self.history) // 2]["scn"] + 1
        back = {"resume_scn": first["resume_scn"], "event_index": 0}
        self.assertNotIn("error_code", self.edit(lambda offset: without(offset, ADDRESS | LAST_COMMIT) | back))

        def forward(offset):
            return without(offset, ADDRESS) | {"resume_scn": target}

        self.assertEqual(self.edit(forward, "?allowSkip=false")["error_code"], 400)
        refused = self.cli("offsets", "set", self.name, "--scn", str(target), "--reason", "a test")
        self.assertIn("--allow-skip", refused.stderr)
        self.move(forward)
        delivered = self.changes()[len(before) :]
        whole = changes_of(it for it in self.history if it["start_scn"] >= target)
        self.assertEqual([change for change in delivered if change in whole], whole)
        self.assertFalse(set(delivered) & set(changes_of(it for it in self.history if it["scn"] < target)))
        self.assertEqual([gap["to_scn"] for gap in self.events("gap")], [str(target)])
        gaps = {value["source"]["table"]: value["code"] for value in self.values("cdc") if value["op"] == "gap"}
        self.assertEqual((gaps["ORDERS"], gaps["ITEMS"]), ("OFFSET_SKIPPED",) * 2)
        self.assertIn("skips the changes from SCN", Path(self.server.log).read_text())

    def signals_and_pending_snapshots(self):
        def snapshot(table):
            return {"id": table, "type": "snapshot", "data": {"tables": [table]}}

        # All three are read in one look, so the second table has to wait for the paused first.
        self.rest("PUT", "/stop")
        for signal in (snapshot(ORDERS), {"id": "pause", "type": "snapshot-pause"}, snapshot(ITEMS)):
            self.produce("cdc.cdc.signals", signal)
        self.rest("PUT", "/resume")
        stored = self.until("the signals are handled", lambda: (it := self.offset()).get("signal_offset") == 2 and it)
        self.assertEqual((stored["snapshot_pending"], json.loads(stored["snapshot"])["complete"]), (ITEMS, False))
        self.server.kill()
        self.server.start()
        self.produce("cdc.cdc.signals", {"id": "resume", "type": "snapshot-resume"})
        self.until("both are read", lambda: len(self.events("snapshot-complete")) == 2)
        self.assertEqual([it["id"] for it in self.events("signal-ack")], [ORDERS, "pause", ITEMS, "resume"])
        self.assertEqual({it["source"]["table"] for it in self.values("cdc") if it["op"] == "r"}, {"ORDERS", "ITEMS"})
        self.assertNotIn("snapshot_pending", self.offset())

    def refusals(self):
        self.move(lambda offset: offset | {"released_xids": "3:1.1.1"})
        self.assertEqual(self.offset()["released_xids"], "3:1.1.1")
        for change, reason in [
            (lambda offset: offset | {"v": 2}, "format version 2"),
            (lambda offset: offset | {"dbid": 1}, "tie the offset to its database"),
            (lambda offset: without(offset, {"released_xids"}), "removed from released_xids"),
            (lambda offset: without(offset, ADDRESS) | {"resume_scn": 1}, "no longer available"),
        ]:
            self.assertIn(reason, self.edit(change)["message"])
        self.rest("PUT", "/resume")
        with self.assertRaisesRegex(RestError, "must be in the STOPPED state"):
            self.rest("PATCH", "/offsets", {"offsets": [{"partition": {"server": "cdc"}, "offset": self.offset()}]})

    def a_first_start_lists_open_transactions(self):
        self.rest("PUT", "/stop")
        self.rest("DELETE", "/offsets")
        self.rest("PUT", "/resume")
        self.assertLessEqual(START_FLOOR, self.until("an offset is stored", self.offset).keys())


class SignalTopic(PipelineTest):
    def test_no_signal_is_missed_when_the_topic_changes(self):
        config = self.simulate(actions=10)
        self.create(config)
        sent = []

        def send(topic, count):
            for _ in range(count):
                sent.append(str(len(sent)))
                self.produce(topic, {"id": sent[-1], "type": "log-state"})

        def expect_answers():
            self.until("all are answered", lambda: len(self.events("signal-ack")) >= len(sent))
            self.assertEqual([it["id"] for it in self.events("signal-ack")], sent)

        send("cdc.cdc.signals", 2)
        expect_answers()
        # Each new topic is longer than the one before, so its length does not give it away.
        self.assertEqual(self.cli("topic", "create", "other").returncode, 0)
        send("other", 3)
        self.rest("PUT", "/config", config | {"cdc.signals.topic": "other"})
        expect_answers()
        self.rest("PUT", "/stop")
        self.assertEqual(self.cli("topic", "delete", "other", "--yes").returncode, 0)
        self.assertEqual(self.cli("topic", "create", "other").returncode, 0)
        send("other", 4)
        self.rest("PUT", "/resume")
        expect_answers()
