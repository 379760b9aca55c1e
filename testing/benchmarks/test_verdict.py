"""Benchmarks compare exact figures with their targets, and round only what they print."""

# suite: static

import contextlib
import io
import json
import re
import unittest
from pathlib import Path

from testing.benchmarks.verdict import report


def reported(figures, targets):
    """Returns the exit code and the printed figures."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        code = report("sample", figures, targets)
    return code, json.loads(output.getvalue().splitlines()[-1])["figures"]


class Verdicts(unittest.TestCase):
    def test_rounding_neither_changes_nor_contradicts_a_verdict(self):
        for figure, target, code in [
            (0.495, ("at least", 0.5), 1),
            (0.499999, ("at least", 0.5), 1),
            (0.5, ("at least", 0.5), 0),
            (0.250001, ("at most", 0.25), 1),
            (149.9999, ("below", 150), 0),
            (150.0, ("below", 150), 1),
        ]:
            with self.subTest(figure=figure, target=target):
                self.assertEqual(reported({"x": figure}, {"x": target}), (code, {"x": figure}))

    def test_printed_figures_are_rounded(self):
        figures = {"ratio": 2 / 3, "peer": {"rates": (123456.7, 0.000123456)}, "version": "8.4"}
        expected = {"ratio": 0.6667, "peer": {"rates": [123457, 0.0001235]}, "version": "8.4"}
        self.assertEqual(reported(figures, {"ratio": ("at least", 0.5)}), (0, expected))

    def test_no_benchmark_rounds_its_own_figures(self):
        files = Path(__file__).parent.rglob("*.py")
        rounding = [file.name for file in files if re.search(r"(?<![\w.])round\(", file.read_text(encoding="utf-8"))]
        self.assertEqual(rounding, ["verdict.py"])
