"""Runs cells of the matrix. Prints each failed cell, and then the counts as one line of JSON."""

import argparse
import json
import os
import sys
from importlib.util import find_spec
from pathlib import Path

from testing.e2e.matrix import runner
from testing.e2e.matrix.cells import CI_PIPELINES, Cell, all_cells, cells_of
from testing.e2e.matrix.clock import TIMEOUT
from testing.support.packages import python_with
from testing.support.sqlserver_database import PACKAGES


def main() -> int:
    cells = all_cells()
    parser = argparse.ArgumentParser(prog="python3 -m testing.e2e.matrix", description=__doc__)
    for dimension, names in zip(Cell._fields, zip(*cells, strict=True), strict=True):
        choices = list(dict.fromkeys(names))
        parser.add_argument(f"--{dimension}", nargs="+", choices=choices, default=choices, metavar="NAME",
                            help=f"some of: {', '.join(choices)}")  # fmt: skip
    parser.add_argument("--ci", action="store_true", help="keep only the cells that CI runs")
    parser.add_argument("--jobs", type=int, default=1, help="how many pipelines run at once")
    parser.add_argument("--results", type=Path, default=runner.RESULTS, metavar="FILE",
                        help="gets a line of JSON for each cell, as soon as it has run")  # fmt: skip
    parser.add_argument("--list", action="store_true", help="print the cells instead of running them")
    parser.add_argument("--timeout", type=float, default=TIMEOUT, metavar="SECONDS",
                        help="how long a wrong state may last without any change")  # fmt: skip
    options = parser.parse_args()

    if options.ci:
        cells = cells_of(CI_PIPELINES)
    cells = [cell for cell in cells if all(name in getattr(options, it) for it, name in cell._asdict().items())]
    if not cells:
        parser.error("the matrix has no such cell")
    if options.list:
        print(*cells, sep="\n")
        return 0

    if any(cell.source == "sqlserver" for cell in cells) and not find_spec("pymssql"):
        python = python_with([PACKAGES["pymssql"]])
        os.execv(python, [python, *sys.orig_argv[1:]])

    counts = dict.fromkeys(runner.Outcome, 0)
    for result in runner.run(cells, options.timeout, options.results, options.jobs):
        counts[result.outcome] += 1
        if result.outcome is runner.Outcome.FAILED:
            print(result, flush=True)
    print(json.dumps(counts))
    return int(counts[runner.Outcome.FAILED] > 0)


if __name__ == "__main__":
    sys.exit(main())
