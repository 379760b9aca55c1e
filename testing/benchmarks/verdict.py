"""How a bench runs, and what it says in the end."""

import json
import math
import os
import shutil
import subprocess
import sys
import tempfile

from testing.benchmarks.published import PUBLISHED

# The factor by which a figure may be worse than the manual's. A VM's speed varies by a third within minutes.
NOISE = 4 / 3

RELATIONS = {
    "at least": lambda figure, target: figure >= target,
    "at most": lambda figure, target: figure <= target,
    "below": lambda figure, target: figure < target,
}


def say(text):
    """A line of what is going on."""
    print(text, flush=True)


def rounded(figures):
    """Rounds a figure, or a collection of figures, for display: to four significant digits or a whole number."""
    if isinstance(figures, dict):
        return {name: rounded(figure) for name, figure in figures.items()}
    if isinstance(figures, (list, tuple)):
        return [rounded(figure) for figure in figures]
    if isinstance(figures, float) and math.isfinite(figures):
        return round(figures) if abs(figures) >= 1000 else float(f"{figures:.4g}")
    return figures


def has_regressed(figure: float, relation: str, published: float) -> bool:
    """Returns true if a figure is worse than the manual's beyond the noise. `relation` says what is worse."""
    return figure < published / NOISE if relation == "at least" else figure > published * NOISE


def report(name, figures, targets):
    """Prints which targets are met, {figure: (relation, number)}, and returns the exit code.

    The code is 1 only for a regression. A target is an ambition, so a miss is only reported.
    The figures must not be rounded, because rounding can turn a miss into a pass.
    """
    met = {figure: RELATIONS[relation](figures[figure], number) for figure, (relation, number) in targets.items()}
    texts = {figure: f"{relation} {number}" for figure, (relation, number) in targets.items()}
    shown = rounded(figures)
    for figure, (relation, number) in targets.items():
        # Show all digits if the rounded figure would contradict the verdict.
        if RELATIONS[relation](shown[figure], number) != met[figure]:
            shown[figure] = figures[figure]
    for figure, good in met.items():
        say(f"{'met' if good else 'MISSED'}: {figure} is {shown[figure]}, to be {texts[figure]}")

    published = {figure: number for figure, number in PUBLISHED.get(name, {}).items() if figure in targets}
    regressed = [it for it, number in published.items() if has_regressed(figures[it], targets[it][0], number)]
    for figure in regressed:
        say(f"REGRESSED: {figure} is {shown[figure]}, and the manual has {rounded(published[figure])}")

    line = {"bench": name, "figures": shown, "targets": texts, "met": all(met.values()), "regressed": regressed}
    say(json.dumps(line, separators=(",", ":")))
    return 1 if regressed else 0


def main(bench):
    """Makes a bench in a folder of its own, runs it to its exit code, and always ends what it started."""
    folder = tempfile.mkdtemp(prefix="highwater-bench-")
    os.chmod(folder, 0o755)  # PostgreSQL may run as another user
    running, code = None, 2
    try:
        running = bench(folder)
        code = running.run()
    # What cannot be had, does not answer or answers wrongly; a fault of the bench itself shows its trace.
    except (RuntimeError, OSError, subprocess.SubprocessError) as failure:
        print(f"The bench failed: {failure}", file=sys.stderr, flush=True)
    finally:
        if running:
            running.stop()
        shutil.rmtree(folder, ignore_errors=True)
    sys.exit(code)
