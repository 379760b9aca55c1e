"""Reads Iceberg tables with PyIceberg, in the form that `compare` takes."""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime

from testing.e2e.iceberg.lake import Lake
from testing.e2e.migrations.compare import Contents, Difference, decoded, table_differences
from testing.support import iceberg_readers as readers

FAMILIES = {"int": "integer", "long": "integer", "boolean": "integer", "timestamptz": "timestamp", "string": "text"}


def text(value: object, family: str) -> str | None:
    if isinstance(value, datetime):
        value = value.replace(tzinfo=None)
    elif isinstance(value, bool):
        value = int(value)
    return None if value is None else decoded(str(value).encode().hex(), family)


def contents(types: dict[str, str], rows: list[readers.Row], key: set[str]) -> Contents:
    types = {column: kind for column, kind in types.items() if not column.startswith(readers.PLACEHOLDER)}
    columns = {column: FAMILIES.get(kind) or kind.partition("(")[0] for column, kind in types.items()}
    texts = [{column: text(row[column], kind) for column, kind in columns.items()} for row in rows]
    return Contents(types, columns, key, texts)


def read(lake: Lake, namespace: str, source: Mapping[str, Contents]) -> dict[str, Contents]:
    """Returns the tables of a namespace, without the empty ones that dropped and renamed tables leave behind."""
    tables = {}
    for name, folder in lake.tables(namespace).items():
        about = readers.describe(folder)
        rows = readers.rows(folder)
        key = set(about["key"])
        # Only required fields can identify a row, and Iceberg does not let an optional field become required.
        if not key and name in source and not source[name].key <= about["required"]:
            key = source[name].key
        if rows or name in source:
            tables[name] = contents(about["columns"], rows, key)
    return tables


def wrong_versions(lake: Lake, namespace: str, states: Sequence[Mapping[str, Contents]]) -> Iterator[Difference]:
    """Finds the versions that claim to be complete, but whose rows their table had in none of the source's `states`."""
    for name, folder in lake.tables(namespace).items():
        first = next((at for at, state in enumerate(states) if name in state), 0)
        # The copy of a dropped table is empty.
        earlier = [state.get(name, Contents()) for state in states[first:]]
        for number, version in enumerate(readers.versions(folder)):
            shown = contents(version["columns"], version["rows"], set())
            faults = {"wrong rows", "extra column"} if shown.rows else {"wrong rows"}
            kinds = ({each.kind for each in table_differences(name, state, shown, set())} for state in earlier)
            if version["is_complete"] and all(found & faults for found in kinds):
                yield Difference("wrong version", f"version {number} of {name} has {shown.rows[:9]}")
