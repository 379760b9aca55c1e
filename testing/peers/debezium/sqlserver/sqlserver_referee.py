"""`make compat-debezium-sqlserver`: compares Highwater's records with those of Debezium Engine, on the double.

Both capture the same databases with the same configurations. A cell is one topic of one case, or one takeover of an
offset that Debezium wrote. The last line is JSON that counts the cells: equal, equal apart from the entries of
sqlserver_referee_cases.LISTED, and failed. The exit code is 1 if a cell failed.

Environment:
  CASES=a,b         runs only these cases
  COMPAT_TIMEOUT=n  seconds to wait for a record (default 180)
"""

# suite: part=debezium-sqlserver full

import json
import os
import subprocess
import sys
import tempfile
from base64 import b64decode
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from testing.support.sqlserver_database import Double, restart_with_packages

# The imports after this block need the packages.
if __name__ == "__main__":
    restart_with_packages()

from testing.e2e.sqlserver.sqlserver_pipeline import create_at
from testing.peers.debezium.comparison import Record, Report
from testing.peers.debezium.decode import document
from testing.peers.debezium.normalise import OWN_TOPICS, apply, mask, opaque, payload
from testing.peers.debezium.sides import JAVA, KEYS, Highwater
from testing.peers.debezium.sqlserver.sqlserver_referee_cases import CASES, LISTED, Case
from testing.peers.debezium.topics import RawRecord, read_all
from testing.support import processes
from testing.support.paths import DEBEZIUM_SCRIPT
from testing.support.server import build
from testing.support.waiting import wait_until

TIMEOUT = int(os.environ.get("COMPAT_TIMEOUT", "180"))
# A snapshot reads zz_marker after all other tables with rows. The first row of the table `final` ends Keys.java.
MARKERS = "CREATE TABLE zz_marker (id int PRIMARY KEY); CREATE TABLE final (id int PRIMARY KEY);"
LAST_ROW = 99
ENGINE = {
    "offset.storage": "org.apache.kafka.connect.storage.MemoryOffsetBackingStore",
    "schema.history.internal": "io.debezium.relational.history.MemorySchemaHistory",
}


def classpath() -> str:
    """Resolves Debezium's connector and mssql-jdbc with Maven."""
    return Path(subprocess.check_output([DEBEZIUM_SCRIPT, "sqlserver"], text=True).strip()).read_text()


class Debezium:
    """One JVM that runs an engine for each configuration, and prints the records to a file."""

    def __init__(self, folder: Path, configs: Sequence[dict[str, str]]) -> None:
        self.output, self.log, files = folder / "debezium.jsonl", folder / "debezium.log", []
        for config in configs:
            name = config["topic.prefix"]
            properties = config | ENGINE | {"name": name, "partitions": "1", "last": f"{name}.dbo.final"}
            files.append(folder / f"{name}.properties")
            files[-1].write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        command = [*JAVA, f"-Dpatience={10 * TIMEOUT}", "-cp", classpath(), KEYS, *files]
        with self.output.open("wb") as output:
            self.child = processes.start(command, self.log, stdout=output)

    def lines(self, case: Case, table: str = "") -> list[dict[str, Any]]:
        """Returns the complete lines that a case has printed so far."""
        lines = (json.loads(it) for it in self.output.read_text().split("\n")[:-1] if f'"run":"{case.name}"' in it[:99])
        return [line for line in lines if not table or line["topic"].endswith(f".{table}")]

    def records(self, case: Case, table: str = "") -> list[RawRecord]:
        """Returns a case's records as its converters write them. Keys.java prints only the names of headers."""
        records = []
        for line in self.lines(case, table):
            key, value = (line[part] and b64decode(line[part]) for part in ("key_with_schema", "value_with_schema"))
            records.append(RawRecord(line["topic"], 0, key, value, [(name, None) for name in line["headers"]]))
        return records


def normalise(case: Case, records: Sequence[RawRecord]) -> list[Record]:
    """Returns a case's records as masked documents. A streamed record keeps its commit time and its LSNs."""
    kept, own = [], [*OWN_TOPICS, f"{case.name}.state"]
    for raw in records:
        if raw.topic.split(".")[0] != case.name or raw.topic.removeprefix(f"{case.name}.") in own:
            continue
        record = document(raw, {}) | {"key_bytes": raw.key and raw.key.decode()}
        record["headers"] = [[name, None] for name, _ in raw.headers]
        source = (payload(record["value"]) or {}).get("source", {})
        times = {name: time for name, time in source.items() if name.startswith("ts_")}
        mask(record)
        if source.get("snapshot") in (None, "false"):
            source.update(times)
        else:
            apply(source, opaque, "commit_lsn")
        kept.append(record)
    return kept


def changes(records: Sequence[RawRecord]) -> list[tuple[Any, ...]]:
    """Returns the operation and the images of each record but tombstones."""
    values = [payload(document(record, {})["value"]) for record in records if record.value]
    return [(value["op"], value["before"], value["after"]) for value in values]


