"""The runner counts every kind of failure."""

import contextlib
import io
import threading
import unittest
from unittest import mock

from testing.suite import command, runner, scheduler
from testing.suite.runner import Part, Result


def counts(script):
    result = Result("part")
    result.test(["sh", "-c", script])
    return result.passed, result.failed


class Counting(unittest.TestCase):
    def test_reported_tests_are_counted(self):
        self.assertEqual(counts("echo 'test result: ok. 3 passed; 0 failed'"), (3, 0))
        self.assertEqual(counts("echo 'test result: FAILED. 3 passed; 2 failed'; exit 101"), (3, 2))
        self.assertEqual(counts("echo 'Ran 4 tests in 0.1s'"), (4, 0))
        self.assertEqual(counts("true"), (1, 0))

    def test_a_crash_or_an_empty_selection_fails(self):
        for script in (
            "exit 1",
            "kill -9 $$",
            "echo 'test result: ok. 3 passed; 0 failed'; kill -ABRT $$",
            "echo 'test result: ok. 0 passed; 0 failed'",
            "echo 'Ran 4 tests in 0.1s'; exit 1",
            "echo 'Ran 0 tests in 0.0s'",
        ):
            self.assertEqual(counts(script)[1], 1, script)

    def test_a_harness_that_exits_before_its_totals_fails(self):
        for harness in (command.LIBTEST, command.UNITTEST):
            result = Result("part")
            result.test(["printf", "test a ... "], harness=harness, may_be_empty=True)
            self.assertEqual((result.passed, result.failed), (0, 1))

    def test_a_command_that_hangs_fails(self):
        with mock.patch.object(command, "TIMEOUT_SECONDS", 0.001):
            self.assertEqual(counts("sleep 3600"), (0, 1))


class Scheduling(unittest.TestCase):
    def test_parts_run_together_and_a_failure_stops_nothing(self):
        both = threading.Barrier(2, timeout=120)
        parts = [
            Part("alone", lambda result: result.check(True, ""), alone=True),
            Part("missing", lambda result: result.test(["/nonexistent"])),
            *(Part(name, lambda _: both.wait()) for name in ("a", "b")),
        ]
        with contextlib.redirect_stdout(io.StringIO()):
            results = scheduler.run_parts(parts, 2, mock.Mock(), mock.Mock())
        self.assertEqual([result.name for result in results], ["missing", "a", "b", "alone"])
        self.assertTrue(runner.summary(results).endswith("PARTS=missing\n1 passed, 1 failed, 0 skipped"))

    def test_static_parts_run_during_the_build_and_the_compiler_beside_the_tests(self):
        pair = threading.Barrier(2, timeout=120)
        built = threading.Event()

        def build():
            pair.wait()
            built.set()

        def after_the_build(result):
            result.check(built.is_set(), "started before the build ended")
            pair.wait()

        parts = [
            Part("clippy", after_the_build, static=True, compiles=True),
            Part("test", after_the_build),
            Part("docs", lambda _: pair.wait(), static=True),
        ]
        with contextlib.redirect_stdout(io.StringIO()):
            results = scheduler.run_parts(parts, 1, build, mock.Mock())
        self.assertEqual([result.name for result in results if result.passed], ["clippy", "test"])

    def test_no_test_runs_after_a_failed_build(self):
        self.addCleanup(command.interrupted.clear)
        work = mock.Mock()
        with self.assertRaisesRegex(ValueError, "no build"):
            scheduler.run_parts([Part("test", work)], 1, mock.Mock(side_effect=ValueError("no build")), mock.Mock())
        work.assert_not_called()
        self.assertRaises(InterruptedError, counts, "true")
