"""Turns each step of a history into SQL, and applies it to the model.

A function returns statements that succeed or fail together: several for PostgreSQL, and one for MySQL.
It raises Inapplicable if the step does not fit the model, so any subset of a history's steps is a history too.
"""

import copy
from collections.abc import Callable

from testing.e2e.migrations.model import (
    NUMBER_TYPES,
    RANGE_SIZE,
    SECRET,
    SECRET_MARK,
    TEXT_TYPES,
    Column,
    Model,
    Table,
    Visibility,
    require,
)

STEPS: dict[str, Callable[..., str]] = {}

SQL_TYPES = {
    "short": "varchar(20)",
    "long": "varchar(60)",
    "int": "int",
    "bigint": "bigint",
    "cents": "decimal(12,2)",
    "tenths": "decimal(12,1)",
}


def step(function: Callable[..., str]) -> Callable[..., str]:
    STEPS[function.__name__] = function
    return function


def sql_type(model: Model, column: Column) -> str:
    if column.type == "enum":
        return "mood" if model.is_postgres else f"enum({', '.join(map(repr, column.labels))})"
    if column.type == "moment":
        return "timestamp(0)" if model.is_postgres else "datetime"
    return SQL_TYPES[column.type]


def value(model: Model, column: Column, key_range: int = 0) -> str:
    """Returns a new literal. Text has a leading zero, so it can become a number but does not survive as one."""
    model.values += 1
    number = model.values
    if column.visibility is Visibility.HIDDEN:
        return f"'{SECRET_MARK}{number}'"
    if column.type == "enum":
        labels = model.labels if model.is_postgres else column.labels
        return repr(labels[number % len(labels)])
    if column.type == "moment":
        return f"'2020-01-01 {number // 3600 % 24:02}:{number // 60 % 60:02}:{number % 60:02}'"
    if column.type in TEXT_TYPES:
        return f"'0{number}'"
    if column.type in ("cents", "tenths"):
        return f"{number}.75"
    return str(number + RANGE_SIZE * key_range)


