"""A skipped test is never counted as passed, and an interrupted full run continues where it stopped."""

import contextlib
import io
import os
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from testing.suite import run, runner, rust, skips
from testing.suite.runner import Part

PYTHON_TESTS = '''
import unittest
class A(unittest.TestCase):
    def test_runs(self): pass
    def test_old(self):
        """Has a description."""
        self.skipTest("no server")
class B(unittest.TestCase):
    @classmethod
    def setUpClass(cls): raise unittest.SkipTest("no browser")
    def test_page(self): pass
unittest.main()
'''
RUST_TESTS = "printf '\\nSKIPPED a::b: %s\\n' \"$0\" \"$0\"; echo 'test result: ok. 3 passed; 0 failed'"


def outcome(command, name="part", ci=""):
    with contextlib.redirect_stdout(io.StringIO()), mock.patch.dict(os.environ, CI=ci):
        return runner.run_part(Part(name, lambda result: result.test(command)))


def totals(result):
    return runner.summary([result]).splitlines()[-1]


class Skips(unittest.TestCase):
    def test_python_skips_are_listed_with_their_reasons(self):
        result = outcome([sys.executable, "-c", PYTHON_TESTS, "-v"])
        self.assertEqual(totals(result), "1 passed, 0 failed, 2 skipped")
        self.assertIn("part: __main__.A.test_old: no server\n  part: __main__.B: no browser", runner.summary([result]))

    def test_python_skips_are_counted_without_verbose_output(self):
        self.assertEqual(len(outcome([sys.executable, "-c", PYTHON_TESTS]).skips), 2)

    def test_a_rust_test_that_returns_early_is_not_passed(self):
        self.assertEqual(totals(outcome(["sh", "-c", RUST_TESTS, "no server"])), "2 passed, 0 failed, 1 skipped")

    def test_ignored_rust_tests_are_skips(self):
        script = "echo 'test a::b ... ignored'; echo 'test result: ok. 3 passed; 0 failed; 1 ignored'"
        self.assertEqual(totals(outcome(["sh", "-c", script])), "3 passed, 0 failed, 1 skipped")

    def test_a_script_that_leaves_its_work_out_is_not_passed(self):
        result = outcome(["echo", "Left out, because there is no server: all cases."])
        self.assertEqual(totals(result), "0 passed, 0 failed, 1 skipped")

    def test_ci_accepts_only_a_skip_that_another_part_runs(self):
        for name, reason, expected in (
            ("cargo/postgres", "needs PostgreSQL 15", "2 passed, 0 failed, 1 skipped"),
            ("cargo/postgres/13", "needs PostgreSQL 15", "2 passed, 0 failed, 1 skipped"),
            ("cargo/postgres/18", "needs PostgreSQL 15", "2 passed, 1 failed, 0 skipped"),
            ("cargo/postgres", "needs PostgreSQL 19", "2 passed, 1 failed, 0 skipped"),
            ("cargo/postgres", "PostgreSQL 18 is not installed", "2 passed, 1 failed, 0 skipped"),
            ("cargo/worker", "needs PostgreSQL 15", "2 passed, 1 failed, 0 skipped"),
        ):
            self.assertEqual(totals(outcome(["sh", "-c", RUST_TESTS, reason], name, ci="true")), expected, name)

    def test_skips_are_assigned_to_parts_that_exist(self):
        names = {part.name for part in rust.parts()}
        self.assertLessEqual(set(skips.ASSIGNED.values()), names)


class Resuming(unittest.TestCase):
    def setUp(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        self.ran, self.broken, self.incomplete = [], {"b"}, set()
        self.enterContext(mock.patch.object(run, "PROGRESS", Path(folder, "progress.json")))
        self.enterContext(mock.patch.object(run.parts, "TOOLS", [Part(name, self.work) for name in "abc"]))
        self.enterContext(mock.patch.object(run.python, "parts", lambda _: []))
        self.enterContext(mock.patch.object(rust, "parts", lambda _: []))
        self.enterContext(mock.patch.multiple(run.preparation, install=mock.DEFAULT, build=mock.DEFAULT))
        self.enterContext(mock.patch.object(run.history, "RECORD", Path(folder, "costs")))

    def work(self, result):
        self.ran.append((result.name, os.environ["HW_SEED"]))
        result.check(result.name not in self.broken, "broken")
        if result.name in self.incomplete:
            result.skip("one test", "no server")

    def full(self, **variables):
        self.ran.clear()
        environment = {"PATH": os.environ["PATH"], "JOBS": "1", **variables}
        with mock.patch.dict(os.environ, environment, clear=True), contextlib.redirect_stdout(io.StringIO()) as out:
            self.exit_code = run.main("full")
        return out.getvalue().splitlines()[-1]

    def test_a_run_that_skips_everything_fails(self):
        run.parts.TOOLS.append(Part("d", lambda result: result.skip("all tests", "no server")))
        self.assertEqual((self.full(PARTS="d"), self.exit_code), ("0 passed, 0 failed, 1 skipped", 1))
        self.assertEqual((self.full(PARTS="a,d"), self.exit_code), ("1 passed, 0 failed, 1 skipped", 0))

    def test_a_whole_tier_does_not_test_other_programs(self):
        with self.assertRaisesRegex(ValueError, "unset it"):
            self.full(HIGHWATER_BUILT="old")

    def test_only_unfinished_parts_run_again_with_the_same_seed(self):
        self.assertEqual(self.full(), "2 passed, 1 failed, 0 skipped")
        seed = self.ran[0][1]
        self.broken.clear()
        self.full(PARTS="a")
        self.assertEqual(self.full(RESUME="1"), "3 passed, 0 failed, 0 skipped")
        self.assertEqual(self.ran, [("b", seed)])
        self.full()
        self.assertEqual(len(self.ran), 3)

    def test_a_part_that_skipped_a_test_runs_again(self):
        self.broken, self.incomplete = set(), {"c"}
        self.assertEqual(self.full(), "3 passed, 0 failed, 1 skipped")
        self.incomplete.clear()
        self.assertEqual(self.full(RESUME="1"), "3 passed, 0 failed, 0 skipped")
        self.assertEqual([name for name, _ in self.ran], ["c"])

    def test_a_missing_record_or_another_seed_is_an_error(self):
        with self.assertRaisesRegex(ValueError, "no run to resume"):
            self.full(RESUME="1")
        self.full(HW_SEED="5")
        with self.assertRaisesRegex(ValueError, "has HW_SEED=5"):
            self.full(RESUME="1", HW_SEED="6")
