"""Masks what must differ between two connectors that capture the same changes.

A mask keeps the JSON type, and null stays null. A clock time also keeps its number of digits, which shows its unit.
Every other accepted difference belongs in differences.py.
"""

import re
from collections.abc import Callable, Sequence
from typing import Any

from testing.peers.debezium.comparison import Record

OWN_TOPICS = ("schema", "state", "signals")
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# The parts of a string that the StringConverter or the CloudEventsConverter writes.
CLOCK_IN_TEXT = re.compile(r"(?<=\bts_[mun]s=)\d+")
POSITION_IN_TEXT = re.compile(r"(?<=\blsn[=:])\d+|(?<=\bsequence[=:])\[[^]]*\]|(?<=\bversion=)[^,]+")
TRANSACTION_IN_TEXT = re.compile(r"(?<=\btxId[=:])\d+")


def clock(value: Any) -> Any:
    """Masks a clock time."""
    return int("1" * len(str(value))) if type(value) is int else re.sub(r"\d", "1", value)


def opaque(value: Any) -> Any:
    """Masks a position, a version or a random id."""
    return 0 if type(value) is int else "*"


def transaction_id(value: Any) -> Any:
    """Masks the LSN in an id of the form TXID:LSN."""
    return re.sub(r"^(\d+):\d+$", r"\1:*", value) if isinstance(value, str) else value


def apply(node: Any, mask: Callable[[Any], Any], *names: str) -> None:
    """Masks the named members of an object, where they are integers or strings."""
    for name in names:
        if isinstance(node, dict) and type(node.get(name)) in (int, str):
            node[name] = mask(node[name])


def payload(part: Any) -> Any:
    """Returns a key, value or header without its schema."""
    return part["payload"] if isinstance(part, dict) and part.keys() == {"schema", "payload"} else part


def mask_text(text: str, in_snapshot: bool) -> str:
    """Masks the source fields inside a string."""
    text = POSITION_IN_TEXT.sub("*", CLOCK_IN_TEXT.sub(lambda found: clock(found[0]), text))
    # Debezium leaves this field to its default, which the StringConverter does not print.
    text = text.replace("snapshot=false,", "")
    return TRANSACTION_IN_TEXT.sub("*", text) if in_snapshot else text


def mask_value(value: dict[str, Any]) -> None:
    """Masks an envelope, a flattened row, a heartbeat or a CloudEvent. Columns inside an envelope are never masked."""
    source = value.get("source")
    apply(value, clock, "ts_ms", "ts_us", "ts_ns", "__source_ts_ms")
    apply(source, clock, "ts_ms", "ts_us", "ts_ns")
    apply(source, opaque, "version", "lsn", "sequence")
    apply(value.get("transaction"), transaction_id, "id")
    # The entries of a sparse vector are a map, which has no order.
    for cell in (value.get("after") or {}).values():
        if isinstance(cell, dict) and "dimensions" in cell:
            cell["vector"].sort()
    # Each connector takes its snapshot in a transaction of its own.
    if value.get("op") == "r":
        apply(source, opaque, "txId")
    if "specversion" in value:
        in_snapshot = value.get("iodebeziumop") == "r"
        apply(value, lambda text: mask_text(str(text), in_snapshot), "id")
        apply(value, clock, "time", "iodebeziumtsms", "iodebeziumtsus", "iodebeziumtsns")
        apply(value, opaque, "iodebeziumversion", "iodebeziumlsn", "iodebeziumsequence")
        if in_snapshot:
            apply(value, opaque, "iodebeziumtxId")


def mask(record: Record) -> None:
    """Masks one record in place."""
    record["headers"] = [header for header in record["headers"] if not header[0].startswith("hw")]
    for header in record["headers"]:
        if header[0] == "__debezium.context.runId":
            header[1] = "*"
    key, value = payload(record["key"]), payload(record["value"])
    if isinstance(value, dict):
        mask_value(value)
    elif isinstance(record["value"], str) and value.startswith("Struct{"):
        record["value"] = mask_text(value, ",op=r," in value)
    for part in (key, value):
        if record["topic"].endswith(".transaction"):
            apply(part, transaction_id, "id")
        if record["topic"].endswith(".notifications"):
            apply(part, lambda text: UUID.sub("*", str(text)), "id")
            apply(part, clock, "timestamp")


def is_compared(case: str, record: Record, last_transaction: str) -> bool:
    """Returns whether a masked record takes part in the comparison."""
    topic, key, value = record["topic"], payload(record["key"]), payload(record["value"])
    if topic in [f"{case}.{suffix}" for suffix in OWN_TOPICS]:
        return False
    # The run ends when the last marker arrives, which can be before its BEGIN and END records do.
    if topic == f"{case}.transaction" and isinstance(key, dict):
        return str(key.get("id")).split(":")[0] != last_transaction
    # Both connectors capture the watermarks that either writes to the signal table. Their ids are random.
    if topic == f"{case}.public.signals" and isinstance(value, dict):
        return not str((value.get("after") or {}).get("type")).startswith("snapshot-window-")
    return True


def normalise(case: str, records: Sequence[Record], last_transaction: str) -> list[Record]:
    """Masks the records of a case in place, and returns those to compare."""
    kept: list[Record] = []
    for record in records:
        mask(record)
        # The number of heartbeats depends on the clock.
        is_repeated = record["topic"].startswith("__debezium-heartbeat.") and record in kept
        if is_compared(case, record, last_transaction) and not is_repeated:
            kept.append(record)
    return kept
