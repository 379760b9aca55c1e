"""Benchmarks compare exact figures with their targets and with the manual, and round only what they print."""

# suite: static

import contextlib
import io
import json
import re
import unittest
from pathlib import Path
from unittest import mock

from testing.benchmarks import published
from testing.benchmarks.verdict import report


def reported(figures, targets):
    """Returns 1 if a target is reported as missed, otherwise 0, and the printed figures."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        report("sample", figures, targets)
    line = json.loads(output.getvalue().splitlines()[-1])
    return int(not line["met"]), line["figures"]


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

    def test_only_a_regression_beyond_the_noise_fails_a_run(self):
        for name, figure, target, code in [
            ("x", 0.91, ("at least", 2), 0),
            ("x", 0.89, ("at least", 2), 1),
            ("x", 0.89, ("at least", 0.5), 1),
            ("x", 1.59, ("at most", 1), 0),
            ("x", 1.61, ("below", 2), 1),
            ("unpublished", 0.1, ("at least", 2), 0),
        ]:
            with (
                self.subTest(figure=figure, target=target),
                mock.patch.dict(published.PUBLISHED, sample={"x": 1.2}),
                contextlib.redirect_stdout(io.StringIO()),
            ):
                self.assertEqual(report("sample", {name: figure}, {name: target}), code)

    def test_the_published_numbers_are_the_manuals(self):
        manual = (Path(__file__).parents[2] / "docs/reference/benchmarks.md").read_text(encoding="utf-8")
        source = Path(published.__file__).read_text(encoding="utf-8")
        numbers = {number.replace("_", ",") for number in re.findall(r"(?<= )\d[\d_.]*", source)}
        self.assertEqual(numbers - set(re.findall(r"\d+(?:[,.]\d+)*", manual)), set())

    def test_printed_figures_are_rounded(self):
        figures = {"ratio": 2 / 3, "peer": {"rates": (123456.7, 0.000123456)}, "version": "8.4"}
        expected = {"ratio": 0.6667, "peer": {"rates": [123457, 0.0001235]}, "version": "8.4"}
        self.assertEqual(reported(figures, {"ratio": ("at least", 0.5)}), (0, expected))

    def test_no_benchmark_rounds_its_own_figures(self):
        files = Path(__file__).parent.rglob("*.py")
        rounding = [file.name for file in files if re.search(r"(?<![\w.])round\(", file.read_text(encoding="utf-8"))]
        self.assertEqual(rounding, ["verdict.py"])
