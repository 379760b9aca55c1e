"""Implicit and explicit conversions, after the chart in "CAST and CONVERT" in Microsoft's documentation."""

import re
import struct
from collections.abc import Callable
from datetime import date
from decimal import ROUND_HALF_UP, Context, Decimal, InvalidOperation
from functools import cache
from typing import Any
from uuid import UUID

from .errors import SqlError, unsupported
from .sqltypes import (
    DAY,
    INTEGER_BYTES,
    LEGACY_LARGE,
    MAX,
    MINUTE,
    SECOND,
    YEAR_1900,
    Type,
    collation_named,
    unchanged,
)

EXACT = Context(prec=80, rounding=ROUND_HALF_UP)
MOMENT = re.compile(
    r"(?:(\d{4})-?(\d\d)-?(\d\d))?[ T]?(?:(\d\d):(\d\d)(?::(\d\d)(?:\.(\d{1,9}))?)?)? ?(?:Z|([+-])(\d\d):(\d\d))?"
)
IMPLICIT = {
    "number": ("string", "binary"),
    "string": ("number", "time", "uniqueidentifier", "xml", "clr"),
    "binary": ("number", "string", "uniqueidentifier", "xml", "clr"),
    "time": ("string",),
    "uniqueidentifier": ("string", "binary"),
}
EXPLICIT = {"string": ("binary",), "time": ("binary",), "xml": ("string", "binary"), "clr": ("string", "binary")}
Converter = Callable[[Any], Any]


def check_allowed(source: Type, target: Type, is_explicit: bool) -> None:
    """Raises the error of a conversion that SQL Server rejects when it compiles the statement."""
    implicit = source.family == target.family or target.family in IMPLICIT.get(source.family, ())
    explicit = target.family in EXPLICIT.get(source.family, ()) or source.name == "sql_variant"
    if source.name in LEGACY_LARGE and target.family not in (source.family, "xml"):
        implicit = explicit = False
    if {source.name, target.name} == {"date", "time"}:
        implicit = False
    if target.name == "sql_variant":
        implicit = source.size != MAX
    if implicit or (explicit and is_explicit):
        return
    if explicit:
        raise SqlError(257, f"Implicit conversion from data type {source.name} to {target.name} is not allowed.")
    if is_explicit:
        raise SqlError(529, f"Explicit conversion from data type {source.name} to {target.name} is not allowed.")
    raise SqlError(206, f"Operand type clash: {source.name} is incompatible with {target.name}")


@cache
def converter(source: Type, target: Type, is_explicit: bool = False, style: int | None = None) -> Converter:
    """Returns the conversion of values that are not NULL. Strings that are too long are truncated."""
    if source == target or source.name == "null":
        return unchanged
    check_allowed(source, target, is_explicit)
    if source.name == "sql_variant":
        return lambda value: converter(value[0], target, True, style)(value[1])
    if target.name == "sql_variant":
        return lambda value: (source, value)
    if target.family == "number":
        return lambda value: to_number(value, source, target)
    if target.family == "time":
        return lambda value: to_time(value, source, target)
    if target.family in ("string", "xml"):
        return lambda value: fit_text(to_text(value, source, target, style), target)
    if target.family == "uniqueidentifier":
        return to_guid
    return lambda value: to_binary(value, source, target, style)


