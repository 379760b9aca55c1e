"""Builds the workspace once and turns its test programs into parts."""

import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from testing.suite import declarations, needs
from testing.suite.declarations import Declaration
from testing.suite.runner import Part, Result
from testing.support.paths import REPOSITORY

# Many tests wait for sockets and timers, so more of them run at once than there are cores.
THREADS = "4"


def build(*targets: str) -> list[dict[str, Any]]:
    """Builds targets with the whole workspace's features, and returns Cargo's description of each artifact."""
    command = ["cargo", "build", "--locked", "--workspace", *targets, "--message-format=json-render-diagnostics"]
    output = subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True, check=True).stdout
    messages = [json.loads(line) for line in output.splitlines()]
    return [message for message in messages if message["reason"] == "compiler-artifact"]


def build_tests(name: str = "") -> list[Part]:
    """Builds everything, tells later commands where it is, and returns the parts for the Rust tests."""
    os.environ.setdefault("RUSTC_WRAPPER", str(Path(__file__).with_name("rustc.sh")))
    programs = [artifact for artifact in build("--all-targets") if artifact["executable"]]
    for program in programs:
        if program["target"]["kind"] == ["bin"] and not program["profile"]["test"]:
            os.environ[f"CARGO_BIN_EXE_{program['target']['name']}"] = program["executable"]
    os.environ["HIGHWATER_BUILT"] = str(Path(os.environ["CARGO_BIN_EXE_highwater"]).parent)
    tests = [program for program in programs if program["profile"]["test"]]
    return sorted((part for program in tests for part in parts_of(program, name)), key=lambda part: part.name)


def demo_needs_no_second_build(result: Result) -> None:
    """Checks that `make demo` uses what the tests built. Must run before any other part uses the binary."""
    rebuilt = [it["target"]["name"] for it in build("--bin", "highwater") if not it["fresh"]]
    remedy = "add the tests' features to testing/support/testkit/Cargo.toml"
    result.check(not rebuilt, f"{rebuilt} were compiled twice; {remedy}")


def declared_in(root: Path) -> list[Declaration]:
    """Returns the declarations of the test program whose first file is `root`. Each module's select its own tests."""
    declared = declarations.read(root)
    for path in sorted(set(root.parent.rglob("*.rs")) - {root}) if root.name == "main.rs" else []:
        module = "::".join(path.relative_to(root.parent).with_suffix("").parts).removesuffix("::mod")
        for each in declarations.read(path, Declaration(part=module.replace("::", "-"))):
            declared.append(replace(each, only=tuple(f" {module}::{test}" for test in each.only or [""])))
    return declarations.cover_all_tests(declared, Declaration())


def parts_of(program: dict[str, Any], name: str = "") -> Iterator[Part]:
    """Yields `cargo/CRATE` for integration tests, `cargo/CRATE/PART`, or `cargo/CRATE/lib` for unit tests."""
    folder, kind = Path(program["manifest_path"]).parent, program["target"]["kind"][0]
    declared = declared_in(Path(program["target"]["src_path"])) if kind == "test" else [Declaration(part=kind)]
    tests = [test for test in listed(program["executable"]) if name in test]
    groups: dict[Declaration, set[str]] = {}
    for each in declared:
        # The space marks the start of the name, so that a module does not select another module's submodule.
        own = {test for test in tests if each.selection.has(f" {test}")}
        groups.setdefault(replace(each, only=(), skip=()), set()).update(own)
    for each, own in groups.items():
        if own:
            work = partial(run, program["executable"], sorted(own), folder, each)
            part = f"cargo/{folder.name}/{each.part}".removesuffix("/")
            yield Part(part, work, full=each.full, alone=each.alone, repeat=each.repeat)


def listed(executable: str) -> list[str]:
    """Returns the names of a program's tests."""
    output = subprocess.run([executable, "--list"], capture_output=True, text=True, check=True).stdout
    return [line.removesuffix(": test") for line in output.splitlines() if line.endswith(": test")]


def run(executable: str, tests: Sequence[str], folder: Path, declaration: Declaration, result: Result) -> None:
    """Runs some tests of a program."""
    if (env := needs.environment(declaration, result)) is not None:
        command = [*needs.priority(declaration), executable, "--test-threads", THREADS, "--exact", *tests]
        result.test(command, folder, env, timeout=declaration.timeout)
