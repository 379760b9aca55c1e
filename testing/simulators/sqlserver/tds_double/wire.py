"""Type descriptions and values on the wire, after section 2.2.5 of [MS-TDS]."""

import struct
from collections.abc import Callable
from decimal import Decimal
from typing import Any
from uuid import UUID

from .convert import EXACT
from .errors import SqlError
from .sqltypes import DAY, INTEGER_BYTES, LEGACY_LARGE, MAX, MINUTE, NULL, YEAR_1900, Type, collation_named

Encoder = Callable[[Any], bytes]
# The token of a NOT NULL column, the token of a nullable one, and the size.
FIXED = {
    "bit": (0x32, 0x68, 1), "tinyint": (0x30, 0x26, 1), "smallint": (0x34, 0x26, 2), "int": (0x38, 0x26, 4),
    "bigint": (0x7F, 0x26, 8), "real": (0x3B, 0x6D, 4), "float": (0x3E, 0x6D, 8), "smallmoney": (0x7A, 0x6E, 4),
    "money": (0x3C, 0x6E, 8), "smalldatetime": (0x3A, 0x6F, 4), "datetime": (0x3D, 0x6F, 8),
    "uniqueidentifier": (0x24, 0x24, 16),
}  # fmt: skip
TOKENS = {
    "timestamp": 0xAD, "date": 0x28, "time": 0x29, "datetime2": 0x2A, "datetimeoffset": 0x2B, "decimal": 0x6A,
    "numeric": 0x6C, "varbinary": 0xA5, "binary": 0xAD, "varchar": 0xA7, "char": 0xAF, "nvarchar": 0xE7, "nchar": 0xEF,
    "image": 0x22, "text": 0x23, "ntext": 0x63, "xml": 0xF1,
}  # fmt: skip
NAMES = {token: name for name, token in TOKENS.items()}
PLP_NULL, PLP_UNKNOWN, PLP_CHUNK = 2**64 - 1, 2**64 - 2, 8000 - 1


def number(value: int, size: int) -> bytes:
    """Returns a little-endian integer."""
    return value.to_bytes(size, "little", signed=value < 0)


