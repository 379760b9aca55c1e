"""The contenders of `make bench-mysql`. Each reads the binary log from a position before the rows were loaded."""

import http.client
import itertools
import json
import shutil
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from testing.benchmarks import measure
from testing.benchmarks.contenders import PATIENCE, acknowledged_records
from testing.benchmarks.rows import Digest
from testing.peers.debezium.mysql.referee_offset import create_at
from testing.support import processes
from testing.support.mysql import CAPTURE, CAPTURE_PASSWORD, Database
from testing.support.paths import DEBEZIUM_SCRIPT, TESTING
from testing.support.server import Server
from testing.support.waiting import wait_until

DATABASE = "bench"
# ROWS is a reserved word in MySQL.
TABLE = "loaded"
COLUMNS = ("id", "number", "body", "at", "amount", "doc")


@dataclass(frozen=True)
class Load:
    """The rows from a position to the end of the binary log. A position is a file name and an offset."""

    rows: int
    start: tuple[str, int]
    end: tuple[str, int]


@dataclass(frozen=True)
class Drain:
    """The figures of one drain. `cpu_us` is per row."""

    rows_per_s: float
    cpu_us: float
    peak_mb: float

    def __str__(self) -> str:
        return f"{self.rows_per_s / 1000:6.1f} k rows/s, {self.cpu_us:5.2f} us of CPU a row, peak {self.peak_mb:.0f} MB"


def digest_of(rows: Iterable[Iterable[Any]]) -> Digest:
    """Returns the digest of rows. The contenders differ in the white space of JSON."""
    digest = Digest()
    for *values, doc in rows:
        digest.add([*values, doc.replace(" ", "")])
    return digest


def inserted(envelopes: Iterable[str]) -> Iterator[list[Any]]:
    """Yields the rows of create events."""
    for event in map(json.loads, envelopes):
        if event.get("op") == "c":
            yield [event["after"][name] for name in COLUMNS]


def watch(child: subprocess.Popen[Any], log: Path) -> tuple[float, float]:
    """Waits for a process. Returns its CPU time in microseconds and its peak memory in MB."""
    cpu = peak = 0.0
    while child.poll() is None:
        cpu = measure.cpu_us(child.pid) or cpu
        peak = measure.peak_mb(child.pid) or peak
        time.sleep(0.02)
    if child.returncode:
        raise RuntimeError(f"{log.stem} failed:\n{processes.tail_of(log)}")
    return cpu, peak


class Mysqlbinlog:
    """MySQL's own client, which decodes the rows to text and writes them to the null device."""

    name = "mysqlbinlog"

    def __init__(self, database: Database, folder: Path) -> None:
        self.database = database
        self.log = folder / "mysqlbinlog.log"

    def drain(self, _run: str, load: Load) -> Drain:
        """Drains a load. The time is that of the whole process."""
        began = time.monotonic()
        cpu, peak = watch(self.start(load, stdout=subprocess.DEVNULL), self.log)
        return Drain(load.rows / (time.monotonic() - began), cpu / load.rows, peak)

    def digest(self, _run: str, load: Load) -> Digest:
        """Drains a load and reads the rows from the lines of the form `###   @1=VALUE /* TYPE */`."""

        def rows(lines: Iterable[str]) -> Iterator[list[str]]:
            values = (line.split("=", 1)[1].rsplit(" /* ", 1)[0].strip("'") for line in lines if line[:7] == "###   @")
            for identity, number, body, at, amount, doc in zip(*[values] * len(COLUMNS), strict=True):
                moment = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=int(at.replace(".", "")))
                yield [identity, number, body, moment.isoformat(), amount, doc]

        child = self.start(load, stdout=subprocess.PIPE, encoding="utf-8")
        assert child.stdout
        digest = digest_of(rows(child.stdout))
        watch(child, self.log)
        return digest

    def start(self, load: Load, **options: Any) -> subprocess.Popen[str]:
        """Starts the program."""
        command = [
            Path(self.database.client).with_name("mysqlbinlog"), "--no-defaults", "--read-from-remote-server", "-vv",
            "--base64-output=decode-rows", "--host=127.0.0.1", f"--port={self.database.port}", f"--user={CAPTURE}",
            f"--password={CAPTURE_PASSWORD}", "--to-last-log", f"--start-position={load.start[1]}", load.start[0],
        ]  # fmt: skip
        child: subprocess.Popen[str] = processes.start(command, self.log, **options)
        return child


