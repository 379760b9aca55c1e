"""Checks that the modules of a layered folder use only the layers below them."""

import re
from collections.abc import Iterator, Mapping

from testing.lint.house.folders import TEST_CODE
from testing.lint.house.rust_source import bare, crate_folder

# The layers of each folder, from the top. The modules of one layer must not use each other.
LAYERS: Mapping[str, list[str]] = {
    "crates/destinations/sql-sink/src": ["connector kind", "write checks", "definitions", "shared", "error"],
    "crates/destinations/sql-sink/src/checks": [
        "replication",
        "cutover",
        "verify",
        "plan",
        "privileges",
        "administration",
        "stored",
    ],
    "crates/destinations/sql-sink/src/shared": ["target", "protection", "evolve", "sql", "record", "settings", "types"],
}

TEST_FILE = re.compile(r"/(tests|test_support)(/|\.rs$)")
# A path that begins in this crate, up to the end of its group of imports, if it has one.
LOCAL_PATH = re.compile(r"(?<![:\w])(?:crate|super|self)(?:::\w+)*::(?:\{[^;]*\}|\w+)")
INNERMOST_GROUP = re.compile(r"([\w:]*)\{([^{}]*)\}")

ModulePath = list[str]


def findings(sources: Mapping[str, str], layers: Mapping[str, list[str]] = LAYERS) -> Iterator[str]:
    """Yields each use of a higher or equal layer. `sources` are Rust files by their path in the repository."""
    for folder, names in layers.items():
        depths = {name: depth for depth, layer in enumerate(names) for name in layer.split()}
        parent = module_of(f"{folder}/mod.rs")
        for path, text in sources.items():
            if not path.startswith(f"{folder}/") or TEST_FILE.search(path):
                continue

            module = module_of(path)
            own = child_of(parent, module)
            if own is None:
                continue
            if own not in depths:
                yield f"{path}: `{own}` has no layer in testing/lint/house/layers.py yet"
                continue

            used = {child_of(parent, it) for it in used_paths(module, text)}
            # A name without a layer is declared or re-exported by the parent, which is above all layers.
            for other in sorted(it for it in used if it is not None and it != own):
                if depths.get(other, 0) <= depths[own]:
                    yield f"{path}: `{own}` uses `{other}`, which is not below it in testing/lint/house/layers.py"


def module_of(path: str) -> ModulePath:
    """Returns the module that a file defines, relative to its crate."""
    parts = path.removesuffix(".rs").removeprefix(crate_folder(path)).split("/")[2:]
    return parts[:-1] if parts[-1] in ("mod", "lib") else parts


def child_of(parent: ModulePath, path: ModulePath) -> str | None:
    """Returns the name that follows `parent` in `path`, or None if `path` is not below `parent`."""
    return path[len(parent)] if path[: len(parent)] == parent and len(path) > len(parent) else None


def used_paths(module: ModulePath, text: str) -> Iterator[ModulePath]:
    """Yields the paths within its own crate that a module's product code names, relative to the crate."""
    for written in LOCAL_PATH.findall(TEST_CODE.sub("", bare(text))):
        for path in ungrouped(written):
            yield resolve(module, path.split("::"))


def ungrouped(path: str) -> list[str]:
    """Expands `a::{b, c::{d as e}}` into `a::b` and `a::c::d`."""
    path = re.sub(r"\sas\s+\w+|\s", "", path)
    while group := INNERMOST_GROUP.search(path):
        members = ",".join(group[1] + member for member in group[2].split(",") if member)
        path = path[: group.start()] + members + path[group.end() :]
    return path.split(",")


def resolve(module: ModulePath, segments: list[str]) -> ModulePath:
    """Replaces `crate`, `super` and `self` in a path that is written in `module`."""
    resolved = list(module)
    for segment in segments:
        if segment == "crate":
            resolved = []
        elif segment == "super":
            resolved = resolved[:-1]
        elif segment != "self":
            resolved.append(segment)
    return resolved
