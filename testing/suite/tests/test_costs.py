"""A test's cost includes its servers, also those that detach, and is stored for the next run."""

import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from testing.suite import command, history, reaper
from testing.suite.costs import FIXTURES, Cost, Timeline
from testing.suite.runner import Result

# Detaches as pg_ctl does, uses half a second of CPU, prints its process id and keeps running.
DAEMON = """
import os, time
if not os.fork():
    os.setsid()
    while time.process_time() < 0.5: pass
    print(os.getpid(), flush=True)
    time.sleep(900)
"""
START_DAEMON = f"'{sys.executable}' -c '{DAEMON}' | head -n 1"


class Servers(unittest.TestCase):
    def test_a_detached_server_is_counted_and_ended(self):
        result = Result("part")
        with mock.patch.object(command, "CLEANUP_SECONDS", 0.01):
            code, pid = result.run(["sh", "-c", f"{START_DAEMON}; exit 3"])

        self.assertEqual(code, 3)
        self.assertGreaterEqual(result.cpu_seconds, 0.5)
        self.assertRaises(ProcessLookupError, os.kill, int(pid), 0)

    def test_a_detached_server_is_counted_while_it_runs(self):
        words = [sys.executable, "-I", reaper.__file__, "0.01", "sh", "-c", f"{START_DAEMON}; cat"]
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
            pid = int(child.stdout.readline())
            self.assertGreater(reaper.process_tree(child.pid)[pid], 0.4)


class Attribution(unittest.TestCase):
    def test_each_interval_belongs_to_the_test_that_was_running(self):
        timeline = Timeline(FIXTURES)
        timeline.advance(["a"], Cost(1, 2))
        timeline.advance(["instant", "b"], Cost(4, 7))
        timeline.advance([FIXTURES], Cost(5, 6))
        timeline.advance([], Cost(6, 8))
        self.assertEqual(timeline.costs, {FIXTURES: Cost(2, 3), "a": Cost(3, 5), "instant": Cost(), "b": Cost(1, 0)})

    def test_a_marker_is_read_once_however_the_output_is_split(self):
        output = b"running 2 tests\ntest a::b ... ok\ntest c - should panic ... ok\n\ntest result: ok.\n"
        for size in range(1, len(output) + 1):
            found = []
            with tempfile.TemporaryFile(buffering=0) as log:
                monitor = command.Monitor(0, log.fileno(), command.LIBTEST, 0)
                for start in range(0, len(output), size):
                    log.write(output[start : start + size])
                    found += monitor.read_markers()
            self.assertEqual(found, ["a::b", "c", FIXTURES], size)


class History(unittest.TestCase):
    def test_only_a_part_that_passed_replaces_its_committed_time(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.multiple(history, RECORD=folder / "record", DURATIONS=folder / "durations.json"))
        history.DURATIONS.write_text('{"a/8.4": 1, "failed": 2, "damaged": 3}')

        history.store(Result("a/8.4", passed=1, seconds=9, costs={"test": Cost(8, 7)}))
        history.store(Result("failed", failed=1, seconds=9))
        (history.RECORD / "damaged.json").write_text('{"part": "dam')

        self.assertEqual(history.durations(history.RECORD), {"a/8.4": 9, "failed": 2, "damaged": 3})
        stored = json.loads((history.RECORD / "a/8.4.json").read_text())
        self.assertEqual(stored["tests"], {"test": {"seconds": 8, "cpu_seconds": 7}})
