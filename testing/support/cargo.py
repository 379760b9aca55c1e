"""Lists the workspace's targets, and builds those that are asked for."""

import json
import os
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from testing.support.paths import REPOSITORY, TESTING

# The programs that the test runner has left for their first user to build.
UNBUILT = "HW_UNBUILT"
# Selecting this package gives a program the features of the tests, so that nothing is compiled twice.
WORKSPACE_HACK = "highwater-workspace-hack"
# Selects `highwater` without its optional connectors. All its libraries have the features of the tests.
SMALLEST_PROGRAM = ("--package=highwater", f"--package={WORKSPACE_HACK}", "--no-default-features")


@dataclass(frozen=True, order=True)
class Target:
    """A library, program, example or integration test."""

    package: str
    kind: str
    name: str
    root: Path
    folder: Path
    is_default_member: bool = True
    has_tests: bool = True
    has_doctests: bool = False

    @property
    def flags(self) -> list[str]:
        """The arguments that select it."""
        return [f"--package={self.package}", "--lib" if self.kind == "lib" else f"--{self.kind}={self.name}"]


@cache
def metadata() -> Any:
    """Returns Cargo's description of the workspace."""
    command = ["cargo", "metadata", "--format-version", "1", "--no-deps", "--locked"]
    return json.loads(subprocess.check_output(command, cwd=REPOSITORY))


def targets() -> list[Target]:
    """Returns the targets of all members."""
    return [
        Target(
            package=package["name"],
            kind=target["kind"][0],
            name=target["name"],
            root=Path(target["src_path"]),
            folder=Path(package["manifest_path"]).parent,
            is_default_member=package["id"] in metadata()["workspace_default_members"],
            has_tests=target["test"],
            has_doctests=target["doctest"],
        )
        for package in metadata()["packages"]
        for target in package["targets"]
    ]


def programs() -> dict[str, Target]:
    """Returns the programs and examples by name."""
    return {target.name: target for target in targets() if target.kind in ("bin", "example")}


def flags(wanted: Iterable[Target]) -> list[str]:
    """Returns the arguments that select some targets."""
    return sorted({flag for target in wanted for flag in target.flags})


def build_tests(wanted: Iterable[Target]) -> dict[Target, str]:
    """Builds the targets' test programs, and returns their paths."""
    by_root = {target.root: target for target in wanted}
    executables = {}
    # `--lib` applies to every selected package, so each kind has its own command.
    for kind in sorted({target.kind for target in by_root.values()}, reverse=True):
        selection = flags(target for target in by_root.values() if target.kind == kind)
        command = ["cargo", "test", "--no-run", "--locked", *selection, "--message-format=json-render-diagnostics"]
        for line in subprocess.check_output(command, cwd=REPOSITORY).splitlines():
            message = json.loads(line)
            if message.get("executable") and message["profile"]["test"]:
                executables[by_root[Path(message["target"]["src_path"])]] = message["executable"]
    return executables


@cache
def build_programs(*names: str) -> str:
    """Builds programs and examples, and returns the folder of the programs."""
    selection = [f"--package={WORKSPACE_HACK}", *flags(programs()[name] for name in names)]
    subprocess.run(["cargo", "build", "--locked", *selection], cwd=REPOSITORY, check=True)
    return os.path.join(metadata()["target_directory"], "debug")


def built(*names: str) -> str:
    """Returns the folder of these programs. Builds them first, unless HIGHWATER_BUILT names the folder."""
    folder = os.environ.get("HIGHWATER_BUILT")
    if folder and set(names).isdisjoint(os.environ.get(UNBUILT, "").split()):
        return os.path.abspath(folder)
    return build_programs(*names)


@cache
def build_release() -> str:
    """Builds the optimised `highwater`, as the benchmarks do, and returns the program's folder."""
    subprocess.run(["cargo", "build", "--release", "--locked", "--package=highwater"], cwd=REPOSITORY, check=True)
    return os.path.join(metadata()["target_directory"], "release")


def build_smaller(name: str, *features: str) -> str:
    """Builds `highwater` with only these optional features in `target/NAME`, and returns the program's folder."""
    # The tests share the libraries. The program gets its own folder, so that it never replaces the complete one.
    folder = os.path.join(metadata()["target_directory"], name)
    environment = os.environ | {"CARGO_BUILD_BUILD_DIR": metadata()["build_directory"]}
    # The user's own wrapper, such as a cache, is kept unless only Cargo's config.toml names it.
    if not (environment.get("RUSTC_WRAPPER") or environment.get("CARGO_BUILD_RUSTC_WRAPPER")):
        environment["RUSTC_WRAPPER"] = str(TESTING / "support/without-incremental.sh")

    selection = [*SMALLEST_PROGRAM, "--bin=highwater", *(f"--features=highwater/{feature}" for feature in features)]
    command = ["cargo", "build", "--locked", *selection, f"--target-dir={folder}"]
    subprocess.run(command, cwd=REPOSITORY, env=environment, check=True)
    return os.path.join(folder, "debug")


def built_for_demo() -> str:
    """Returns the folder of the program for `make demo`. Where the complete program exists, it is quicker to update."""
    complete = Path(metadata()["target_directory"], "debug/highwater")
    if os.environ.get("HIGHWATER_BUILT") or complete.exists():
        return built("highwater")
    return build_smaller("demo")


def built_example(name: str) -> str:
    """Returns the path of an example, which is built as by `built`."""
    return os.path.join(built(name), "examples", name)
