"""Reads the `suite:` comments in which a test file declares its tier, its part and its needs.

CONTRIBUTING.md describes the fields. They are comments, so that they can be read without compiling or importing a test.
"""

import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from pathlib import Path
from typing import Any

from testing.suite.tiers import BY_WORD, Tier

LINE = re.compile(r"^(?:#|//) suite:(.*)$", re.M)


@dataclass(frozen=True)
class Selection:
    """The tests whose names contain one of `only`, or all if it is empty, and none of `skip`."""

    only: Sequence[str] = ()
    skip: Sequence[str] = ()

    def has(self, test: str) -> bool:
        """Returns whether a test is selected."""
        is_named = not self.only or any(text in test for text in self.only)
        return is_named and not any(text in test for text in self.skip)


@dataclass(frozen=True)
class Declaration:
    """One way to run some tests of a file."""

    part: str = ""
    only: tuple[str, ...] = ()
    skip: tuple[str, ...] = ()
    tier: Tier = Tier.TEST
    server: bool = False
    repeat: bool = False
    rotates: bool = False
    static: bool = False
    compiles: bool = False
    alone: bool = False
    postgres: str = ""
    mysql: str = ""
    packages: tuple[str, ...] = ()
    needs: str = ""
    setup: str = ""
    env: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    timeout: int = 0
    # Many tests wait for sockets and timers, so more of them run at once than there are cores.
    processes: int = 4

    @property
    def selection(self) -> Selection:
        """The tests that it runs."""
        return Selection(self.only, self.skip)


def parse(line: str, defaults: Declaration) -> Declaration:
    """Reads words such as `full`, `part=verify` and `only=a,b`."""
    empty = {field.name: field.default for field in fields(Declaration) if field.name != "tier"}
    values: dict[str, Any] = {}
    for word in shlex.split(line):
        if word in BY_WORD:
            values["tier"] = BY_WORD[word]
            continue
        name, has_value, value = word.partition("=")
        if name not in empty:
            raise ValueError(f"{word} is not one of {', '.join([*BY_WORD, *empty])}")
        kind: Any = type(empty[name])
        if bool(has_value) == (kind is bool):
            raise ValueError(f"{name} takes no value" if has_value else f"{name} needs a value")
        items = tuple(item for item in value.split(",") if item)
        values[name] = True if kind is bool else items if kind is tuple else kind(value)
    if values.get("processes", 1) < 1:
        raise ValueError("processes must be at least 1")
    return replace(defaults, **values)


def read(path: Path, defaults: Declaration | None = None) -> list[Declaration]:
    """Returns the declarations in a file."""
    text = path.read_text(encoding="utf-8")
    # Most files have none, and this search is much faster than the pattern.
    if " suite:" not in text:
        return []

    try:
        return [parse(line, defaults or Declaration()) for line in LINE.findall(text)]
    except ValueError as error:
        raise ValueError(f"{path}: bad suite comment: {error}") from None


def cover_all_tests(declared: Sequence[Declaration], defaults: Declaration) -> list[Declaration]:
    """Gives the tests that no `only` names to the declarations without one, or else to `defaults`."""
    taken = tuple(text for each in declared if not each.repeat for text in each.only)
    if all(each.only or each.repeat for each in declared):
        declared = [defaults, *declared]
    return [each if each.only or each.repeat else replace(each, skip=each.skip + taken) for each in declared]
