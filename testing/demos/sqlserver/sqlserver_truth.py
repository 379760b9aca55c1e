"""Records and reads the demo's history. It comes from the double's transaction log, and not from the change tables."""

import json
from collections.abc import Iterable
from itertools import groupby
from pathlib import Path

# Importing sqlserver_database has put these on the path.
from testing.demos.collect import CAPTURED
from testing.demos.source import Change, Transaction
from testing.demos.tables import Table, cell, copy_rows, read_final
from testing.support.sqlserver_database import Session

# The comparator knows types by their PostgreSQL names.
TYPES = {"int": "integer", "float": "double precision", "bit": "boolean"}
STYLES = {"float": 3, "money": 2}
COLUMNS = """
SELECT c.name, TYPE_NAME(c.user_type_id), ISNULL(k.key_ordinal, 0)
FROM sys.columns AS c LEFT JOIN sys.index_columns AS k ON k.object_id = c.object_id AND k.column_id = c.column_id
WHERE c.object_id = OBJECT_ID('{}') ORDER BY c.column_id"""
BOOLEANS = {"0": "f", "1": "t"}
ESCAPES = str.maketrans({"\\": r"\\", "\t": r"\t", "\n": r"\n", "\r": r"\r"})


def write(path: Path, rows: Iterable[Iterable[object]]) -> None:
    """Writes rows in the text format of PostgreSQL's COPY, which the comparator reads."""
    lines = ("\t".join(r"\N" if it is None else str(it).translate(ESCAPES) for it in row) + "\n" for row in rows)
    path.write_bytes("".join(lines).encode())


def as_text(name: str, kind: str) -> str:
    """Returns the expression for a column's exact text."""
    if kind == "bit":
        return f"CASE {name} WHEN 1 THEN 't' WHEN 0 THEN 'f' END"
    is_plain = kind.endswith(("int", "char"))
    return name if is_plain else f"CONVERT(nvarchar(99), {name}, {STYLES.get(kind, 121)})"


def dump_tables(session: Session, folder: Path, prefix: str) -> None:
    """Writes the current rows of each captured table."""
    for table in CAPTURED:
        columns = ", ".join(as_text(name, kind) for name, kind, _ in session.run(COLUMNS.format(table)))
        write(folder / f"{prefix}-{table}.txt", session.run(f"SELECT {columns} FROM {table}"))


def dump_history(session: Session, folder: Path) -> None:
    """Writes the columns, the log, the ledger and the final tables."""
    columns = [(table, *column) for table in CAPTURED for column in session.run(COLUMNS.format(table))]
    write(
        folder / "columns.txt", [(table, name, TYPES.get(kind, kind), key, "f") for table, name, kind, key in columns]
    )
    log = session.run("SELECT commit_lsn, seqval, table_name, old, new FROM sim.log ORDER BY id")
    write(folder / "log.txt", ((lsn.hex(), seqval.hex(), *rest) for lsn, seqval, *rest in log))
    write(folder / "ledger.txt", session.run("SELECT * FROM ledger"))
    dump_tables(session, folder, "table")


def read_image(text: str, table: Table) -> dict[str, str | None]:
    """Returns the cells of a row in the log."""
    values = json.loads(text).items()
    return {
        name: cell(BOOLEANS.get(it) if table.types[name] == "boolean" else it, table.types[name]) for name, it in values
    }


def read_history(folder: Path, catalog: dict[str, Table]) -> list[Transaction]:
    """Returns the transaction that filled the shop, then the workload's transactions in commit order."""
    history = [Transaction("fill")]
    for name, table in catalog.items():
        rows = read_final(folder / f"initial-{name}.txt", table).values()
        history[0].changes += [Change(name, "INSERT", {}, row) for row in rows]
    for lsn, records in groupby(copy_rows(folder / "log.txt"), lambda record: record[0]):
        history.append(transaction := Transaction(f"{lsn[:8]}:{lsn[8:16]}:{lsn[16:]}", int(lsn, 16)))
        # The delete and the insert of a single key change share a seqval.
        for (_, name), parts in groupby(records, lambda record: record[1:3]):
            halves = list(parts)
            if name == "ledger":
                row = json.loads(halves[0][4])
                transaction.ledger.append((row["writer"], row["n"], int(row["events"])))
                continue
            old, new = read_image(halves[0][3], catalog[name]), read_image(halves[-1][4], catalog[name])
            transaction.changes.append(
                Change(name, "UPDATE" if old and new else "DELETE" if old else "INSERT", old, new)
            )
    return history
