"""`make compat-debezium-mysql`: compares Highwater's records with those of Debezium Engine, on MySQL.

Both capture the same databases with the same configurations. A cell is one topic of one case, or one takeover of an
offset that Debezium wrote. The last line is JSON that counts the cells: equal, equal apart from the entries of
referee_differences.py, and failed. The exit code is 1 if a cell failed.

Environment:
  MYSQL_RELEASE=r   the release of MySQL (default 9.6)
  CASES=a,b         runs only these cases
  COMPAT_TIMEOUT=n  seconds to wait for a record before a case fails (default 180)
"""

# suite: part=debezium-mysql full

import json
import os
import shutil
import subprocess
import sys
import tempfile
from base64 import b64decode
from collections.abc import Sequence
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path
from typing import Any

# The imports after this block need confluent_kafka.
if __name__ == "__main__" and not find_spec("confluent_kafka"):
    from testing.peers.kafka_clients.clients import PYTHON
    from testing.support.packages import python_with

    interpreter = python_with(PYTHON["confluent-kafka-python"][1])
    os.execv(interpreter, [interpreter, *sys.argv])

from testing.peers.debezium.comparison import Record, Report
from testing.peers.debezium.decode import document
from testing.peers.debezium.mysql.referee_cases import CASES, Case
from testing.peers.debezium.mysql.referee_differences import LISTED
from testing.peers.debezium.mysql.referee_offset import create_at
from testing.peers.debezium.normalise import OWN_TOPICS, apply, mask, opaque, payload
from testing.peers.debezium.sides import JAVA, KEYS, Highwater
from testing.peers.debezium.topics import RawRecord, read_all
from testing.support import processes
from testing.support.mysql import CAPTURE, Database
from testing.support.paths import DEBEZIUM_SCRIPT, MYSQL_SCRIPT
from testing.support.server import build
from testing.support.waiting import wait_until

DEFAULT_RELEASE = "9.6"
TIMEOUT = int(os.environ.get("COMPAT_TIMEOUT", "180"))
# A snapshot reads zz_marker after all other tables with rows. The first row of the table `final` ends Keys.java.
MARKERS = "CREATE TABLE zz_marker (id INT PRIMARY KEY); CREATE TABLE final (id INT PRIMARY KEY);"
# Allows zero dates and invalid ENUM values.
SESSION = "SET sql_mode = '', time_zone = '+00:00';"
# The rows of a takeover case that begin a transaction, and the row that is written after Debezium has stopped.
FIRST_ROWS, LAST_ROW = (2, 3, 6, 8), 9


class Debezium:
    """One JVM that runs an engine for each configuration, and prints the records to a file."""

    def __init__(self, folder: Path, configs: Sequence[dict[str, str]]) -> None:
        self.output, self.log = folder / "debezium.jsonl", folder / "debezium.log"
        files = []
        for number, config in enumerate(configs, 1):
            properties = config | {
                "name": config["topic.prefix"],
                "database.server.id": str(number),
                "offset.storage": "org.apache.kafka.connect.storage.MemoryOffsetBackingStore",
                "schema.history.internal": "io.debezium.relational.history.MemorySchemaHistory",
                "schema.history.internal.store.only.captured.databases.ddl": "true",
                "partitions": "1",
                "last": f"{config['topic.prefix']}.final",
            }
            files.append(folder / f"{number}.properties")
            files[-1].write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        classpath = Path(subprocess.check_output([DEBEZIUM_SCRIPT, "mysql"], text=True).strip()).read_text()
        command = [*JAVA, f"-Dpatience={10 * TIMEOUT}", "-cp", classpath, KEYS, *files]
        with self.output.open("wb") as output:
            self.child = processes.start(command, self.log, stdout=output)

    def lines(self, case: Case) -> list[dict[str, Any]]:
        """Returns the complete lines that a case has printed so far."""
        lines = self.output.read_text().split("\n")[:-1]
        return [json.loads(line) for line in lines if line.startswith(f'{{"run":"{case.name}"')]

    def wait(self, case: Case, table: str, count: int) -> None:
        """Waits until a table has a number of records."""
        topic = case.topic(table)

        def has_arrived() -> bool:
            return sum(line["topic"] == topic for line in self.lines(case)) >= count

        wait_until(f"Debezium writes to {topic}", has_arrived, TIMEOUT, 0.2, lambda: processes.tail_of(self.log))

    def records(self, case: Case) -> list[RawRecord]:
        """Returns a case's records as its converters write them. Keys.java prints only the names of headers."""
        suffix = "" if case.config.get("value.converter.schemas.enable") == "false" else "_with_schema"
        records = []
        for line in self.lines(case):
            key, value = (line[part + suffix] and b64decode(line[part + suffix]) for part in ("key", "value"))
            records.append(RawRecord(line["topic"], 0, key, value, [(name, None) for name in line["headers"]]))
        return records


