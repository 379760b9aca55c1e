"""What the libraries make of messages."""


from decimal import Decimal

from testing.e2e.libraries.driver import in_each
from testing.e2e.libraries.scripted import Scripted, change, chunks, commit, heartbeat, part

GAP = {"op_type": "GAP", "code": "records_purged", "what": "some"}


class Records:
    def reading(self, *messages, **told):
        return self.probe(Scripted(self, list(messages)).url, **told)

    def test_numbers_are_exact_and_every_state_of_a_column_is_its_own(self):
        exact, large = Decimal("0.12345678901234567890123456789012345"), 2**70 + 1
        record = change(
            "1", before={"f": 0, "e": "old"}, after={"a": exact, "b": large, "c": None, "h": None, "i": "be"},
            unchanged=["e"], unavailable=["f"], withheld=["g"], masked=["h"], _truncated={"after": {"i": 9}},
        )  # fmt: skip
        table = {"op_type": "OBJECT_METADATA", "qual_table": "t", "columns": dict.fromkeys("abcdefghi")}
        batch = self.reading([table, record]).take()
        self.assertEqual(list(batch["after"].values()), [
            ["value", exact], ["value", large], "null", "absent", "unchanged", "unavailable", "withheld",
            ["masked", None], ["cut", "be", 9],
        ])  # fmt: skip
        self.assertEqual([batch["before"][it] for it in "ef"], [["value", "old"], "unavailable"])

    def test_contract_and_heartbeat_are_told_with_members_that_are_new(self):
        beat = heartbeat(pos="1", capture={"state": "RUNNING"})
        batch = self.reading([{"$schema": ""}, {"op_type": "STREAM_METADATA", "contract": "ab"}], [beat]).take()
        self.assertEqual((batch["contract"], batch["heartbeat"], batch["caught_up"]), ("ab", beat, True))

    def test_chunks_are_joined_over_messages_and_out_of_cloud_events(self):
        record = change("1", specversion="a column", data='"ü' * 20)
        events = [{"specversion": "1.0", "data": chunk} for chunk in chunks(record, 7)]
        self.assertEqual(self.reading(events[:2], [*events[2:], record]).take()["changes"], [record, record])

    def test_what_is_not_understood_is_not_passed_over(self):
        first, _, third, *_ = chunks(change("1"), 7)
        for message in ([first, third], [first, change("2")], [{"op_type": "INSERT", "at": "1"}], [1]):
            self.assertEqual(self.reading(message).error(), "unreadable")

    def test_a_batch_ends_only_where_no_transaction_is_open(self):
        a1, b1, a2, c1 = part("1", "a"), part("2", "b"), part("3", "a"), part("4", "c")
        probe = self.reading([a1], [b1, commit("b")], [heartbeat(), a2], [commit("a"), c1], whole_transactions=True)
        batch = probe.take()
        self.assertEqual((batch["changes"], batch["pos"], probe.error()), ([a1, b1, a2], "3", "script_over"))

    def test_what_is_missing_is_an_error_or_told(self):
        for code, message in (
            ("records_purged", [GAP, change("1")]),
            ("records_purged", [part("1", "a", unfinished=True), GAP, change("2")]),
            ("transaction_incomplete", [part("1", "a", headless=True), commit("a")]),
            ("transaction_incomplete", [part("1", "a", unfinished=True), heartbeat(pos="2")]),
        ):
            self.assertEqual(self.reading(message, whole_transactions=True).error(), code)
            probe = self.reading(message[:1], message[1:], whole_transactions=True, accept_gaps=True)
            self.assertEqual(probe.take()["gaps"], [code])
            probe.kill()

    def test_a_skipped_row_is_an_error_or_comes_with_its_whole_transaction(self):
        def skipped(pos, indicator):
            return GAP | {"code": "SKIPPED", "pos": pos, "csn": "a", "transInd": indicator}

        first, last = part("1", "a"), part("3", "a")
        for messages, changes, pos in (
            ([[first, skipped("2", "M")], [last, commit("a")]], [first, last], "3"),
            ([[first], [skipped("2", "E")]], [first], "2"),
            ([[skipped("1", "W")]], [], "1"),
        ):
            self.assertEqual(self.reading(*messages, whole_transactions=True).error(), "SKIPPED")
            probe = self.reading(*messages, whole_transactions=True, accept_gaps=True)
            batch = probe.take()
            self.assertEqual((batch["changes"], batch["gaps"], batch["pos"]), (changes, ["SKIPPED"], pos))
            probe.kill()

    def test_records_of_snapshots_need_no_transaction(self):
        kinds = "DDL", "SNAPSHOT_BEGIN", "SNAPSHOT_END", "TRUNCATE"
        marks = [change(kind, op_type=kind, csn="s") for kind in kinds]
        tombstone = {"op_type": "DELETE", "pos": "d", "csn": "s", "before": {"id": 1}}
        rest = [change("r", csn="s", snapshot=True), *marks, tombstone]
        batch = self.reading([marks[1], part("1", "a"), commit("a"), *rest], whole_transactions=True).take()
        self.assertEqual((batch["changes"], batch["pos"]), ([marks[1], part("1", "a"), *rest], "d"))

    def test_a_change_says_whether_it_resets_its_table_or_replaces_a_row(self):
        def table(name, key):
            return {"op_type": "OBJECT_METADATA", "qual_table": name, "columns": {"id": {"key": key}}}

        marks = [change(kind, op_type=kind) for kind in ("SNAPSHOT_BEGIN", "TRUNCATE", "SNAPSHOT_END", "DDL")]
        rows = [change(name, qual_table=name, snapshot=True) for name in ("keyed", "undescribed", "keyless")]
        batch = self.reading([table("keyed", True), table("keyless", False), *marks, *rows, change("1")]).take()
        self.assertEqual(batch["resets"], [True, True] + [False] * 6)
        self.assertEqual(batch["upserts"], [False] * 4 + [True, True, False, False])

    def test_ddl_has_its_structured_form(self):
        column = {"id": "2", "name": "b", "source_type": "text", "nullable": True, "key": False, "later": 1}
        details = {"id": "2", "from": "a", "to": "b"}
        actions = [{"action": "column_renamed", **details}, {"action": "of_a_later_server"}]
        form = {"table": "t", "table_id": None, "version": 2, "columns": [column], "actions": actions}
        batch = self.reading([change("1", op_type="DDL", schema_change=form), change("2", op_type="DDL")]).take()
        parsed = ["t", None, [["2", "b", "text", True, False]], [["column_renamed", details], ["of_a_later_server", {}]]]
        self.assertEqual(batch["schema_changes"], [parsed, None])

    def test_what_is_held_is_bounded(self):
        large = change("1", note="x" * 2000)
        for messages in ([[large]], [[it] for it in chunks(large, 100)], [[part("1", "a")]] * 30):
            self.assertEqual(self.reading(*messages, whole_transactions=True, max_bytes=1000).error(), "too_large")

    def test_what_was_handed_out_does_not_count_as_held(self):
        messages = [[commit(str(n)), part(str(n + 1), str(n + 1))] for n in range(30)]
        probe = self.reading([part("0", "0")], *messages, whole_transactions=True, max_bytes=1000)
        self.assertEqual([probe.take()["count"] for _ in messages], list(range(1, 31)))


Rust, Python, TypeScript, Asyncio = in_each(Records)
