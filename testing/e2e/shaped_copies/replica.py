"""The tables that a webhook's receiver or a stream's client builds from its records."""

import json
from collections import defaultdict
from contextlib import closing
from typing import Any

from testing.support.websocket import WebSocket

Row = dict[str, Any]

OPERATIONS = {"c": "INSERT", "r": "INSERT", "u": "UPDATE", "d": "DELETE", "t": "TRUNCATE"}


class Replica:
    """A table's key is its first column, unless the table is among `keyless`."""

    def __init__(self, keyless: set[str]) -> None:
        self.keyless = keyless
        self.tables: dict[str, list[Row]] = defaultdict(list)

    def apply(self, operation: str, table: str, change: Any) -> None:
        rows = self.tables[table]
        if operation in ("SNAPSHOT_BEGIN", "TRUNCATE"):
            rows.clear()
        elif operation == "DDL":
            self.migrate(table, change.get("schema_change") or {})
        elif table in self.keyless:
            # After an edit of the rules, rows have their earlier form until the table is sent again.
            if change.get("before") in rows:
                rows.remove(change["before"])
            if change.get("after"):
                rows.append(change["after"])
        else:
            keys = [key_of(row) for row in (change.get("before"), change.get("after")) if row]
            rows[:] = [row for row in rows if key_of(row) not in keys]
            if change.get("after"):
                rows.append(change["after"])

    def migrate(self, table: str, change: Any) -> None:
        for action in change.get("actions", []):
            if action["action"] == "table_renamed":
                self.tables[table] = self.tables.pop(action["from"].split(".")[-1], [])
            elif action["action"] == "column_renamed":
                names = {action["from"]: action["to"]}
                self.tables[table] = [{names.get(it, it): row[it] for it in row} for row in self.tables[table]]

    def post(self, records: list[Any]) -> Replica:
        """Applies a webhook's records, each of them once."""
        for record in {record["id"]: record for record in records}.values():
            value = record["value"]
            self.apply(OPERATIONS.get(value["op"], value["op"].upper()), value["source"]["table"], value)
        return self

    def read(self, url: str, until: Row) -> Replica:
        """Applies a stream's records, up to the one that inserts the row `until`."""
        with closing(WebSocket(url)) as socket:
            for record in (record for message in socket.messages() for record in json.loads(message)):
                assert record.get("op_type") != "ERROR", record
                if "pos" in record:
                    self.apply(record["op_type"], record["qual_table"].split(".")[-1], record)
                if record.get("after") == until:
                    return self
        raise AssertionError(f"the stream ended before {until}")


def key_of(row: Row) -> Any:
    return next(iter(row.values()))
