"""Runs the cells, and shows that a damaged destination fails its cell."""

# suite: part=matrix/path only=.MainPath. system
# suite: part=matrix/selection only=.Selection. full timeout=3600 packages=pymssql==2.6.1
# suite: part=matrix/rotation only=.Rotation. full alone env=HW_RELEASE=1 timeout=7200 packages=pymssql==2.6.1
# suite: part=matrix/damage full

import os
import unittest
from contextlib import ExitStack

from testing.e2e.matrix import runner
from testing.e2e.matrix.cells import CI_PIPELINES, SELECTION, cells_of, rotating_cells
from testing.e2e.matrix.clock import TIMEOUT
from testing.e2e.matrix.compare import Check
from testing.e2e.matrix.destinations import DESTINATIONS
from testing.e2e.matrix.judge import Judge
from testing.e2e.matrix.pipeline import Pipeline
from testing.e2e.matrix.rules import HIDDEN, RULES
from testing.e2e.matrix.sources import SOURCES

# With the release build, this many pipelines fill two cores. Each needs about 1.3 GB of memory.
JOBS = 6
# The selection shares the cores with other parts. Its two long pipelines run side by side.
SELECTION_JOBS = 2
# A sixth of the cells, which still has each destination with each rule.
RULES_PER_SOURCE = 1


def assert_none_failed(results):
    if failed := [str(it) for it in results if it.outcome is runner.Outcome.FAILED]:
        raise AssertionError("\n".join(failed))


class MainPath(unittest.TestCase):
    def test_no_cell_of_ci_fails(self) -> None:
        file = runner.RESULTS.with_stem("matrix-path")
        assert_none_failed(runner.run(cells_of(CI_PIPELINES), file=file, jobs=SELECTION_JOBS))


class Selection(unittest.TestCase):
    def test_no_cell_fails_in_the_selection(self):
        file = runner.RESULTS.with_stem("matrix-selection")
        assert_none_failed(runner.run(cells_of(SELECTION), file=file, jobs=SELECTION_JOBS))


class Rotation(unittest.TestCase):
    def test_no_cell_fails_in_the_part_that_the_seed_chooses(self):
        seed, scale = (int(os.environ.get(name) or 1) for name in ("HW_SEED", "HW_SCALE"))
        file = runner.RESULTS.with_stem("matrix-rotation")
        assert_none_failed(runner.run(rotating_cells(seed, RULES_PER_SOURCE * scale), file=file, jobs=JOBS))


class Damage(unittest.TestCase):
    def test_a_dropped_row_and_a_planted_value_fail_only_their_cells(self):
        routes = [(DESTINATIONS[0], rule) for rule in RULES if rule.name in ("none", "where", "mask")]
        pipeline = Pipeline(self.enterContext(ExitStack()), SOURCES[0], routes)
        self.assertEqual(pipeline.refusal(pipeline.targets.values()), "")
        pipeline.apply()
        judge = Judge(pipeline, (), False, TIMEOUT)
        judge.conclude()
        self.assertEqual(judge.faults, {})

        pipeline.targets["postgres", "none"].run("DELETE FROM none_items WHERE id = 7")
        pipeline.targets["postgres", "mask"].run(f"UPDATE mask_parts SET pin = '{HIDDEN}' WHERE id = 7")
        judge.timeout = 0
        judge.conclude()
        checks = {rule: {fault.check for fault in faults} for (_, rule), faults in judge.faults.items()}
        self.assertEqual(checks, {"none": {Check.DATA}, "mask": {Check.DATA, Check.LEAK}})
