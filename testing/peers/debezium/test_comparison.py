"""The comparison fails for each kind of difference, and normalisation hides only what must differ."""

# suite: part=debezium-comparator static test

import copy
import unittest

from testing.peers.debezium.comparison import Listed, Report
from testing.peers.debezium.normalise import normalise

RECORD = {
    "topic": "shop.public.t",
    "partition": 0,
    "key": {"id": 1},
    "value": {
        "schema": {"fields": [{"field": "id", "type": "int32"}, {"field": "note", "type": "string"}]},
        "payload": {
            "after": {"id": 1, "note": None, "ts_ms": 5, "tags": [1, 2]},
            "source": {"version": "3.6.3.Final", "lsn": 100, "txId": 7, "ts_ms": 1700000000000},
            "op": "c",
        },
    },
    "headers": [["a", "1"], ["b", "2"]],
}
PAYLOAD = ("value", "payload")
NOTE = Listed("shop", "*.t", "value.payload.after.note", "null", '"x"|"y"', "a reason")


def changed(path, value):
    record = node = copy.deepcopy(RECORD)
    for step in path[:-1]:
        node = node[step]
    node[path[-1]] = value
    return record


def compare(ours, theirs=(RECORD,), listed=()):
    report = Report(listed)
    report.compare("shop", *(normalise("shop", [copy.deepcopy(each) for each in side], "9") for side in (theirs, ours)))
    report.fail_unused_entries()
    return report


class ComparisonTest(unittest.TestCase):
    def test_equal_records_pass(self):
        self.assertEqual(compare([RECORD]).summary(), {"cells": 1, "passed": 1, "listed_differences": 0, "failed": 0})

    def test_each_difference_fails(self):
        fields = RECORD["value"]["schema"]["fields"]
        for path, value in [
            (("topic",), "shop.public.other"),
            (("partition",), 1),
            (("key", "id"), True),
            (("key", "id"), 1.0),
            (("key", "extra"), None),
            (("value",), None),
            (("value", "schema", "fields"), fields[::-1]),
            (("value", "schema", "fields", 0, "type"), "int64"),
            ((*PAYLOAD, "after", "ts_ms"), 6),
            ((*PAYLOAD, "after", "tags"), [2, 1]),
            ((*PAYLOAD, "after", "tags"), [1, 2, None]),
            ((*PAYLOAD, "source", "txId"), 8),
            ((*PAYLOAD, "source", "lsn"), None),
            ((*PAYLOAD, "source", "lsn"), "100"),
            ((*PAYLOAD, "source", "ts_ms"), 1700000000),
            (("headers",), [["a", "1"]]),
            (("headers",), [["b", "2"], ["a", "1"]]),
            (("headers",), [["a", "1"], ["b", "2"], ["b", "2"]]),
        ]:
            with self.subTest(path=path, value=value):
                self.assertTrue(compare([changed(path, value)]).failed)

    def test_missing_repeated_and_reordered_records_fail(self):
        other = changed(("key", "id"), 2)
        for ours, theirs in [([], [RECORD]), ([RECORD] * 2, [RECORD]), ([other, RECORD], [RECORD, other]), ([], [])]:
            self.assertEqual(compare(ours, theirs).failed, 1)

    def test_what_must_differ_passes(self):
        source = {"version": "0.1.0", "lsn": 4242, "txId": 7, "ts_ms": 1700000000999}
        ours = changed((*PAYLOAD, "source"), source)
        ours["headers"].append(["hw.position", "x"])
        self.assertEqual(compare([ours, changed(("topic",), "shop.schema")]).summary()["failed"], 0)

    def test_an_entry_accepts_only_its_values(self):
        path = (*PAYLOAD, "after", "note")
        accepted = compare([changed(path, "y")], listed=[NOTE])
        self.assertEqual(accepted.summary(), {"cells": 1, "passed": 0, "listed_differences": 1, "failed": 0})
        rejected = compare([changed(path, "z")], listed=[NOTE])
        self.assertIn('  #1 value.payload.after.note: debezium null, highwater "z"', rejected.lines)

    def test_an_entry_that_does_not_occur_fails(self):
        self.assertEqual(compare([RECORD], listed=[NOTE]).failed, 1)
