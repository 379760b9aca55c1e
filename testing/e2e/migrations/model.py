"""The tables of a history, as far as they are needed to write valid statements. It holds no rows."""

from dataclasses import dataclass, field
from enum import Enum

# A history with an exclusion excludes the columns of this name in every table.
SECRET = "secret"
# Only values of excluded columns contain this text.
SECRET_MARK = "HIDDEN"

TEXT_TYPES = ("short", "long")
NUMBER_TYPES = ("int", "bigint", "cents", "tenths")
TYPES = (*TEXT_TYPES, *NUMBER_TYPES, "moment", "enum")
FIRST_LABELS = ("x", "y")
# Each range partition holds this many values of its key.
RANGE_SIZE = 10_000


class Inapplicable(Exception):
    """A step that makes no sense in the present schema, and is therefore left out."""


def require(condition: object) -> None:
    if not condition:
        raise Inapplicable


class Visibility(Enum):
    """The treatment of a column by the exclusion."""

    VISIBLE = "visible"
    # It has had the excluded name, but the connector may not have seen that.
    UNCERTAIN = "uncertain"
    HIDDEN = "hidden"


@dataclass
class Column:
    name: str
    type: str
    visibility: Visibility = Visibility.VISIBLE
    is_key: bool = False
    is_partition_key: bool = False
    # The labels of a MySQL enum. PostgreSQL's belong to the type.
    labels: list[str] = field(default_factory=lambda: list(FIRST_LABELS))


@dataclass
class Table:
    """A table. A partition has no columns of its own."""

    name: str
    columns: list[Column]
    is_partitioned: bool = False
    parent: Table | None = None
    # The range that the table's ids are in, counted in RANGE_SIZE.
    range: int = 0

    def column(self, name: str) -> Column:
        for column in self.columns:
            if column.name == name:
                return column
        raise Inapplicable

    def has(self, name: str) -> bool:
        return any(column.name == name for column in self.columns)


@dataclass
class Model:
    """The schema of the source."""

    engine: str
    has_exclusion: bool
    tables: list[Table] = field(default_factory=list)
    labels: list[str] = field(default_factory=lambda: list(FIRST_LABELS))
    # Numbers the values, so that a stale or misplaced one never equals the right one.
    values: int = 0
    # Whether a column may have been copied before it got the excluded name. The target keeps such a column.
    has_new_exclusion: bool = False

    @property
    def is_postgres(self) -> bool:
        return self.engine == "postgres"

    def table(self, name: str) -> Table:
        for table in self.tables:
            if table.name == name:
                return table
        raise Inapplicable

    def root(self, name: str) -> Table:
        """Returns a table that is not a partition."""
        table = self.table(name)
        require(table.parent is None)
        return table

    def has(self, name: str) -> bool:
        return any(table.name == name for table in self.tables)

    def partitions(self, parent: Table) -> list[Table]:
        return [table for table in self.tables if table.parent is parent]

    def name_column(self, column: Column, name: str) -> None:
        """Gives a column its name. MySQL logs the statement, so its connector cannot miss an excluded name."""
        column.name = name
        if self.has_exclusion and name == SECRET:
            require(column.type in TEXT_TYPES and not column.is_key)
            if column.visibility is not Visibility.HIDDEN:
                column.visibility = Visibility.UNCERTAIN if self.is_postgres else Visibility.HIDDEN

    def note_catalog_check(self) -> None:
        """Records that the connector has seen the present names."""
        for table in self.tables:
            for column in table.columns:
                if self.has_exclusion and column.name == SECRET:
                    column.visibility = Visibility.HIDDEN

    def excluded_columns(self) -> dict[str, set[str]]:
        """Returns the columns of each table that the target need not have."""
        return {
            table.name: {column.name for column in table.columns if column.visibility is not Visibility.VISIBLE}
            for table in self.tables
        }
