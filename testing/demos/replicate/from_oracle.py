"""The demo with a SIMULATED Oracle as the source. The simulator's own history is the reference."""

import json
import re
import struct
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

# Importing engines has put these on the path.
from testing.demos.demo import NAME, say
from testing.demos.oracle.oracle_truth import read_lines, read_tables, write_books
from testing.demos.replicate.engines import Engine
from testing.demos.replicate.replication import SINK, SINK_SETTINGS, Replication
from testing.support import processes
from testing.support.oracle_database import Database, build

ACTIONS, RATE, FAULTS_ONE_IN = 12_000, 400, 300
# Without LobPieces: a LOB write that was rolled back leaves an update without effect, which the history does not have.
QUIRKS = [
    "LateStrands", "ZeroAddress", "PartialXid", "SplitStatements", "ArrayDeletes", "ZeroXid", "ReusedXid",
    "MissingStart", "IndexOrganised", "LogSwitchInRead",
]  # fmt: skip
KEYS = {"ORDERS": ["ID"], "ITEMS": ["ORDER_ID", "LINE"], "WIDE": ["ID"], "PRICES": ["ID"]}
NUMBERS = ("ID", "ORDER_ID", "LINE", "AMOUNT", "PRICE", "Unit price")
TIMES = ("PLACED", "SEEN", "VALID", "PACKED", "SENT")
INTERVALS = ("SPAN", "TERM")

AUDIT = """
CREATE SCHEMA witness;
CREATE TABLE witness.audit (id serial PRIMARY KEY, entry jsonb);
CREATE FUNCTION witness.note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO witness.audit (entry) VALUES (jsonb_build_array(TG_TABLE_NAME, OLD, NEW, txid_current()::text));
    RETURN NULL;
END $$;
"""
TRIGGER = """
CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON "SHOP"."{}" FOR EACH ROW EXECUTE FUNCTION witness.note();
"""

Row = dict[str, Any]


def canonical(column: str, value: Any) -> str | None:
    """Returns the same text for a value in the simulator's form and in PostgreSQL's JSON."""
    if value is None:
        return None
    text = str(value)
    if column in NUMBERS:
        return str(Decimal(text).as_integer_ratio())
    if column == "RATE":
        return struct.pack("f", float(text)).hex()
    if column == "WEIGHT":
        return repr(float(text))
    if column in TIMES:
        time = datetime.fromisoformat(re.sub(r" (?=[+-])", "", text))
        return str(time.astimezone(UTC).replace(tzinfo=None) if time.tzinfo else time)
    if column in INTERVALS:
        return str([text.startswith("-"), *map(float, re.findall(r"[\d.]+", text))])
    return text.removeprefix("\\x") if column == "TOKEN" else text


def image(row: Row, columns: list[str] | None = None) -> str:
    """Returns some or all columns of a row as text."""
    return json.dumps({column: canonical(column, row[column]) for column in columns or sorted(row)})


def entries(table: str, old: Row | None, new: Row | None, transaction: str) -> Iterator[list[str]]:
    """Yields a change's entries in the comparator's history."""
    for sign, row in (("-", old), ("+", new)):
        if row:
            yield [table, image(row, KEYS[table]), sign, image(row), transaction]


