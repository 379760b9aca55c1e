"""The types of PostgreSQL and MariaDB, in a snapshot and in changes, as outside readers and `verify` see them."""

# suite: part=iceberg/types
# suite: part=iceberg/types-long only=.test_other_readers,.Unfit,.Decimals. full

from datetime import UTC, date, datetime
from decimal import Decimal

from testing.e2e.iceberg.lake_test import LakeTest
from testing.support import iceberg_readers as readers

UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
WIDEST = "-" + "9" * 28 + "." + "9" * 10


def texts(values):
    return [(kind, f"'{text}'", "string", text) for kind, text in values.items()]


# The source's type, a literal, the Iceberg type, and the value in Python.
COMMON = [
    ("smallint", "-32768", "int", -32768),
    ("int", "-2147483648", "int", -(2**31)),
    ("bigint", "9223372036854775807", "long", 2**63 - 1),
    ("double precision", "-1.7976931348623157e308", "double", -1.7976931348623157e308),
    ("decimal(9,2)", "-0.05", "decimal(9, 2)", Decimal("-0.05")),
    ("decimal(18,0)", "1000", "decimal(18, 0)", Decimal(1000)),
    ("decimal(38,10)", WIDEST, "decimal(38, 10)", Decimal(WIDEST)),
    ("date", "'0001-01-01'", "date", date(1, 1, 1)),
    ("date", "'9999-12-31'", "date", date(9999, 12, 31)),
    *texts({"decimal(40,2)": "1.50", "text": "湯 😀", "varchar(9)": "", "time": "24:00:00", "json": '{"a": [1]}'}),
]
POSTGRES = [
    *COMMON,
    ("boolean", "true", "boolean", True),
    ("oid", "4294967295", "long", 2**32 - 1),
    ("real", "0.1", "float", 0.10000000149011612),
    ("float8", "'-Infinity'", "double", float("-inf")),
    ("timestamp", "'1969-12-31 23:59:59.99999'", "timestamp", datetime(1969, 12, 31, 23, 59, 59, 999990)),
    ("timestamptz", "'2024-02-29 05:30+05:30'", "timestamptz", datetime(2024, 2, 29, tzinfo=UTC)),
    ("bytea", r"'\x00ff'", "binary", b"\0\xff"),
    ("positive", "5", "string", "5"),
    *texts({"numeric": "1.500", "char(3)": "a  ", "name": "n", '"char"': "c", "uuid": UUID, "mood": "calm"}),
    *texts({"timetz": "01:02:03+05:30", "interval": "1 year -3 days +04:05:06.7", "jsonb": "null", "xml": "<a/>"}),
    *texts({"bit(1)": "1", "bit(4)": "0101", "varbit": "001", "money": "-$1,234.50", "pg_lsn": "1/A"}),
    *texts({"inet": "::1", "cidr": "10.0.0.0/8", "macaddr": "08:00:2b:01:02:03", "tsvector": "", "jsonpath": "$"}),
    *texts({"point": "(1,2)", "line": "{1,2,3}", "lseg": "[(0,0),(1,1)]", "box": "(1,1),(0,0)", "circle": "<(0,0),1>"}),
    *texts({"path": "[(0,0),(1,1)]", "polygon": "((0,0),(1,1),(1,0))", "int4range": "[1,5)", "pair": "(1,)"}),
    *texts({"int[]": "{{1,NULL},{3,4}}", "text[]": '{"a b",""}', "timestamptz[]": '{"2024-01-01 00:00:00+00"}'}),
]
MYSQL = [
    *COMMON,
    ("tinyint(1)", "7", "int", 7),
    ("mediumint unsigned zerofill", "12", "int", 12),
    ("int unsigned", "4294967295", "long", 2**32 - 1),
    ("bigint unsigned", "18446744073709551615", "decimal(20, 0)", Decimal(2**64 - 1)),
    ("float", "16777216", "float", 16777216.0),
    ("year", "2155", "int", 2155),
    ("datetime(6)", "'9999-12-31 23:59:59.999999'", "timestamp", datetime.max),
    ("timestamp(3) NULL", "FROM_UNIXTIME(1.5)", "timestamptz", datetime(1970, 1, 1, 0, 0, 1, 500000, UTC)),
    ("binary(3)", "x'ff'", "binary", b"\xff\0\0"),
    ("varbinary(3)", "''", "binary", b""),
    ("longblob", "x'00ff'", "binary", b"\0\xff"),
    ("point", "POINT(0, 0)", "binary", bytes(4) + b"\1\1" + bytes(19)),
    ("bit(1)", "1", "string", "1"),
    ("bit(10)", "5", "string", "0000000101"),
    ("tinytext", r"'a\0b'", "string", "a\0b"),
    *texts({"char(3) CHARSET latin1": "é", "time(3)": "-838:59:58.500", "enum('a','b')": "b", "set('a','b')": "a,b"}),
    *texts({"uuid": UUID, "inet6": "::1"}),
]


