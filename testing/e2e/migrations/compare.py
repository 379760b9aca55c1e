"""Compares a target with its source. Both are read with the databases' own clients, so no code is Highwater's."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Set
from dataclasses import dataclass, field
from decimal import Decimal

# The types of a family print their values alike. Any other type, such as an enum, counts as text.
FAMILIES = {
    "integer": ("smallint", "integer", "int", "bigint", "tinyint", "boolean"),
    "decimal": ("numeric", "decimal"),
    "timestamp": ("timestamp without time zone", "timestamp with time zone", "datetime", "timestamp"),
    "date": ("date",),
}
SINK_TABLES = ("highwater_offsets", "highwater_tables", "highwater_snapshot_keys")
# The sink adds this column to a partitioned table whose bounds do not identify the partition of a row.
SINK_COLUMN = "__source_partition"

POSTGRES_COLUMNS = """
    SELECT relname, attname, atttypid::regtype, coalesce(attnum = ANY (conkey), false)::int
    FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid AND attnum > 0 AND NOT attisdropped
    LEFT JOIN pg_constraint ON conrelid = pg_class.oid AND contype = 'p'
    WHERE relnamespace = to_regnamespace('{schema}') AND relkind IN ('r', 'p') AND NOT relispartition"""
MYSQL_COLUMNS = """
    SELECT CONCAT_WS('|', table_name, column_name, data_type, (table_name, column_name) IN (
        SELECT table_name, column_name FROM information_schema.statistics
        WHERE table_schema = '{schema}' AND index_name = 'PRIMARY'))
    FROM information_schema.columns WHERE table_schema = '{schema}'"""

Row = dict[str, str | None]


@dataclass
class Contents:
    """One table: each column's type and that type's family, the primary key and the rows."""

    types: dict[str, str] = field(default_factory=dict)
    columns: dict[str, str] = field(default_factory=dict)
    key: set[str] = field(default_factory=set)
    rows: list[Row] = field(default_factory=list)


@dataclass(frozen=True)
class Difference:
    """One way in which the target differs. Shrinking keeps the `kind`."""

    kind: str
    detail: str

    def __str__(self) -> str:
        return f"{self.kind}: {self.detail}"


def hex_text(engine: str, column: str, type_name: str) -> str:
    """Returns an expression for a column's text in hexadecimal, which no client escapes. NULL becomes `-`."""
    if type_name == "varbinary" or type_name.endswith("blob"):
        # PostgreSQL prints bytes in this form. 5C78 is a backslash and an x.
        return f"COALESCE(CONCAT('5C78', HEX(LOWER(HEX(`{column}`)))), '-')"
    if engine != "postgres":
        return f"COALESCE(HEX(CAST(`{column}` AS CHAR)), '-')"
    conversion = {"boolean": "::int", "timestamp with time zone": " AT TIME ZONE 'UTC'"}.get(type_name, "")
    return f"""coalesce(encode(convert_to(("{column}"{conversion})::text, 'UTF8'), 'hex'), '-')"""


def decoded(cell: str, family: str) -> str | None:
    """Returns a value without the trailing zeros that depend on its type's scale."""
    if cell == "-":
        return None
    text = bytes.fromhex(cell).decode()
    if family == "decimal":
        return f"{Decimal(text).normalize():f}"
    return text.rstrip("0").rstrip(".") if family == "timestamp" and "." in text else text


def read_columns(engine: str, schema: str, run: Callable[[str], str]) -> dict[str, Contents]:
    """Returns the tables of a schema without their rows. `run` returns a query's output."""
    tables: dict[str, Contents] = {}
    for line in run((POSTGRES_COLUMNS if engine == "postgres" else MYSQL_COLUMNS).format(schema=schema)).splitlines():
        name, column, type_name, is_key = line.split("|")
        if name not in SINK_TABLES and column != SINK_COLUMN:
            table = tables.setdefault(name, Contents())
            table.types[column] = type_name
            table.columns[column] = next((family for family, types in FAMILIES.items() if type_name in types), "text")
            table.key |= {column} if is_key == "1" else set()
    return tables


def read(engine: str, schema: str, run: Callable[[str], str]) -> dict[str, Contents]:
    """Returns the tables of a schema with their rows. A partition's rows count as its parent's."""
    tables, quote = read_columns(engine, schema, run), '"' if engine == "postgres" else "`"
    queries = []
    for name, table in tables.items():
        cells = ", ".join(hex_text(engine, column, type_name) for column, type_name in table.types.items())
        queries.append(f"SELECT concat_ws('|', '{name}', {cells}) FROM {schema}.{quote}{name}{quote};")
    for line in run("\n".join(queries)).splitlines():
        name, *values = line.split("|")
        columns = zip(tables[name].columns.items(), values, strict=True)
        tables[name].rows.append({column: decoded(cell, family) for (column, family), cell in columns})
    return tables


def differences(
    source: Mapping[str, Contents],
    target: Mapping[str, Contents],
    excluded: Mapping[str, Set[str]] | None = None,
    allows_extra_columns: bool = False,
) -> list[Difference]:
    """Returns the differences, wrong rows first. The `excluded` columns of each table are not compared."""
    found = [Difference("missing table", name) for name in sorted(source.keys() - target.keys())]
    found += [Difference("extra table", name) for name in sorted(target.keys() - source.keys())]
    for name in sorted(source.keys() & target.keys()):
        found += table_differences(name, source[name], target[name], (excluded or {}).get(name, set()))
    found = [each for each in found if each.kind != "extra column" or not allows_extra_columns]
    return sorted(found, key=lambda each: each.kind != "wrong rows")


def table_differences(name: str, source: Contents, target: Contents, excluded: Set[str]) -> Iterator[Difference]:
    expected, actual = source.columns.keys() - excluded, target.columns.keys() - excluded
    shared = sorted(expected & actual)
    for kind, columns in (("missing column", expected - actual), ("extra column", actual - expected)):
        yield from (Difference(kind, f"{name}.{column}") for column in sorted(columns))
    for column in shared:
        if source.columns[column] != target.columns[column]:
            yield Difference("wrong type", f"{name}.{column} is {target.columns[column]}, not {source.columns[column]}")
    if source.key != target.key:
        yield Difference("wrong key", f"{name} has {sorted(target.key)}, not {sorted(source.key)}")
    wanted, found = (Counter(tuple(row[column] for column in shared) for row in side.rows) for side in (source, target))
    if wanted != found:
        lacking, surplus = list((wanted - found).elements()), list((found - wanted).elements())
        yield Difference("wrong rows", f"{name} {shared} lacks {lacking[:5]} and should not have {surplus[:5]}")