def normalise(case: Case, records: Sequence[RawRecord]) -> list[Record]:
    """Returns a case's records as masked documents. A streamed record keeps its commit time and its position."""
    kept = []
    for raw in records:
        if raw.topic.split(".")[0] != case.name or raw.topic.removeprefix(f"{case.name}.") in OWN_TOPICS:
            continue
        record = document(raw, {}) | {"key_bytes": raw.key and raw.key.decode()}
        record["headers"] = [[name, None] for name, _ in raw.headers]
        value = payload(record["value"]) or {}
        source = value.get("source", {})
        times = {name: time for name, time in source.items() if name.startswith("ts_")}
        mask(record)
        if source.get("snapshot") in (None, "false"):
            source.update(times)
        elif "ddl" in value:
            # Debezium begins its schema history with DROP and CREATE statements that the server never ran.
            continue
        else:
            apply(source, opaque, "file", "pos")
        # Debezium lists the tables of a transaction in the order of a hash map.
        (value.get("data_collections") or []).sort(key=str)
        kept.append(record)
    # Debezium also reports transactions without captured rows. Keys.java stops before the END of the last one.
    boundaries = [record for record in kept if record["topic"] == f"{case.name}.transaction"]
    compared = [end["key"] for end in boundaries if is_compared_end(payload(end["value"]))]
    return [record for record in kept if record not in boundaries or record["key"] in compared]


def is_compared_end(boundary: dict[str, Any]) -> bool:
    """Returns whether a record is the END of a transaction with captured rows, other than the one that ends the run."""
    return any(not table["data_collection"].endswith(".final") for table in boundary["data_collections"] or [])


