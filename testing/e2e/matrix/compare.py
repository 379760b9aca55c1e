"""Compares what a destination has with the model, without I/O."""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from testing.e2e.matrix.model import Change, Model, Row
from testing.e2e.matrix.rules import HIDDEN, Rule

# Stands for a value that a record declares as unchanged.
UNCHANGED = "(unchanged)"

Tables = Mapping[str, Sequence[Row]]


class Check(StrEnum):
    """What a fault violates."""

    DATA = "wrong data"
    LEAK = "leak"
    REMEDY = "remedy"
    CONDITION = "not running"
    PLAN = "plan"
    # The test could not cause the event, or could not read the destination.
    STAGING = "staging"


@dataclass(frozen=True)
class Fault:
    check: Check
    detail: str

    def __str__(self) -> str:
        return f"{self.check}: {self.detail}"


@dataclass(frozen=True)
class RowEvent:
    """An insert (`c`), update (`u`), delete (`d`) or truncate (`t`), as a receiver of events sees it."""

    table: str
    key: str
    operation: str
    after: Row | None
    # The key that an update has replaced.
    old_key: str = ""


def leaks(received: str) -> list[Fault]:
    """Finds the planted values. The fault names their rules and columns, without the numbers that vary."""
    found = sorted(set(re.findall(rf"{HIDDEN}[_a-z]*(?:>>[a-z])?", received)))
    return [Fault(Check.LEAK, f"has values with {', '.join(found)}")] if found else []


def table_faults(
    model: Model, rule: Rule, name: str, found: Tables, keeps_layouts: bool = False, is_polled: bool = False
) -> Iterator[Fault]:
    """Compares one table. With `keeps_layouts`, a row may have the columns of any time since its last change.

    A poll can precede the next read of the dictionary, so such a row may also lack the newest column if that is NULL.
    """
    table = model.tables[name]
    rows = found.get(rule.target_name(model, name), [])
    by_key = {str(row.get("id")): row for row in rows}
    expected = {str(key): key for key, row in table.rows.items() if rule.selects(name, row)}

    wrong = []
    for text in sorted(expected.keys() & by_key.keys()):
        layouts = table.layouts[expected[text]] if keeps_layouts else [table.columns]
        forms = [rule.shape(name, columns, table.rows[expected[text]]) or {} for columns in layouts]
        newest = table.columns[-1]
        if keeps_layouts and is_polled and table.rows[expected[text]][newest.id] is None:
            forms.insert(0, rule.shape(name, table.columns[:-1], table.rows[expected[text]]) or {})
        if by_key[text] not in forms:
            wrong.append(f"{text} {difference(by_key[text], forms[-1])}")

    for what, examples in (
        ("missing", sorted(expected.keys() - by_key.keys())),
        ("extra", sorted(by_key.keys() - expected.keys())),
        ("different", wrong),
    ):
        if examples:
            yield Fault(Check.DATA, f"{name}: {len(examples)} rows are {what}, such as {examples[0]}")
    if len(by_key) < len(rows):
        yield Fault(Check.DATA, f"{name}: {len(rows) - len(by_key)} rows repeat a key")


def stray_tables(model: Model, rule: Rule, found: Tables) -> Iterator[Fault]:
    """Finds rows in tables that the source lacks. A dropped table may leave an empty copy."""
    for name in sorted(found.keys() - {rule.target_name(model, it) for it in rule.tables(model)}):
        if found[name]:
            yield Fault(Check.DATA, f"{name} is not in the source, and has {len(found[name])} rows")


def cache_entries(model: Model, rule: Rule, name: str) -> dict[str, str]:
    """Returns what an application would cache of a table now, by key. A row outside the filter is cached as null."""
    table = model.tables[name]
    return {f"{name}:{key}": json.dumps(rule.shape(name, table.columns, row)) for key, row in table.rows.items()}


def stale_entries(name: str, cached: Mapping[str, str], current: Mapping[str, str]) -> list[Fault]:
    """Finds the keys of a table that an invalidation must still delete. Any key may be missing."""
    own = {key: value for key, value in cached.items() if key.startswith(f"{name}:")}
    stale = sorted(key for key, value in own.items() if value != current.get(key, "null"))
    return [Fault(Check.DATA, f"{name}: {len(stale)} keys are stale, such as {stale[0]}")] if stale else []


