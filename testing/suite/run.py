"""Runs the tier that its argument names, or with `check` one crate's tests. CONTRIBUTING.md describes the variables."""

import os
import secrets
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from testing.suite import parts, preparation, python, rust, selection
from testing.suite.progress import Progress, current_revision
from testing.suite.runner import Part, run_parts, summary
from testing.suite.tiers import BY_WORD, Tier
from testing.support.paths import REPOSITORY

FULL_SCALE = 5
PROGRESS = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "test-full.json"


def select(command: str, names: Sequence[str], test: str) -> list[Part]:
    """Returns the parts to run, in the order in which they start."""
    crate = os.environ.get("P", "").strip()
    if crate and command != "check":
        raise ValueError(f"P works only with make check; run `make check P={crate}` or `make test PARTS=cargo/{crate}`")
    if names and command == "check":
        raise ValueError("PARTS does not work with make check; use make test")
    if test and command == "lint":
        raise ValueError("T does not work with make lint; use PARTS")
    available = python.parts(test) + parts.TOOLS + rust.parts(test)
    if command == "check":
        selected = selection.of_crate(available, crate)
    elif test:
        selected = selection.of_text(available, names, BY_WORD[command])
    elif names:
        selected = selection.of_names(available, names, BY_WORD[command])
    else:
        selected = selection.of_tier(available, BY_WORD[command])
    rank = {name: index for index, name in enumerate(parts.LONGEST)}
    # The static parts are short, so they fill the gaps at the end.
    return sorted(selected, key=lambda part: (rank.get(part.name, len(rank)), part.static))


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


def main(command: str) -> int:
    """Builds, runs the selected parts and returns the exit code."""
    if command not in ("check", *BY_WORD):
        raise ValueError(f"the argument must be one of check, {', '.join(BY_WORD)}")
    started, is_full = time.monotonic(), command == Tier.FULL.word
    names = [name.strip().rstrip("/") for name in os.environ.get("PARTS", "").split(",") if name.strip()]
    progress, revision = start_or_resume(is_full), current_revision()
    jobs = number("JOBS", len(os.sched_getaffinity(0)) + 2)
    os.environ.update(HW_SEED=progress.seed, SEED=progress.seed, HW_SCALE=progress.scale)
    print(f"HW_SEED={progress.seed} HW_SCALE={progress.scale} JOBS={jobs}", flush=True)

    test = os.environ.get("T", "").strip()
    selected = select(command, names, test)
    earlier = [part.name for part in selected if part.name in progress.parts and not test]
    results = [progress.result_of(name) for name in earlier]
    remaining = [part for part in selected if part.name not in earlier]
    if os.environ.get("HIGHWATER_BUILT") and (not names or any(part.target for part in selected)):
        raise ValueError("HIGHWATER_BUILT works only with PARTS that names Python tests; unset it to test this code")
    preparation.install(remaining)
    preparation.build(remaining, is_whole_tier=not (names or test))
    print(f"Built in {time.monotonic() - started:.0f} s.", flush=True)

    # A run of a few parts must not replace the record of a long run.
    is_recorded = is_full and not test and (not names or bool(progress.parts))
    if is_recorded:
        progress.save()
    record = partial(progress.record, revision=revision) if is_recorded else None
    with tempfile.TemporaryDirectory(prefix="highwater-path-") as folder:
        if all(part.tier is Tier.TEST for part in remaining):
            preparation.hide_system_programs(Path(folder))
        results += run_parts(remaining, int(jobs), record)

    if all(result.is_empty for result in results):
        hint = "; make test-full also searches its own tier" if selected and not is_full else ""
        raise ValueError(f"no selected test has {test!r} in its name{hint}" if test else "the selection has no tests")
    minutes = (time.monotonic() - started) / 60
    print(f"\nHW_SEED={progress.seed} HW_SCALE={progress.scale}: {minutes:.1f} minutes in all.")
    for other, count in Counter(progress.parts[name].revision for name in earlier).items():
        print(f"The totals include {count} parts that passed before this run was resumed, on {other}.")
    print(summary(results))
    # A run that skipped every test has shown nothing.
    return int(any(result.failed for result in results) or not any(result.passed for result in results))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main(" ".join(sys.argv[1:]) or Tier.TEST.word))
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {Path(error.cmd[0]).name} failed with exit code {error.returncode}")
    except ValueError as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
