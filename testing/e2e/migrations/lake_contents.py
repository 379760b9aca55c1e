"""Reads Iceberg tables with PyIceberg, in the form that `compare` takes."""

from collections.abc import Set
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


def read(lake: Lake, namespace: str, source_tables: Set[str]) -> dict[str, Contents]:
    """Returns the tables of a namespace, without the empty ones that dropped and renamed tables leave behind."""
    tables = {}
    for name, folder in lake.tables(namespace).items():
        about = readers.describe(folder)
        columns = {column: FAMILIES.get(kind) or kind.partition("(")[0] for column, kind in about["columns"].items()}
        rows = [{column: text(row[column], kind) for column, kind in columns.items()} for row in readers.rows(folder)]
        if rows or name in source_tables:
            tables[name] = Contents(about["columns"], columns, set(about["key"]), rows)
    return tables
