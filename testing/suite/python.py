"""Finds the Python tests below testing/ and groups them into parts.

A file named test_*.py holds unittest tests. Any other file is a test if it has a `suite:` comment: it runs as a script.
"""

import json
import re
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path

from testing.suite import declarations, needs
from testing.suite.command import UNITTEST, Harness, time_limit
from testing.suite.declarations import Declaration
from testing.suite.runner import Part, Result
from testing.support.packages import python_with
from testing.support.paths import TESTING

CLASS = re.compile(r"\bclass (\w+)")
FUNCTION = re.compile(r"\bdef (\w+)")
TEST = re.compile(r"\btest\w*")


@dataclass(frozen=True)
class Entry:
    """A file and one of its declarations."""

    path: Path
    module: str
    declaration: Declaration

    @property
    def is_script(self) -> bool:
        """Whether the file is one test, whose exit code is the verdict."""
        return not self.path.name.startswith("test_")

    def may_have(self, name: str) -> bool:
        """Returns false if no test of the file has `name` in its own name, so that the file need not be imported."""
        if self.is_script:
            return name in self.module
        words = f"{self.module} {words_of(self.path)}"
        return all(word in words for word in name.split("."))


@cache
def words_of(path: Path) -> str:
    """Returns the words that the names of a file's tests may have. `lint/test_imports.py` checks for missing ones."""
    own = path.read_text(encoding="utf-8")
    # Tests are also inherited from the folder's other files.
    helpers = [file for file in path.parent.glob("*.py") if not file.name.startswith("test_")]
    text = own + "".join(file.read_text(encoding="utf-8") for file in helpers)
    words = {*CLASS.findall(text), *TEST.findall(text)}
    if "in_each(" in own:
        # The client libraries' tests get a class for each language, named after the function that starts it.
        words.update(f"{name}_{function}" for name in CLASS.findall(own) for function in FUNCTION.findall(text))
    return " ".join(words)


def folder_defaults(folder: Path, root: Path) -> Declaration:
    """Returns what the `__init__.py` files of a folder and of those above it declare."""
    inherited = Declaration() if folder == root else folder_defaults(folder.parent, root)
    file = folder / "__init__.py"
    return next(iter(declarations.read(file, inherited) if file.exists() else []), inherited)


def entries(root: Path = TESTING) -> Iterator[Entry]:
    """Yields every declared or implied way to run a file."""
    for path in sorted(root.rglob("*.py")):
        if path.name == "__init__.py" or {"target", "node_modules"} & set(path.relative_to(root).parts):
            continue
        defaults = folder_defaults(path.parent, root)
        own_part = f"{path.parent.name}/{path.stem.removeprefix('test_')}".replace("_", "-")
        defaults = replace(defaults, part=defaults.part or own_part)
        declared = declarations.read(path, defaults)
        if path.name.startswith("test_"):
            declared = declarations.cover_all_tests(declared, defaults)
        module = ".".join(path.relative_to(root.parent).with_suffix("").parts)
        yield from (Entry(path, module, each) for each in declared)


def parts(name: str = "", root: Path = TESTING) -> list[Part]:
    """Returns the parts. With a `name`, they run only the tests whose names contain it."""
    groups: dict[str, list[Entry]] = defaultdict(list)
    found = list(entries(root))
    for entry in found:
        part, tier = entry.declaration.part, entry.declaration.tier
        first_tier = min(other.declaration.tier for other in found if other.declaration.part == part)
        groups[part if tier is first_tier else f"{part}/{tier.word}"].append(entry)
    return [
        Part(
            part,
            partial(run, members, name),
            tier=members[0].declaration.tier,
            alone=any(entry.declaration.alone for entry in members),
            static=all(entry.declaration.static for entry in members),
            compiles=any(entry.declaration.compiles for entry in members),
            modules=[entry.module for entry in members],
            repeat=all(entry.declaration.repeat for entry in members),
            rotates=all(entry.declaration.repeat or entry.declaration.rotates for entry in members),
            may_match=not name or any(entry.may_have(name) for entry in members),
        )
        for part, members in groups.items()
    ]


def run(members: Sequence[Entry], name: str, result: Result) -> None:
    """Runs a part. Its unittest files with the same needs run in one process, so they can share servers."""
    processes: dict[tuple[str, Declaration], list[Entry]] = defaultdict(list)
    for entry in (entry for entry in members if not name or entry.may_have(name)):
        shared = replace(entry.declaration, only=(), skip=())
        processes[entry.module if entry.is_script else "", shared].append(entry)
    for (script, declaration), files in processes.items():
        if (env := needs.environment(declaration, result)) is None:
            continue
        python = python_with(declaration.packages) if declaration.packages else sys.executable
        command = [python, "-m"]
        if script:
            command += [script, *declaration.arguments]
            result.test(command, env=env, timeout=declaration.timeout, harness=Harness(name=script))
            continue
        request = {
            "files": [{"module": file.module, **vars(file.declaration.selection)} for file in files],
            "name": name,
            "setup": declaration.setup,
            "seconds": time_limit(declaration.timeout),
        }
        # Other declarations may have taken all tests of a file.
        may_be_empty = bool(name) or all(file.declaration.skip for file in files)
        command += ["testing.suite.loader", json.dumps(request)]
        result.test(command, env=env, timeout=declaration.timeout, harness=UNITTEST, may_be_empty=may_be_empty)
