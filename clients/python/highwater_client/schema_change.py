"""The structured form of a `DDL` change."""

from dataclasses import dataclass

from .exact_json import Record


@dataclass(frozen=True)
class SchemaColumn:
    """A column of a table after a schema change."""

    id: str | None
    name: str
    source_type: str
    """The source's type, such as `numeric(10,2)`."""
    nullable: bool
    key: bool


@dataclass(frozen=True)
class SchemaAction:
    """One difference of a schema change."""

    action: str
    """The kind of difference, such as `column_renamed`. Later servers may add kinds."""
    details: Record
    """The members that this kind has, such as `id`, `from` and `to`."""


@dataclass(frozen=True)
class SchemaChange:
    """A change of one table's definition. Ids survive renames, and are `None` if the source has none."""

    table: str
    """The table's qualified name after the change."""
    table_id: str | None
    columns: tuple[SchemaColumn, ...]
    """The delivered columns after the change."""
    actions: tuple[SchemaAction, ...]
    """The differences, in the order in which to apply them."""


def parse_schema_change(member: Record) -> SchemaChange:
    """Reads the `schema_change` member of a record."""
    columns = tuple(
        SchemaColumn(column.get("id"), column["name"], column["source_type"], column["nullable"], column["key"])
        for column in member["columns"]
    )
    actions = tuple(
        SchemaAction(action["action"], {name: value for name, value in action.items() if name != "action"})
        for action in member["actions"]
    )
    return SchemaChange(member["table"], member.get("table_id"), columns, actions)
