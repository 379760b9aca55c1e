"""Records and reads the source's history without decoding a row event.

Triggers copy every change to an audit table, with the writer and the number of its transaction. SHOW BINLOG EVENTS
gives the commit order, the GTIDs and the end positions. It also shows the statement that inserts a transaction's
ledger row, which links the two.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

# Importing database has put these on the path.
from testing.demos.collect import CAPTURED
from testing.demos.source import Change, Transaction
from testing.demos.tables import Table, cell, copy_rows, read_final
from testing.support.mysql import Database
from testing.support.postgres import DATABASE, Session

SERVER_OPTIONS = (
    "--binlog-ignore-db=witness",
    # MariaDB logs the statement of a row event by default, and does not know this option.
    "--loose-binlog-rows-query-log-events",
    # Small files, so that restarts cross rotations.
    "--max-binlog-size=2M",
)
# The comparator knows numeric types by their PostgreSQL names.
TYPES = {"tinyint": "smallint", "int": "integer", "double": "double precision"}
COLUMNS = f"""
SELECT c.table_name, c.column_name, c.data_type, COALESCE(k.ordinal_position, 0)
FROM information_schema.columns c LEFT JOIN information_schema.key_column_usage k
    ON (k.table_schema, k.table_name, k.column_name) = (c.table_schema, c.table_name, c.column_name)
WHERE c.table_schema = '{DATABASE}' AND c.table_name IN {CAPTURED} ORDER BY c.table_name, c.ordinal_position;
"""
GTID = re.compile(r"GTID (\d+-\d+-\d+)|GTID_NEXT= '(.+)'")
LEDGER_ROW = re.compile(r"INSERT INTO ledger VALUES \((-?\d+), (\d+), (\d+)\)")
# The client prints NULL as this word. The workload writes no such text.
NULL_FIELD = re.compile(r"(?<=\t)NULL(?=[\t\n])")


def create_triggers(session: Session, table: str) -> None:
    """Creates or replaces a table's audit triggers. Nobody may write to the table meanwhile."""
    columns = [line.split("\t")[0] for line in session.run(f"SHOW COLUMNS FROM {table};")]
    old, new = (", ".join(f"'{name}', CAST({row}.{name} AS CHAR)" for name in columns) for row in ("OLD", "NEW"))
    for op, (before, after) in {"INSERT": ("", new), "UPDATE": (old, new), "DELETE": (old, "")}.items():
        session.run(f"""
            DROP TRIGGER IF EXISTS {table}_{op};
            CREATE TRIGGER {table}_{op} AFTER {op} ON {table} FOR EACH ROW INSERT INTO witness.audit
            VALUES (NULL, @writer, @n, '{table}', '{op}', JSON_OBJECT({before}), JSON_OBJECT({after}));""")


def dump(database: Database, sql: str, path: Path) -> None:
    """Writes a query's rows in the text format of PostgreSQL's COPY, which the comparator reads."""
    path.write_bytes(NULL_FIELD.sub(r"\\N", database.run(sql, DATABASE) + "\n").encode())


def dump_tables(database: Database, folder: Path, prefix: str) -> None:
    """Writes the current rows of each captured table."""
    for table in CAPTURED:
        dump(database, f"SELECT * FROM {table}", folder / f"{prefix}-{table}.txt")


def dump_history(database: Database, folder: Path) -> None:
    """Writes the columns, the binary log's listing, the audit rows, the ledger and the final tables."""
    columns = (line.split("\t") for line in database.run(COLUMNS).splitlines())
    lines = (f"{table}\t{name}\t{TYPES.get(kind, kind)}\t{key}\tf\n" for table, name, kind, key in columns)
    (folder / "columns.txt").write_text("".join(lines))
    files = [line.split("\t")[0] for line in database.run("SHOW BINARY LOGS").splitlines()]
    dump(database, "".join(f"SHOW BINLOG EVENTS IN '{name}';" for name in files), folder / "binlog.txt")
    dump(database, "SELECT * FROM witness.audit ORDER BY id", folder / "audit.txt")
    dump(database, "SELECT * FROM ledger", folder / "ledger.txt")
    dump_tables(database, folder, "table")


def position(file: str, offset: int | str) -> int:
    """Returns a number that sorts as the position does. `file` is a file's name or number."""
    return int(file.rpartition(".")[2]) << 40 | int(offset)


def read_history(folder: Path, catalog: dict[str, Table]) -> list[Transaction]:
    """Returns the transaction that filled the shop, then the workload's transactions in commit order."""
    fill = Transaction("fill")
    for name, table in catalog.items():
        rows = read_final(folder / f"initial-{name}.txt", table).values()
        fill.changes += [Change(name, "INSERT", {}, row) for row in rows]
    audit = defaultdict(list)
    for _, writer, number, name, op, *images in copy_rows(folder / "audit.txt"):
        types = catalog[name].types
        old, new = ({column: cell(text, types[column]) for column, text in json.loads(it).items()} for it in images)
        audit[writer, number].append(Change(name, op, old, new))
    history = [fill]
    for gtid, end, (writer, number, events) in read_commits(folder / "binlog.txt"):
        changes = audit.pop((writer, number), [])
        history.append(Transaction(gtid, end, changes, [(writer, number, int(events))]))
    if audit:
        raise ValueError(f"audit rows have no transaction in the binary log: {list(audit)[:5]}")
    return history


def read_commits(path: Path) -> Iterator[tuple[str, int, tuple[str, ...]]]:
    """Yields the GTID, the end position and the ledger row of each transaction that has one."""
    gtid, ledger = "", None
    for file, _, kind, _, end, info in copy_rows(path):
        if kind == "Gtid" and (found := GTID.search(info)):
            gtid, ledger = found[1] or found[2], None
        elif kind in ("Annotate_rows", "Rows_query"):
            ledger = LEDGER_ROW.search(info)
        elif kind == "Xid" and ledger:
            yield gtid, position(file, end), ledger.groups()
