"""Runs the demos as tests, and checks that their comparators notice damage."""

import json
import shutil
import sys
import tempfile
from pathlib import Path

from testing.suite.runner import Result
from testing.support.paths import REPOSITORY

DEMO = REPOSITORY / "testing" / "demos"
# The prefixes of the MySQL and replication demos' scripts, relative to DEMO.
MYSQL = "mysql/mysql_"
REPLICATE = "replicate/replicate_"
# The comparator's counter that each kind of damage must raise.
COUNTERS = {"drop": "missing", "dup": "duplicates", "swap": "out_of_order"}


def verdict_of(output: str) -> dict[str, int]:
    """Returns the JSON object on the last line of a demo's output, or an empty one."""
    try:
        return dict(json.loads(output.splitlines()[-1]))
    except (IndexError, TypeError, ValueError):
        return {}


def run_demo(result: Result, prefix: str = "", **env: str) -> tuple[int, dict[str, int]]:
    """Runs one demo and returns its exit code and verdict."""
    code, output = result.run([sys.executable, DEMO / f"{prefix}demo.py"], env={"ONCE": "1", **env})
    return code, verdict_of(output)


def passes(result: Result, prefix: str = "", **env: str) -> None:
    """Checks that a variant of a demo passes. Without a prefix it is the PostgreSQL demo."""
    code, verdict = run_demo(result, prefix, **env)
    result.check(code == 0, f"the demo with {env}: {verdict}")


def fails_without_suppression(result: Result) -> None:
    """Checks that the demo fails on duplicates when its stream passes them through."""
    code, verdict = run_demo(result, DEMO_BREAK="nosuppress")
    result.check(code == 1 and verdict.get("duplicates", 0) > 0, f"DEMO_BREAK=nosuppress: {verdict}")


def replication_notices_damage(result: Result) -> None:
    """Checks that each kind of damage to the target fails the replication demo, and raises only its own counter."""
    counters = {"drop": "missing", "dup": "duplicates", "split": "partial_transactions"}
    for kind, counter in counters.items():
        code, verdict = run_demo(result, REPLICATE, DEMO_BREAK=kind)
        raised = [name for name in counters.values() if verdict.get(name)]
        result.check(code == 1 and raised == [counter], f"DEMO_BREAK={kind}: {verdict}")


def passes_and_notices_damage(result: Result, prefix: str) -> None:
    """Checks that a demo passes, and that each kind of damage to its record raises only its own counter."""
    with tempfile.TemporaryDirectory(prefix="highwater-record-") as folder:
        record = Path(folder, "record")
        code, intact = run_demo(result, prefix, DEMO_KEEP=str(record))
        result.check(code == 0, f"the demo: {intact}")
        for kind, counter in COUNTERS.items() if code == 0 else ():
            copy = shutil.copytree(record, Path(folder, kind))
            result.run([sys.executable, DEMO / "damage.py", kind, copy / "client.jsonl"])
            code, output = result.run([sys.executable, DEMO / f"{prefix}compare.py", copy])
            damaged = verdict_of(output)
            changed = [name for name in COUNTERS.values() if damaged.get(name) != intact[name]]
            result.check(code == 1 and changed == [counter], f"DEMO_BREAK={kind}: {damaged}")
