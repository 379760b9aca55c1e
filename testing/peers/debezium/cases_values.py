"""Cases for column types and the settings that select their forms."""

from collections.abc import Mapping

from testing.peers.debezium.case import SCHEMALESS, Case

# Each type has two values, as PostgreSQL's input functions accept them.
Types = Mapping[str, tuple[str, str]]

NUMBERS: Types = {
    "boolean": ("true", "false"),
    "smallint": ("32767", "-32768"),
    "integer": ("2147483647", "-2147483648"),
    "bigint": ("9223372036854775807", "-9223372036854775808"),
    "real": ("1.5", "-0.1"),
    "double precision": ("2.25", "-1e100"),
    "numeric(10,2)": ("12345.67", "-0.50"),
    "numeric(20,0)": ("12345678901234567890", "0"),
    "numeric": ("3.14159", "-1000"),
    "money": ("12.34", "-1234.50"),
    "oid": ("1", "4294967295"),
}
STRINGS: Types = {
    "text": ('grüß "dich", \\ 😀', ""),
    "varchar(10)": ("abc", "NULL"),
    "char(5)": ("ab", "abcde"),
    "bytea": ("\\x00ff10fb", "\\x"),
    "uuid": ("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000000"),
    "json": ('{"b": 1,  "a": [true]}', "null"),
    "jsonb": ('{"b": 1,  "a": [true]}', '"text"'),
    "xml": ("<a>b</a>", "<c/>"),
    "inet": ("192.0.2.1", "2001:db8::1/64"),
    "cidr": ("192.0.2.0/24", "2001:db8::/32"),
    "macaddr": ("08:00:2b:01:02:03", "ff:ff:ff:ff:ff:ff"),
    "macaddr8": ("08:00:2b:01:02:03:04:05", "00:00:00:00:00:00:00:00"),
    "bit(1)": ("1", "0"),
    "bit(10)": ("1000000011", "0000000000"),
    "varbit(12)": ("101", "100000000001"),
}
TIMES: Types = {
    "date": ("2024-02-29", "1969-12-31"),
    "time": ("12:34:56.789012", "00:00:00"),
    "time(3)": ("12:34:56.789", "23:59:59"),
    "timetz": ("10:00:00.5+00", "10:00:00+05:30"),
    "timestamp": ("2024-02-29 12:34:56.789012", "1969-12-31 23:59:59.5"),
    "timestamp(3)": ("2024-02-29 12:34:56.789", "1900-01-01 00:00:00"),
    "timestamptz": ("2024-02-29 12:34:56.789012+02", "2000-01-01 00:00:00+00"),
    "interval": ("1 year 2 mons 3 days 04:05:06.5", "-1 day"),
}
RANGES: Types = {
    "int4range": ("[1,10)", "empty"),
    "int8range": ("[1,)", "(,5]"),
    "numrange": ("[1.5,2.5]", "(,)"),
    "daterange": ("[2024-01-01,2024-02-01)", "empty"),
    "tsrange": ("[2024-01-01 10:00,2024-01-02 11:00)", "empty"),
    "tstzrange": ("[2024-01-01 10:00+00,2024-01-02 11:00+00)", "empty"),
}
HSTORE: Types = {"hstore": ('a=>1, "b c"=>NULL, q=>"x\\"y"', "")}
OTHERS: Types = {
    "mood": ("happy", "sad"),
    "positive": ("1", "42"),
    "price": ("1.25", "99.00"),
    "citext": ("MiXed", "x"),
    "ltree": ("a.b.c", "top"),
    "point": ("(1.5,-2)", "(0,0)"),
    "tsvector": ("a:1 fat:2 cat:3", "word"),
    **HSTORE,
}
UNKNOWN: Types = {
    "pair": ("(1,one)", "(,)"),
    "box": ("(2,2),(0,0)", "(1,1),(1,1)"),
    "circle": ("<(1,2),3>", "<(0,0),1>"),
    "tsquery": ("fat & cat", "a"),
    "pg_lsn": ("16/B374D848", "0/0"),
}
INFINITE: Types = dict.fromkeys(("date", "timestamp", "timestamp(3)", "timestamptz"), ("infinity", "-infinity"))
NOT_FINITE: Types = {
    "real": ("NaN", "Infinity"),
    "double precision": ("NaN", "-Infinity"),
}
NOT_A_NUMBER: Types = {"numeric": ("NaN", "1"), "numeric(10,2)": ("NaN", "1")}
POSTGIS: Types = {
    "geometry": ("SRID=4326;POINT(1 2)", "LINESTRING(0 0,1 1)"),
    "geography": ("POINT(8 50)", "POLYGON((0 0,1 0,1 1,0 0))"),
}
VECTORS: Types = {
    "vector(3)": ("[1,2.5,-3]", "[0,0,0]"),
    "halfvec(2)": ("[1,0.5]", "[0,0]"),
    "sparsevec(5)": ("{1:1.5,4:2}/5", "{2:1}/5"),
}
DEFINITIONS = """
CREATE EXTENSION hstore; CREATE EXTENSION ltree; CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('sad', 'happy');
CREATE TYPE pair AS (n int, name text);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN price AS numeric(8,2);
"""


