"""Tables whose rows have versions, and the transactions that write them."""

import math
from bisect import bisect_left, insort
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .errors import SqlError
from .sqltypes import Type, sort_key

Row = tuple[Any, ...]
Key = tuple[Any, ...]


class Highest:
    """Sorts after every value. It ends the prefix of a key to make an upper bound."""

    def __lt__(self, _other: object) -> bool:
        return False

    def __gt__(self, other: object) -> bool:
        return other is not self


HIGHEST = Highest()


@dataclass(frozen=True)
class Reversed:
    """The part of a key that its index sorts in descending order."""

    value: Any

    def __lt__(self, other: object) -> bool:
        return bool(other.value < self.value) if isinstance(other, Reversed) else NotImplemented

    def __le__(self, other: object) -> bool:
        return self == other or self < other


@dataclass
class Column:
    """A column of a table or of a result. `default` and `computed` are parsed expressions."""

    name: str
    type: Type
    is_nullable: bool = True
    id: int = 0
    default: tuple[Any, ...] | None = None
    computed: tuple[Any, ...] | None = None
    is_identity: bool = False
    is_descending: bool = False
    is_masked: bool = False
    is_column_set: bool = False
    # The default or the computed expression, as the catalog shows it.
    definition: str = ""
    seed: int = 1
    increment: int = 1


@dataclass(frozen=True)
class Index:
    """An index that is not a plain unique one. It exists only in the catalog."""

    name: str
    columns: list[str]
    is_unique: bool = False
    included: tuple[str, ...] = ()
    condition: str = ""


@dataclass(frozen=True)
class Constraint:
    """A foreign key, or without a `parent` a check constraint. It exists only in the catalog."""

    name: str
    columns: tuple[str, ...] = ()
    parent: tuple[str, ...] = ()
    parent_columns: tuple[str, ...] = ()
    # The codes of sys.foreign_keys for ON DELETE and ON UPDATE.
    actions: tuple[int, int] = (0, 0)
    condition: str = ""
    # False if it was added WITH NOCHECK.
    is_trusted: bool = True


@dataclass
class Sequence:
    """A sequence of type bigint. `last` is None until it is used."""

    start: int
    increment: int
    last: int | None = None

    def next(self) -> int:
        self.last = self.start if self.last is None else self.last + self.increment
        return self.last


@dataclass
class Change:
    """A row change in the transaction log. An insert has no `old`, and a delete no `new`."""

    table: Table
    columns: list[Column]
    old: Row | None
    new: Row | None
    seqval: bytes
    # The ids of the columns that the old and the new row do not store. The capture job reads NULL for them.
    unstored: tuple[frozenset[int], frozenset[int]] = (frozenset(), frozenset())


@dataclass(eq=False)
class Transaction:
    """A transaction. Commits are numbered, and a reader sees those up to its `view`."""

    began: int = 0
    committed: float = math.inf
    view: float | None = None
    is_snapshot: bool = False
    written: list[tuple[Table, Key]] = field(default_factory=list)
    changes: list[Change] = field(default_factory=list)
    # Each entry is a table, and whether all of it is locked.
    locks: list[tuple[Table, bool]] = field(default_factory=list)
    savepoints: dict[str, tuple[int, int, int]] = field(default_factory=dict)

    def mark(self) -> tuple[int, int, int]:
        """Returns the state to which `undo` can return."""
        return len(self.written), len(self.changes), len(self.locks)

    def undo(self, mark: tuple[int, int, int] = (0, 0, 0)) -> None:
        """Takes back writes and releases locks."""
        for table, key in reversed(self.written[mark[0] :]):
            table.versions[key] = table.versions[key][2] or ABSENT
        del self.written[mark[0] :], self.changes[mark[1] :], self.locks[mark[2] :]


# A version is its writer, the row or None, and the version before it.
Version = tuple[Transaction, Row | None, Any]
ABSENT: Version = (Transaction(committed=0), None, None)


class Table:
    """A table in the order of its primary key. Without one, rows get a hidden serial number."""

    def __init__(self, object_id: int, schema: str, name: str, columns: list[Column], key: list[str]) -> None:
        self.id, self.schema, self.name, self.columns, self.key = object_id, schema, name, columns, key
        self.keys: list[Key] = []
        self.versions: dict[Key, Version] = {}
        self.unique: dict[str, list[str]] = {}
        self.indexes: list[Index] = []
        self.constraints: list[Constraint] = []
        # A row-level security policy: its name, and the highest first column of the rows that it lets pass.
        self.policy: tuple[str, int] | None = None
        # The id of the table's only partition. A switch exchanges it, and a rebuild replaces it.
        self.hobt_id = 2**56 + (object_id << 16)
        # For the rows that are older than a NOT NULL column with a default, the ids of such columns.
        self.unstored: dict[Key, frozenset[int]] = {}
        self.last_column_id = len(columns)
        self.serial = self.identity = self.created = self.modified = self.altered = 0

    def position(self, name: str) -> int:
        """Returns the index of a column."""
        for index, column in enumerate(self.columns):
            if column.name.lower() == name.lower():
                return index
        raise SqlError(207, f"Invalid column name '{name}'.")

    def key_function(self) -> Callable[[Row], Key]:
        """Returns the function that gives a new row its key."""

        def order_of(column: Column) -> Callable[[Any], Any]:
            ascending = sort_key(column.type)
            return (lambda value: Reversed(ascending(value))) if column.is_descending else ascending

        parts = [(index, order_of(self.columns[index])) for index in map(self.position, self.key)]

        def serial(_row: Row) -> Key:
            self.serial += 1
            return (self.serial,)

        return (lambda row: tuple([order(row[index]) for index, order in parts])) if parts else serial

    def write(self, transaction: Transaction, key: Key, row: Row | None) -> None:
        """Adds a version. The key of a deleted row stays in `keys`."""
        before = self.versions.get(key)
        if before is None and self.keys and key < self.keys[-1]:
            insort(self.keys, key)
        elif before is None:
            self.keys.append(key)
        self.versions[key] = transaction, row, before
        transaction.written.append((self, key))

    def next_index(self, key: Key, is_reversed: bool) -> int:
        """Returns the index of the key that a scan reads after this one."""
        return bisect_left(self.keys, key) + (-1 if is_reversed else 1)

    def rewrite(self, columns: list[Column], change: Callable[[Row], Row]) -> None:
        """Changes the columns. Only the newest version of each row is kept."""
        self.versions = {key: (writer, row and change(row), None) for key, (writer, row, _) in self.versions.items()}
        self.columns = columns
