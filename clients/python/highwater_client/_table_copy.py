"""Applies changes to the rows of one table."""

from base64 import b64encode
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass
from itertools import product
from types import MappingProxyType
from uuid import UUID

from .change import Cell, Change, Missing
from .errors import Error
from .exact_json import Record, dumps

Row = Mapping[str, Cell]
"""A read-only row. An update replaces it."""
RowFilter = Callable[[Row], bool]


@dataclass(frozen=True)
class Column:
    """A column's name, and the id that survives a rename."""

    name: str
    id: str | None
    key: bool

    def is_same(self, other: Column) -> bool:
        """Compares by id, or by name if the source has no ids."""
        return self.id == other.id if self.id and other.id else self.name == other.name


class TableCopy:
    """The rows of one table, by key."""

    def __init__(self, where: RowFilter | None) -> None:
        self.rows: dict[Hashable, Row] = {}
        self.is_complete = True
        # The keys of rows with an unchanged value that this copy never received.
        self.partial: set[Hashable] = set()
        self._where = where
        self._columns: list[Column] = []
        self._description: Record | None = None
        # A repeated snapshot removes rows only at its end, so that readers never see an emptied table.
        self._unconfirmed: set[Hashable] = set()

    def apply(self, change: Change, omits_nulls: bool) -> None:
        """Applies any change except DDL."""
        match change.operation:
            case "SNAPSHOT_BEGIN":
                self._unconfirmed = set(self.rows)
                self.is_complete = False
            case "SNAPSHOT_END":
                for key in list(self._unconfirmed):
                    self._remove(key)
                self.is_complete = True
            case "TRUNCATE":
                self.clear()
            case "INSERT" | "UPDATE" | "DELETE":
                self._apply_row(change, omits_nulls)
            case other:
                raise unsupported(f"the operation {other} is unknown; use a stream with the default operation names")

    def reshape(self, columns: list[Column]) -> None:
        """Gives every row these columns. A new column is NULL; if it has values, the source sends a snapshot."""
        before, self._columns = self._columns, columns
        self._description = None
        if columns == before or not self.rows:
            return
        old_names = {new.name: old.name for new in columns for old in before if new.is_same(old)}
        key_names = [column.name for column in columns if column.key]
        if {old_names.get(name) for name in key_names} != {column.name for column in before if column.key}:
            # The source sends a snapshot when the key gets other columns.
            self.clear()
            self.is_complete = False
            return
        rows, unconfirmed = self.rows, self._unconfirmed
        self.clear()
        for old_key, old_row in rows.items():
            row = {new.name: old_row[old_names[new.name]] if new.name in old_names else None for new in columns}
            key = _map_key(row[name] for name in key_names)
            self._put(key, row)
            if old_key in unconfirmed:
                self._unconfirmed.add(key)

    def _apply_row(self, change: Change, omits_nulls: bool) -> None:
        key = change.key
        if key is None or change.description is None:
            raise unsupported(
                f"a row of {change.table} has no readable key; the table needs a key that is granted and not masked, "
                "and the stream needs OBJECT_METADATA and the default row images"
            )
        if change.description is not self._description:
            columns = change.description["columns"].items()
            self.reshape([Column(name, column.get("id"), column["key"]) for name, column in columns])
            self._description = change.description
        old_row = self._remove(_map_key((change.old_key or key).values()))
        if change.operation != "DELETE":
            row = {column.name: _new_cell(change, column.name, old_row, omits_nulls) for column in self._columns}
            if self._where is None or self._where(row):
                self._put(_map_key(key.values()), row)

    def _put(self, key: Hashable, row: dict[str, Cell]) -> None:
        self._remove(key)
        self.rows[key] = MappingProxyType(row)
        if any(cell is Missing.UNCHANGED for cell in row.values()):
            self.partial.add(key)

    def _remove(self, key: Hashable) -> Row:
        self.partial.discard(key)
        self._unconfirmed.discard(key)
        return self.rows.pop(key, {})

    def clear(self) -> None:
        """Removes all rows."""
        self.rows, self.partial, self._unconfirmed = {}, set(), set()


def find_row(rows: Mapping[Hashable, Row], key: Hashable) -> Row:
    """Returns the row with this key, in which a UUID stands for its text. Raises KeyError if there is none."""
    if key in rows:
        return rows[key]
    for spelled in product(*map(_spellings, key)) if isinstance(key, tuple) else _spellings(key):
        if spelled in rows:
            return rows[spelled]
    raise KeyError(key)


def _spellings(part: Hashable) -> list[Hashable]:
    if not isinstance(part, UUID):
        return [part]
    # SQL Server writes upper case. Databases without the type store 32 digits or 16 bytes.
    return [str(part), str(part).upper(), part.hex, part.hex.upper(), b64encode(part.bytes).decode(), rf"\x{part.hex}"]


def unsupported(what: str) -> Error:
    """Returns the error for a table or stream that a live table cannot follow."""
    return Error("table_unsupported", what)


def _new_cell(change: Change, column: str, old_row: Row, omits_nulls: bool) -> Cell:
    cell = change.after(column)
    if cell is Missing.ABSENT and omits_nulls:
        return None
    if cell is not Missing.UNCHANGED:
        return cell
    before = change.before(column)
    # A before image that has only the key can have NULL in the other columns.
    return old_row.get(column, cell) if before is None or isinstance(before, Missing) else before


def _map_key(cells: Iterable[Cell]) -> Hashable:
    parts = tuple(dumps(cell) if isinstance(cell, list | dict) else cell for cell in cells)
    return parts[0] if len(parts) == 1 else parts
