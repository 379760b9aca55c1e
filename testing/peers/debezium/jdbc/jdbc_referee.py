"""`make compat-debezium-jdbc`: compares the SQL sink with Debezium's JDBC sink.

Debezium's PostgreSQL connector writes topics. Both sinks read them with the same configuration, Debezium's class name
included, and each writes to its own database. The names of tables and columns, the primary keys and the values must be
equal. Different column types are printed, and are not failures. The last line is JSON that counts the cases.

Environment:
  CASES=a,b  runs only these cases of jdbc_cases.py
"""

# suite: part=debezium-jdbc full

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

# Importing engines has put these on the path.
from testing.demos.collect import end_of
from testing.demos.replicate.engines import Engine, MySqlEngine, PostgresEngine
from testing.peers.debezium.case import JSON
from testing.peers.debezium.jdbc.jdbc_cases import CASES, CHANGES, FORMATS, SETUP, Case
from testing.peers.debezium.jdbc.jdbc_worker import JDBC_SINK, JdbcWorker, failure, start_registry
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, DATABASE
from testing.support.server import RestError, Server, build
from testing.support.waiting import wait_until

TIMEOUT = 300
JAVA = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx1g"]
COLUMNS = {
    "postgres": """
        SELECT format('%s.%I', c.relnamespace::regnamespace, c.relname), quote_ident(a.attname),
            format_type(a.atttypid, a.atttypmod) || CASE WHEN a.attnotnull THEN ' NOT NULL' ELSE '' END,
            coalesce(a.attnum = ANY (i.indkey), false)::int
        FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
            LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisprimary
        WHERE c.relkind = 'r' AND a.attnum > 0 AND NOT a.attisdropped AND c.relname NOT LIKE 'highwater%'
            AND c.relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema')
        ORDER BY 1, a.attnum""",
    "mysql": """
        SELECT CONCAT_WS('|', CONCAT('`', table_name, '`'), CONCAT('`', column_name, '`'),
            CONCAT(column_type, IF(is_nullable = 'NO', ' NOT NULL', '')), column_key = 'PRI')
        FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name NOT LIKE 'highwater%'
        ORDER BY table_name, ordinal_position""",
}
AS_HEX = {"postgres": "encode(convert_to({}::text, 'UTF8'), 'hex')", "mysql": "HEX(CAST({} AS BINARY))"}
# Equal numbers and times differ in these zeros when their columns differ in scale.
TRAILING_ZEROS = re.compile(rb"(?<=\d)(\.\d*?[1-9])0+$|(?<=\d)\.0+$")


@dataclass
class Table:
    """A table that a sink has written."""

    types: dict[str, str] = field(default_factory=dict)
    key: list[str] = field(default_factory=list)
    rows: list[str] = field(default_factory=list)


def read_tables(engine: Engine, database: str) -> dict[str, Table]:
    """Returns the tables of a database, except the SQL sink's own."""
    tables: dict[str, Table] = {}
    for line in engine.run(COLUMNS[engine.kind], database).splitlines():
        name, column, kind, is_key = line.split("|")
        table = tables.setdefault(name, Table())
        table.types[column] = kind
        table.key += [column] * int(is_key)
    for name, table in tables.items():
        columns = sorted(table.types)
        cells = ", ".join(f"coalesce({AS_HEX[engine.kind].format(column)}, 'NULL')" for column in columns)
        lines = engine.run(f"SELECT concat_ws('|', 'row', {cells}) FROM {name}", database).splitlines()
        table.rows = sorted(repr(dict(zip(columns, map(value, line.split("|")[1:]), strict=True))) for line in lines)
    return tables


def value(cell: str) -> bytes | None:
    """Decodes a cell that was selected with AS_HEX."""
    return None if cell == "NULL" else TRAILING_ZEROS.sub(rb"\1", bytes.fromhex(cell))


