"""Every column type, with SQL literals and the values that a trail must have for them."""

from typing import Any

LONG = "é🚀 " * 3000
# Each type has a low, a high and a typical value.
TYPES: dict[str, list[tuple[str, Any]]] = {
    "bit": [("0", False), ("1", True), ("1", True)],
    "tinyint": [("0", 0), ("255", 255), ("128", 128)],
    "smallint": [("-32768", -32768), ("32767", 32767), ("0", 0)],
    "int": [("-2147483648", -(2**31)), ("2147483647", 2**31 - 1), ("7", 7)],
    "bigint": [("-9223372036854775808", -(2**63)), ("9223372036854775807", 2**63 - 1), ("7", 7)],
    "real": [("-3.4e38", -3.4e38), ("3.4e38", 3.4e38), ("0.1", 0.1)],
    "float": [("-1.7976931348623157e308", -1.7976931348623157e308), ("2.5e-300", 2.5e-300), ("0.1", 0.1)],
    "decimal(38,0)": [(it, it) for it in ("-" + "9" * 38, "9" * 38, "0")],
    "decimal(38,38)": [(it, it) for it in ("-0." + "9" * 38, "0." + "9" * 38, "0." + "0" * 37 + "1")],
    "numeric(9,3)": [("-999999.999", "-999999.999"), ("999999.999", "999999.999"), ("-0.5", "-0.500")],
    "money": [(it, it) for it in ("-922337203685477.5808", "922337203685477.5807", "0.0001")],
    "smallmoney": [("-214748.3648", "-214748.3648"), ("214748.3647", "214748.3647"), ("1.5", "1.5000")],
    "date": [(f"'{it}'", it) for it in ("0001-01-01", "9999-12-31", "2024-02-29")],
    "time(0)": [(f"'{it}'", it) for it in ("00:00:00", "23:59:59", "13:14:15")],
    "time(4)": [(f"'{it}'", it) for it in ("00:00:00.0000", "23:59:59.9999", "13:14:15.1200")],
    "time(7)": [(f"'{it}'", it) for it in ("00:00:00.0000000", "23:59:59.9999999", "13:14:15.1234567")],
    "smalldatetime": [
        (f"'{it.replace(' ', 'T')}'", it)
        for it in ("1900-01-01 00:00:00", "2079-06-06 23:59:00", "2024-02-29 13:14:00")
    ],
    "datetime": [
        (f"'{it.replace(' ', 'T')}'", it)
        for it in ("1753-01-01 00:00:00.000", "9999-12-31 23:59:59.997", "2024-02-29 13:14:15.003")
    ],
    "datetime2(3)": [
        (f"'{it}'", it) for it in ("0001-01-01 00:00:00.000", "9999-12-31 23:59:59.999", "1969-12-31 23:59:59.999")
    ],
    "datetime2(6)": [
        (f"'{it}'", it)
        for it in ("0001-01-01 00:00:00.000000", "9999-12-31 23:59:59.999999", "1969-12-31 23:59:59.999999")
    ],
    "datetime2(7)": [
        (f"'{it}'", it)
        for it in ("0001-01-01 00:00:00.0000000", "9999-12-31 23:59:59.9999999", "2024-02-29 13:14:15.1234567")
    ],
    "datetimeoffset(7)": [
        (f"'{it}'", it)
        for it in (
            "0001-01-01 00:00:00.0000000-14:00",
            "9999-12-31 23:59:59.9999999+14:00",
            "2024-02-29 00:14:15.1200000+05:30",
        )
    ],
    "char(4)": [("''", "    "), ("N'é€ab'", "é€ab"), ("'a'", "a   ")],
    "varchar(20)": [("''", ""), ("N'é€ '", "é€ "), ("'O''Brien'", "O'Brien")],
    "varchar(20) COLLATE Cyrillic_General_CI_AS": [("''", ""), ("N'Привет'", "Привет"), ("'a'", "a")],
    "varchar(20) COLLATE Latin1_General_100_CI_AS_SC_UTF8": [("''", ""), ("N'日本🚀'", "日本🚀"), ("'a'", "a")],
    "varchar(8000)": [("''", ""), ("REPLICATE('x', 8000)", "x" * 8000), ("'a'", "a")],
    "varchar(max)": [("''", ""), (f"N'{'é' * 9000}'", "é" * 9000), ("'a'", "a")],
    "nchar(3)": [("N''", "   "), ("N'日🚀'", "日🚀"), ("N'a'", "a  ")],
    "nvarchar(20)": [("N''", ""), ("N'日本🚀'", "日本🚀"), ("N'a\"\\\n'", 'a"\\\n')],
    "nvarchar(max)": [("N''", ""), (f"N'{LONG}'", LONG), ("N'a'", "a")],
    "text": [("''", ""), ("N'é€'", "é€"), ("'a'", "a")],
    "ntext": [("N''", ""), ("N'日本'", "日本"), ("N'a'", "a")],
    "xml": [(f"N'{it}'", it) for it in ("<a/>", '<a b="1">日本</a>', "<a>1</a>")],
    "binary(3)": [("0x", r"\x000000"), ("0xFFFFFF", r"\xffffff"), ("0x01", r"\x010000")],
    "varbinary(9)": [("0x", r"\x"), ("0x00FF00", r"\x00ff00"), ("0x01", r"\x01")],
    "varbinary(max)": [("0x", r"\x"), ("0x" + "FF" * 9000, r"\x" + "ff" * 9000), ("0x01", r"\x01")],
    "image": [("0x", r"\x"), ("0x00FF00", r"\x00ff00"), ("0x01", r"\x01")],
    "uniqueidentifier": [
        (f"'{it}'", it)
        for it in (
            "00000000-0000-0000-0000-000000000000",
            "FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF",
            "00112233-4455-6677-8899-AABBCCDDEEFF",
        )
    ],
    "hierarchyid": [(f"'{it}'", it) for it in ("/", "/1/1/", "/2/")],
    "sql_variant": [
        ("CAST(922337203685477.5807 AS money)", "922337203685477.5807"),
        ("N'日本'", "日本"),
        ("CAST('2024-02-29' AS date)", "2024-02-29"),
    ],
}


def column_name(declaration: str) -> str:
    """Returns the name of the column that has a type, such as c_decimal_38_0."""
    return "_".join(["c", *"".join(it if it.isalnum() else " " for it in declaration.lower()).split()])


def create(table: str, types: list[str]) -> str:
    """Returns the statement that creates a table with a column of each type."""
    return f"CREATE TABLE {table} (id int PRIMARY KEY, {', '.join(f'{column_name(it)} {it}' for it in types)});"


def insert(table: str, types: list[str], first: int) -> str:
    """Returns the statements that insert the three values of each type, and then a row of NULLs."""
    rows = [[TYPES[it][row][0] for it in types] for row in range(3)] + [["NULL"] * len(types)]
    return "".join(
        f"INSERT INTO {table} VALUES ({number}, {', '.join(row)});" for number, row in enumerate(rows, first)
    )
