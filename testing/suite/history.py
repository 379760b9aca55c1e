"""Stores the costs of each part's last run, from which the next run takes its order.

As a script, it copies the times from that record, or from the one that its argument names, into durations.json.
"""

import json
import math
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from testing.suite.runner import Part, Result
from testing.support.paths import REPOSITORY, target

RECORD = REPOSITORY / target() / "test-costs"
# The seconds of each part, for a machine that has not run it yet.
DURATIONS = Path(__file__).with_name("durations.json")


def store(result: Result) -> None:
    """Replaces the record of a part."""
    tests = {
        test: {"seconds": round(cost.seconds, 2), "cpu_seconds": round(cost.cpu_seconds, 2)}
        for test, cost in result.costs.items()
    }
    record: dict[str, Any] = {
        "part": result.name,
        "scale": int(os.environ.get("HW_SCALE") or 1),
        "passed": result.passed,
        "failed": result.failed,
        "seconds": round(result.seconds, 2),
        "cpu_seconds": round(result.cpu_seconds, 2),
        "tests": tests,
    }

    path = RECORD / f"{result.name}.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(record, indent=1))


def durations(folder: Path) -> dict[str, int]:
    """Returns the seconds of each part: those of a run that passed in `folder`, or else the committed ones."""
    seconds: dict[str, int] = json.loads(DURATIONS.read_text())
    for path in folder.rglob("*.json"):
        try:
            record = json.loads(path.read_text())
            if not record["failed"]:
                seconds[record["part"]] = round(record["seconds"])
        except (OSError, ValueError, KeyError, TypeError):
            # A killed run may leave half a file, which only affects the order.
            continue
    return seconds


def longest_first(parts: Sequence[Part], seconds: Mapping[str, int]) -> list[Part]:
    """Orders parts so that no core is idle at the end. A part without a time may be long, so it comes first."""
    return sorted(parts, key=lambda part: seconds.get(part.name, math.inf), reverse=True)


if __name__ == "__main__":
    source = Path(sys.argv[1]) if sys.argv[1:] else RECORD
    if not source.is_dir():
        sys.exit(f"error: there is no record in {source}; run the tests first")
    DURATIONS.write_text(json.dumps(durations(source), indent=1, sort_keys=True) + "\n")
