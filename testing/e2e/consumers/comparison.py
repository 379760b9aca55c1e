"""Interprets the records that a consumer received. It never removes duplicates."""

from typing import Any

from testing.e2e.consumers.workload import COLUMNS, KEYS, Entry

Record = dict[str, Any]
UNKNOWN = "unknown"


def table_of(record: Record) -> str:
    """Returns the table's name without its schema."""
    return str(record["qual_table"].partition(".")[2])


def entry_of(record: Record) -> Entry:
    """Returns a record in the form of the workload's ledger."""
    after = record.get("after") or {}
    row = after or record.get("before") or {}
    operation = "SNAPSHOT_ROW" if record.get("snapshot") else record["op_type"]
    return Entry(operation, table_of(record), row.get("id"), after.get("version"))


def replay(records: list[Record], table: str) -> list[Record]:
    """Returns the rows that result from the records. Outside a snapshot, each change must fit the rows before it."""
    rows: dict[int, Record] = {}
    is_complete = False
    for record in records:
        if table_of(record) != table:
            continue
        operation = record["op_type"]
        if operation in ("SNAPSHOT_BEGIN", "TRUNCATE"):
            rows.clear()
        if operation in ("SNAPSHOT_BEGIN", "SNAPSHOT_END"):
            is_complete = operation == "SNAPSHOT_END"
        if operation in ("INSERT", "UPDATE", "DELETE"):
            # Without a key, a consumer cannot apply a row as an upsert.
            _apply(rows, record, is_strict=is_complete or not KEYS[table])
    assert is_complete, f"the consumer is caught up without a complete snapshot of {table}"
    return list(rows.values())


def _apply(rows: dict[int, Record], record: Record, is_strict: bool) -> None:
    old: Record = {}
    if record["op_type"] != "INSERT":
        old = rows.pop((record.get("before") or record["after"])["id"], {})
        assert old or not is_strict, f"{entry_of(record)} changes a row that never arrived"
    if after := record.get("after"):
        assert after["id"] not in rows or not is_strict, f"{entry_of(record)} repeats a row"
        rows[after["id"]] = {name: old.get(name, UNKNOWN) for name in record.get("unchanged", [])} | after


def line_of(row: Record) -> str:
    """Returns a row as the query in `Pipeline.rows` prints it."""
    return "|".join(str(row[name]) for name in COLUMNS)