def differences(theirs: dict[str, Table], ours: dict[str, Table]) -> list[str]:
    """Returns the differences that fail a case."""
    if not theirs or theirs.keys() != ours.keys():
        return [f"tables: Debezium {list(theirs)}, Highwater {list(ours)}"]
    found = []
    for name, table in theirs.items():
        other = ours[name]
        aspects = {
            "columns": (sorted(table.types), sorted(other.types)),
            "key": (sorted(table.key), sorted(other.key)),
            "rows": (table.rows, other.rows),
        }
        found += [
            f"{name}, {what}:\n    Debezium  {a}\n    Highwater {b}" for what, (a, b) in aspects.items() if a != b
        ]
    return found


def other_types(theirs: dict[str, Table], ours: dict[str, Table]) -> list[str]:
    """Returns the columns whose types differ."""
    return [
        f"{name}.{column}: Debezium {kind}, Highwater {other}"
        for name, table in theirs.items()
        for column, kind in table.types.items()
        if (other := ours.get(name, Table()).types.get(column, kind)) != kind
    ]


class Referee:
    """The servers of one comparison."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.highwater = Server(build(), folder)
        self.highwater.configure("[worker]\noffset_flush_interval_ms = 1000\n")
        self.connect = JdbcWorker(folder, self.highwater.kafka, JAVA)
        self.workers: dict[str, Server] = {"debezium": self.connect, "highwater": self.highwater}
        self.source = PostgresEngine(folder / "postgres", fsync="off", max_connections="100")
        self.engines: dict[str, Engine] = {"postgres": self.source, "mysql": MySqlEngine()}
        self.registry = start_registry()
        stack.callback(self.registry.stop)
        for server in (*self.engines.values(), self.highwater, self.connect):
            stack.callback(server.stop)
            server.start()

    def converters(self, records: str, side: str) -> dict[str, str]:
        """Returns the converter keys with which a side reads or writes a format."""
        return self.registry.converter(side) if records == "avro" else {"key.converter": JSON, "value.converter": JSON}

    def fill_topics(self) -> None:
        """Captures the source once for each format."""
        self.source.run(SETUP + "CREATE PUBLICATION dbz_publication FOR ALL TABLES;")
        for name, settings in FORMATS.items():
            config = {
                "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
                "database.hostname": "127.0.0.1",
                "database.port": str(self.source.port),
                "database.user": ADMIN,
                "database.password": ADMIN_PASSWORD,
                "database.dbname": DATABASE,
                "plugin.name": "pgoutput",
                "topic.prefix": name,
                "slot.name": name,
                "topic.creation.default.partitions": "1",
                "topic.creation.default.replication.factor": "1",
            }
            config |= settings | self.converters(name, "debezium")
            self.connect.rest("POST", "/connectors", {"name": name, "config": config})
        self.await_markers(1)
        self.source.run(CHANGES)
        # Marker 2 may overtake records that are sent with it. Marker 3 is in a later request.
        for number in (2, 3):
            self.source.run(f"INSERT INTO marker VALUES ({number});")
            self.await_markers(number)
        for name in FORMATS:
            self.connect.rest("DELETE", f"/connectors/{name}")

    def await_markers(self, count: int) -> None:
        """Waits until each format has this number of marker records."""

        def has_arrived(name: str) -> bool:
            if error := failure(self.connect, name):
                raise RuntimeError(f"Debezium's source failed: {error}")
            try:
                return bool(end_of(self.highwater.kafka, f"{name}.public.marker", "-1") >= count)
            except subprocess.CalledProcessError:  # The topic does not exist yet.
                return False

        wait_until(f"marker {count} arrives", lambda: all(map(has_arrived, FORMATS)), TIMEOUT, every=0.3)

    def start_sink(self, case: Case, side: str) -> None:
        """Creates a side's database and its sink."""
        engine, name = self.engines[case.target], f"{side}_{case.name}"
        engine.run(f"CREATE DATABASE {name};")
        engine.run(case.prepare, name)
        scheme = "postgresql" if case.target == "postgres" else "mysql" if "MySQL" in engine.title else "mariadb"
        config = {
            "connector.class": JDBC_SINK,
            "topics": ",".join(topics(case)),
            "connection.url": f"jdbc:{scheme}://127.0.0.1:{engine.port}/{name}",
            "connection.username": ADMIN,
            "connection.password": ADMIN_PASSWORD,
            **case.config,
            **self.converters(case.records, side),
        }
        self.workers[side].rest("POST", "/connectors", {"name": name, "config": config})

    def finish_sink(self, case: Case, side: str) -> str | None:
        """Waits until a sink has committed the ends of its topics, and deletes it. Returns its error, if it failed."""
        worker, name = self.workers[side], f"{side}_{case.name}"
        ends = {topic: end_of(self.highwater.kafka, topic, "-1") for topic in topics(case)}

        def is_done() -> bool:
            offsets = worker.rest("GET", f"/connectors/{name}/offsets")["offsets"]
            stored = {it["partition"]["kafka_topic"]: it["offset"]["kafka_offset"] for it in offsets}
            return stored == ends or failure(worker, name) is not None

        try:
            wait_until(f"{name} has read its topics", is_done, TIMEOUT, every=0.2)
            return failure(worker, name)
        finally:
            worker.rest("DELETE", f"/connectors/{name}")

    def run(self, case: Case, sides: list[str]) -> tuple[dict[str, str], list[dict[str, Table]]]:
        """Runs a case. Returns the errors by side, and each side's tables."""
        errors = {}
        # Debezium runs first: in MariaDB it does not create a table whose name exists in any other database.
        for side in sides:
            try:
                self.start_sink(case, side)
                if text := self.finish_sink(case, side):
                    errors[side] = text
            except RestError as error:
                errors[side] = str(error)
        return errors, [read_tables(self.engines[case.target], f"{side}_{case.name}") for side in sides]


