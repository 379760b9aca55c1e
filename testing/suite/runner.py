"""Runs one part of the test suite, counts its tests, and reports the results."""

import os
import re
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from testing.suite import skips
from testing.suite.command import LIBTEST, PLAIN, UNITTEST, Harness, execute, interrupted
from testing.suite.costs import Cost, add_costs, costliest
from testing.suite.skips import Skip
from testing.suite.tiers import Tier
from testing.support.cargo import Target
from testing.support.paths import REPOSITORY

RUST_RESULT = re.compile(r"^test result: \w+\. (\d+) passed; (\d+) failed", re.M)
PYTHON_RESULT = re.compile(r"^Ran (\d+) tests? in", re.M)


@dataclass
class Result:
    """Collects the output, the test counts and the costs of one part."""

    name: str
    output: str = ""
    passed: int = 0
    failed: int = 0
    skips: list[Skip] = field(default_factory=list)
    seconds: float = 0.0
    costs: dict[str, Cost] = field(default_factory=dict)
    # Variables for all its commands.
    env: Mapping[str, str] = field(default_factory=dict)

    @property
    def cpu_seconds(self) -> float:
        """The CPU time of its commands and their servers."""
        return sum(cost.cpu_seconds for cost in self.costs.values())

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
        harness: Harness = PLAIN,
    ) -> tuple[int, str]:
        """Runs a command and returns its exit code and output."""
        done = execute(command, cwd, {**self.env, **(env or {})}, harness, timeout)
        self.output += done.output
        add_costs(self.costs, done.costs)
        return done.code, done.output

    def test(
        self,
        command: Sequence[str | Path],
        cwd: Path = REPOSITORY,
        env: Mapping[str, str] | None = None,
        *,
        timeout: int = 0,
        harness: Harness | None = None,
        may_be_empty: bool = False,
    ) -> None:
        """Runs a command and counts the tests that it reports. A command that reports none is one test."""
        code, output = self.run(command, cwd, env, timeout, harness or Harness(name=self.name))
        rust = [(int(passed), int(failed)) for passed, failed in RUST_RESULT.findall(output)]
        python = [int(count) for count in PYTHON_RESULT.findall(output)]
        skipped = skips.find(output)
        self.skips += skipped
        if not rust and not python and harness not in (LIBTEST, UNITTEST):
            # A script that left something out has not shown what its exit code claims.
            if code != 0 or not skipped:
                self.check(code == 0, f"exit code {code}")
            return
        reported = sum(passed for passed, _ in rust) + (sum(python) if code == 0 else 0)
        passed = max(0, reported - sum(skip.is_in_total for skip in skipped))
        failed = sum(failed for _, failed in rust)
        self.passed += passed
        self.failed += failed
        has_ended_early = code != 0 or not (rust or python)
        if not failed and (has_ended_early or not (passed or skipped or may_be_empty)):
            self.check(False, f"exit code {code}, {passed} tests passed")

    def include(self, other: Result) -> None:
        """Adds the result of commands that another thread ran for this part."""
        self.output += other.output
        self.passed += other.passed
        self.failed += other.failed
        self.skips += other.skips
        add_costs(self.costs, other.costs)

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
    # Runs Cargo on the target folder.
    compiles: bool = field(default=False, kw_only=True)
    # Runs tests of another part again, such as on another server release.
    repeat: bool = field(default=False, kw_only=True)
    # A run of the whole full tier may leave it to another seed.
    rotates: bool = field(default=False, kw_only=True)
    # The package whose documentation has its tests.
    doctests_of: str = field(default="", kw_only=True)
    # The Rust test program that it runs.
    target: Target | None = field(default=None, kw_only=True)
    # Runs in `make check`.
    needs_no_server: bool = field(default=False, kw_only=True)
    # False if none of its tests has the text of T in its name.
    may_match: bool = field(default=True, kw_only=True)
    # The Python modules of its tests.
    modules: Sequence[str] = field(default=(), kw_only=True)
    # Variables for all its commands.
    env: Mapping[str, str] = field(default_factory=dict, kw_only=True)

    def is_named(self, name: str) -> bool:
        """Returns whether a name is that of this part or of a group above it."""
        return f"{self.name}/".startswith(f"{name}/")


def run_part(part: Part) -> Result:
    """Runs a part. Prints one line if it passes, and all its output if it fails or VERBOSE is set."""
    result = Result(part.name, env=part.env)
    started = time.monotonic()
    try:
        part.work(result)
    # A failed installation of packages exits with its output.
    except (OSError, ValueError, KeyError, SystemExit, subprocess.CalledProcessError) as error:
        result.check(False, repr(error))
    result.seconds = time.monotonic() - started
    if os.environ.get("CI") == "true":
        result.fail_unassigned_skips()
    if result.is_empty or interrupted.is_set():
        return result
    verdict = "FAILED" if result.failed else "ok" if result.passed or not result.skips else "skip"
    details = f"{result.output.rstrip()}\n" if result.failed or os.environ.get("VERBOSE") else ""
    skipped = f"{len(result.skips)} skipped, " if result.skips else ""
    tests = f"{result.passed + result.failed} tests, {skipped}{result.cpu_seconds:.0f} s of CPU"
    print(f"{details}{verdict:6} {result.seconds:6.1f} s  {part.name} ({tests})\n", end="", flush=True)
    return result


def summary(results: Sequence[Result]) -> str:
    """Returns the costliest parts and tests, the skipped tests, the failed parts and the totals."""
    results = [result for result in results if not result.is_empty]
    parts = {result.name: Cost(result.seconds, result.cpu_seconds) for result in results}
    tests = {f"{result.name}: {test}": cost for result in results for test, cost in result.costs.items()}
    lines = ["Costliest parts:", *costliest(parts, 10), "", "Costliest tests:", *costliest(tests, 10), ""]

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
