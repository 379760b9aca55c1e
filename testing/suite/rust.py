"""Turns the workspace's test programs into parts, without building them.

Unless they declare a tier, ignored tests run in the full tier.
Packages that are not default members run in the system tier or later.
"""

import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from testing.suite import declarations, needs, rust_names
from testing.suite.command import LIBTEST
from testing.suite.declarations import Declaration, Selection
from testing.suite.runner import Part, Result
from testing.suite.tiers import Tier
from testing.support import cargo
from testing.support.cargo import Target

DOC_EXAMPLE = re.compile(r"^\s*//[/!].*```", re.M)
ALL_DOCTESTS = "cargo/doc"

# The test programs that have been built.
executables: dict[Target, str] = {}


@dataclass(frozen=True)
class Share:
    """The ignored tests of a selection, or its other tests."""

    selection: Selection
    is_ignored: bool

    def has(self, test: str, is_ignored: bool) -> bool:
        """Returns whether a test belongs to it."""
        # The space marks the start of the name, so that a module does not select another module's submodule.
        return is_ignored == self.is_ignored and self.selection.has(f" {test}")

    def may_have_any(self, ignored: Sequence[str]) -> bool:
        """Returns false if it takes only ignored tests, and none of the program's."""
        return not self.is_ignored or any(self.has(test, True) for test in ignored)


def parts(text: str = "") -> list[Part]:
    """Returns the parts. With a `text`, they run only the tests whose names contain it."""
    found = [part for target in cargo.targets() for part in (*parts_of(target, text), *doctests(target, text))]
    return sorted(found, key=lambda part: part.name)


def first_tier(target: Target) -> Tier:
    """Returns the tier of a target's tests that are not ignored."""
    declared = declarations.read(target.root) if target.kind == "test" else []
    tiers = [each.tier for each in declared if is_for_whole_program(each)]
    return max([*tiers, Tier.TEST if target.is_default_member else Tier.SYSTEM])


def is_for_whole_program(declared: Declaration) -> bool:
    """Returns whether a line of a program's first file describes all its tests."""
    return not (declared.part or declared.only or declared.repeat)


def declared_in(target: Target) -> list[Declaration]:
    """Returns the declarations of a test program. Each module's select its own tests."""
    if target.kind != "test":
        return [Declaration(part=target.kind)]
    root = target.root
    # `first_tier` applies the tier of the whole program.
    declared = [replace(it, tier=Tier.TEST) if is_for_whole_program(it) else it for it in declarations.read(root)]
    for path in sorted(set(root.parent.rglob("*.rs")) - {root}) if root.name == "main.rs" else []:
        module = rust_names.module_of(path, root)
        for each in declarations.read(path, Declaration(part=module.replace("::", "-"))):
            declared.append(replace(each, only=tuple(f" {module}::{test}" for test in each.only or [""])))
    return declarations.cover_all_tests(declared, Declaration())


def way_to_run(declared: Declaration, is_ignored: bool) -> Declaration:
    """Returns the part and the needs of a declaration's ignored tests, or of its other tests."""
    way = replace(declared, only=(), skip=(), server=False)
    if way.tier is Tier.TEST:
        return replace(way, part=f"{way.part}/ignored".lstrip("/"), tier=Tier.FULL) if is_ignored else way
    return way if is_ignored or way.repeat else Declaration()


def parts_of(target: Target, text: str = "") -> Iterator[Part]:
    """Yields `cargo/CRATE` for integration tests, `cargo/CRATE/PART`, or `cargo/CRATE/lib` for unit tests."""
    if not target.has_tests:
        return
    declared = declared_in(target)
    has_server = any(each.server for each in declared)
    ways: dict[Declaration, list[Share]] = defaultdict(list)
    for each in declared:
        for is_ignored in (False, True):
            ways[way_to_run(each, is_ignored)].append(Share(each.selection, is_ignored))

    ignored = list(rust_names.ignored_tests(target.root))
    used = {way: shares for way, shares in ways.items() if any(share.may_have_any(ignored) for share in shares)}
    everything = [share for way, shares in used.items() for share in shares if not way.repeat]
    for way, shares in used.items():
        yield Part(
            f"cargo/{target.folder.name}/{way.part}".removesuffix("/"),
            partial(run, target, shares, everything, way, text),
            tier=max(way.tier, first_tier(target)),
            alone=way.alone,
            repeat=way.repeat,
            rotates=way.repeat or way.rotates,
            target=target,
            needs_no_server=way.tier is Tier.TEST and not has_server,
            may_match=rust_names.may_have(target.root, text),
        )


def doctests(target: Target, text: str) -> Iterator[Part]:
    """Yields `cargo/CRATE/doc` for a library whose comments have examples."""
    if target.has_doctests and any(map(DOC_EXAMPLE.search, rust_names.sources(target.root))):
        yield Part(
            f"cargo/{target.folder.name}/doc",
            partial(run_doctests, [target.package]),
            # Rustdoc compiles each crate again, and an example guards no data.
            tier=Tier.FULL if target.is_default_member else first_tier(target),
            static=True,
            compiles=True,
            doctests_of=target.package,
            needs_no_server=True,
            may_match=not text,
        )


def with_joined_doctests(available: Sequence[Part]) -> list[Part]:
    """Replaces the doc tests of the default members by one part, so that Cargo checks the workspace only once."""
    joined = [part for part in available if part.doctests_of and part.tier is Tier.FULL]
    if not joined:
        return list(available)

    work = partial(run_doctests, [part.doctests_of for part in joined])
    return [*(part for part in available if part not in joined), replace(joined[0], name=ALL_DOCTESTS, work=work)]


def run_doctests(packages: Sequence[str], result: Result) -> None:
    selection = [f"--package={package}" for package in packages]
    result.test(["cargo", "test", "--locked", "--doc", "--no-fail-fast", *selection], may_be_empty=True)


def listed(executable: str | Path, *flags: str) -> list[str]:
    """Returns the names of a program's tests."""
    output = subprocess.check_output([executable, "--list", *flags], text=True)
    return [line.removesuffix(": test") for line in output.splitlines() if line.endswith(": test")]


def run(
    target: Target,
    shares: Sequence[Share],
    all_shares: Sequence[Share],
    declaration: Declaration,
    text: str,
    result: Result,
) -> None:
    """Runs the tests of some shares of a program. `all_shares` are those of all its parts."""
    executable = executables[target]
    ignored = set(listed(executable, "--ignored"))
    if lost := sorted(test for test in ignored if not any(share.has(test, True) for share in all_shares)):
        result.check(False, f"no part runs the ignored tests {lost}; extend testing/suite/rust_names.py")

    tests = [it for it in listed(executable) if text in it and any(share.has(it, it in ignored) for share in shares)]
    if hidden := [test for test in tests if not rust_names.may_have(target.root, test)]:
        result.check(False, f"T= cannot find {hidden} in the source; extend testing/suite/rust_names.py")
    if not tests or (env := needs.environment(declaration, result)) is None:
        return

    # Each process runs one test at a time, so all CPU that it and its servers use belongs to that test.
    command = [executable, "--test-threads=1", "--include-ignored", "--exact"]
    variables = {**result.env, **env, "HW_COUNTS_SKIPS": "1"}
    count = min(declaration.processes, len(tests))

    def run_shard(first: int) -> Result:
        shard = Result(result.name, env=variables)
        shard.test([*command, *tests[first::count]], target.folder, timeout=declaration.timeout, harness=LIBTEST)
        return shard

    with ThreadPoolExecutor(count) as pool:
        for shard in pool.map(run_shard, range(count)):
            result.include(shard)
