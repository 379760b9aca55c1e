"""Parses the records of webhooks and streams, and applies them as the manual tells a receiver to."""

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from testing.e2e.matrix import typed
from testing.e2e.matrix.compare import UNCHANGED, Tables
from testing.e2e.matrix.model import Row

DATA_OPERATIONS = ("r", "c", "u", "d", "t")
STREAM_OPERATIONS = {"INSERT": "c", "UPDATE": "u", "DELETE": "d", "TRUNCATE": "t"}

# ServiceNow adds these fields to every table, and names the key `sys_id`.
SYSTEM_FIELDS = ("sys_created_on", "sys_created_by", "sys_updated_on", "sys_updated_by", "sys_mod_count")
MODEL_NAMES = {"sys_id": "id"}


def as_text(values: Mapping[str, object], unchanged: Iterable[str] = (), is_debezium: bool = False) -> Row:
    """Returns a row with the model's names, and its values as text."""
    row = {name.lower(): typed.as_text(name, value, is_debezium) for name, value in values.items()}
    row |= {name.lower(): UNCHANGED for name in unchanged}
    return {MODEL_NAMES.get(name, name): value for name, value in row.items() if name not in SYSTEM_FIELDS}


@dataclass(frozen=True)
class Record:
    """`operation` is the `op` of a trail's record. A gap may have no table."""

    operation: str
    table: str
    key: str = ""
    after: Row | None = None
    actions: tuple[Any, ...] = ()
    # The key that an update has replaced.
    old_key: str = ""
    is_late: bool = False


def from_webhook(posted: Any) -> Record:
    value = posted["value"]
    table = (value.get("source") or {}).get("table") or ""
    return _from_envelope(table, value, posted.get("headers", {}), is_debezium=False)


def from_topic(table: str, read: Any) -> Record:
    """Parses a record in Debezium's format, as kcat prints it."""
    headers = dict(zip(read["headers"][::2], read["headers"][1::2], strict=True))
    return _from_envelope(table, json.loads(read["payload"]), headers, is_debezium=True)


def _from_envelope(table: str, value: Any, headers: Mapping[str, str], is_debezium: bool) -> Record:
    unchanged = json.loads(headers.get("hw.states", "{}")).get("unchanged", ())
    return replace(_record(value["op"], table, value, unchanged, is_debezium), is_late="hw.late" in headers)


def from_stream(sent: Any) -> Record:
    operation = STREAM_OPERATIONS.get(sent["op_type"], sent["op_type"].lower())
    return _record(operation, sent.get("qual_table", "").rpartition(".")[2], sent, sent.get("unchanged", ()))


def _record(operation: str, table: str, body: Any, unchanged: Iterable[str], is_debezium: bool = False) -> Record:
    after = as_text(body["after"], unchanged, is_debezium) if body.get("after") else None
    old_key = as_text(body.get("before") or {}).get("id") or ""
    key = (after or {}).get("id") or old_key
    change = body.get("schema_change") or {}
    # The name of a displaced table already means another one.
    actions = () if change.get("is_displaced") else change.get("actions", ())
    return Record(operation, table.lower(), key, after, tuple(actions), "" if old_key == key else old_key)


class Replica:
    """The tables of a receiver.

    A webhook's receiver empties a table when its snapshot begins. With `removes_at_end`, the rows that a snapshot lacks
    are removed at its end, as in the client libraries.
    """

    def __init__(self, removes_at_end: bool) -> None:
        self.removes_at_end = removes_at_end
        self.rows: dict[str, dict[str, Row]] = defaultdict(dict)
        self.unconfirmed: dict[str, set[str]] = defaultdict(set)

    def tables(self) -> Tables:
        return {name: list(rows.values()) for name, rows in self.rows.items()}

    def apply(self, record: Record) -> None:
        rows = self.rows[record.table]
        match record.operation:
            case "snapshot_begin" if self.removes_at_end:
                self.unconfirmed[record.table] = set(rows)
            case "snapshot_begin" | "t":
                rows.clear()
            case "snapshot_end":
                for key in self.unconfirmed.pop(record.table, ()):
                    rows.pop(key, None)
            case "ddl":
                for action in record.actions:
                    self._alter(record.table, action)
            case "r" | "c" | "u" | "d":
                self.unconfirmed[record.table].discard(record.key)
                old = rows.pop(record.old_key or record.key, {})
                if record.after:
                    # An update leaves the values alone that it lacks or declares as unchanged.
                    kept = old if record.operation == "u" else {}
                    sent = {name: it for name, it in record.after.items() if it != UNCHANGED or name not in kept}
                    rows[record.key] = kept | sent

    def _alter(self, table: str, action: Any) -> None:
        rows = self.rows[table]
        match action["action"]:
            case "table_dropped":
                rows.clear()
            case "table_renamed":
                self.rows[table] = self.rows.pop(action["from"].rpartition(".")[2].lower(), {})
            case "column_added":
                for row in rows.values():
                    row.setdefault(action["name"].lower(), None)
            case "column_dropped" | "column_removed":
                for row in rows.values():
                    row.pop(action["name"].lower(), None)
            case "column_renamed":
                for row in rows.values():
                    if action["from"].lower() in row:
                        row[action["to"].lower()] = row.pop(action["from"].lower())
