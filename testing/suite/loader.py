"""Runs selected unittest tests, each with a time limit. The only argument is the JSON that `python.py` writes."""

import json
import pkgutil
import signal
import sys
import unittest
from collections.abc import Iterator
from importlib import import_module
from typing import Any, ClassVar

from testing.suite.declarations import Selection

# The least time for the set-up and clean-up of a class, and for the clean-up of an interrupted test.
FIXTURE_SECONDS = 600


def start_timer(seconds: float) -> None:
    """Interrupts the main thread after this time, and again if the clean-up hangs too."""

    def interrupt(*_: object) -> None:
        raise AssertionError(f"the test exceeded its time limit of {seconds} s")

    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, seconds, FIXTURE_SECONDS)


class LimitedResult(unittest.TextTestResult):
    """Limits the time of each test, and the time between two tests."""

    seconds: ClassVar[float] = 0

    def startTestRun(self) -> None:
        start_timer(max(self.seconds, FIXTURE_SECONDS))

    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        start_timer(self.seconds)

    def stopTest(self, test: unittest.TestCase) -> None:
        start_timer(max(self.seconds, FIXTURE_SECONDS))
        super().stopTest(test)
        # The runner charges what follows to the fixtures.
        print("End of test.", file=sys.stderr, flush=True)

    def stopTestRun(self) -> None:
        signal.setitimer(signal.ITIMER_REAL, 0)


def flatten(suite: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    """Yields the tests of a suite and of the suites in it."""
    for member in suite:
        yield from flatten(member) if isinstance(member, unittest.TestSuite) else [member]


def selected(request: dict[str, Any]) -> Iterator[unittest.TestCase]:
    """Yields the requested tests. A module that cannot be imported ends the run."""
    for file in request["files"]:
        selection = Selection(file["only"], file["skip"])
        for test in flatten(unittest.defaultTestLoader.loadTestsFromModule(import_module(file["module"]))):
            if selection.has(test.id()) and request["name"] in test.id():
                yield test


def main() -> int:
    """Runs the tests and returns the exit code."""
    request = json.loads(sys.argv[1])
    if request["setup"]:
        pkgutil.resolve_name(request["setup"])()
    LimitedResult.seconds = request["seconds"]
    result_class: Any = LimitedResult
    runner = unittest.TextTestRunner(verbosity=2, resultclass=result_class)
    return int(not runner.run(unittest.TestSuite(selected(request))).wasSuccessful())


if __name__ == "__main__":
    sys.exit(main())