def difference(found: Row, expected: Row) -> str:
    def only_in(row: Row, other: Row) -> Row:
        return {name: value and value[:40] for name, value in row.items() if (name, value) not in other.items()}

    return f"with {only_in(found, expected)} instead of {only_in(expected, found)}"


@dataclass(frozen=True)
class Due:
    """An event that a receiver must get, or may miss. `unchanged` are the columns that it need not repeat."""

    event: RowEvent
    unchanged: frozenset[str]
    is_optional: bool
    # The row with the other columns that a poll can find the table to have.
    altered: tuple[Row | None, ...] = ()

    def is_met_by(self, found: RowEvent) -> bool:
        if (found.operation, found.old_key) != (self.event.operation, self.event.old_key):
            return False
        after = found.after or {}
        expected = self.event.after or {}
        omitted = {name: expected[name] for name in self.unchanged if after.get(name, UNCHANGED) == UNCHANGED}
        return after | omitted in (expected, *self.altered)


def due(rule: Rule, change: Change, is_optional: bool) -> Due | None:
    """Returns the event of a change. An update that leaves a filter stays an update, without its new row."""
    table = rule.target_of(change)
    if change.operation == "t":
        return Due(RowEvent(table, "", "t", None), frozenset(), is_optional)

    before = rule.shape(change.table, change.columns, change.before)
    after = rule.shape(change.table, change.columns, change.after)
    if before is None and after is None:
        return None
    unchanged = frozenset(name for name, _ in (before or {}).items() & (after or {}).items())
    # Also a row that enters the filter can lack a default that Oracle has only in its dictionary.
    unchanged |= unchanged_defaults(change) & (after or {}).keys()

    # The key of a row that fails the filter must not arrive.
    old_key = (before or {}).get("id") or ""
    key = (after or {}).get("id") or old_key
    return Due(RowEvent(table, key, change.operation, after, "" if old_key == key else old_key), unchanged, is_optional)


def split_key_changes(dues: Iterable[Due]) -> Iterator[Due]:
    """Yields a delete and an insert for each key change, as Debezium's format has them."""
    for each in dues:
        event = each.event
        if event.old_key:
            yield Due(RowEvent(event.table, event.old_key, "d", None), frozenset(), each.is_optional)
            yield replace(each, event=replace(event, operation="c", old_key=""))
        else:
            yield each


def unchanged_defaults(change: Change) -> frozenset[str]:
    """Returns the names of the columns that have their default before and after an update."""
    before, after = change.before or {}, change.after or {}
    defaulted = (it for it in change.columns if it.default is not None)
    return frozenset(it.name for it in defaulted if before.get(it.id) == after.get(it.id) == it.default)


def polled_dues(
    model: Model, rule: Rule, changes: Iterable[tuple[Change, bool]], recent: Sequence[Change] = ()
) -> list[Due]:
    """Returns the events of a source that polls. Each change is paired with whether it may be missed.

    A poll sees only a row's present version, so only its last event is due, and an insert looks like an update. Without
    old values, any change of a row outside the filter can arrive with only its key. A table is polled once it is named.
    A poll can follow DDL, or precede the next read of the dictionary, so a row may have any `recent` change's columns.
    """
    dues: list[Due] = []
    # For each row, the index of the event that must arrive.
    required: dict[tuple[str, str], int] = {}
    for change, is_optional in changes:
        operation = "d" if change.after is None else "u"
        key_only = RowEvent(rule.target_of(change), change.key, operation, None)
        row_key = key_only.table, key_only.key
        logged = due(rule, change, True)
        # The change that takes a row out of the filter can be overtaken by a later one, which must then arrive.
        if logged or row_key in required:
            required[row_key] = len(dues)
            if is_optional or change.is_of_new_table:
                del required[row_key]

        altered = []
        for columns in {model.tables[change.table].columns, *(it.columns for it in recent if it.table == change.table)}:
            row = change.after and {it.id: it.default for it in columns} | change.after
            altered.append(rule.shape(change.table, columns, row))
        dues.append(Due(as_polled(logged.event) if logged else key_only, frozenset(), True, tuple(altered)))

    for index in required.values():
        dues[index] = replace(dues[index], is_optional=False)
    return dues