class Debezium:
    """Debezium Engine with its default settings. The JSON is discarded."""

    name = "debezium"

    def __init__(self, database: Database, folder: Path) -> None:
        self.database = database
        self.folder = folder
        self.log = folder / "debezium.log"
        fetched = subprocess.check_output([DEBEZIUM_SCRIPT, "mysql"], text=True)
        self.classpath = Path(fetched.strip()).read_text()

    def drain(self, run: str, load: Load, *out: Path) -> Drain:
        """Drains the first load. Drain.java reports the time from the first batch to the last."""
        properties = self.database.login() | {
            "name": run,
            "connector.class": "io.debezium.connector.mysql.MySqlConnector",
            "database.server.id": "1",
            "topic.prefix": run,
            "table.include.list": f"{DATABASE}.{TABLE}",
            "offset.storage": "org.apache.kafka.connect.storage.MemoryOffsetBackingStore",
            "schema.history.internal": "io.debezium.relational.history.MemorySchemaHistory",
            # Without any snapshot, Debezium reads the log from its beginning, and finds CREATE TABLE there.
            "snapshot.mode": "configuration_based",
            "snapshot.mode.configuration.based.start.stream": "true",
            "include.schema.changes": "false",
            "decimal.handling.mode": "string",
            "key.converter.schemas.enable": "false",
            "value.converter.schemas.enable": "false",
        }
        path = self.folder / f"{run}.properties"
        path.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        command = [
            "java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", self.classpath,
            TESTING / "benchmarks" / "Drain.java", path, str(load.rows), *out,
        ]  # fmt: skip
        child = processes.start(command, self.log, stdout=subprocess.PIPE)
        cpu, peak = watch(child, self.log)
        first, count, nanoseconds = map(int, child.communicate()[0].split())
        if count == first:
            raise RuntimeError("Debezium delivered all rows in one batch, so it has no rate; raise HW_TRANSACTIONS")
        return Drain((count - first) / nanoseconds * 1e9, cpu / load.rows, peak)

    def digest(self, run: str, load: Load) -> Digest:
        """Drains the first load and reads the rows from the JSON."""
        out = self.folder / "debezium.jsonl"
        self.drain(run, load, out)
        with out.open(encoding="utf-8") as lines:
            digest = digest_of(inserted(lines))
        out.unlink()
        return digest


class Highwater:
    """Highwater, which writes JSON envelopes to a trail in its embedded log and acknowledges them when on disk."""

    name = "highwater"

    def __init__(self, database: Database, folder: Path, binary: str) -> None:
        self.database = database
        self.folder = folder
        self.binary = binary

    def drain(self, run: str, load: Load) -> Drain:
        """Drains a load. The time includes the task's start, because a transaction is read before it is delivered."""
        with self.prepared(run, load) as server, closing(http.client.HTTPConnection(server.http)) as metrics:
            assert server.child
            pid = server.child.pid
            began, cpu = time.monotonic(), measure.cpu_us(pid)
            server.rest("PUT", f"/connectors/{run}/resume")
            self.wait(server, run, lambda: acknowledged_records(metrics) >= load.rows)
            rate = load.rows / (time.monotonic() - began)
            return Drain(rate, (measure.cpu_us(pid) - cpu) / load.rows, measure.peak_mb(pid))

    def digest(self, run: str, load: Load) -> Digest:
        """Drains a load and reads the whole trail with kcat."""
        with self.prepared(run, load) as server:

            def is_at_end() -> bool:
                offset = server.rest("GET", f"/connectors/{run}/offsets")["offsets"][0]["offset"]
                return (offset.get("file"), offset.get("pos")) == load.end

            server.rest("PUT", f"/connectors/{run}/resume")
            self.wait(server, run, is_at_end)
            command = ["kcat", "-C", "-b", server.kafka, "-t", run, "-o", "beginning", "-e", "-q"]
            with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8") as kcat:
                return digest_of(inserted(kcat.stdout or []))

    @contextmanager
    def prepared(self, run: str, load: Load) -> Iterator[Server]:
        """Runs a new server with a stopped connector whose offset is the start of a load."""
        folder = self.folder / run
        folder.mkdir()
        server = Server(self.binary, folder)
        config = self.database.login() | {
            "connector.class": "mysql",
            "topic.prefix": run,
            "table.include.list": rf"{DATABASE}\.{TABLE}",
            "snapshot.mode": "no_data",
        }
        try:
            server.start()
            create_at(server, config, {"file": load.start[0], "pos": load.start[1]})
            yield server
        finally:
            server.stop()
            shutil.rmtree(folder)

    @staticmethod
    def wait(server: Server, run: str, is_done: Callable[[], bool]) -> None:
        """Waits for a condition, and fails early if the task fails. The status is read rarely, because it costs CPU."""
        polls = itertools.count(1)

        def check() -> bool:
            if next(polls) % 100 == 0:
                for task in server.rest("GET", f"/connectors/{run}/status")["tasks"]:
                    if task["state"] == "FAILED":
                        raise RuntimeError(f"Highwater's task failed: {task.get('trace')}")
            return is_done()

        wait_until("Highwater has delivered the rows", check, PATIENCE)
