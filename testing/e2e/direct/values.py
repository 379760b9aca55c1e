"""Every column type of both engines, with literals that have broken other bulk loaders."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from testing.e2e.iceberg.test_types import MYSQL, POSTGRES
from testing.e2e.verify.test_verify import TYPES

POSTGRES_PREPARATION = """CREATE TYPE mood AS ENUM ('calm', '', 'a\tb'); CREATE TYPE pair AS (a int, b int);
    CREATE DOMAIN positive int CHECK (VALUE > 0);"""

# Separators, escapes and NULL markers of COPY, LOAD DATA, CSV and JSON.
TEXTS = ["a\tb", "a\nb", "\r\n", "\\", "\\N", "\\.", "\n\\.\n", "\\t", "\\u0000", "\\x41", "null", '"', "'", ",", "?"]
TEXTS += ["$1", "\x01\x08\x0c\x1a\x7f", "\u2028\ufeff\ufffd", "\U0010ffff", " a "]
BYTES = [b"\t\n\r\\", b"\\N", b"\\.", b"'\"\0\x1a", b"\xff\xfe", b"PGCOPY\n\xff\r\n\0", bytes(range(256))]
JSON = [r'{"a\tb": "c\nd\\", "e": "\"é"}', '"null"', "[]", "1.50", "true"]

MORE_POSTGRES = {
    "float8": ["'NaN'", "'Infinity'", "'-0'", "5e-324"],
    "real": ["'NaN'", "1.17549435e-38"],
    "numeric": ["'NaN'", "1e-20", "1e30"],
    "date": ["'infinity'", "'0009-12-04'"],
    "timestamp": ["'-infinity'", "'9999-12-31 23:59:59.999999'"],
    "timestamptz": ["'1900-01-01 00:00+00'"],
    "mood": ["''", "'a\tb'"],
    "text[]": ["ARRAY[E'a\\tb', NULL, 'NULL', E'\\\\', '\"']"],
}
MORE_MYSQL = {
    "date": ["'0000-00-00'", "'2020-00-10'", "'0009-12-04'"],
    "datetime": ["'0000-00-00 00:00:00'"],
    "timestamp(3) NULL": ["'0000-00-00 00:00:00'", "'2038-01-19 03:14:07.999'"],
    "year": ["0", "1901"],
    "tinyint(1)": ["-128"],
    "tinyint unsigned": ["255"],
    "smallint unsigned": ["65535"],
    "mediumint": ["-8388608"],
    "int unsigned": ["3349714808"],
    "bigint": ["-9223372036854775808"],
    "bigint unsigned": ["9223372036854775808"],
    "bit(1)": ["0"],
    "bit(64)": ["0xffffffffffffffff", "0x8000000000000000", "0x090a5c"],
    "enum('2', '1', '', 'a,b')": ["'1'", "'2'", "''", "'a,b'"],
    "set('a','b')": ["''", "'b'"],
    f"set({', '.join(repr(f'm{bit}') for bit in range(64))})": ["'m63'", "'m0,m63'"],
    "text": [r"'before\0after'"],
    "varchar(9) charset utf16": ["'é😀'", r"'\t'"],
    # The second byte of this character is a backslash.
    "varchar(9) charset sjis": ["'表'"],
}


def quoted(engine: str, text: str) -> str:
    escaped = text.encode().hex()
    return f"convert_from('\\x{escaped}', 'UTF8')" if engine == "postgres" else f"_utf8mb4 x'{escaped}'"


def literals(engine: str) -> dict[str, list[str]]:
    """Returns the literals of each type, without NULL."""
    is_postgres = engine == "postgres"
    found: dict[str, list[str]] = defaultdict(list)
    for declared, literal, *_ in POSTGRES if is_postgres else MYSQL:
        found[declared].append(literal)

    side = 0 if is_postgres else 1
    pairs: Sequence[Any] = TYPES
    for row in pairs:
        found[row[side]] += [it if isinstance(it, str) else it[side] for it in row[2]]
    for declared, more in (MORE_POSTGRES if is_postgres else MORE_MYSQL).items():
        found[declared] += more

    for declared in "text", "varchar(9)":
        found[declared] += [quoted(engine, text) for text in TEXTS]
    for declared in ("json", "jsonb") if is_postgres else ("json",):
        found[declared] += [quoted(engine, text) + (f"::{declared}" if is_postgres else "") for text in JSON]
    binary, form = ("bytea", "'\\x{}'") if is_postgres else ("longblob", "x'{}'")
    found[binary] += [form.format(it.hex()) for it in BYTES]
    return found
