"""The source's tables as the test has written them. It is changed only by steps, and reads no database."""

from dataclasses import dataclass, field, replace
from enum import Enum

Row = dict[str, str | None]

SHORT_LENGTH, WIDE_LENGTH = 30, 90


class Type(Enum):
    """A column's type, in SQL."""

    INTEGER = "int"
    SHORT = f"varchar({SHORT_LENGTH})"
    WIDE = f"varchar({WIDE_LENGTH})"
    LONG = "text"
    # `typed.py` has the type in each dialect.
    OTHER = "other"


@dataclass(frozen=True)
class Column:
    """`id` is the column's first name. Steps, rules and the model's rows use it, so they survive a rename."""

    id: str
    name: str
    type: Type
    # The id of the column whose value this generated column repeats.
    repeats: str = ""
    default: str | None = None
    # Whether its values are kept back until a file lists it as reviewed.
    is_held: bool = False


def column(name: str, kind: Type = Type.SHORT, repeats: str = "", default: str | None = None) -> Column:
    return Column(name, name, kind, repeats, default)


@dataclass(frozen=True)
class Write:
    """Inserts a row, updates some of its values and perhaps its key, or without `values` deletes it."""

    table: str
    key: int
    values: Row | None
    new_key: int | None = None


@dataclass(frozen=True)
class CreateTable:
    table: str
    columns: tuple[Column, ...]


@dataclass(frozen=True)
class AddColumn:
    table: str
    column: Column


@dataclass(frozen=True)
class Retype:
    """A change to INTEGER removes the values' leading zeros, without row events."""

    table: str
    column: str
    type: Type


@dataclass(frozen=True)
class RenameColumn:
    table: str
    column: str
    name: str


@dataclass(frozen=True)
class DropColumn:
    table: str
    column: str


@dataclass(frozen=True)
class Rebuild:
    """Replaces a table with a copy that has only the keys above `above`."""

    table: str
    above: int


@dataclass(frozen=True)
class Truncate:
    table: str


@dataclass(frozen=True)
class RenameTable:
    table: str
    name: str


@dataclass(frozen=True)
class AddCascade:
    """Makes the column `item` a foreign key with ON DELETE CASCADE."""

    table: str
    parent: str


Definition = (
    CreateTable | AddColumn | Retype | RenameColumn | DropColumn | Rebuild | Truncate | RenameTable | AddCascade
)


@dataclass(frozen=True)
class Change:
    """A committed change of a row, and the name and columns that its table had. A truncate has neither row."""

    table: str
    table_name: str
    before: Row | None
    after: Row | None
    columns: tuple[Column, ...]
    is_cascaded: bool = False
    # Whether the file had not been applied since the table was created.
    is_of_new_table: bool = False
    # Whether the test had seen the table in the source's publication.
    is_published: bool = True

    @property
    def key(self) -> str:
        """The row's key after the change, or before a delete."""
        return (self.after or self.before or {}).get("id") or ""

    @property
    def operation(self) -> str:
        if self.after is None:
            return "d" if self.before else "t"
        return "u" if self.before else "c"


@dataclass
class Table:
    name: str
    columns: tuple[Column, ...]
    rows: dict[int, Row] = field(default_factory=dict)
    # For each row, the table's columns since its last change. A topic's record may still have any of them.
    layouts: dict[int, list[tuple[Column, ...]]] = field(default_factory=dict)
    parent: str = ""
    # Whether it was created after the file was last applied.
    is_new: bool = True
    is_published: bool = True

    def column(self, column_id: str) -> Column:
        return next(each for each in self.columns if each.id == column_id)

    def alter(self, old: Column, new: Column | None) -> None:
        """Replaces or drops a column. That changes no row, so the earlier layouts remain valid."""
        self.columns = tuple(filter(None, (new if each == old else each for each in self.columns)))
        for layouts in self.layouts.values():
            layouts.append(self.columns)


@dataclass
class Model:
    # By their first names. Steps and rules use those, so they survive a rename.
    tables: dict[str, Table] = field(default_factory=dict)
    changes: list[Change] = field(default_factory=list)

    def write(self, step: Write, is_cascaded: bool = False) -> None:
        table = self.tables[step.table]
        before = table.rows.pop(step.key, None)
        after = None
        if step.values is not None:
            key = step.new_key or step.key
            after = {each.id: each.default for each in table.columns} | (before or {}) | step.values | {"id": str(key)}
            after |= {each.id: after[each.repeats] for each in table.columns if each.repeats}
            table.rows[key] = after
            table.layouts[key] = [table.columns]
        self.changes.append(
            Change(step.table, table.name, before, after, table.columns, is_cascaded, table.is_new, table.is_published)
        )

        if after is None:
            self._cascade(step)

    def review(self) -> None:
        """Notes that a file is applied that lists the new tables and columns."""
        for table in self.tables.values():
            table.is_new = False
            for old in [each for each in table.columns if each.is_held]:
                table.alter(old, replace(old, is_held=False))
                self._forget_layouts(table, old.id)

    @staticmethod
    def _forget_layouts(table: Table, column_id: str) -> None:
        """Notes that the rows with a value in this column must be sent again."""
        for key, row in table.rows.items():
            if row[column_id] is not None:
                table.layouts[key] = [table.columns]

    def _cascade(self, delete: Write) -> None:
        for name, child in self.tables.items():
            if child.parent == delete.table:
                for key in [key for key, row in child.rows.items() if row["item"] == str(delete.key)]:
                    self.write(Write(name, key, None), is_cascaded=True)

    def define(self, step: Definition) -> None:
        if isinstance(step, CreateTable):
            self.tables[step.table] = Table(step.table, step.columns)
            return

        table = self.tables[step.table]
        match step:
            case AddColumn(column=added):
                table.columns += (added,)
                for key, row in table.rows.items():
                    table.rows[key] = row | {added.id: row[added.repeats] if added.repeats else added.default}
                    table.layouts[key].append(table.columns)
                self._forget_layouts(table, added.id)
            case Retype():
                old = table.column(step.column)
                table.alter(old, replace(old, type=step.type))
                if step.type is Type.INTEGER:
                    table.rows = {key: row | {old.id: str(int(row[old.id] or 0))} for key, row in table.rows.items()}
            case RenameColumn():
                old = table.column(step.column)
                table.alter(old, replace(old, name=step.name))
            case DropColumn():
                table.alter(table.column(step.column), None)
            case Rebuild():
                table.rows = {key: row for key, row in table.rows.items() if key > step.above}
            case Truncate():
                table.rows = {}
                self.changes.append(Change(step.table, table.name, None, None, table.columns))
            case RenameTable():
                table.name = step.name
            case AddCascade():
                table.parent = step.parent