def topics(case: Case) -> list[str]:
    """Returns the topics that a case reads."""
    return [f"{case.records}.public.{table}" for table in case.tables.split()]


def judge(referee: Referee, case: Case) -> bool:
    """Runs a case on both sides, prints the result, and returns whether it passed."""
    errors, (theirs, ours) = referee.run(case, list(referee.workers))
    if case.fails:
        found = [f"{side} did not fail" for side in referee.workers if side not in errors]
    else:
        found = [f"{side} failed: {error[:1000]}" for side, error in errors.items()] or differences(theirs, ours)
    print(f"{'FAILED' if found else 'equal'}: {case.name}", flush=True)
    for line in [*found, *(f"type of {column}" for column in other_types(theirs, ours))]:
        print(f"  {line}", flush=True)
    return not found


def main() -> int:
    """Runs the comparison and returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only-debezium", action="store_true", help="print Debezium's tables, and compare nothing")
    options = parser.parse_args()
    known = {case.name: case for case in CASES}
    names = [name for name in os.environ.get("CASES", "").split(",") if name] or list(known)
    if unknown := [name for name in names if name not in known]:
        sys.exit(f"Unknown cases: {', '.join(unknown)}. The cases are: {', '.join(known)}")
    with tempfile.TemporaryDirectory(prefix="highwater-jdbc-") as folder, ExitStack() as stack:
        os.chmod(folder, 0o755)  # PostgreSQL may run as another user.
        referee = Referee(Path(folder), stack)
        referee.fill_topics()
        if options.only_debezium:
            for name in names:
                print(name, *referee.run(known[name], ["debezium"]), flush=True)
            return 0
        equal = sum(judge(referee, known[name]) for name in names)
    print(json.dumps({"cases": len(names), "equal": equal, "failed": len(names) - equal}, separators=(",", ":")))
    return 0 if equal == len(names) else 1


if __name__ == "__main__":
    sys.exit(main())