def column(sql_type: str) -> str:
    """Returns the name of the column that has this type."""
    return "c_" + "".join(each if each.isalnum() else "_" for each in sql_type).strip("_")


def rows(table: str, types: Types, first_id: int, arrays: bool) -> str:
    """Returns the INSERT statements for two rows of values and one of NULLs."""
    pairs = [[f"$v${value}$v$::{name}" for value in values] for name, values in types.items()]
    if arrays:
        pairs = [[f"ARRAY[{first}, NULL, {second}]", "'{}'"] for first, second in pairs]
    lists = [", ".join(values) for values in zip(*pairs, strict=True)] + [", ".join(["NULL"] * len(types))]
    return "".join(f"INSERT INTO {table} VALUES ({first_id + n}, {values});\n" for n, values in enumerate(lists))


def typed(
    name: str,
    tables: Mapping[str, Types],
    config: Mapping[str, str] | None = None,
    *,
    arrays: bool = False,
    short: bool = False,
    avro: bool = False,
    extension: str | None = None,
) -> Case:
    """Returns a case that captures the same values in the snapshot (ids 1 to 3) and from the log (11 to 13)."""
    setup = DEFINITIONS + (f"CREATE EXTENSION {extension};" if extension else "")
    changes = ""
    for table, types in tables.items():
        columns = ", ".join(f"{column(each)} {each}{'[]' if arrays else ''}" for each in types)
        setup += f"CREATE TABLE {table} (id int PRIMARY KEY, {columns});\n" + rows(table, types, 1, arrays)
        changes += rows(table, types, 11, arrays)
    return Case(name, setup, [changes], config or {}, short=short, avro=avro, extension=extension)


COMMON = {"numbers": NUMBERS, "strings": STRINGS, "times": TIMES, "ranges": RANGES, "others": OTHERS}
MODAL = {"numbers": NUMBERS, "strings": STRINGS, "times": TIMES, "hstores": HSTORE}
INCLUDE_UNKNOWN = {"include.unknown.datatypes": "true"}
STRING_MODES = {
    "decimal.handling.mode": "string",
    "time.precision.mode": "connect",
    "binary.handling.mode": "hex",
    "interval.handling.mode": "string",
    "hstore.handling.mode": "map",
}
DOUBLE_MODES = {"decimal.handling.mode": "double", "time.precision.mode": "adaptive", "binary.handling.mode": "base64"}
COLUMN_DEFAULTS = """
CREATE TABLE t (
    id serial PRIMARY KEY, n int NOT NULL DEFAULT 7, label text DEFAULT 'none', flag boolean DEFAULT true,
    amount numeric(6,2) DEFAULT 1.50, day date DEFAULT '2020-01-02', required text NOT NULL
);
INSERT INTO t (required) VALUES ('a');
"""
SHAPES = "INSERT INTO t VALUES ({0}1, '{{{{1,2}},{{3,NULL}}}}'), ({0}2, '[2:3]={{7,8}}');"

CASES = [
    typed("types", COMMON, short=True),
    typed("arrays", COMMON, arrays=True),
    typed("modes_string", MODAL, STRING_MODES),
    typed("modes_double", MODAL, DOUBLE_MODES),
    typed("infinite", {"times": INFINITE, "numbers": NOT_FINITE}, SCHEMALESS),
    # In the precise mode, Debezium turns NaN into null and Highwater stops.
    typed("not_a_number", {"numbers": NOT_A_NUMBER}, SCHEMALESS | {"decimal.handling.mode": "string"}),
    typed("unknown_omitted", {"t": UNKNOWN}),
    typed("unknown_included", {"t": UNKNOWN}, INCLUDE_UNKNOWN),
    typed("postgis", {"t": POSTGIS}, extension="postgis"),
    typed("pgvector", {"t": VECTORS}, extension="vector"),
    typed("avro_types", COMMON, avro=True),
    Case("column_defaults", COLUMN_DEFAULTS, ["INSERT INTO t VALUES (2, 1, NULL, NULL, NULL, NULL, 'b');"]),
    Case(
        "array_shapes",
        "CREATE TABLE t (id int PRIMARY KEY, a int[]);" + SHAPES.format(""),
        [SHAPES.format(1)],
        SCHEMALESS | {"array.handling.mode": "text"},
    ),
]
