"""A change and the states of its columns."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Any, ClassVar, Self

from .exact_json import Record, dumps, loads
from .schema_change import SchemaChange, parse_schema_change


# No Enum: psycopg would write one into a sink as its name, as if that were the value.
@dataclass(frozen=True)
class Missing:
    """A column that has no value in this record. It is not NULL."""

    why: str

    ABSENT: ClassVar["Missing"]
    """The image has no such column, or the record has no such image."""
    UNCHANGED: ClassVar["Missing"]
    """The column did not change, and the source did not repeat it."""
    UNAVAILABLE: ClassVar["Missing"]
    """The source does not know the value."""
    WITHHELD: ClassVar["Missing"]
    """The user has no grant for the column."""


Missing.ABSENT = Missing("absent")
Missing.UNCHANGED = Missing("unchanged")
Missing.UNAVAILABLE = Missing("unavailable")
Missing.WITHHELD = Missing("withheld")


@dataclass(frozen=True)
class Masked:
    """The replacement for a masked value."""

    value: object


@dataclass(frozen=True)
class Cut:
    """A truncated value, and its original size in bytes."""

    text: str
    size: int


Cell = str | int | Decimal | bool | list[Any] | Record | Missing | Masked | Cut | None
"""One column of a row image. `None` always means SQL NULL."""


@dataclass(frozen=True)
class Change:
    """A record that has a position. `str` returns its JSON, and `parse` reads that JSON."""

    record: Record
    """All members of the record. Numbers keep their digits."""
    description: Record | None = None
    """The table's `OBJECT_METADATA` at the time of the change, if the stream sent it."""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parses the JSON of a record. The result has no `description`."""
        return cls(loads(text))

    def __str__(self) -> str:
        return dumps(self.record)

    @property
    def operation(self) -> str:
        """`INSERT`, `UPDATE`, `DELETE`, `TRUNCATE`, `DDL`, `SNAPSHOT_BEGIN` or `SNAPSHOT_END`."""
        return str(self.record["op_type"])

    @property
    def table(self) -> str | None:
        """The qualified table name, such as `public.orders`."""
        return self.record.get("qual_table")

    @property
    def record_id(self) -> str | None:
        """An idempotency key. It is the same each time this change is delivered."""
        return self.record.get("record_id")

    @property
    def csn(self) -> str | None:
        """The source position, which all changes of a transaction share."""
        return self.record.get("csn")

    @property
    def resets_table(self) -> bool:
        """Whether to empty your copy of `table` here: its snapshot starts or starts over, or it was truncated."""
        return self.operation in ("SNAPSHOT_BEGIN", "TRUNCATE")

    @property
    def is_upsert(self) -> bool:
        """Whether this is a snapshot row that replaces an earlier row with the same key.

        False for a table without a key. Without a `description`, the table is assumed to have a key.
        """
        columns = (self.description or {}).get("columns")
        has_key = columns is None or any(column.get("key") for column in columns.values() if column)
        return self.record.get("snapshot") is True and has_key

    @property
    def key(self) -> dict[str, Cell] | None:
        """The key columns of the row in table order: after the change, or before a `DELETE`.

        None if this is not a row change, the table has no key or `description`, or the key is masked or withheld.
        """
        return self._key("after", "before")

    @property
    def old_key(self) -> dict[str, Cell] | None:
        """The earlier key, if this is an `UPDATE` that changed it."""
        key = self._key("before", "after")
        return key if self.operation == "UPDATE" and key != self.key else None

    @property
    def schema_change(self) -> SchemaChange | None:
        """The structured form of a `DDL` change, if it has one."""
        member = self.record.get("schema_change")
        return parse_schema_change(member) if isinstance(member, dict) else None

    def before(self, column: str) -> Cell:
        """Returns a column of the row before the change."""
        return self._cell("before", column)

    def after(self, column: str) -> Cell:
        """Returns a column of the row after the change."""
        return self._cell("after", column)

    def _key(self, image: str, fallback: str) -> dict[str, Cell] | None:
        key: dict[str, Cell] = {}
        for name, column in (self.description or {}).get("columns", {}).items():
            if column and column.get("key"):
                # A source can leave a key column that did not change out of either image.
                cell = self._cell(image, name)
                key[name] = self._cell(fallback, name) if isinstance(cell, Missing) else cell
        is_readable = not any(isinstance(cell, Missing | Masked | Cut) for cell in key.values())
        return key if key and is_readable else None

    def _cell(self, image: str, column: str) -> Cell:
        columns = self.record.get(image)
        if not isinstance(columns, dict):
            return Missing.ABSENT
        if column not in columns:
            marks = Missing.WITHHELD, Missing.UNCHANGED, Missing.UNAVAILABLE
            return next((it for it in marks if column in self.record.get(it.why, ())), Missing.ABSENT)
        if image == "before" and column in self.record.get("unavailable", ()):
            return Missing.UNAVAILABLE  # the value is only a filler that the schema requires
        if column in self.record.get("masked", ()):
            return Masked(columns[column])
        size = self.record.get("_truncated", {}).get(image, {}).get(column)
        return Cut(columns[column], size) if size else columns[column]
