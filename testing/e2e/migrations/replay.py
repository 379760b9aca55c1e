"""Runs one history, as a failed test printed it, and optionally shrinks it. Exits with 1 if the history fails."""

import argparse
import sys

from testing.e2e.migrations.history import History
from testing.e2e.migrations.runner import Failure, run, shrink


def report(failure: Failure) -> None:
    print(f"still fails with {len(failure.history.steps)} steps", file=sys.stderr)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("history", help="the setup and the steps, separated by semicolons")
    parser.add_argument("--shrink", action="store_true", help="remove the steps that the failure does not need")
    arguments = parser.parse_args()
    failure = run(History.parse(arguments.history))
    if failure and arguments.shrink:
        failure = shrink(failure, report)
    print(failure or "The target equals the source.")
    return 1 if failure else 0


if __name__ == "__main__":
    sys.exit(main())
