"""Installs and builds what the selected parts need, and nothing else."""

import os
import subprocess
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from testing.suite import rust
from testing.suite.runner import Part
from testing.suite.tiers import Tier
from testing.support import cargo
from testing.support.paths import POSTGRES_SCRIPT, TESTING

# The arguments of install.sh.
PACKAGES = {Tier.TEST: "servers", Tier.LINT: "lint", Tier.SYSTEM: "test compat", Tier.FULL: "test compat"}
# Programs that `make test` must work without.
SYSTEM_PROGRAMS = ("chromium", "java", "javac", "micromamba", "mvn", "node", "npm")


def install(parts: Sequence[Part]) -> None:
    """Installs the system packages of the parts' tiers."""
    tiers = {part.tier for part in parts if part.tier is Tier.LINT or not (part.needs_no_server or part.static)}
    for arguments in sorted({PACKAGES[tier] for tier in tiers}):
        subprocess.run([TESTING / "support/install.sh", *arguments.split()], check=True)
    if any(part.is_named("cargo/postgres") and part.tier is Tier.FULL for part in parts):
        # If this fails, the tests that need PostgreSQL 18 report that they were skipped.
        subprocess.run([POSTGRES_SCRIPT, "fetch", "18"], stdout=subprocess.DEVNULL, check=False)


def build(parts: Sequence[Part], *, is_whole_tier: bool) -> None:
    """Builds the parts' programs, and tells the tests where they are."""
    rust.executables.update(cargo.build_tests(part.target for part in parts if part.target))
    if all(part.static or part.target for part in parts) or os.environ.get("HIGHWATER_BUILT"):
        return
    # Only a test knows which simulators and examples it starts, so a selection of tests builds them on first use.
    names = {"highwater"}
    if is_whole_tier:
        programs = cargo.programs().values()
        names |= {it.name for it in programs if it.kind == "bin" and it.is_default_member}
        if any(part.tier is Tier.FULL for part in parts):
            # A test that built one would wait for clippy, which holds Cargo's lock.
            names |= {it.name for it in programs if it.kind == "example"}
    os.environ["HIGHWATER_BUILT"] = cargo.build_programs(*sorted(names))
    os.environ[cargo.UNBUILT] = " ".join(sorted(cargo.programs().keys() - names))


def hide_system_programs(parts: Sequence[Part], folder: Path) -> list[Part]:
    """Makes a test of `make test` fail on every machine if it starts a program that only later tiers install."""
    # PostgreSQL runs as another user, who searches the same path.
    folder.chmod(0o755)
    for name in SYSTEM_PROGRAMS:
        (folder / name).write_text(f"#!/bin/sh\necho '{name} is only for make test-system' >&2\nexit 1\n")
        (folder / name).chmod(0o755)

    env = {"PATH": f"{folder}{os.pathsep}{os.environ['PATH']}"}
    return [replace(part, env=env) if part.tier is Tier.TEST else part for part in parts]
