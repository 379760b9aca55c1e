"""Runs one command of a part, within its time limits, and measures each of its tests."""

import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from testing.suite import reaper
from testing.suite.costs import FIXTURES, Cost, Timeline

# Only ends a command that hangs. HW_SCALE multiplies it, as it does the work.
TIMEOUT_SECONDS = 3600
# The same for one Rust or unittest test, unless it declares a limit.
TEST_TIMEOUT_SECONDS = 1200
# How long the scripts that hold servers may take to stop them after a command has ended.
CLEANUP_SECONDS = 30
# How often the output is read, which is the precision of a test's cost.
POLL_SECONDS = 0.05

interrupted = threading.Event()
_running: set[int] = set()


@dataclass(frozen=True)
class Harness:
    """A way to run tests one after another."""

    # Matches the start of a test, with its name as the group, or the end of one, without a group.
    marker: re.Pattern[bytes] | None = None
    # The harness cannot end a test that hangs.
    needs_test_limit: bool = False
    # The name under which the cost before the first marker is recorded.
    name: str = FIXTURES


LIBTEST = Harness(re.compile(rb"^test (\S+) (?:- should panic )?\.\.\. |^test result:", re.M), needs_test_limit=True)
# `loader.py` prints the second marker.
UNITTEST = Harness(re.compile(rb"^test\w* \((\S+)\)|^End of test\.", re.M))
# Any other command, such as an installation.
PLAIN = Harness()


@dataclass(frozen=True)
class Completed:
    """The outcome of a command."""

    code: int
    output: str
    costs: Mapping[str, Cost]


def scaled(seconds: float) -> float:
    """Multiplies a time limit by HW_SCALE."""
    return seconds * int(os.environ.get("HW_SCALE") or 1)


def time_limit(declared: int) -> float:
    """Returns the time limit of one test in seconds. 0 declares no limit of its own."""
    return scaled(declared or TEST_TIMEOUT_SECONDS)


class Monitor(threading.Thread):
    """Follows the tests in a command's output, and kills the command when it exceeds a time limit."""

    def __init__(self, pid: int, log: int, harness: Harness, timeout: int) -> None:
        super().__init__(daemon=True)
        self.pid = pid
        self.log = log
        self.harness = harness
        self.test_limit = time_limit(timeout)
        self.limit = scaled(max(timeout, TIMEOUT_SECONDS))
        self.started = time.monotonic()
        self.timeline = Timeline(harness.name)
        self.offset = 0
        self.finished = threading.Event()
        self.verdict = ""

    def run(self) -> None:
        while not self.verdict and not self.finished.wait(POLL_SECONDS):
            if tests := self.read_markers():
                self.timeline.advance(tests, Cost(self.elapsed(), self.cpu_seconds()))
            self.verdict = self.exceeded_limit()

        if self.verdict:
            reaper.send(self.pid, signal.SIGTERM)

    def cpu_seconds(self) -> float:
        """Returns the command's CPU time so far."""
        # A scan misses a process that ends meanwhile, which is likely at the end of a test.
        return max(sum(reaper.process_tree(self.pid).values()) for _ in range(2))

    def elapsed(self) -> float:
        """Returns the seconds since the command started."""
        return time.monotonic() - self.started

    def read_markers(self) -> list[str]:
        """Returns the tests that have started since the last call, with FIXTURES for the end of a test."""
        if not self.harness.marker:
            return []

        unread = os.pread(self.log, max(0, os.fstat(self.log).st_size - self.offset), self.offset)
        markers = list(self.harness.marker.finditer(unread))
        # The last line may be the first half of a marker, so it is read again unless it has matched.
        self.offset += max(unread.rfind(b"\n") + 1, markers[-1].end() if markers else 0)
        return [marker[1].decode(errors="replace") if marker[1] else FIXTURES for marker in markers]

    def exceeded_limit(self) -> str:
        """Returns the reason to kill the command, if there is one."""
        test = self.timeline.current
        is_limited = self.harness.needs_test_limit and test != FIXTURES
        if is_limited and self.elapsed() - self.timeline.total.seconds >= self.test_limit:
            return f"\nKilled, because {test} exceeded its time limit of {self.test_limit} s.\n"
        if self.elapsed() >= self.limit:
            return f"\nKilled after {self.limit} s.\n"
        return ""

    def finish(self, cpu_seconds: float) -> None:
        """Completes the timeline of a command that has ended."""
        self.timeline.advance(self.read_markers(), Cost(self.elapsed(), cpu_seconds))


def execute(
    words: Sequence[str | Path], cwd: Path, env: Mapping[str, str], harness: Harness, timeout: int
) -> Completed:
    """Runs a command, and ends every process that it leaves running."""
    if interrupted.is_set():
        raise InterruptedError

    wrapped = [sys.executable, "-ISB", reaper.__file__, str(CLEANUP_SECONDS), *words]
    with tempfile.TemporaryFile() as log:
        child = subprocess.Popen(
            wrapped,
            cwd=cwd,
            env={**os.environ, **env},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            process_group=0,
        )
        _running.add(child.pid)
        if interrupted.is_set():
            reaper.send(child.pid, signal.SIGINT)

        monitor = Monitor(child.pid, log.fileno(), harness, timeout)
        monitor.start()

        # Until the process is reaped, the monitor can still read its times and signal it safely.
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        monitor.finished.set()
        monitor.join()

        _, status, usage = os.wait4(child.pid, 0)
        child.returncode = os.waitstatus_to_exitcode(status)
        _running.discard(child.pid)
        monitor.finish(usage.ru_utime + usage.ru_stime)

        log.seek(0)
        output = log.read().decode(errors="replace") + monitor.verdict
    return Completed(child.returncode, output, monitor.timeline.costs)


def interrupt_all() -> None:
    """Interrupts the running commands, which the terminal's signal does not reach, and rejects new ones."""
    interrupted.set()
    for pid in list(_running):
        reaper.send(pid, signal.SIGINT)
