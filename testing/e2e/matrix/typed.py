"""Columns of other types than integers and ASCII text, and the one text that stands for each of their values.

Destinations write a value in different forms. Python's own parsers reduce them to that text, so that they are compared
by value.
"""

import base64
import json
import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any

EPOCH = datetime(1970, 1, 1)
SCALE = 4
BOOLEANS = {"true": "1", "1": "1", "false": "0", "0": "0"}


def decimal(value: object) -> str:
    return f"{Decimal(str(value)).normalize():f}"


def single(value: Any) -> str:
    return str(struct.unpack("<f", struct.pack("<f", float(value)))[0])


def instant(value: object) -> str:
    """Returns the time in UTC. The SQL copies are read in UTC, without an offset."""
    parsed = datetime.fromisoformat(str(value))
    return str(parsed.astimezone(UTC).replace(tzinfo=None) if parsed.tzinfo else parsed)


def document(value: object) -> str:
    return json.dumps(json.loads(value) if isinstance(value, str) else value, sort_keys=True)


def binary(value: Any) -> str:
    if isinstance(value, str):
        value = bytes.fromhex(value[2:]) if value.startswith("\\x") else base64.b64decode(value, validate=True)
    return f"\\x{value.hex()}"


def array(value: Any) -> str:
    if isinstance(value, str):
        return value
    return "{" + ",".join("NULL" if item is None else str(item) for item in value) + "}"


def unscaled(value: str) -> Decimal:
    return Decimal(int.from_bytes(base64.b64decode(value), signed=True)).scaleb(-SCALE)


def from_microseconds(value: int) -> datetime:
    return EPOCH + timedelta(microseconds=value)


@dataclass(frozen=True)
class Typed:
    """`postgres` and `mysql` are the type in each dialect, or empty if the dialect has none."""

    postgres: str
    mysql: str
    samples: tuple[str, ...]
    as_text: Callable[[Any], str] = str
    # Decodes the value in Debezium's format.
    from_debezium: Callable[[Any], object] = lambda value: value

    def sample(self, number: int) -> str | None:
        """Returns each sample in turn, and then NULL."""
        choices = (*map(self.as_text, self.samples), None)
        return choices[number % len(choices)]


# The PostgreSQL source creates this type.
ENUM_TYPE, LABELS = "mood", "('sad', 'happy')"
# By column name. The long numbers have more digits than a double.
TYPED = {
    "a_bigint": Typed("bigint", "bigint", ("9007199254740993", "-9223372036854775808", "0"), decimal),
    "a_decimal": Typed(
        f"numeric(24,{SCALE})", f"decimal(24,{SCALE})", ("12345678901234567890.1234", "-0.5", "100"), decimal, unscaled
    ),
    "a_float": Typed("real", "float", ("0.1", "-1.5e10"), single),
    "a_double": Typed("double precision", "double", ("0.30000000000000004", "-1e300"), lambda it: str(float(it))),
    "a_boolean": Typed("boolean", "boolean", ("1", "0"), lambda it: BOOLEANS[str(it).lower()]),
    "a_date": Typed(
        "date",
        "date",
        ("2024-02-29", "1969-12-31"),
        lambda it: str(date.fromisoformat(str(it))),
        lambda days: EPOCH.date() + timedelta(days),
    ),
    "a_time": Typed(
        "time(6)",
        "time(6)",
        ("13:14:15.5", "00:00:00", "23:59:59.999999"),
        lambda it: str(time.fromisoformat(str(it))),
        lambda it: from_microseconds(it).time(),
    ),
    "a_timestamp": Typed(
        "timestamp(6)",
        "datetime(6)",
        ("2024-02-29 13:14:15.000001", "1969-12-31 23:59:59.5", "2000-01-01 00:00:00"),
        lambda it: str(datetime.fromisoformat(str(it))),
        from_microseconds,
    ),
    "an_instant": Typed(
        "timestamptz(6)", "timestamp(6) NULL", ("2024-03-31 01:30:00.25", "1999-12-31 23:59:59"), instant
    ),
    "a_uuid": Typed("uuid", "char(36)", ("123e4567-e89b-42d3-a456-426614174000",)),
    "a_document": Typed("jsonb", "json", ('{"b": [1, null, true], "a": {"c": "d"}}', "[]"), document),
    "a_binary": Typed("bytea", "varbinary(8)", ("\\x00ff27", "\\x"), binary),
    "a_text": Typed("text", "text CHARACTER SET utf8mb4", ('it\'s "naïve"\n\\ 🙂 ', "", "NULL")),
    "an_array": Typed("int[]", "", ("{1,NULL,-3}", "{}"), array),
    "a_set": Typed("", f"set{LABELS}", ("sad,happy", "")),
    "an_enum": Typed(ENUM_TYPE, f"enum{LABELS}", ("sad", "happy")),
}


def as_text(name: str, value: object, is_debezium: bool = False) -> str | None:
    """Returns the text of any column's value. A value that does not suit its column gets one that no row has."""
    if value is None:
        return None
    if name not in TYPED:
        return str(value)
    try:
        return TYPED[name].as_text(TYPED[name].from_debezium(value) if is_debezium else value)
    except ArithmeticError, AttributeError, KeyError, TypeError, ValueError:
        return f"unreadable {value!r}"


def samples(number: int) -> Mapping[str, str | None]:
    return {name: typed.sample(number) for name, typed in TYPED.items()}