def polled_events(found: Iterable[RowEvent]) -> Iterator[RowEvent]:
    """Yields the events without those that repeat their row's previous one, as a restart of the source does."""
    latest: dict[tuple[str, str], RowEvent] = {}
    for event in map(as_polled, found):
        if latest.get((event.table, event.key)) != event:
            latest[event.table, event.key] = event
            yield event


def as_polled(event: RowEvent) -> RowEvent:
    return replace(event, operation="u") if event.operation == "c" else event


def event_faults(expected: Iterable[Due], found: Iterable[RowEvent]) -> list[Fault]:
    """Compares the events of each row in order. Returns one fault for each table that has wrong ones."""
    dues: dict[tuple[str, str], list[Due]] = defaultdict(list)
    events: dict[tuple[str, str], list[RowEvent]] = defaultdict(list)
    all_dues, all_events = list(expected), list(found)
    rows = sorted({(it.table, it.key) for it in (*(each.event for each in all_dues), *all_events)})
    for each in all_dues:
        for row in rows_of(each.event, rows):
            dues[row].append(each)
    for event in all_events:
        for row in rows_of(event, rows):
            events[row].append(event)

    problems: dict[str, list[str]] = defaultdict(list)
    for row in rows:
        if not are_met(dues[row], events[row]):
            problems[row[0]].append(f"{row[1]} {event_difference(dues[row], events[row])}")
    return [
        Fault(Check.DATA, f"{table}: {len(wrong)} rows have wrong events, such as {wrong[0]}")
        for table, wrong in problems.items()
    ]


def rows_of(event: RowEvent, rows: Sequence[tuple[str, str]]) -> list[tuple[str, str]]:
    """Returns the tables and keys among whose events this one must keep its place."""
    if event.operation == "t":
        return [row for row in rows if row[0] == event.table]
    return [(event.table, key) for key in (event.key, event.old_key) if key]


def late_insert_faults(
    rule: Rule, unpublished: Sequence[Change], later: Sequence[Change], found: Sequence[RowEvent]
) -> list[Fault]:
    """Compares a new table's late inserts with the rows that it had when it was published, after `unpublished`.

    The table is read at an unknown time, so a row may have any later version, and be absent if one of those is.
    """
    versions: dict[str | None, list[Row | None]] = {}
    for change in unpublished:
        versions.pop((change.before or {}).get("id"), None)
        if change.after:
            versions[change.key] = [rule.shape(change.table, change.columns, change.after)]
    for change in later:
        if change.before and change.before["id"] in versions:
            shaped = rule.shape(change.table, change.columns, change.after)
            versions[change.key] = [*versions.pop(change.before["id"]), shaped]

    wrong = [f"{it.key} is invented" for it in found if not any(it.after in row for row in versions.values())]
    for key, row in versions.items():
        count = sum(it.operation == "c" and it.after in row for it in found)
        if count > 1 or (count == 0 and None not in row):
            wrong.append(f"{key} has {count}")
    return [Fault(Check.DATA, f"{len(wrong)} rows have wrong late inserts, such as {wrong[0]}")] if wrong else []


def are_met(dues: Sequence[Due], events: Sequence[RowEvent]) -> bool:
    # Two deletes of a row look alike, so this keeps every number of events that the dues so far can account for.
    counts = {0}
    for each in dues:
        met = {count + 1 for count in counts if count < len(events) and each.is_met_by(events[count])}
        counts = met | counts if each.is_optional else met
    return len(events) in counts


def event_difference(dues: Sequence[Due], events: Sequence[RowEvent]) -> str:
    found = [event.operation for event in events]
    expected = [each.event.operation + "?" * each.is_optional for each in dues]
    if found != expected:
        return f"with {' '.join(found) or 'none'} instead of {' '.join(expected) or 'none'}"
    each, event = next((each, event) for each, event in zip(dues, events, strict=True) if not each.is_met_by(event))
    if event.old_key != each.event.old_key:
        return f"with the old key {event.old_key or 'none'} instead of {each.event.old_key or 'none'}"
    return difference(event.after or {}, each.event.after or {})