def text(value: str, prefix: int = 1) -> bytes:
    """Returns a B_VARCHAR, or a US_VARCHAR if the prefix has two bytes."""
    data = value.encode("utf-16-le", "surrogatepass")
    return number(len(data) // 2, prefix) + data


def time_size(scale: int) -> int:
    """Returns the bytes of a time of day."""
    return 3 if scale <= 2 else 4 if scale <= 4 else 5


def decimal_size(precision: int) -> int:
    """Returns the bytes of a decimal without its sign."""
    return 4 if precision <= 9 else 8 if precision <= 19 else 12 if precision <= 28 else 16


def bare_encoder(kind: Type) -> Encoder:
    """Returns the encoder of a value without its length."""
    name = kind.name
    if kind.is_unicode or name == "xml":
        return lambda value: value.encode("utf-16-le", "surrogatepass")
    if kind.family == "string":
        codec = collation_named(kind.collation).wire_codec
        return lambda value: value.encode(codec, "replace")
    if code := {"bit": "B", "tinyint": "B", "smallint": "h", "int": "i", "bigint": "q", "real": "f", "float": "d"}.get(
        name
    ):
        return struct.Struct(f"<{code}").pack

    def clock(ticks: int) -> bytes:
        return number(ticks % DAY // 10 ** (7 - kind.scale), time_size(kind.scale))

    def exact(value: Decimal) -> bytes:
        return bytes([value >= 0]) + number(abs(int(value.scaleb(kind.scale, EXACT))), decimal_size(kind.precision))

    encoders: dict[str, Encoder] = {
        "decimal": exact,
        "numeric": exact,
        "smallmoney": lambda value: number(int(value.scaleb(4)), 4),
        "money": lambda value: struct.pack("<iI", *divmod(int(value.scaleb(4)), 2**32)),
        "smalldatetime": lambda ticks: struct.pack("<HH", (ticks - YEAR_1900) // DAY, ticks % DAY // MINUTE),
        "datetime": lambda ticks: struct.pack("<iI", (ticks - YEAR_1900) // DAY, (ticks % DAY * 3 + 2) // 100_000),
        "date": lambda ticks: number(ticks // DAY, 3),
        "time": clock,
        "datetime2": lambda ticks: clock(ticks) + number(ticks // DAY, 3),
        "datetimeoffset": lambda value: clock(value[0]) + number(value[0] // DAY, 3) + number(value[1], 2),
        "uniqueidentifier": lambda value: value.bytes_le,
        "sql_variant": lambda value: variant(*value),
    }
    return encoders.get(name, bytes)


def variant(kind: Type, value: Any) -> bytes:
    """Returns a sql_variant: the base type, its properties and the value."""
    properties = b""
    if kind.family in ("string", "binary"):
        collation = bytes.fromhex(collation_named(kind.collation).wire) if kind.family == "string" else b""
        properties = collation + number(kind.size * (2 if kind.is_unicode else 1), 2)
    elif kind.name in ("decimal", "numeric"):
        properties = bytes([kind.precision, kind.scale])
    elif kind.name in ("time", "datetime2", "datetimeoffset"):
        properties = bytes([kind.scale])
    token = FIXED[kind.name][0] if kind.name in FIXED else TOKENS[kind.name]
    return bytes([token, len(properties)]) + properties + bare_encoder(kind)(value)


def chunked(data: bytes) -> bytes:
    """Returns a PLP value. Long values have an unknown length, and chunks that split UTF-16 units."""
    chunks = (data[at : at + PLP_CHUNK] for at in range(0, len(data), PLP_CHUNK))
    total = number(len(data) if len(data) <= PLP_CHUNK else PLP_UNKNOWN, 8)
    return total + b"".join(number(len(chunk), 4) + chunk for chunk in chunks) + bytes(4)


def column_format(kind: Type, is_nullable: bool) -> tuple[bytes, Encoder, bytes]:
    """Returns a column's TYPE_INFO, the encoder of its values, and its NULL."""
    kind = Type("int") if kind == NULL else kind
    name, bare = kind.name, bare_encoder(kind)

    def prefixed(size: int, before: bytes = b"") -> Encoder:
        return lambda value: before + len(data := bare(value)).to_bytes(size, "little") + data

    if name in FIXED:
        fixed, nullable, size = FIXED[name]
        if is_nullable or fixed == nullable:
            return bytes([nullable, size]), prefixed(1), b"\0"
        return bytes([fixed]), bare, b""
    if name == "sql_variant":
        return b"\x62" + number(8009, 4), prefixed(4), bytes(4)
    if kind.family == "clr":
        assembly = f"Microsoft.SqlServer.Types.Sql{name.title().replace('yid', 'yId')}, Microsoft.SqlServer.Types"
        info = number(892 if name == "hierarchyid" else 0xFFFF, 2) + text("master") + text("sys") + text(name)
        return b"\xf0" + info + text(assembly, 2), chunked, number(PLP_NULL, 8)
    token = bytes([TOKENS[name]])
    if kind.family == "number":
        return token + bytes([17, kind.precision, kind.scale]), prefixed(1), b"\0"
    if kind.family == "time":
        return token + (b"" if name == "date" else bytes([kind.scale])), prefixed(1), b"\0"
    collation = bytes.fromhex(collation_named(kind.collation).wire) if kind.family == "string" else b""
    if name in LEGACY_LARGE:
        info = token + number(2**31 - (2 if kind.is_unicode else 1), 4) + collation + b"\1" + text("table", 2)
        return info, prefixed(4, b"\x10dummy textptr\0\0\0dummyTS\0"), b"\0"
    if kind.size == MAX:
        info = token + (b"\0" if name == "xml" else b"\xff\xff" + collation)
        return info, lambda value: chunked(bare(value)), number(PLP_NULL, 8)
    return token + number(kind.size * (2 if kind.is_unicode else 1), 2) + collation, prefixed(2), b"\xff\xff"


def malformed(what: str) -> SqlError:
    """Returns the error for a request that violates the protocol."""
    return SqlError(8009, f"The incoming tabular data stream (TDS) protocol stream is incorrect: {what}.")


class Reader:
    """Reads a request."""

    def __init__(self, data: bytes, at: int = 0) -> None:
        self.data, self.at = data, at

    def take(self, size: int) -> bytes:
        if self.at + size > len(self.data):
            raise malformed("it ends too early")
        self.at += size
        return self.data[self.at - size : self.at]

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size), "little")

    def text(self, prefix: int = 1) -> str:
        return self.take(2 * self.number(prefix)).decode("utf-16-le")

    def sized(self, prefix: int, null: int) -> bytes | None:
        return None if (size := self.number(prefix)) == null else self.take(size)

    def chunks(self) -> bytes | None:
        if self.number(8) == PLP_NULL:
            return None
        return b"".join(iter(lambda: self.take(self.number(4)), b""))

    def parameter(self) -> tuple[Type, Any]:
        """Reads a TYPE_INFO and its value."""
        token = self.number(1)
        if token == 0x1F:
            return NULL, None
        if sizes := {size: name for name, (_, nullable, size) in FIXED.items() if nullable == token}:
            if not (name := sizes.get(self.number(1))):
                raise malformed(f"data type 0x{token:02X} has an invalid length")
            kind, data = Type(name), self.sized(1, 0)
        elif not (name := NAMES.get(token)):
            raise malformed(f"data type 0x{token:02X} is unknown")
        elif name in ("decimal", "numeric"):
            _, precision, scale = self.take(3)
            if not scale <= precision <= 38 or not precision:
                raise malformed(f"data type 0x{token:02X} has an invalid precision or scale")
            kind, data = Type(name, precision=precision, scale=scale), self.sized(1, 0)
        elif Type(name).family == "time":
            kind, data = Type(name, scale=0 if name == "date" else self.number(1)), self.sized(1, 0)
        elif name == "xml":
            self.take(1)
            kind, data = Type(name, MAX), self.chunks()
        else:
            size = self.number(4 if name in LEGACY_LARGE else 2)
            self.take(5 if Type(name).family == "string" else 0)
            if name in LEGACY_LARGE or size == 0xFFFF:
                kind, data = Type(name, MAX), self.sized(4, 2**32 - 1) if name in LEGACY_LARGE else self.chunks()
            elif size > 8000:
                raise malformed(f"data type 0x{token:02X} has an invalid length")
            else:
                kind, data = Type(name, max(1, size // (2 if name[0] == "n" else 1))), self.sized(2, 0xFFFF)
        return kind, None if data is None else decode(kind, data)


def decode(kind: Type, data: bytes) -> Any:
    """Returns the value of a parameter."""
    name = kind.name

    def unsigned(part: bytes) -> int:
        return int.from_bytes(part, "little")

    if kind.family in ("string", "xml"):
        return data.decode("utf-16-le", "surrogatepass") if kind.is_unicode or name == "xml" else data.decode("cp1252")
    if name in INTEGER_BYTES or name == "bit":
        return int.from_bytes(data, "little", signed=len(data) > 1)
    if name in ("time", "datetime2", "datetimeoffset"):
        size = time_size(kind.scale)
        ticks = unsigned(data[:size]) * 10 ** (7 - kind.scale) + unsigned(data[size : size + 3]) * DAY
        return (ticks, struct.unpack("<h", data[-2:])[0]) if name == "datetimeoffset" else ticks
    if name in ("decimal", "numeric"):
        return Decimal(unsigned(data[1:]) * (1 if data[0] else -1)).scaleb(-kind.scale, EXACT)
    if name == "datetime":
        days, units = struct.unpack("<iI", data)
        return YEAR_1900 + days * DAY + (units * 100_000 + 1) // 3
    decoders: dict[str, Callable[[], Any]] = {
        "real": lambda: struct.unpack("<f", data)[0],
        "float": lambda: struct.unpack("<d", data)[0],
        "smallmoney": lambda: Decimal(struct.unpack("<i", data)[0]).scaleb(-4),
        "money": lambda: Decimal(struct.unpack("<q", data[4:] + data[:4])[0]).scaleb(-4),
        "smalldatetime": lambda: YEAR_1900 + unsigned(data[:2]) * DAY + unsigned(data[2:]) * MINUTE,
        "date": lambda: unsigned(data) * DAY,
        "uniqueidentifier": lambda: UUID(bytes_le=data),
    }
    return decoders.get(name, lambda: data)()