def as_clickhouse_reads(value):
    if isinstance(value, datetime):
        return value.replace(tzinfo=UTC)
    return value.encode() if isinstance(value, str) else value


class Postgres(LakeTest):
    cases = POSTGRES
    preparation = """CREATE TYPE mood AS ENUM ('calm'); CREATE TYPE pair AS (a int, b int);
        CREATE DOMAIN positive int CHECK (VALUE > 0);"""
    full_identity = "ALTER TABLE keyless REPLICA IDENTITY FULL;"

    def fill(self):
        """Writes row 1 in the snapshot, row 2 as a change, and row 3 with NULL. Row 4 is deleted by all its values."""
        columns = ", ".join(f"c{number} {case[0]}" for number, case in enumerate(self.cases))
        values = ", ".join(case[1] for case in self.cases)
        self.sql(f"""{self.preparation} CREATE TABLE t (id int PRIMARY KEY, {columns});
            CREATE TABLE keyless (id int, {columns}); {self.full_identity}
            INSERT INTO t VALUES (1, {values}); INSERT INTO keyless VALUES (4, {values}), (5, {values})""")
        self.replicate()
        self.sql(f"INSERT INTO t VALUES (2, {values}); INSERT INTO t (id) VALUES (3); DELETE FROM keyless WHERE id = 4")
        self.replicate()

    def check(self, reader, converted=lambda value: value):
        rows = sorted(readers.rows(self.table("t"), reader), key=lambda row: row["id"])
        types = readers.describe(self.table("t"))["columns"]
        for number, (source_type, _, iceberg_type, value) in enumerate(self.cases):
            with self.subTest(source_type, reader=reader):
                found = [types[f"c{number}"], *(row[f"c{number}"] for row in rows)]
                self.assertEqual(found, [iceberg_type, converted(value), converted(value), None])

    def test_pyiceberg_and_verify(self):
        self.fill()
        self.check("pyiceberg")
        self.assertEqual(self.column("keyless", "id"), [5])
        self.verify()

    def test_other_readers(self):
        self.fill()
        self.check("polars")
        self.check("clickhouse", as_clickhouse_reads)


class MariaDb(Postgres):
    engine = "mysql"
    cases = MYSQL
    preparation = full_identity = ""


class Unfit(LakeTest):
    value = "infinity"
    preparation = ""

    def setUp(self):
        super().setUp()
        self.sql(f"""{self.preparation} CREATE TABLE t (id int PRIMARY KEY, due date);
            INSERT INTO t VALUES (1, '{self.value}')""")
        self.error = self.replicate(code=1)

    def test_the_remedy_stores_null(self):
        self.assertIn("iceberg.unfit.values=null", self.error)
        self.replicate("--sink-set=iceberg.unfit.values=null")
        self.assertEqual(self.column("t", "due"), [None])
        self.verify()
        self.verify("--sink-set=iceberg.unfit.values=error", code=1)

    def test_the_remedy_stores_text(self):
        self.assertIn("iceberg.string.columns", self.error)
        self.replicate(f"--sink-set=iceberg.string.columns={self.source.table('t')}.due")
        self.assertEqual(self.column("t", "due"), [self.value])
        self.verify()


class UnfitInMariaDb(Unfit):
    engine = "mysql"
    value = "0000-00-00"
    preparation = "SET sql_mode = '';"


class Decimals(LakeTest):
    def test_a_domain_is_named_and_takes_a_chosen_type(self):
        self.sql("""CREATE DOMAIN price numeric(9, 2); CREATE TABLE t (id int PRIMARY KEY, a price, b price, c money);
            INSERT INTO t VALUES (1, 1.5, 1.5, -1234.5)""")
        printed = self.replicate(
            "--sink-set=iceberg.decimal.type=decimal(20,4)", "--sink-set=iceberg.column.public.t.a.type=decimal(9,2)"
        )
        self.assertIn("become strings: public.t.b;", printed)
        expected = {"id": 1, "a": Decimal("1.5"), "b": "1.50", "c": Decimal("-1234.5")}
        self.assertEqual(readers.rows(self.table("t")), [expected])
        self.verify()
