"""Tests that each kind of fault raises its own counter of the comparator, and no other."""

# suite: part=replicate-comparator static test

import contextlib
import copy
import io
import unittest

from testing.demos.replicate.replicate_compare import FAULTS, LEAST, compare, is_good

HISTORY = [
    ["accounts", "1", "-", "1,10", "t1"],
    ["accounts", "1", "+", "1,7", "t1"],
    ["clicks", "a", "+", "a", "t1"],
    ["clicks", "a", "+", "a", "t2"],
    ["scratch", "5", "+", "5", "t2"],
]
SIDE = {"first": {"accounts": ["1,10"]}, "last": {"accounts": ["1,7"], "clicks": ["a", "a"]}, "history": HISTORY}


class Comparator(unittest.TestCase):
    def setUp(self):
        self.target = copy.deepcopy(SIDE)
        self.history = self.target["history"]
        self.record = {"source": SIDE, "target": self.target, "kills": [], "reappended": 0}

    def assert_faults(self, tables_equal=True, **wanted):
        with contextlib.redirect_stdout(io.StringIO()):
            counts = compare(self.record)
        self.assertEqual({name: counts[name] for name in FAULTS if counts[name]}, wanted)
        self.assertEqual(counts["tables_equal"], tables_equal)
        self.assertEqual(is_good(counts | LEAST), tables_equal and not wanted)
        self.assertFalse(is_good(counts), "a run without kills proves nothing")

    def test_keys_may_interleave_and_transactions_may_share_a_commit(self):
        self.target["history"] = [[*entry[:4], "batch"] for entry in HISTORY[2:] + HISTORY[:2]]
        self.assert_faults()

    def test_an_update_that_is_applied_again_without_effect(self):
        self.history += [["accounts", "1", sign, "1,7", "t3"] for sign in "-+"]
        self.assert_faults(duplicates=2)

    def test_one_of_two_identical_inserts_is_lost(self):
        del self.history[3]
        self.assert_faults(missing=1)

    def test_changes_of_one_key_are_swapped(self):
        self.history[:2] = self.history[1::-1]
        self.assert_faults(out_of_order=1)

    def test_a_transaction_is_committed_in_two_parts(self):
        self.history[2][4] = "other"
        self.assert_faults(partial_transactions=1)

    def test_the_reader_saw_half_a_transaction(self):
        self.record["violations"] = ["total 3"]
        self.assert_faults(partial_transactions=1)

    def test_one_of_two_identical_rows_is_absent(self):
        self.target["last"]["clicks"].pop()
        self.assert_faults(tables_equal=False)

    def test_the_snapshot_was_wrong(self):
        self.target["first"]["accounts"].append("2,0")
        self.assert_faults(tables_equal=False)

    def test_a_truncate_without_triggers_must_be_applied(self):
        self.record["truncated"] = {"scratch": []}
        self.assert_faults(missing=1)
        self.history.append(["scratch", "5", "-", "5", "t3"])
        self.assert_faults()
