"""Column types, their precedence and their sort order.

Values are int (also bit), Decimal, float, str, bytes and UUID. Dates and times are ticks of 100 ns since 0001-01-01.
A datetimeoffset is (UTC ticks, offset in minutes), and a sql_variant is (Type, value).
"""

import unicodedata
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache
from typing import Any
from uuid import UUID

from .errors import SqlError

MAX = -1
SECOND = 10**7
MINUTE, DAY = 60 * SECOND, 86_400 * SECOND
YEAR_1900 = 693_595 * DAY
INTEGER_BYTES = {"tinyint": 1, "smallint": 2, "int": 4, "bigint": 8}
FAMILIES = {
    name: family
    for family, names in {
        "number": "bit tinyint smallint int bigint decimal numeric money smallmoney real float",
        "string": "char varchar text nchar nvarchar ntext",
        "binary": "binary varbinary image timestamp",
        "time": "date time smalldatetime datetime datetime2 datetimeoffset",
        "clr": "hierarchyid geometry geography",
        "uniqueidentifier": "uniqueidentifier",
        "xml": "xml",
        "sql_variant": "sql_variant",
        "null": "null",
    }.items()
    for name in names.split()
}
# From "Data type precedence" in Microsoft's documentation, lowest first.
PRECEDENCE = """null binary varbinary char varchar nchar nvarchar uniqueidentifier timestamp image text ntext bit
tinyint smallint int bigint smallmoney money numeric decimal real float time date smalldatetime datetime datetime2
datetimeoffset xml sql_variant hierarchyid geometry geography""".split()  # noqa: SIM905
LEGACY_LARGE = ("text", "ntext", "image")


@dataclass(frozen=True)
class Collation:
    """A collation. `codec` limits what a narrow column can store, and `wire_codec` what a client receives."""

    name: str
    wire: str
    codec: str = "cp1252"
    wire_codec: str = "cp1252"


DEFAULT_COLLATION = "SQL_Latin1_General_CP1_CI_AS"
COLLATIONS = {
    it.name.lower(): it
    for it in (
        Collation(DEFAULT_COLLATION, "0904d00034"),
        Collation("Latin1_General_CI_AS", "0904d00000"),
        Collation("Latin1_General_CS_AS", "0904c00000"),
        Collation("Latin1_General_BIN2", "0904000200"),
        Collation("Cyrillic_General_CI_AS", "1904d00000", "cp1251", "cp1251"),
        # The double does not acknowledge the UTF-8 feature, so such a column is exact only when read as Unicode.
        Collation("Latin1_General_100_CI_AS_SC_UTF8", "0904d02000", "utf-8"),
    )
}


def collation_named(name: str) -> Collation:
    """Returns a collation. An empty name is the default of every database."""
    if found := COLLATIONS.get((name or DEFAULT_COLLATION).lower()):
        return found
    raise SqlError(448, f"Invalid collation '{name}'.")


@dataclass(frozen=True)
class Type:
    """A data type. `size` counts characters or bytes. Literals and variables have an empty collation."""

    name: str
    size: int = 0
    precision: int = 0
    scale: int = 0
    collation: str = ""

    @property
    def family(self) -> str:
        return FAMILIES[self.name]

    @property
    def is_unicode(self) -> bool:
        return self.name in ("nchar", "nvarchar", "ntext")


NULL, BIT, INT, BIGINT, FLOAT = (Type(name) for name in ("null", "bit", "int", "bigint", "float"))
SYSNAME, TEXT, LSN = Type("nvarchar", 128), Type("nvarchar", 4000), Type("binary", 10)
DATETIME, DATETIME2, OFFSET = Type("datetime"), Type("datetime2", scale=7), Type("datetimeoffset", scale=7)
VARIANT = Type("sql_variant")


