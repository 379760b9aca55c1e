"""Reads Iceberg tables with other people's readers: PyIceberg, Polars and ClickHouse.

Each reader runs in a child process with its own virtual environment, so a test needs no packages. A `table` is a
table's folder or the URL of a metadata file. `properties` are PyIceberg's, such as `s3.endpoint`.
"""

import atexit
import functools
import os
import pickle
import subprocess
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from testing.support.packages import python_with

PYICEBERG = ("pyiceberg==0.12.0", "pyarrow==27.0.0")
PACKAGES = {"pyiceberg": PYICEBERG, "polars": (*PYICEBERG, "polars==2.2.0"), "clickhouse": ("chdb==4.6.0",)}
PLACEHOLDER = "_hw_unused_"

Row = dict[str, Any]


class ReaderError(RuntimeError):
    """The reader could not read the table."""


class Reader:
    """A child process that answers one request at a time."""

    def __init__(self, name: str) -> None:
        environment = {key: value for key, value in os.environ.items() if not key.startswith("AWS_")}
        self.lock = threading.Lock()
        self.child = subprocess.Popen(
            [python_with(PACKAGES[name]), Path(__file__).with_name("child.py")],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=environment | {"AWS_EC2_METADATA_DISABLED": "true", "no_proxy": "*"},
        )
        atexit.register(self.child.communicate)

    def call(self, function: str, **arguments: Any) -> Any:
        assert self.child.stdin and self.child.stdout
        with self.lock:
            pickle.dump((function, arguments), self.child.stdin)
            self.child.stdin.flush()
            error, result = pickle.load(self.child.stdout)
        if error:
            raise ReaderError(error)
        return result


@functools.cache
def started(name: str) -> Reader:
    return Reader(name)


def without_placeholders(row: Row) -> Row:
    """Leaves out the fields that retyped partition columns have left behind, unless they have a value."""
    return {name: value for name, value in row.items() if value is not None or not name.startswith(PLACEHOLDER)}


def rows(
    table: str | Path, reader: str = "pyiceberg", where: str = "", properties: Mapping[str, str] | None = None
) -> list[Row]:
    """Returns the current rows in any order. `where` is a simple SQL condition, such as `id >= 5`."""
    found = started(reader).call(reader, table=str(table), where=where, properties=dict(properties or {}))
    return list(map(without_placeholders, found))


def describe(table: str | Path, properties: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Returns a table's `columns` with their types, `key`, `properties`, `snapshots` and current `files`."""
    return dict(started("pyiceberg").call("describe", table=str(table), properties=dict(properties or {})))


def rows_at(table: str | Path, snapshot: int) -> list[Row]:
    """Returns the rows of an earlier snapshot."""
    return list(started("pyiceberg").call("pyiceberg", table=str(table), where="", properties={}, snapshot=snapshot))


def versions(table: str | Path) -> list[dict[str, Any]]:
    """Returns the `columns` and `rows` of each retained version that was once current, and whether it `is_complete`."""
    return list(started("pyiceberg").call("versions", table=str(table)))


def planned_files(table: str | Path, where: str) -> int:
    """Returns the number of data files that PyIceberg reads for a condition."""
    return int(started("pyiceberg").call("planned_files", table=str(table), where=where))
