"""Reads Iceberg tables with PyIceberg, in the form that `compare` takes."""

from collections.abc import Mapping
from datetime import datetime

from testing.e2e.iceberg.lake import Lake
from testing.e2e.migrations.compare import Contents, decoded
from testing.support import iceberg_readers as readers

FAMILIES = {"int": "integer", "long": "integer", "boolean": "integer", "timestamptz": "timestamp", "string": "text"}


def text(value: object, family: str) -> str | None:
    if isinstance(value, datetime):
        value = value.replace(tzinfo=None)
    elif isinstance(value, bool):
        value = int(value)
    return None if value is None else decoded(str(value).encode().hex(), family)


def read(lake: Lake, namespace: str, source: Mapping[str, Contents]) -> dict[str, Contents]:
    """Returns the tables of a namespace, without the empty ones that dropped and renamed tables leave behind."""
    tables = {}
    for name, folder in lake.tables(namespace).items():
        about = readers.describe(folder)
        columns = {column: FAMILIES.get(kind) or kind.partition("(")[0] for column, kind in about["columns"].items()}
        rows = [{column: text(row[column], kind) for column, kind in columns.items()} for row in readers.rows(folder)]
        key = set(about["key"])
        # Only required fields can identify a row, and Iceberg does not let an optional field become required.
        if not key and name in source and not source[name].key <= about["required"]:
            key = source[name].key
        if rows or name in source:
            tables[name] = Contents(about["columns"], columns, key, rows)
    return tables
