"""The system views of defaults, constraints, sequences and modules."""

from collections.abc import Iterator

from .catalog import view, visible
from .context import Context
from .database import Database
from .sqltypes import BIGINT
from .storage import Column, Constraint, Row, Table

MODULE_TYPES = {"view": ("V", "VIEW"), "procedure": ("P", "SQL_STORED_PROCEDURE"), "trigger": ("TR", "SQL_TRIGGER")}


def shown(context: Context, database: Database, text: str) -> str | None:
    """Returns a definition, which SELECT on its object does not reveal."""
    return text if context.may(database, "view definition") else None


def sees_schema(context: Context, database: Database, schema: str) -> bool:
    return any(context.may(database, it, schema.lower()) for it in ("select", "view definition"))


def all_columns(context: Context, database: Database) -> Iterator[tuple[Table, Column]]:
    return ((table, it) for table in visible(context, database) if table.schema != "cdc" for it in table.columns)


def constraints(context: Context, database: Database) -> Iterator[tuple[Table, int, Constraint]]:
    """Returns each constraint with its table and its object id."""
    for table in visible(context, database):
        yield from ((table, number, it) for number, it in enumerate(table.constraints, table.id + 2))


@view("sys.default_constraints", "parent_object_id int, parent_column_id int, definition nvarchar(max)")
def defaults(context: Context, database: Database) -> Iterator[Row]:
    for table, it in all_columns(context, database):
        if it.default and it.definition:
            yield table.id, it.id, shown(context, database, it.definition)


@view("sys.computed_columns", "object_id int, column_id int, definition nvarchar(max)")
def computed(context: Context, database: Database) -> Iterator[Row]:
    for table, it in all_columns(context, database):
        if it.computed:
            yield table.id, it.id, shown(context, database, it.definition)


@view("sys.identity_columns", """object_id int, column_id int, seed_value sql_variant, increment_value sql_variant,
    last_value sql_variant""")  # fmt: skip
def identities(context: Context, database: Database) -> Iterator[Row]:
    for table, it in all_columns(context, database):
        if it.is_identity:
            last = (BIGINT, it.seed + (table.identity - 1) * it.increment) if table.identity else None
            yield table.id, it.id, (BIGINT, it.seed), (BIGINT, it.increment), last


@view("sys.check_constraints", "object_id int, parent_object_id int, name, definition nvarchar(max)")
def checks(context: Context, database: Database) -> Iterator[Row]:
    for table, number, it in constraints(context, database):
        if not it.parent:
            yield number, table.id, it.name, shown(context, database, it.condition)


def parent_of(database: Database, key: Constraint) -> Table | None:
    return database.tables.get((key.parent[0], key.parent[1])) if key.parent else None


@view("sys.foreign_keys", """object_id int, parent_object_id int, name, referenced_object_id int, is_disabled bit,
    delete_referential_action tinyint, update_referential_action tinyint, is_not_trusted bit""")  # fmt: skip
def foreign_keys(context: Context, database: Database) -> Iterator[Row]:
    for table, number, it in constraints(context, database):
        if parent := parent_of(database, it):
            yield number, table.id, it.name, parent.id, 0, *it.actions, int(not it.is_trusted)


@view("sys.foreign_key_columns", """constraint_object_id int, constraint_column_id int, parent_column_id int,
    referenced_column_id int""")  # fmt: skip
def foreign_key_columns(context: Context, database: Database) -> Iterator[Row]:
    for table, number, it in constraints(context, database):
        if parent := parent_of(database, it):
            for ordinal, (own, other) in enumerate(zip(it.columns, it.parent_columns, strict=True), 1):
                yield number, ordinal, table.columns[table.position(own)].id, parent.columns[parent.position(other)].id


@view("sys.sequences", """object_id int, name, schema_id int, is_ms_shipped bit, increment sql_variant,
    start_value sql_variant, current_value sql_variant, minimum_value sql_variant, maximum_value sql_variant,
    is_cycling bit""")  # fmt: skip
def sequences(context: Context, database: Database) -> Iterator[Row]:
    for number, ((schema, name), it) in enumerate(database.sequences.items(), 1_000):
        if context.may(database, "view definition"):
            values = it.increment, it.start, it.start if it.last is None else it.last, -(2**63), 2**63 - 1
            yield number, name, database.schemas[schema], 0, *((BIGINT, value) for value in values), 0


@view("sys.objects", """object_id int, name, schema_id int, parent_object_id int, type char(2), type_desc nvarchar(60),
    is_ms_shipped bit""")  # fmt: skip
def objects(context: Context, database: Database) -> Iterator[Row]:
    for it in visible(context, database):
        yield it.id, it.name, database.schemas[it.schema], 0, "U ", "USER_TABLE", int(it.schema == "cdc")
    for number, ((schema, name), (kind, _, table)) in enumerate(database.modules.items(), 2_000):
        if sees_schema(context, database, schema):
            code, description = MODULE_TYPES[kind]
            yield number, name, database.schemas[schema], table, code.ljust(2), description, 0


@view("sys.sql_modules", "object_id int, definition nvarchar(max)")
def modules(context: Context, database: Database) -> Iterator[Row]:
    for number, ((schema, _), (_, text, _)) in enumerate(database.modules.items(), 2_000):
        if sees_schema(context, database, schema):
            yield number, shown(context, database, text)