class FromOracle(Replication[Engine]):
    """The simulator is not killed, because it keeps nothing on disk. Its calls fail with ORA errors instead."""

    victims = ("server", "target", "server", "target", "server")
    database: Database | None = None
    tool = ""
    # The number of changes, once the simulator has ended.
    changes: int | None = None

    def __init__(self, folder: str, broken: str, log: str, target: Engine) -> None:
        super().__init__(folder, broken, log, target)
        self.applied = 0

    def start_source(self) -> None:
        say("Building the binary")
        self.server.binary, self.tool, _ = build()
        say("Starting a SIMULATED Oracle as the source; no Oracle takes part")
        size = {"actions": ACTIONS, "actions_per_second": RATE, "first_rows": 40, "threads": 1, "pdbs": 0}
        self.database = Database(
            self.folder, NAME, seed=int(self.seed), quirks=QUIRKS, faults_one_in=FAULTS_ONE_IN, **size
        )

    def copy_tables(self) -> None:
        assert self.database
        say("Creating the connectors, and copying the snapshot")
        source = self.database.connector() | {"cdc.database.pdbs": "", "cdc.snapshot.mode": "initial"}
        self.server.rest("POST", "/connectors", {"name": NAME, "config": source})
        self.wait_for("the snapshot is complete", lambda: self.is_snapshot_complete(len(KEYS)), every=0.3)
        sink = {"connector.class": "SqlSink", "topics": NAME, "connection.url": self.target.url()}
        self.server.rest("POST", "/connectors", {"name": SINK, "config": sink | SINK_SETTINGS})
        write_books(self.tool, self.database.folder, self.folder)
        rows = sum(map(len, self.source_tables("first").values()))

        def has_arrived() -> bool:
            with suppress(RuntimeError):  # A table does not exist yet.
                return sum(map(len, self.target_tables().values())) >= rows
            return False

        self.wait_for("the target has the snapshot", has_arrived, every=0.3)

    def source_tables(self, which: str) -> dict[str, list[Row]]:
        """Returns the simulator's "first" or "last" rows."""
        return {name.removeprefix("SHOP."): rows for name, rows in read_tables(self.folder, which).items()}

    def select(self, query: str) -> list[Any]:
        """Returns the JSON values that a query of the target gives."""
        return [json.loads(line, parse_float=Decimal) for line in self.target.run(query).split("\n") if line]

    def target_tables(self) -> dict[str, list[Row]]:
        """Returns the target's rows."""
        return {name: self.select(f'SELECT to_jsonb(t) FROM "SHOP"."{name}" t') for name in KEYS}

    def record_tables(self, which: str) -> None:
        """Records the rows of both sides."""
        for side, tables in (("source", self.source_tables(which)), ("target", self.target_tables())):
            self.record[side][which] = {name: [image(row) for row in rows] for name, rows in tables.items()}

    def start_load(self) -> None:
        assert self.database
        self.record_tables("first")
        self.target.run(AUDIT + "".join(map(TRIGGER.format, KEYS)))
        self.database.begin()

    def is_behind(self) -> bool:
        assert self.database
        if self.changes is None and self.database.is_at_rest():
            write_books(self.tool, self.database.folder, self.folder)
            self.record["source"]["history"] = list(self.source_history())
            self.changes = len(self.record["source"]["history"])
        rows = "count(*) FILTER (WHERE entry -> 1 <> 'null') + count(*) FILTER (WHERE entry -> 2 <> 'null')"
        self.applied = int(self.target.run(f"SELECT {rows} FROM witness.audit"))
        return self.changes is None or self.applied < self.changes

    def await_progress(self) -> None:
        self.is_behind()
        wanted = self.applied + self.rng.randint(50, 300)
        self.wait_for("the target applies changes", lambda: not self.is_behind() or self.applied >= wanted, every=0.1)

    def source_history(self) -> Iterator[list[str]]:
        """Yields the committed changes with whole rows. The redo of an update may have only some columns."""
        rows = {
            (name, image(row, KEYS[name])): row for name, first in self.source_tables("first").items() for row in first
        }
        for transaction in sorted(read_lines(self.folder, "history"), key=lambda it: it["scn"]):
            for change in transaction["changes"]:
                table = change["table"].removeprefix("SHOP.")
                old = rows.pop((table, image(change["before"], KEYS[table]))) if change["before"] else None
                new = (old or {}) | change["after"] if change["after"] else None
                if new:
                    rows[table, image(new, KEYS[table])] = new
                yield from entries(table, old, new, f"{transaction['xid']}@{transaction['scn']}")

    def finish(self) -> None:
        with suppress(TimeoutError):  # The comparator names what is missing.
            self.wait_for("the target has all changes", lambda: not self.is_behind(), every=0.3)
        self.record_tables("last")
        audit = self.select("SELECT entry FROM witness.audit ORDER BY id")
        self.record["target"]["history"] = [entry for change in audit for entry in entries(*change)]

    def suggestions(self) -> dict[str, str]:
        return {"Read the target": f"""{self.target.client_line()} 'SELECT * FROM "SHOP"."ORDERS"'"""}

    def stop(self) -> None:
        super().stop()
        processes.kill(self.database.child if self.database else None)
