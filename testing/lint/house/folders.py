"""Checks the folders of each crate's source: their size, their module comment, and import cycles."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath

from testing.lint.house.rust_source import crate_folder

MOST_FILES = 26
# One file for each Kafka request.
UNLIMITED = {"crates/log/protocol/src/messages"}

TEST_CODE = re.compile(r"#\[cfg\(test\)\]\s*mod \w+ \{.*", re.DOTALL)
TEST_FILE = re.compile(r"(^|/)(\w*tests|test_support|fuzz|sample|fake|model)(/|\.rs$)")
ROOT_PATH = re.compile(r"\bcrate::(?:\{([^;]*)\}|(\w+))")
RE_EXPORT = re.compile(r"^pub(?:\(crate\))? use (?:crate::)?(\w+)::([^;]*);", re.MULTILINE)

Graph = dict[str, set[str]]


def imports(files: Mapping[str, str]) -> Graph:
    """Returns which top-level modules each one uses. `files` are a crate's sources by path below `src/`."""
    modules = {path: PurePosixPath(path).parts[0].removesuffix(".rs") for path in files if path != "lib.rs"}
    owners = {
        name: module
        for module, names in RE_EXPORT.findall(files.get("lib.rs", ""))
        for name in re.findall(r"\b(\w+)\b(?!::)", names)
    } | {module: module for module in modules.values()}
    graph: Graph = {module: set() for module in modules.values()}
    for path, module in modules.items():
        if TEST_FILE.search(path) and not path.startswith("model/"):
            continue
        code = re.sub(r"//.*", "", TEST_CODE.sub("", files[path]))
        for group, single in ROOT_PATH.findall(code):
            names = re.findall(r"(?<![:\w])\w+", group) or [single]
            graph[module] |= {owners[name] for name in names if owners.get(name) in graph} - {module}
    return graph


def cycles(graph: Graph, folders: set[str]) -> list[list[str]]:
    """Returns each set of two or more folders that all reach each other, also by way of single files."""
    reach = {module: set(used) for module, used in graph.items()}
    # A database source's shared context is generic over the struct in source.rs, which owns all parts.
    for middle in graph.keys() - ({"source"} - folders):
        for reached in reach.values():
            if middle in reached:
                reached |= reach[middle]
    groups = {frozenset(it for it in reach[folder] & folders if folder in reach[it]) for folder in folders}
    return sorted(sorted(group) for group in groups if len(group) > 1)


def findings(sources: Mapping[str, str]) -> Iterator[str]:
    """Yields what is wrong. `sources` are Rust files by their path in the repository."""
    product = {path: text for path, text in sources.items() if re.match(r"crates/.+?/src/", path)}
    for folder, count in sorted(Counter(str(PurePosixPath(path).parent) for path in product).items()):
        if count > MOST_FILES and folder not in UNLIMITED:
            yield f"{folder}: {count} files; group them into folders of at most {MOST_FILES}"
    for path, text in product.items():
        if path.endswith("/mod.rs") and not text.startswith("//!"):
            yield f"{path}: the folder has no module comment"
    for crate in sorted({crate_folder(path) for path in product}):
        root = f"{crate}/src/"
        files = {path.removeprefix(root): text for path, text in product.items() if path.startswith(root)}
        folders = {path.split("/")[0] for path in files if path.count("/") == 1 and path.endswith("/mod.rs")}
        for cycle in cycles(imports(files), folders):
            yield f"crate {PurePosixPath(crate).name}: the folders {', '.join(cycle)} import each other"
