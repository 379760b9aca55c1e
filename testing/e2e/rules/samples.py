"""For each column type: the values of the rows, and further operands. Every value is an operand too."""

from typing import Any

Samples = dict[str, tuple[list[Any], list[Any]]]

UUIDS = ["a0eebc99-9c0b-1ef8-bb6d-0bb9bd380a11", "00eebc99-9c0b-1ef8-bb6d-6bb9bd380a11"]
WORDS = (["ann", "Ann", "ann ", "änn", "B", "b", "", "007", "7"], ["ANN", 7, True])
DATES = ["2024-02-29", "2024-2-29", "2024-02-29 10:30", "2024-02-29T10:30", "2024-02-30", "01-02-03", "today", 20240229]
MOMENTS = ["2024-02-29 00:00:00", "2024-02-29 10:30:00", "2024-02-29 10:30:00.000001", "1999-12-31 23:59:59.5"]
CLOCKS = ["9:30", "09:30", "09:30.5", "09:30:00.0000009", "09:30+02", "930", "noon"]
FLOATS = ([0.1, 0.25, -1.5, 0, 16777216, 1e20], ["0.1", 16777217, "0.10000000000000000001", 0.10000000149011612])

DOCUMENTS = ['{"a": 1}', '{"a": null}', '{"a": true}', '{"a": {"b": "x"}}', '{"a": 1.0}', '["a", 1]', "[]", '"a"', "1"]

COMMON: Samples = {
    "boolean": ([True, False], [1, 0, 2, "true", "t", "1", "maybe"]),
    "int": ([-1, 0, 1, 7], ["7", "07", 1.5, "seven", True]),
    "bigint": ([2**53, 2**53 + 1, -(2**63)], [str(2**53 + 1), 2**63]),
    "decimal(9,2)": ([1.5, -0.01, 0, 100], ["1.50", 1.505, "1e2", "NaN"]),
    "float(24)": FLOATS,
    "double precision": FLOATS,
    "varchar(9)": WORDS,
    "char(5)": WORDS,
    "date": (["2024-02-29", "2024-03-01", "2003-01-02"], DATES),
    "time(6)": (["09:30:00", "09:30:00.000001", "00:09:30.5", "24:00:00"], CLOCKS),
    "timestamp(6)": (MOMENTS, [*DATES, "2024-02-29 10:30:00.0000009"]),
}

POSTGRES_TYPES = """
    CREATE EXTENSION citext;
    CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
    CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');
    CREATE DOMAIN amount AS numeric(9,2);
    CREATE DOMAIN price AS amount;
    CREATE DOMAIN email AS text;
    CREATE DOMAIN flag AS boolean;
    CREATE DOMAIN moment AS timestamp;"""

ZONED = ["2024-02-29 12:30+02", "2024-02-29T10:30Z", "2024-02-29T05:00:00-05:30"]
POSTGRES: Samples = COMMON | {
    "numeric": (["NaN", "Infinity", "-Infinity", 0.1], ["0.10000000000000000001"]),
    "float8": (["NaN", "Infinity", "-0", 1], [0]),
    "money": (["1234.5", "-1"], ["$1,234.50", "1234.501", "$1234.501"]),
    'text COLLATE "C"': WORDS,
    'text COLLATE "en-x-icu"': WORDS,
    "text COLLATE caseless": WORDS,
    "citext": WORDS,
    "email": WORDS,
    "mood": (["sad", "ok", "happy"], ["OK", 1]),
    "price": ([1.5, 10, 9], ["1.5"]),
    "flag": ([True, False], ["yes"]),
    "moment": (MOMENTS, DATES),
    "timestamp": ([*MOMENTS, "infinity", "0044-03-15 12:00:00 BC"], ZONED),
    "timestamptz": ([*MOMENTS, "-infinity"], DATES + ZONED),
    "timetz": (["10:00:00+02", "08:00:00+00", "03:00:00-05"], ["08:00", "10:00+02:00"]),
    "uuid": (UUIDS, [UUIDS[0].upper(), UUIDS[0].replace("-", ""), "{" + UUIDS[0] + "}", "a0"]),
    "interval": (["1 day", "24:00:00"], []),
    "jsonb": (DOCUMENTS, ['{"a":1.0}']),
    "json": ([*DOCUMENTS, ' {"a":2, "a":1}'], []),
    "inet": (["10.0.0.1", "9.0.0.1"], ["10.0.0.1/32"]),
    "int[]": (["{1,2}", "{}", "{NULL,2}", "[0:1]={3,1}", "{{1,2},{3,4}}"], ["{1, 2}"]),
}

MYSQL: Samples = COMMON | {
    "tinyint(1)": ([0, 1, 2], [True, False]),
    "bigint unsigned": ([2**64 - 1, 2**64 - 2, 0], [-1]),
    "float(5,2)": ([0.25, 0.12, 0.1], [0.125]),
    "double(5,2)": ([0.25, 0.1, 1.14], [0.101]),
    "bit(1)": ([0, 1], [True, False, "1"]),
    "bit(8)": ([5, 101, 0], ["00000101"]),
    "year": ([2024, 1999, 0], [24, "0", "2024"]),
    "varchar(9) COLLATE utf8mb4_bin": WORDS,
    "varbinary(9)": (["ann", "Ann"], []),
    "enum('sad','ok','it''s')": (["sad", "ok", "it's"], ["OK", "ok ", 1]),
    "set('a','b')": (["a", "a,b", ""], ["b,a", "A", 1]),
    "datetime(6)": ([*MOMENTS, "0000-00-00 00:00:00", "2024-02-00 00:00:00"], DATES + ZONED[:1]),
    "time": (["-100:00:00", "-00:30:00", "838:59:59"], ["-00:30", "100:00"]),
    "json": (DOCUMENTS, [1]),
}

MARIADB: Samples = MYSQL | {"uuid": (UUIDS, [UUIDS[0].upper(), UUIDS[0].replace("-", "")])}