def key_range(model: Model, table: Table, column: Column) -> int:
    """Returns the range for a column's next value. A partitioned table's rows are spread over its partitions."""
    if not column.is_partition_key:
        return 0
    if not table.is_partitioned:
        return table.range
    partitions = model.partitions(table)
    require(partitions)
    return partitions[model.values // 2 % len(partitions)].range


def one_row(model: Model, table: Table, end: str) -> str:
    """Returns the clause that selects the row at the `min` or `max` end of the table."""
    column = next((column for column in table.columns if column.is_key), table.columns[0]).name
    if model.is_postgres:
        return f"WHERE {column} = (SELECT {end}({column}) FROM {table.name})"
    return f"ORDER BY {column}{' DESC' if end == 'max' else ''} LIMIT 1"


@step
def insert(model: Model, name: str) -> str:
    table = model.root(name)

    def row() -> str:
        return ", ".join(value(model, column, key_range(model, table, column)) for column in table.columns)

    return f"INSERT INTO {name} ({', '.join(column.name for column in table.columns)}) VALUES ({row()}), ({row()})"


@step
def update(model: Model, name: str, column_name: str, end: str) -> str:
    table = model.root(name)
    column = table.column(column_name)
    literal = value(model, column, key_range(model, table, column))
    return f"UPDATE {name} SET {column_name} = {literal} {one_row(model, table, end)}"


@step
def set_null(model: Model, name: str, column_name: str, end: str) -> str:
    table = model.root(name)
    require(not table.column(column_name).is_key)
    return f"UPDATE {name} SET {column_name} = NULL {one_row(model, table, end)}"


@step
def fill(model: Model, name: str, column_name: str) -> str:
    column = model.root(name).column(column_name)
    require(not column.is_key and not column.is_partition_key)
    return f"UPDATE {name} SET {column_name} = {value(model, column)}"


@step
def delete(model: Model, name: str, end: str) -> str:
    return f"DELETE FROM {name} {one_row(model, model.root(name), end)}"


@step
def truncate(model: Model, name: str) -> str:
    return f"TRUNCATE TABLE {model.table(name).name}"


@step
def add_column(model: Model, name: str, column_name: str, type_name: str, kind: str) -> str:
    """`kind` is `null`, `default`, `required` (NOT NULL) or `first` (a position that only MySQL has)."""
    table = model.root(name)
    require(not table.has(column_name))
    column = Column("", type_name)
    model.name_column(column, column_name)
    definition = f"{column_name} {sql_type(model, column)}"
    if kind == "required":
        # MySQL gives the existing rows the type's implicit default. A zero date would not fit PostgreSQL.
        has_implicit_default = not model.is_postgres and type_name != "moment"
        definition += " NOT NULL" if has_implicit_default else f" NOT NULL DEFAULT {value(model, column)}"
    elif kind == "default":
        definition += f" DEFAULT {value(model, column)}"
    elif kind == "first" and not model.is_postgres:
        definition += " FIRST"
    table.columns.append(column)
    return f"ALTER TABLE {name} ADD COLUMN {definition}"


@step
def drop_column(model: Model, name: str, column_name: str) -> str:
    table = model.root(name)
    column = table.column(column_name)
    require(not column.is_key and not column.is_partition_key)
    table.columns.remove(column)
    require(any(other.visibility is Visibility.VISIBLE for other in table.columns))
    return f"ALTER TABLE {name} DROP COLUMN {column_name}"


def rename(model: Model, table: Table, column: Column, new_name: str) -> None:
    model.has_new_exclusion |= new_name == SECRET and column.visibility is not Visibility.HIDDEN
    model.name_column(column, new_name)
    require(any(other.visibility is Visibility.VISIBLE for other in table.columns))


@step
def rename_column(model: Model, name: str, old: str, new: str) -> str:
    table = model.root(name)
    require(not table.has(new))
    rename(model, table, table.column(old), new)
    return f"ALTER TABLE {name} RENAME COLUMN {old} TO {new}"


@step
def swap_columns(model: Model, name: str, first: str, second: str) -> str:
    table = model.root(name)
    require(first != second)
    for column, new_name in ((table.column(first), second), (table.column(second), first)):
        rename(model, table, column, new_name)
    if not model.is_postgres:
        return f"ALTER TABLE {name} RENAME COLUMN {first} TO {second}, RENAME COLUMN {second} TO {first}"
    renames = ((first, "swapped"), (second, first), ("swapped", second))
    return "; ".join(f"ALTER TABLE {name} RENAME COLUMN {old} TO {new}" for old, new in renames)


def modify(model: Model, table: Table, column: Column) -> str:
    return f"ALTER TABLE {table.name} MODIFY {column.name} {sql_type(model, column)}"


@step
def retype(model: Model, name: str, column_name: str, type_name: str) -> str:
    table = model.root(name)
    column = table.column(column_name)
    require(type_name != column.type and not column.is_partition_key)
    require(type_name in TEXT_TYPES or column.visibility is Visibility.VISIBLE)
    # Other conversions fail unless the column is empty.
    require(type_name in TEXT_TYPES or (type_name in NUMBER_TYPES and column.type in TEXT_TYPES + NUMBER_TYPES))
    needs_cast = column.type in TEXT_TYPES and type_name in NUMBER_TYPES
    column.type = type_name
    if not model.is_postgres:
        return modify(model, table, column)
    using = f" USING {column_name}::numeric" if needs_cast else ""
    alter = f"ALTER {column_name}"
    return f"ALTER TABLE {name} {alter} DROP DEFAULT, {alter} TYPE {SQL_TYPES[type_name]}{using}"


@step
def rewrite(model: Model, name: str, column_name: str) -> str:
    """Changes every value of a column without a row event, and without changing its type."""
    column = model.root(name).column(column_name)
    require(model.is_postgres and column.type in NUMBER_TYPES and not column.is_partition_key)
    return f"ALTER TABLE {name} ALTER {column_name} TYPE {sql_type(model, column)} USING -{column_name}"


@step
def set_key(model: Model, name: str, *key: str) -> str:
    """Replaces the primary key, or removes it if `key` is empty."""
    table = model.root(name)
    old_key = {column.name for column in table.columns if column.is_key}
    require(len(set(key)) == len(key) and set(key) != old_key)
    require(all(table.column(column_name).visibility is Visibility.VISIBLE for column_name in key))
    for column in table.columns:
        column.is_key = column.name in key
        require(column.is_key or not (table.is_partitioned and column.is_partition_key))
    actions = [f"ADD PRIMARY KEY ({', '.join(key)})"] if key else []
    if not model.is_postgres:
        return f"ALTER TABLE {name} {', '.join(['DROP PRIMARY KEY'] * bool(old_key) + actions)}"
    # Without an identity, PostgreSQL would reject the updates of a published table.
    actions.append(f"REPLICA IDENTITY {'DEFAULT' if key else 'FULL'}")
    return f"CALL drop_key('{name}'); ALTER TABLE {name} {', '.join(actions)}"


@step
def add_label(model: Model, name: str, column_name: str, label: str, place: str) -> str:
    """`place` is `first` or `last`."""
    table = model.root(name)
    column = table.column(column_name)
    labels = model.labels if model.is_postgres else column.labels
    require(column.type == "enum" and label not in labels)
    before = f" BEFORE '{labels[0]}'" if place == "first" else ""
    labels.insert(0 if before else len(labels), label)
    return f"ALTER TYPE mood ADD VALUE '{label}'{before}" if model.is_postgres else modify(model, table, column)


@step
def rename_label(model: Model, name: str, column_name: str, old: str, new: str) -> str:
    """Renames a label. In MySQL, two existing labels change places instead."""
    table = model.root(name)
    column = table.column(column_name)
    labels = model.labels if model.is_postgres else column.labels
    require(column.type == "enum" and old in labels and old != new and not (model.is_postgres and new in labels))
    labels[:] = [{old: new, new: old}.get(label, label) for label in labels]
    return f"ALTER TYPE mood RENAME VALUE '{old}' TO '{new}'" if model.is_postgres else modify(model, table, column)


def create(model: Model, table: Table) -> str:
    require(not model.has(table.name))
    model.tables.append(table)
    parts = [f"{column.name} {sql_type(model, column)}" for column in table.columns]
    key = [column.name for column in table.columns if column.is_key]
    require(key)
    return f"CREATE TABLE {table.name} ({', '.join(parts)}, PRIMARY KEY ({', '.join(key)}))"


def first_columns(model: Model, a_type: str, b_type: str) -> list[Column]:
    columns = [Column("id", "int", is_key=True), Column("a", a_type), Column("b", b_type)]
    if model.has_exclusion:
        columns.append(Column("", "short"))
        model.name_column(columns[-1], SECRET)
    return columns


@step
def create_table(model: Model, name: str, a_type: str, b_type: str) -> str:
    return create(model, Table(name, first_columns(model, a_type, b_type)))


@step
def create_like(model: Model, name: str, original: str, range_number: str) -> str:
    """Creates an empty table with the columns of another. The exclusion knows the new columns only by name."""
    columns = copy.deepcopy(model.root(original).columns)
    for column in columns:
        if column.visibility is Visibility.HIDDEN:
            # A source may keep hiding the name if this table replaces the original.
            column.visibility = Visibility.UNCERTAIN
        model.name_column(column, column.name)
    return create(model, Table(name, columns, range=int(range_number)))


@step
def drop_table(model: Model, name: str) -> str:
    table = model.table(name)
    model.tables = [other for other in model.tables if other is not table and other.parent is not table]
    return f"DROP TABLE {name}"


@step
def rename_table(model: Model, old: str, new: str) -> str:
    require(not model.has(new))
    model.table(old).name = new
    return f"ALTER TABLE {old} RENAME TO {new}"


@step
def swap_tables(model: Model, first: str, second: str) -> str:
    require(first != second)
    one, other = model.table(first), model.table(second)
    one.name, other.name = second, first
    renames = ((first, "swapped"), (second, first), ("swapped", second))
    if model.is_postgres:
        return "; ".join(f"ALTER TABLE {old} RENAME TO {new}" for old, new in renames)
    return f"RENAME TABLE {', '.join(f'{old} TO {new}' for old, new in renames)}"


@step
def create_partitioned(model: Model, name: str, a_type: str, b_type: str) -> str:
    require(model.is_postgres)
    table = Table(name, first_columns(model, a_type, b_type), is_partitioned=True)
    table.columns[0].is_partition_key = True
    return f"{create(model, table)} PARTITION BY RANGE (id)"


def bounds(model: Model, parent: Table, number: int) -> str:
    require(parent.is_partitioned and all(other.range != number for other in model.partitions(parent)))
    return f"FOR VALUES FROM ({number * RANGE_SIZE}) TO ({(number + 1) * RANGE_SIZE})"


@step
def create_partition(model: Model, name: str, parent_name: str, range_number: str) -> str:
    parent = model.root(parent_name)
    require(not model.has(name))
    clause = bounds(model, parent, int(range_number))
    model.tables.append(Table(name, [], parent=parent, range=int(range_number)))
    return f"CREATE TABLE {name} PARTITION OF {parent_name} {clause}"


@step
def detach(model: Model, name: str) -> str:
    table = model.table(name)
    parent = table.parent
    require(parent)
    assert parent
    table.columns, table.parent = copy.deepcopy(parent.columns), None
    return f"ALTER TABLE {parent.name} DETACH PARTITION {name}"


@step
def attach(model: Model, name: str, parent_name: str) -> str:
    table, parent = model.root(name), model.root(parent_name)

    def shape(of: Table) -> set[tuple[str, str, bool, bool]]:
        return {(each.name, each.type, each.is_key, each.visibility is Visibility.VISIBLE) for each in of.columns}

    require(not table.is_partitioned and shape(table) == shape(parent))
    clause = bounds(model, parent, table.range)
    table.columns, table.parent = [], parent
    return f"ALTER TABLE {parent_name} ATTACH PARTITION {name} {clause}"


def preparation(engine: str) -> str:
    """Returns the statements that precede every history. The table keeps `replicate` from finding nothing to copy."""
    table = "CREATE TABLE fixed (id int PRIMARY KEY);"
    if engine != "postgres":
        return table
    return f"""{table}
CREATE TYPE mood AS ENUM ('x', 'y');
CREATE PROCEDURE drop_key(of regclass) LANGUAGE plpgsql AS $$
DECLARE key name := (SELECT conname FROM pg_constraint WHERE conrelid = of AND contype = 'p');
BEGIN IF key IS NOT NULL THEN EXECUTE format('ALTER TABLE %s DROP CONSTRAINT %I', of, key); END IF; END $$;"""
