"""Runs the parts of a test suite in parallel and reports their results."""

import os
import re
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from testing.suite import skips
from testing.suite.skips import Skip
from testing.suite.tiers import Tier
from testing.support.cargo import Target
from testing.support.paths import REPOSITORY

# Only ends a command that hangs. HW_SCALE multiplies it, as it does the work.
TIMEOUT_SECONDS = 3600
# The same for one Rust or unittest test, unless it declares a limit.
TEST_TIMEOUT_SECONDS = 1200
# Rust's harness names a test once, when it has run for this long.
RUST_NOTICE_SECONDS = 60
RUST_NOTICE = re.compile(r"^test (\S+) has been running for over \d+ seconds", re.M)
# How long the scripts that hold servers may take to stop them after a test has ended.
CLEANUP_SECONDS = 30
RUST_RESULT = re.compile(r"^test result: \w+\. (\d+) passed; (\d+) failed", re.M)
PYTHON_RESULT = re.compile(r"^Ran (\d+) tests? in", re.M)

_running: set[int] = set()
_interrupted = threading.Event()


def scaled(seconds: float) -> float:
    """Multiplies a time limit by HW_SCALE."""
    return seconds * int(os.environ.get("HW_SCALE") or 1)


def time_limit(declared: int) -> float:
    """Returns the time limit of one test in seconds. 0 declares no limit of its own."""
    return scaled(declared or TEST_TIMEOUT_SECONDS)


class Watchdog(threading.Thread):
    """Kills a command when it, or one of its Rust tests, exceeds its time limit."""

    def __init__(self, group: int, log: int, timeout: int) -> None:
        super().__init__(daemon=True)
        self.group, self.log = group, log
        self.test_limit, self.limit = time_limit(timeout), scaled(max(timeout, TIMEOUT_SECONDS))
        self.finished = threading.Event()
        self.verdict = ""

    def run(self) -> None:
        started = time.monotonic()
        test_starts: dict[str, float] = {}
        while not self.verdict and not self.finished.wait(min(5, self.limit, self.test_limit)):
            now = time.monotonic()
            output = os.pread(self.log, os.fstat(self.log).st_size, 0).decode(errors="replace")
            if now - started >= self.limit:
                self.verdict = f"\nKilled after {self.limit} s.\n"
            for test in RUST_NOTICE.findall(output):
                is_running = not re.search(rf"\btest {re.escape(test)} (- should panic )?\.\.\. ", output)
                if is_running and now - test_starts.setdefault(test, now - RUST_NOTICE_SECONDS) >= self.test_limit:
                    self.verdict = f"\nKilled, because {test} exceeded its time limit of {self.test_limit} s.\n"
        if self.verdict:
            _signal(self.group, signal.SIGKILL)


@dataclass
class Result:
    """Collects the output, the test counts and the CPU time of one part."""

    name: str
    output: str = ""
    passed: int = 0
    failed: int = 0
    skips: list[Skip] = field(default_factory=list)
    seconds: float = 0.0
    cpu_seconds: float = 0.0

    @property
    def is_empty(self) -> bool:
        """Whether no test ran or was skipped."""
        return not (self.passed or self.failed or self.skips)

    def run(
        self,
        command: Sequence[str | Path],
        cwd: Path = REPOSITORY,
        env: Mapping[str, str] | None = None,
        timeout: int = 0,
    ) -> tuple[int, str]:
        """Runs a command and returns its exit code and output. Ends every process that it leaves running."""
        if _interrupted.is_set():
            raise InterruptedError
        environment = {**os.environ, **(env or {})}
        # A pipe would stay open for as long as a leaked server lives.
        with tempfile.TemporaryFile() as log:
            child = subprocess.Popen(
                command, cwd=cwd, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0
            )
            watchdog = Watchdog(child.pid, log.fileno(), timeout)
            _running.add(child.pid)
            watchdog.start()
            _, status, usage = os.wait4(child.pid, 0)
            watchdog.finished.set()
            watchdog.join()
            _running.discard(child.pid)
            _end_group(child.pid)
            child.returncode = os.waitstatus_to_exitcode(status)
            log.seek(0)
            output = log.read().decode(errors="replace")
        self.output += output + watchdog.verdict
        self.cpu_seconds += usage.ru_utime + usage.ru_stime
        return child.returncode, output

    def test(
        self,
        command: Sequence[str | Path],
        cwd: Path = REPOSITORY,
        env: Mapping[str, str] | None = None,
        *,
        timeout: int = 0,
        may_be_empty: bool = False,
    ) -> None:
        """Runs a command and counts the tests that it reports. A command that reports none is one test."""
        code, output = self.run(command, cwd, env, timeout)
        rust = [(int(passed), int(failed)) for passed, failed in RUST_RESULT.findall(output)]
        python = [int(count) for count in PYTHON_RESULT.findall(output)]
        skipped = skips.find(output)
        self.skips += skipped
        if not rust and not python:
            # A script that left something out has not shown what its exit code claims.
            if code != 0 or not skipped:
                self.check(code == 0, f"exit code {code}")
            return
        reported = sum(passed for passed, _ in rust) + (sum(python) if code == 0 else 0)
        passed = max(0, reported - sum(skip.is_in_total for skip in skipped))
        failed = sum(failed for _, failed in rust)
        self.passed += passed
        self.failed += failed
        if not failed and (code != 0 or not (passed or skipped or may_be_empty)):
            self.check(False, f"exit code {code}, {passed} tests passed")

    def skip(self, test: str, reason: str) -> None:
        """Counts one test that cannot run on this machine."""
        self.skips.append(Skip(test, reason))

    def fail_unassigned_skips(self) -> None:
        """Turns each skip into a failure, unless another part runs the test."""
        for skip in [skip for skip in self.skips if not skips.assigned_part(self.name, skip)]:
            self.skips.remove(skip)
            self.check(False, f"CI=true does not allow skipping {skip.test}: {skip.reason}")

    def check(self, is_good: bool, problem: str) -> None:
        """Counts one test."""
        self.passed += is_good
        self.failed += not is_good
        if not is_good:
            self.output += f"FAILED: {problem}\n"


