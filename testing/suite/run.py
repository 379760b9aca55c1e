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
from pathlib import Path

from testing.suite import history, parts, preparation, python, rust, selection
from testing.suite.progress import Progress, current_revision
from testing.suite.runner import Part, Result, summary
from testing.suite.scheduler import run_parts
from testing.suite.tiers import BY_WORD, Tier
from testing.support.paths import REPOSITORY

PROGRESS = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "test-full.json"


def listed(variable: str) -> list[str]:
    """Returns the comma-separated items of an environment variable."""
    items = (item.strip().rstrip("/") for item in os.environ.get(variable, "").split(","))
    return [item for item in items if item]


def tiers_of(command: str) -> list[Tier]:
    """Returns the tiers that a command runs."""
    words = listed("TIERS")
    if not words:
        return [BY_WORD.get(command, Tier.TEST)]

    if command != Tier.TEST.word:
        raise ValueError("TIERS works only with make test")
    if not BY_WORD.keys() - {Tier.FULL.word} >= set(words):
        raise ValueError("TIERS may list test, lint and system; make test-full runs the full tier")
    return [BY_WORD[word] for word in words]


def select(command: str, names: Sequence[str], test: str) -> list[Part]:
    """Returns the parts to run, in the order in which they start."""
    crate = os.environ.get("P", "").strip()
    if crate and command != "check":
        raise ValueError(f"P works only with make check; run `make check P={crate}` or `make test PARTS=cargo/{crate}`")
    if names and command == "check":
        raise ValueError("PARTS does not work with make check; use make test")
    if test and command == "lint":
        raise ValueError("T does not work with make lint; use PARTS")

    tiers = tiers_of(command)
    available = python.parts(test) + parts.TOOLS + rust.parts(test)
    subjects = listed("SUBJECT")
    if rust.ALL_DOCTESTS in names or not (crate or names or subjects):
        available = rust.with_joined_doctests(available)

    if command == "check":
        selected = selection.of_crate(available, crate)
    elif test:
        selected = selection.of_text(available, names, tiers)
    elif names:
        selected = selection.of_names(available, names, tiers)
    else:
        selected = selection.of_tiers(available, tiers)

    if subjects:
        selected = selection.of_subjects(selected, subjects)
    return history.longest_first(selected, history.durations(history.RECORD))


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
        return Progress(PROGRESS, seed, number("HW_SCALE", 1))
    if not is_full:
        raise ValueError("RESUME works only with make test-full")
    progress = Progress.load(PROGRESS)
    for variable, value in {"HW_SEED": progress.seed, "HW_SCALE": progress.scale}.items():
        if number(variable, value) != value:
            raise ValueError(f"the run to resume has {variable}={value}; unset {variable} or RESUME")
    return progress


def tier_totals(selected: Sequence[Part], results: Sequence[Result]) -> list[str]:
    """Returns a line with the size and the cost of each tier."""
    tier_of = {part.name: part.tier for part in selected}
    lines = []
    for tier in sorted(set(tier_of.values())):
        own = [result for result in results if tier_of[result.name] is tier]
        tests = sum(result.passed + result.failed for result in own)
        minutes = sum(result.cpu_seconds for result in own) / 60
        lines.append(f"Tier {tier.word}: {tests} tests, {minutes:.1f} minutes of CPU.")
    return lines


def main(command: str) -> int:
    """Builds, runs the selected parts and returns the exit code."""
    if command not in ("check", *BY_WORD):
        raise ValueError(f"the argument must be one of check, {', '.join(BY_WORD)}")

    started = time.monotonic()
    is_full = command == Tier.FULL.word
    progress = start_or_resume(is_full)
    revision = current_revision()
    jobs = number("JOBS", len(os.sched_getaffinity(0)) + 2)
    os.environ.update(HW_SEED=progress.seed, SEED=progress.seed, HW_SCALE=progress.scale)
    print(f"HW_SEED={progress.seed} HW_SCALE={progress.scale} JOBS={jobs}", flush=True)

    names = listed("PARTS")
    test = os.environ.get("T", "").strip()
    is_whole_tier = not (names or test or listed("SUBJECT"))
    selected = select(command, names, test)
    if os.environ.get("HIGHWATER_BUILT") and (not names or any(part.target for part in selected)):
        raise ValueError("HIGHWATER_BUILT works only with PARTS that names Python tests; unset it to test this code")

    # Costly Rust properties then run a quarter of their cases; see `highwater_testkit::sample`.
    if not is_full and all(part.tier is not Tier.FULL for part in selected):
        os.environ.setdefault("HW_SAMPLE", "1")

    if is_full and is_whole_tier:
        postponed = selection.for_other_seeds(selected, int(progress.seed), int(progress.scale))
        selected = [part for part in selected if part not in postponed]
        if postponed:
            print(f"Left for other seeds: {', '.join(part.name for part in postponed)}.", flush=True)

    earlier = [part.name for part in selected if part.name in progress.parts and not test]
    results = [progress.result_of(name) for name in earlier]
    remaining = [part for part in selected if part.name not in earlier]
    # A run of a few parts must not replace the record of a long run.
    is_resumable = is_full and not test and (is_whole_tier or bool(progress.parts))

    def build() -> None:
        preparation.build(remaining, is_whole_tier=is_whole_tier)
        print(f"Built in {time.monotonic() - started:.0f} s.", flush=True)

    def record(result: Result) -> None:
        if is_resumable:
            progress.record(result, revision)
        if not test:
            history.store(result)

    preparation.install(remaining)
    if is_resumable:
        progress.save()
    with tempfile.TemporaryDirectory(prefix="highwater-path-") as folder:
        results += run_parts(preparation.hide_system_programs(remaining, Path(folder)), int(jobs), build, record)

    if all(result.is_empty for result in results):
        hint = "; make test-full also searches its own tier" if selected and not is_full else ""
        raise ValueError(f"no selected test has {test!r} in its name{hint}" if test else "the selection has no tests")

    minutes = (time.monotonic() - started) / 60
    print(f"\nHW_SEED={progress.seed} HW_SCALE={progress.scale}: {minutes:.1f} minutes in all.")
    for other, count in Counter(progress.parts[name].revision for name in earlier).items():
        print(f"The totals include {count} parts that passed before this run was resumed, on {other}.")
    print(*tier_totals(selected, results), "", summary(results), sep="\n")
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