def to_number(value: Any, source: Type, target: Type) -> Any:
    """Converts to a numeric type, and checks its range."""
    name = target.name
    if isinstance(value, bytes):
        value = int.from_bytes(
            value[-INTEGER_BYTES.get(name, 8) :], "big", signed=len(value) >= INTEGER_BYTES[name] > 1
        )
    elif isinstance(value, str):
        try:
            if "e" in value.lower() and name not in ("real", "float"):
                raise ValueError(value)
            value = int(value) if name in INTEGER_BYTES else Decimal(value)
        except (ValueError, InvalidOperation):
            message = f"Conversion failed when converting the {source.name} value '{value}' to data type {name}."
            raise SqlError(245, message) from None
    if name == "bit":
        return int(value != 0)
    if name in ("real", "float"):
        return struct.unpack("f", struct.pack("f", value))[0] if name == "real" else float(value)
    if name in INTEGER_BYTES:
        value, limit = int(value), 1 << 8 * INTEGER_BYTES[name] - 1
        fits = 0 <= value < 256 if name == "tinyint" else -limit <= value < limit
    elif "money" in name:
        value, limit = EXACT.quantize(Decimal(value), Decimal("0.0001")), 1 << (63 if name == "money" else 31)
        fits = -limit <= value.scaleb(4, EXACT) < limit
    else:
        value = EXACT.quantize(Decimal(value), Decimal(1).scaleb(-target.scale))
        fits = value.copy_abs() < 10 ** (target.precision - target.scale)
    if not fits:
        raise SqlError(8115, f"Arithmetic overflow error converting {source.name} to data type {name}.")
    return value


def parse_time(text: str, target: Type) -> tuple[int, int]:
    """Returns the local ticks and the offset of an ISO 8601 text."""
    failed = SqlError(241, "Conversion failed when converting date and/or time from character string.")
    if not (found := MOMENT.fullmatch(text.strip())):
        raise failed
    year, month, day, hour, minute, second, fraction, sign, *zone = found.groups("")
    if target.name in ("datetime", "smalldatetime") and (len(fraction) > 3 or sign):
        raise failed
    try:
        days = date(int(year), int(month), int(day)).toordinal() - 1 if year else YEAR_1900 // DAY
    except ValueError:
        raise failed from None
    seconds = int(hour or 0) * 3600 + int(minute or 0) * 60 + int(second or 0)
    offset = int(f"{sign}1") * (int(zone[0]) * 60 + int(zone[1])) if sign else 0
    return days * DAY + seconds * SECOND + int(fraction.ljust(7, "0")[:7]), offset