@dataclass(frozen=True)
class Part:
    """A unit of work that may run beside other parts."""

    name: str
    work: Callable[[Result], None]
    tier: Tier = field(default=Tier.TEST, kw_only=True)
    # Measures the machine or fills it, so nothing runs beside it.
    alone: bool = field(default=False, kw_only=True)
    # The runner builds nothing for it.
    static: bool = field(default=False, kw_only=True)
    # Runs tests of another part again, such as on another server release.
    repeat: bool = field(default=False, kw_only=True)
    # The Rust test program that it runs.
    target: Target | None = field(default=None, kw_only=True)
    # Runs in `make check`.
    needs_no_server: bool = field(default=False, kw_only=True)
    # False if none of its tests has the text of T in its name.
    may_match: bool = field(default=True, kw_only=True)

    def is_named(self, name: str) -> bool:
        """Returns whether a name is that of this part or of a group above it."""
        return f"{self.name}/".startswith(f"{name}/")


def run_part(part: Part) -> Result:
    """Runs a part. Prints one line if it passes, and all its output if it fails or VERBOSE is set."""
    result, started = Result(part.name), time.monotonic()
    try:
        part.work(result)
    # A failed installation of packages exits with its output.
    except (OSError, ValueError, KeyError, SystemExit, subprocess.CalledProcessError) as error:
        result.check(False, repr(error))
    result.seconds = time.monotonic() - started
    if os.environ.get("CI") == "true":
        result.fail_unassigned_skips()
    if result.is_empty:
        return result
    verdict = "FAILED" if result.failed else "ok" if result.passed or not result.skips else "skip"
    details = f"{result.output.rstrip()}\n" if result.failed or os.environ.get("VERBOSE") else ""
    skipped = f"{len(result.skips)} skipped, " if result.skips else ""
    tests = f"{result.passed + result.failed} tests, {skipped}{result.cpu_seconds:.0f} s of CPU"
    print(f"{details}{verdict:6} {result.seconds:6.1f} s  {part.name} ({tests})\n", end="", flush=True)
    return result


def run_parts(parts: Sequence[Part], jobs: int, on_result: Callable[[Result], None] | None = None) -> list[Result]:
    """Starts the parts in order, `jobs` at a time, and then those that run alone. A failure stops nothing."""

    def run(part: Part) -> Result:
        result = run_part(part)
        # An interrupted script may exit with 0 before it has finished.
        if on_result and not _interrupted.is_set():
            on_result(result)
        return result

    with ThreadPoolExecutor(jobs) as pool:
        try:
            results = list(pool.map(run, [part for part in parts if not part.alone]))
            return results + [pool.submit(run, part).result() for part in parts if part.alone]
        except KeyboardInterrupt:
            # Each command has its own process group, which the terminal's signal does not reach.
            _interrupted.set()
            pool.shutdown(wait=False, cancel_futures=True)
            for group in list(_running):
                _signal(group, signal.SIGINT)
            raise


def summary(results: Sequence[Result]) -> str:
    """Returns the slowest parts, the skipped tests, the failed parts and the totals."""
    results = [result for result in results if not result.is_empty]
    slowest = sorted(results, key=lambda result: result.seconds, reverse=True)[:10]
    lines = ["Slowest parts:", *(f"{result.seconds:8.1f} s  {result.name}" for result in slowest), ""]
    skipped = [describe(result.name, skip) for result in results for skip in result.skips]
    if skipped:
        lines += ["Skipped:", *skipped, ""]
    if failed := [result.name for result in results if result.failed]:
        lines.append(f"Run the failed parts again with PARTS={','.join(failed)}")
    passed, failures = sum(result.passed for result in results), sum(result.failed for result in results)
    lines.append(f"{passed} passed, {failures} failed, {len(skipped)} skipped")
    return "\n".join(lines)


def describe(part: str, skip: Skip) -> str:
    """Returns the summary's line for a skipped test."""
    other = skips.assigned_part(part, skip)
    return f"  {part}: {skip.test}: {skip.reason}" + (f" (runs in {other})" if other else "")


def _end_group(group: int) -> None:
    deadline = time.monotonic() + CLEANUP_SECONDS
    while _signal(group, 0) and time.monotonic() < deadline:
        time.sleep(0.1)
    _signal(group, signal.SIGKILL)


def _signal(group: int, number: int) -> bool:
    try:
        os.killpg(group, number)
    except (ProcessLookupError, PermissionError):
        return False
    return True
