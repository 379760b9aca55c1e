"""Finds skipped tests in a command's output, and decides which of them CI accepts (rule T7)."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

# Printed by `highwater_testkit::skip`. The test harness then reports the test as passed.
RUST_SKIP = re.compile(r"^SKIPPED (\S+): (.*)$", re.M)
RUST_IGNORED = re.compile(r"^test (.+) \.\.\. ignored", re.M)
PYTHON_TEST = re.compile(r"^(\w+) \(([\w.]+)\)", re.M)
PYTHON_SKIP = re.compile(r"skipped ['\"](.*)['\"]$", re.M)
PYTHON_TOTAL = re.compile(r"^(?:OK|FAILED) \(.*?skipped=(\d+)", re.M)
# Printed by scripts that use no test framework.
LEFT_OUT = re.compile(r"^Left out, because (.*): (.*)\.$", re.M)

# Maps a pattern of "PART: REASON" to the part of `make test-full` that runs such tests on a suitable server.
ASSIGNED = {
    r"cargo/postgres(/\d+|/ignored)?: needs PostgreSQL 1[4-8]": "cargo/postgres/18",
}


@dataclass(frozen=True)
class Skip:
    """A test that did not run."""

    test: str
    reason: str
    # The test framework included the test in the number that it reported as run.
    is_in_total: bool = False


def find(output: str) -> list[Skip]:
    """Returns the skipped tests that the output reports."""
    # A test that loops over several setups may report the same skip more than once.
    rust = dict(RUST_SKIP.findall(output))
    return [
        *(Skip(test, reason, is_in_total=True) for test, reason in rust.items()),
        *(Skip(test, "marked as ignored") for test in RUST_IGNORED.findall(output)),
        *python_skips(output),
        *(Skip(test, reason) for reason, test in LEFT_OUT.findall(output)),
    ]


def python_skips(output: str) -> Iterator[Skip]:
    """Yields unittest's skips. Only its verbose output has their names and reasons."""
    total = sum(int(count) for count in PYTHON_TOTAL.findall(output))
    named = list(PYTHON_SKIP.finditer(output))[:total]
    for found in named:
        method, test = (PYTHON_TEST.findall(output, 0, found.start()) or [("", "unknown test")])[-1]
        yield Skip(test, found[1], is_in_total=not method.startswith("setUp"))
    for _ in range(total - len(named)):
        yield Skip("unknown test", "run unittest with -v to see the reason", is_in_total=True)


def assigned_part(part: str, skip: Skip) -> str | None:
    """Returns the other part that runs a skipped test, or None if no part does."""
    for pattern, other in ASSIGNED.items():
        if other != part and re.fullmatch(pattern, f"{part}: {skip.reason}"):
            return other
    return None
