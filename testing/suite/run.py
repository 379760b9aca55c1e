"""Runs `make test`, or `make test-full` with the argument --full. CONTRIBUTING.md describes the variables."""

import os
import secrets
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from functools import partial

from testing.suite import parts, python, rust
from testing.suite.progress import Progress, current_revision
from testing.suite.runner import Part, Result, run_part, run_parts, summary
from testing.support.paths import POSTGRES_SCRIPT, REPOSITORY

FULL_SCALE = 5
PROGRESS = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "test-full.json"


def select(available: Sequence[Part], names: Sequence[str], is_full: bool) -> list[Part]:
    """Returns the parts that are named, and the parts of the tier below each name. No names select the tier."""

    def is_selected(part: Part) -> bool:
        is_below = not names or any(part.name.startswith(f"{name}/") for name in names)
        return part.name in names or (is_below and (is_full or not part.full))

    selected = [part for part in available if is_selected(part)]
    for name in names:
        if not any(part.is_named(name) for part in selected):
            raise ValueError(f"there is no part {name}; choose from {', '.join(part.name for part in available)}")
    rank = {name: index for index, name in enumerate(parts.LONGEST)}
    return sorted(selected, key=lambda part: rank.get(part.name, len(rank)))


def number(variable: str, default: int | str) -> str:
    """Returns an environment variable that must be a positive whole number."""
    value = os.environ.get(variable) or str(default)
    if not value.isdecimal() or int(value) < 1:
        raise ValueError(f"{variable} must be a positive whole number, not {value!r}")
    return value


def start_or_resume(is_full: bool) -> Progress:
    """Returns the progress of the interrupted run if RESUME is set, and otherwise that of a new run."""
    if os.environ.get("RESUME", "") in ("", "0"):
        seed = number("HW_SEED", secrets.randbelow(10**9) + 2 if is_full else 1)
        return Progress(PROGRESS, seed, number("HW_SCALE", FULL_SCALE if is_full else 1))
    if not is_full:
        raise ValueError("RESUME works only with make test-full")
    progress = Progress.load(PROGRESS)
    for variable, value in {"HW_SEED": progress.seed, "HW_SCALE": progress.scale}.items():
        if number(variable, value) != value:
            raise ValueError(f"the run to resume has {variable}={value}; unset {variable} or RESUME")
    return progress


def find_parts(names: Sequence[str], test: str) -> tuple[list[Part], list[Result]]:
    """Builds what the named parts need. Returns the parts, and the results of checking the build."""
    available = python.parts(test) + ([] if test else parts.TOOLS)
    named = [part for part in available if any(part.is_named(name) for name in names)]
    are_all_known = names and all(any(part.is_named(name) for part in named) for name in names)
    if are_all_known and (os.environ.get("HIGHWATER_BUILT") or all(part.static for part in named)):
        return available, []
    started = time.monotonic()
    # If this fails, the tests that need PostgreSQL 18 report that they were skipped.
    subprocess.run([POSTGRES_SCRIPT, "fetch", "18"], stdout=subprocess.DEVNULL, check=False)
    # The static parts are short, so they fill the gaps at the end.
    available = sorted(available + rust.build_tests(test), key=lambda part: part.static)
    print(f"Built in {time.monotonic() - started:.0f} s.", flush=True)
    return available, [] if test else [run_part(Part("one-build", rust.demo_needs_no_second_build))]


def main() -> int:
    """Builds, runs the selected parts and returns the exit code."""
    started, is_full = time.monotonic(), sys.argv[1:] == ["--full"]
    names = [name.strip() for name in os.environ.get("PARTS", "").split(",") if name.strip()]
    progress, revision = start_or_resume(is_full), current_revision()
    jobs = number("JOBS", len(os.sched_getaffinity(0)) + 2)
    os.environ.update(HW_SEED=progress.seed, SEED=progress.seed, HW_SCALE=progress.scale)
    print(f"HW_SEED={progress.seed} HW_SCALE={progress.scale} JOBS={jobs}", flush=True)

    test = os.environ.get("T", "").strip()
    available, results = find_parts(names, test)
    if test:
        # A test runs whatever its tier is, but on further server releases only in the full tier.
        available = [part for part in available if is_full or not (part.full and part.repeat)]
    selected = select(available, names, is_full or bool(test))
    earlier = [part.name for part in selected if part.name in progress.parts and not test]
    results += [progress.result_of(name) for name in earlier]
    # A run of a few parts must not replace the record of a long run.
    is_recorded = is_full and not test and (not names or bool(progress.parts))
    if is_recorded:
        progress.save()
    record = partial(progress.record, revision=revision) if is_recorded else None
    results += run_parts([part for part in selected if part.name not in earlier], int(jobs), record)

    if test and all(result.is_empty for result in results):
        raise ValueError(f"no test has {test!r} in its name")
    minutes = (time.monotonic() - started) / 60
    print(f"\nHW_SEED={progress.seed} HW_SCALE={progress.scale}: {minutes:.1f} minutes in all.")
    for other, count in Counter(progress.parts[name].revision for name in earlier).items():
        print(f"The totals include {count} parts that passed before this run was resumed, on {other}.")
    print(summary(results))
    return 1 if any(result.failed for result in results) else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main())
    except (ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