class Referee:
    """The servers and both connectors."""

    def __init__(self, folder: Path, stack: ExitStack, cases: Sequence[Case]) -> None:
        self.report = Report(LISTED)
        self.cases = list(cases)
        self.servers = {case.has_gtids: Database(f"--gtid-mode={'ON' if case.has_gtids else 'OFF'}") for case in cases}
        self.highwater = Highwater(build(), folder)
        stack.callback(self.highwater.stop)
        self.highwater.start()
        for database in self.servers.values():
            stack.callback(database.stop)
            database.start()
            database.run(f"GRANT RELOAD, LOCK TABLES ON *.* TO {CAPTURE}")
        for case in cases:
            self.servers[case.has_gtids].run(f"CREATE DATABASE {case.name}")
            self.sql(case, f"{MARKERS} {case.setup} INSERT INTO zz_marker VALUES (1);")
        self.debezium = Debezium(folder, [self.config(case) for case in cases])
        stack.callback(processes.kill, self.debezium.child)

    def sql(self, case: Case, statements: str) -> None:
        """Runs statements in a case's database."""
        self.servers[case.has_gtids].run(SESSION + statements, case.name)

    def config(self, case: Case) -> dict[str, str]:
        """Returns the configuration of both connectors."""
        return {
            "connector.class": "io.debezium.connector.mysql.MySqlConnector",
            **self.servers[case.has_gtids].login(),
            "topic.prefix": case.name,
            "database.include.list": case.name,
            "topic.creation.default.partitions": "1",
            "topic.creation.default.replication.factor": "1",
            # Debezium reads no table again when a new column has a default.
            "table.change.handling.mode": "warn",
            **case.config,
        }

    def wait(self, name: str, topic: str, text: str) -> list[RawRecord]:
        """Waits until Highwater has written a key with a text to a topic, and returns that topic's records."""

        def arrived() -> list[RawRecord]:
            assert self.highwater.reader
            if error := self.highwater.error(name):
                raise RuntimeError(error)
            records = self.highwater.reader.poll().get(topic, [])
            return records if any(text.encode() in (record.key or b"") for record in records) else []

        return list(wait_until(f"Highwater writes to {topic}", arrived, TIMEOUT))

    def capture(self) -> dict[str, tuple[list[Record], list[Record]]]:
        """Runs the cases, and returns Debezium's and Highwater's records of those in which both reached the end."""
        for case in self.cases:
            self.highwater.create(case.name, self.config(case))
        # Row 1 of zz_marker ends a snapshot, and row 2 shows that streaming has begun.
        self.step("zz_marker", 1)
        self.step("zz_marker", 2)
        for case in self.cases:
            self.sql(case, case.changes)
        # A marker may overtake records for other topics that are sent with it. The next one cannot.
        self.step("zz_marker", 3)
        self.step("final", 1)
        stored = read_all(self.highwater.broker)
        return {
            case.name: (normalise(case, self.debezium.records(case)), normalise(case, stored)) for case in self.cases
        }

    def step(self, table: str, row: int) -> None:
        """Writes a marker in every case, unless it exists, and waits for it. A case that fails is not continued."""
        for case in self.cases:
            self.sql(case, f"INSERT IGNORE INTO {table} VALUES ({row});")
        for case in list(self.cases):
            try:
                self.wait(case.name, case.topic(table), f'"id":{row}')
                self.debezium.wait(case, table, row)
            except (RuntimeError, TimeoutError) as error:
                self.report.fail(f"{case.name}: {error}")
                self.cases.remove(case)

    def take_over(self, case: Case) -> None:
        """Starts Highwater from each of Debezium's offsets. It may repeat only the offset's own transaction."""
        self.sql(case, f"INSERT INTO counted VALUES ({LAST_ROW});")
        # The snapshot ends with the first marker, which stands in for row 1.
        lines = self.debezium.lines(case)
        snapshot = next(line for line in lines if line["topic"].endswith(".zz_marker"))
        streamed = [line for line in lines if line["topic"].endswith(".counted")][1:]
        for row, line in enumerate([snapshot, *streamed], 1):
            name, offset = f"{case.name}_{row}", json.loads(b64decode(line["offset"]))
            config = self.config(case) | {"topic.prefix": name, "debezium.defaults": "true"}
            try:
                create_at(self.highwater.api, config, offset)
                self.highwater.api.rest("PUT", f"/connectors/{name}/resume")
                records = self.wait(name, f"{name}.{case.name}.counted", f'"id":{LAST_ROW}')
            except (RuntimeError, TimeoutError) as error:
                self.report.fail(f"{name}: from {offset}: {error}")
                continue
            self.highwater.delete(name)
            values = [payload(document(record, {})["value"]) for record in records]
            found = [(value["op"], value["after"]["id"]) for value in values]
            earliest = max(first for first in FIRST_ROWS if first <= max(row, FIRST_ROWS[0]))
            if found in ([("c", n) for n in range(first, LAST_ROW + 1)] for first in range(earliest, row + 2)):
                self.report.passed += 1
            else:
                self.report.fail(f"{name}: after row {row} at {offset}, Highwater delivered {found}")


def select(release: str) -> list[Case]:
    """Returns the cases that CASES selects and that the release can run."""
    names = [name for name in os.environ.get("CASES", "").split(",") if name]
    known = {case.name: case for case in CASES}
    if unknown := [name for name in names if name not in known]:
        sys.exit(f"Unknown cases: {', '.join(unknown)}. The cases are: {', '.join(known)}")
    is_installed = not subprocess.run([MYSQL_SCRIPT, "find", release], stdout=subprocess.DEVNULL).returncode
    if not is_installed and not shutil.which("micromamba"):
        print(f"Left out, because MySQL {release} cannot be installed without micromamba: all cases.")
        return []
    cases = []
    for case in [known[name] for name in names] or CASES:
        if case.release > int(release.split(".")[0]):
            print(f"Left out, because it needs MySQL {case.release}: case {case.name}.", flush=True)
        else:
            cases.append(case)
    return cases


def main() -> int:
    """Runs the comparison and returns the exit code."""
    os.environ["MYSQL_RELEASE"] = release = os.environ.get("MYSQL_RELEASE") or DEFAULT_RELEASE
    report = Report(LISTED)
    if cases := select(release):
        with tempfile.TemporaryDirectory(prefix="highwater-referee-") as folder, ExitStack() as stack:
            referee = Referee(Path(folder), stack, cases)
            report = referee.report
            for name, (theirs, ours) in referee.capture().items():
                report.compare(name, theirs, ours)
            for case in referee.cases:
                if case.name.startswith("takeover"):
                    referee.take_over(case)
            if len(referee.cases) == len(CASES):
                report.fail_unused_entries()
    print("\n".join([*report.lines, json.dumps(report.summary(), separators=(",", ":"))]))
    return 1 if report.failed else 0


if __name__ == "__main__":
    sys.exit(main())
