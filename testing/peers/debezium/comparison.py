"""Compares the normalised records of the two sides."""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any

Record = dict[str, Any]
ABSENT = "<absent>"
SHOWN_PER_CELL = 4
SHOWN_CHARACTERS = 140


@dataclass(frozen=True)
class Difference:
    """A place where two records differ. The values are compact JSON, or ABSENT."""

    path: str
    debezium: str
    highwater: str


@dataclass(frozen=True)
class Listed:
    """An accepted difference. In every field but `reason`, `*` matches any text and `|` separates alternatives."""

    case: str
    topic: str
    path: str
    debezium: str
    highwater: str
    reason: str

    def covers(self, case: str, topic: str, found: Difference) -> bool:
        """Returns whether this entry accepts a difference."""
        patterns = (self.case, self.topic, self.path, self.debezium, self.highwater)
        texts = (case, topic, found.path, found.debezium, found.highwater)
        return all(
            re.fullmatch(re.escape(pattern).replace(r"\*", ".*").replace(r"\|", "|"), text)
            for pattern, text in zip(patterns, texts, strict=True)
        )


def shown(value: Any) -> str:
    """Returns a value as compact JSON."""
    return ABSENT if value is ABSENT else json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def by_name(items: list[Any]) -> dict[str, Any] | None:
    """Indexes headers, or the fields of a Connect or Avro schema, by name. Returns None for other lists."""
    named = {}
    for item in items:
        if isinstance(item, dict) and "type" in item and isinstance(name := item.get("field", item.get("name")), str):
            named[name] = item
        elif isinstance(item, list) and len(item) == 2 and isinstance(item[0], str):
            named[item[0]] = item[1]
    return named if len(named) == len(items) else None


def differences(theirs: Any, ours: Any, path: str = "") -> Iterator[Difference]:
    """Yields the differences of two JSON values. The order of an object's members is not compared."""
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for key in theirs | ours:
            yield from differences(theirs.get(key, ABSENT), ours.get(key, ABSENT), f"{path}.{key}" if path else key)
    elif isinstance(theirs, list) and isinstance(ours, list):
        yield from list_differences(theirs, ours, path)
    elif type(theirs) is not type(ours) or theirs != ours:
        yield Difference(path, shown(theirs), shown(ours))


def list_differences(theirs: list[Any], ours: list[Any], path: str) -> Iterator[Difference]:
    """Matches fields and headers by name, so that a missing one is one difference. Their order is compared too."""
    left, right = by_name(theirs), by_name(ours)
    if left is None or right is None or not path.endswith(("fields", "headers")):
        for index, (first, second) in enumerate(zip_longest(theirs, ours, fillvalue=ABSENT)):
            yield from differences(first, second, f"{path}[{index}]")
        return
    for name in left | right:
        yield from differences(left.get(name, ABSENT), right.get(name, ABSENT), f"{path}[{name}]")
    their_order, our_order = [name for name in left if name in right], [name for name in right if name in left]
    if their_order != our_order:
        yield Difference(f"{path}(order)", shown(their_order), shown(our_order))


class Report:
    """Counts cells and collects the lines that describe failures."""

    def __init__(self, listed: Sequence[Listed]) -> None:
        self.listed = listed
        self.used: set[Listed] = set()
        self.lines: list[str] = []
        self.printed: set[Difference] = set()
        self.passed = self.with_listed = self.failed = 0

    def fail(self, line: str) -> None:
        """Counts a failed cell."""
        self.failed += 1
        self.lines.append(f"FAILED {line}")

    def compare(self, case: str, theirs: Sequence[Record], ours: Sequence[Record]) -> None:
        """Compares a case, topic by topic."""
        if not theirs:
            self.fail(f"{case}: Debezium wrote no records")
        for topic in sorted({record["topic"] for record in (*theirs, *ours)}):
            left, right = ([record for record in side if record["topic"] == topic] for side in (theirs, ours))
            self.compare_topic(case, topic, left, right)

    def compare_topic(self, case: str, topic: str, theirs: list[Record], ours: list[Record]) -> None:
        """Compares one cell. A difference in the number of records has the path `count`."""
        found = [(0, each) for each in differences(len(theirs), len(ours), "count")]
        for number, (first, second) in enumerate(zip(theirs, ours, strict=False), 1):
            found += [(number, each) for each in differences(first, second)]
        unlisted: dict[str, tuple[int, Difference]] = {}
        for number, difference in found:
            entries = [entry for entry in self.listed if entry.covers(case, topic, difference)]
            self.used.update(entries)
            if not entries:
                unlisted.setdefault(difference.path, (number, difference))
        if unlisted:
            self.fail(f"{case} {topic}: {len(unlisted)} paths differ")
            self.describe(list(unlisted.values()))
        elif found:
            self.with_listed += 1
        else:
            self.passed += 1

    def describe(self, found: list[tuple[int, Difference]]) -> None:
        """Prints a few differences of a cell. One that was printed for an earlier cell is not repeated."""
        new = [(number, each) for number, each in found if each not in self.printed or each.path == "count"]
        for number, each in new[:SHOWN_PER_CELL]:
            self.printed.add(each)
            theirs, ours = each.debezium[:SHOWN_CHARACTERS], each.highwater[:SHOWN_CHARACTERS]
            self.lines.append(f"  #{number} {each.path}: debezium {theirs}, highwater {ours}")

    def fail_unused_entries(self) -> None:
        """Fails each listed difference that did not occur."""
        for entry in self.listed:
            if entry not in self.used:
                self.fail(f"differences.py: this difference no longer occurs: {entry.case} {entry.topic} {entry.path}")

    def summary(self) -> dict[str, int]:
        """Returns the counts of cells."""
        cells = self.passed + self.with_listed + self.failed
        return {"cells": cells, "passed": self.passed, "listed_differences": self.with_listed, "failed": self.failed}
