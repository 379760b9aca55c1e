"""Runs every cell, and shows that a damaged destination fails its cell."""

# suite: full timeout=14400 packages=pymssql==2.4.8

import unittest
from contextlib import ExitStack

from testing.e2e.matrix import runner
from testing.e2e.matrix.cells import all_cells
from testing.e2e.matrix.compare import Check
from testing.e2e.matrix.destinations import DESTINATIONS
from testing.e2e.matrix.judge import Judge
from testing.e2e.matrix.pipeline import Pipeline
from testing.e2e.matrix.rules import HIDDEN, RULES
from testing.e2e.matrix.sources import SOURCES


class Cells(unittest.TestCase):
    def test_no_cell_fails(self):
        for source in SOURCES:
            with self.subTest(source.name):
                results = runner.run([cell for cell in all_cells() if cell.source == source.name])
                failed = [str(it) for it in results if it.outcome is runner.Outcome.FAILED]
                self.assertFalse(len(failed), "\n".join(failed))


class Damage(unittest.TestCase):
    def test_a_dropped_row_and_a_planted_value_fail_only_their_cells(self):
        routes = [(DESTINATIONS[0], rule) for rule in RULES if rule.name in ("none", "where", "mask")]
        pipeline = Pipeline(self.enterContext(ExitStack()), SOURCES[0], routes)
        self.assertEqual(pipeline.refusal(pipeline.targets.values()), "")
        pipeline.apply()
        judge = Judge(pipeline, (), False, runner.TIMEOUT)
        judge.conclude()
        self.assertEqual(judge.faults, {})

        pipeline.targets["postgres", "none"].run("DELETE FROM none_items WHERE id = 7")
        pipeline.targets["postgres", "mask"].run(f"UPDATE mask_parts SET pin = '{HIDDEN}' WHERE id = 7")
        judge.timeout = 0
        judge.conclude()
        checks = {rule: {fault.check for fault in faults} for (_, rule), faults in judge.faults.items()}
        self.assertEqual(checks, {"none": {Check.DATA}, "mask": {Check.DATA, Check.LEAK}})