class Referee:
    """The double and both connectors."""

    def __init__(self, folder: Path, stack: ExitStack, cases: Sequence[Case]) -> None:
        self.report, self.cases = Report(LISTED), cases
        self.highwater, self.double = Highwater(build(), folder), Double(folder)
        stack.callback(self.double.stop)
        stack.callback(self.highwater.stop)
        self.highwater.start()
        # Debezium's snapshot has no ORDER BY. Release 3.6.1 reports a transaction's begin time, and 3.6.3 its end.
        self.double.admin.switch(scramble=0, begin_at_commit=1, capture_interval=0, time_zone="Asia/Kolkata")
        self.sessions = {case.name: self.double.address.create_database(case.name) for case in cases}
        for case in cases:
            session = self.sessions[case.name]
            session.run(f"{MARKERS} {case.setup} INSERT INTO zz_marker VALUES (1);")
            for (table,) in session.run("SELECT name FROM sys.tables WHERE is_ms_shipped = 0 ORDER BY name"):
                session.enable(table)
        self.debezium = Debezium(folder, [self.config(case) for case in cases])
        stack.callback(processes.kill, self.debezium.child)

    def config(self, case: Case) -> dict[str, str]:
        """Returns the configuration of both connectors."""
        return self.double.address.settings(case.name) | {
            "connector.class": "io.debezium.connector.sqlserver.SqlServerConnector",
            "topic.prefix": case.name,
            "include.schema.changes": "false",
            "topic.creation.default.partitions": "1",
            "topic.creation.default.replication.factor": "1",
            **case.config,
        }

    def wait(self, name: str, topic: str, row: int) -> list[RawRecord]:
        """Waits until Highwater has written a row to a topic, and returns that topic's records."""

        def arrived() -> list[RawRecord]:
            assert self.highwater.reader
            if error := self.highwater.error(name):
                raise RuntimeError(f"{name}: {error}")
            records = self.highwater.reader.poll().get(topic, [])
            return records if any(b'"id":%d}' % row in (record.key or b"") for record in records) else []

        return list(wait_until(f"Highwater writes to {topic}", arrived, TIMEOUT))

    def step(self, table: str, row: int) -> None:
        """Writes a marker in every case, unless it exists, and waits for it."""
        for session in self.sessions.values():
            session.run(f"IF NOT EXISTS (SELECT 1 FROM {table} WHERE id = {row}) INSERT INTO {table} VALUES ({row})")
        for case in self.cases:
            self.wait(case.name, f"{case.name}.{case.name}.dbo.{table}", row)

        def has_arrived() -> bool:
            return all(len(self.debezium.lines(case, table)) >= row for case in self.cases)

        try:
            wait_until(f"Debezium delivers {table}", has_arrived, TIMEOUT, every=0.3)
        except TimeoutError as error:
            raise TimeoutError(f"{error}\n{processes.tail_of(self.debezium.log, 60)}") from None

    def compare(self) -> None:
        """Runs the cases, and compares their topics."""
        for case in self.cases:
            self.highwater.create(case.name, self.config(case))
        # Row 1 of zz_marker ends a snapshot, and row 2 shows that streaming has begun.
        self.step("zz_marker", 1)
        self.step("zz_marker", 2)
        for case in self.cases:
            self.sessions[case.name].run(case.changes)
        # A marker may overtake records for other topics that are sent with it. The next one cannot.
        self.step("zz_marker", 3)
        self.step("final", 1)
        stored = read_all(self.highwater.broker)
        for case in self.cases:
            self.report.compare(case.name, normalise(case, self.debezium.records(case)), normalise(case, stored))

    def take_over(self, case: Case) -> None:
        """Starts Highwater from each of Debezium's offsets. It must deliver exactly the changes that follow."""
        self.sessions[case.name].run(f"INSERT INTO counted VALUES ({LAST_ROW}, 0);")
        theirs = changes(self.debezium.records(case, "counted"))
        lines = [line for line in self.debezium.lines(case, "counted") if line["value"]]
        # The snapshot has one row of this table, and ends with the first marker.
        for done, line in enumerate([self.debezium.lines(case, "zz_marker")[0], *lines[1:]], 1):
            name, offset = f"{case.name}_{done}", json.loads(b64decode(line["offset"]))
            create_at(
                self.highwater.api, self.config(case) | {"topic.prefix": name, "debezium.defaults": "true"}, offset
            )
            self.highwater.api.rest("PUT", f"/connectors/{name}/resume")
            ours = changes(self.wait(name, f"{name}.{case.name}.dbo.counted", LAST_ROW))
            self.highwater.delete(name)
            if ours[:-1] == theirs[done:]:
                self.report.passed += 1
            else:
                self.report.fail(f"{name}: after {offset}, Highwater delivered {ours[:-1]} instead of {theirs[done:]}")


def main() -> int:
    """Runs the comparison and returns the exit code."""
    known = {case.name: case for case in CASES}
    names = [name for name in os.environ.get("CASES", "").split(",") if name] or list(known)
    if unknown := [name for name in names if name not in known]:
        sys.exit(f"Unknown cases: {', '.join(unknown)}. The cases are: {', '.join(known)}")
    with tempfile.TemporaryDirectory(prefix="highwater-referee-") as folder, ExitStack() as stack:
        referee = Referee(Path(folder), stack, [known[name] for name in names])
        referee.compare()
        if "takeover" in names:
            referee.take_over(known["takeover"])
    report = referee.report
    if len(names) == len(CASES):
        report.fail_unused_entries()
    print("\n".join([*report.lines, json.dumps(report.summary(), separators=(",", ":"))]))
    return 1 if report.failed else 0


if __name__ == "__main__":
    sys.exit(main())