def declared(name: str, arguments: list[int], default_size: int = 1) -> Type:
    """Returns the type of a declaration such as decimal(9, 2)."""
    if name == "sysname":
        return SYSNAME
    name = {"rowversion": "timestamp", "integer": "int"}.get(name, name)
    if name not in FAMILIES or name == "null":
        raise SqlError(2715, f"Cannot find data type {name}.")
    if name in ("decimal", "numeric"):
        precision, scale = [*arguments, 0][:2] if arguments else (18, 0)
        if not scale <= precision <= 38:
            raise SqlError(2750, f"Specified column precision {precision} or scale {scale} is invalid.")
        return Type(name, precision=precision, scale=scale)
    if name in ("time", "datetime2", "datetimeoffset"):
        if arguments and not 0 <= arguments[0] <= 7:
            raise SqlError(1002, f"Specified scale {arguments[0]} is invalid.")
        return Type(name, scale=arguments[0] if arguments else 7)
    if name == "float":
        return Type("real" if arguments and arguments[0] <= 24 else "float")
    if name.endswith(("char", "binary")):
        size, limit = arguments[0] if arguments else default_size, 4000 if name[0] == "n" else 8000
        if size > limit or size == 0 or (size == MAX and "var" not in name):
            raise SqlError(131, f"The size ({size}) given to the type '{name}' is invalid. The maximum is {limit}.")
        return Type(name, size)
    if arguments:
        raise SqlError(2716, f"Cannot specify a column width on data type {name}.")
    return Type(name, 8 if name == "timestamp" else MAX if name in (*LEGACY_LARGE, "xml") else 0)


def common_type(left: Type, right: Type) -> Type:
    """Returns the type to which two operands are converted."""
    low, high = sorted((left, right), key=lambda it: PRECEDENCE.index(it.name))
    if high.family in ("string", "binary") and low.family == high.family:
        size = MAX if MAX in (low.size, high.size) else max(low.size, high.size)
        name = {"char": "varchar", "nchar": "nvarchar"}.get(high.name, high.name)
        if name == "nvarchar" and size > 4000:
            size = MAX
        return Type(name, size, collation=left.collation or right.collation)
    if high.name in ("decimal", "numeric") and low.family == "number":
        scale = max(high.scale, 4 if "money" in low.name else low.scale)
        return replace(high, precision=38, scale=scale)
    if high.family == "time" and high.name not in ("date", "datetime", "smalldatetime") and low.name != "null":
        return replace(high, scale=7)
    return high


def unchanged(value: Any) -> Any:
    """Returns its argument."""
    return value


def binary_order(value: bytes) -> bytes:
    """Trailing zeros do not count in a comparison."""
    return value.rstrip(b"\0")


def guid_order(value: UUID) -> bytes:
    """The last six bytes are the most significant, as in .NET's SqlGuid."""
    stored = value.bytes_le
    return stored[10:] + stored[8:10] + stored[6:8] + stored[4:6] + stored[:4]


def utc_order(value: tuple[int, int]) -> int:
    """The offset does not count in a comparison."""
    return value[0]


@cache
def string_order(collation: str, is_word_sort: bool) -> Callable[[str], Any]:
    """Returns an approximation of a collation. A word sort ignores hyphens and apostrophes, except to break ties."""

    def key(value: str) -> Any:
        value = value.rstrip(" ")
        if collation.endswith("BIN2"):
            return value
        folded = value.lower()
        letters = folded.replace("-", "").replace("'", "") if is_word_sort else folded
        if not letters.isascii():
            letters = "".join(it for it in unicodedata.normalize("NFD", letters) if not unicodedata.combining(it))
        return letters, value.swapcase() if "_CS_" in collation else folded

    return key


def sort_key(kind: Type) -> Callable[[Any], Any]:
    """Returns the function whose results compare as values of a type do."""
    if kind.name in LEGACY_LARGE:
        raise SqlError(306, "The text, ntext, and image data types cannot be compared or sorted.")
    if kind.name in ("xml", "geometry", "geography"):
        raise SqlError(305, f"The {kind.name} data type cannot be compared or sorted.")
    if kind.family == "string":
        name = collation_named(kind.collation).name
        # A SQL collation sorts narrow text by other rules than Unicode text.
        return string_order(name, kind.is_unicode or not name.startswith("SQL_"))
    if kind.name == "sql_variant":
        return lambda value: sort_key(value[0])(value[1])
    orders: dict[str, Callable[[Any], Any]] = {"binary": binary_order, "uniqueidentifier": guid_order}
    return utc_order if kind.name == "datetimeoffset" else orders.get(kind.family, unchanged)