def to_time(value: Any, source: Type, target: Type) -> Any:
    """Converts to a date or time type, with its rounding."""
    if source.family == "string":
        ticks, offset = parse_time(value, target)
    elif source.name == "datetimeoffset":
        ticks, offset = value[0] + value[1] * MINUTE, value[1]
    else:
        ticks, offset = value + (YEAR_1900 if source.name == "time" else 0), 0
    if target.name == "date":
        return ticks - ticks % DAY
    if target.name == "datetime":
        ticks = ((ticks * 3 + 50_000) // 100_000 * 100_000 + 1) // 3
    else:
        unit = MINUTE if target.name == "smalldatetime" else 10 ** (7 - target.scale)
        ticks = (ticks + unit // 2) // unit * unit
    first, last = {"datetime": (639_905, 3_652_059), "smalldatetime": (693_595, 759_131)}.get(
        target.name, (0, 3_652_059)
    )
    if not first * DAY <= ticks < last * DAY:
        raise SqlError(242, f"The conversion of a {source.name} to a {target.name} resulted in an out-of-range value.")
    if target.name == "datetimeoffset":
        return ticks - offset * MINUTE, offset
    return ticks % DAY if target.name == "time" else ticks


def time_text(value: Any, source: Type, style: int | None) -> str:
    """Formats a date or time in one of the ISO styles."""
    is_old = source.name in ("datetime", "smalldatetime")
    if style not in (20, 21, 23, 120, 121, 126, 127) and (is_old or style is not None):
        raise unsupported(f"style {style or 0} of {source.name}")
    ticks, zone = value, ""
    if source.name == "datetimeoffset":
        ticks = value[0] + (0 if style == 127 else value[1] * MINUTE)
        zone = (
            "Z" if style == 127 else f"{'-' if value[1] < 0 else '+'}{abs(value[1]) // 60:02}:{abs(value[1]) % 60:02}"
        )
    day = date.fromordinal(ticks // DAY + 1).isoformat()
    if source.name == "date" or style == 23:
        return day
    seconds, fraction = divmod(ticks % DAY, SECOND)
    digits = f"{(fraction + 5000) // 10_000:03}" if is_old else f"{fraction:07}"[: source.scale]
    clock = f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}"
    if digits and style not in (20, 120) and (fraction or style not in (126, 127)):
        clock += f".{digits}"
    if source.name == "time":
        return clock
    return f"{day}T{clock}{zone}" if style in (126, 127) else f"{day} {clock} {zone}".rstrip()


def to_text(value: Any, source: Type, target: Type, style: int | None) -> str:
    """Formats a value. The default styles of money and float lose digits."""
    if isinstance(value, str):
        return value
    if source.family == "time":
        return time_text(value, source, style)
    if source.name == "hierarchyid":
        return next((path for path, stored in PATHS.items() if stored == value), "")
    if isinstance(value, bytes):
        if style in (1, 2):
            return ("0x" if style == 1 else "") + value.hex().upper()
        return value.decode("utf-16-le", "surrogatepass") if target.is_unicode else value.decode("cp1252", "replace")
    if isinstance(value, float):
        return re.sub(
            r"e([+-])(\d\d)$", r"e\g<1>0\2", format(value, {1: ".7e", 2: ".15e", 3: ".16e"}.get(style or 0, "g"))
        )
    if "money" in source.name and style not in (2, 126):
        value = EXACT.quantize(value, Decimal("0.01"))
    return format(value, "f") if isinstance(value, Decimal) else str(value).upper()


def fit_text(text: str, target: Type) -> str:
    """Replaces the characters that a code page lacks, then truncates and pads."""
    if not text.isascii() and target.family == "string":
        codec, width = ("utf-16-le", 2) if target.is_unicode else (collation_named(target.collation).codec, 1)
        stored = text.encode(codec, "surrogatepass" if target.is_unicode else "replace")
        stored = stored if target.size == MAX else stored[: target.size * width]
        if target.name in ("char", "nchar"):
            stored += " ".encode(codec) * (target.size - len(stored) // width)
        return stored.decode(codec, "surrogatepass" if target.is_unicode else "ignore")
    if target.size == MAX:
        return text
    return text[: target.size].ljust(target.size if target.name in ("char", "nchar") else 0)


def to_guid(value: str | bytes) -> UUID:
    """Converts text or 16 bytes."""
    if isinstance(value, bytes):
        return UUID(bytes_le=value[:16].ljust(16, b"\0"))
    if not re.match(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}", value):
        raise SqlError(8169, "Conversion failed when converting from a character string to uniqueidentifier.")
    return UUID(value[:36])


# The only hierarchyid values that the double can parse and print.
PATHS = {"/": b"", "/1/": b"\x58", "/2/": b"\x68", "/1/1/": b"\x5a\xc0"}


def to_binary(value: Any, source: Type, target: Type, style: int | None) -> bytes:
    """Converts to a binary or CLR type."""
    if isinstance(value, str) and target.family == "clr":
        if target.name != "hierarchyid" or value not in PATHS:
            raise unsupported(f"the {target.name} text {value}")
        return PATHS[value]
    if isinstance(value, str) and style in (1, 2):
        if not re.fullmatch(f"{'0[xX]' if style == 1 else ''}([0-9a-fA-F]{{2}})*", value):
            raise SqlError(8114, f"Error converting data type {source.name} to {target.name}.")
        value = bytes.fromhex(value[2 if style == 1 else 0 :])
    elif isinstance(value, str):
        value = value.encode("utf-16-le" if source.is_unicode else collation_named(source.collation).codec, "replace")
    elif isinstance(value, UUID):
        value = value.bytes_le
    elif source.name in INTEGER_BYTES:
        value = value.to_bytes(INTEGER_BYTES[source.name], "big", signed=value < 0)
        value = value.rjust(target.size, b"\0")[-target.size :] if target.name == "binary" else value
    elif not isinstance(value, bytes):
        raise unsupported(f"the conversion of {source.name} to binary")
    if target.size in (MAX, 0):
        return bytes(value)
    return bytes(value[: target.size].ljust(0 if target.name == "varbinary" else target.size, b"\0"))
