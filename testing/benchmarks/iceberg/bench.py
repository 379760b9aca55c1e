"""`make bench-iceberg`: measures the Iceberg sink on a local folder, with Apache's Iceberg sink as the peer.

A sink is paused while its topic is filled, and timed from its resumption until it has committed the last row. Both
sinks commit every second. Highwater's CPU time and memory include its log, and Apache's do not.

1. Inserts. Apache's sink reads flat JSON rows and only appends them. An uncounted round warms up its JVM.
2. Updates of random rows of a table with random UUID keys, and as many again at ten times the size.
3. A scan with PyIceberg after the first updates, and one of a fresh copy.

The last line has the figures and the targets. Exit code: 0 without a regression, 1 with one, 2 without figures.

Environment:
  HW_RUNS=n          rounds of inserts and of scans (default 3)
  HW_TRANSACTIONS=n  transactions of 1,000 rows in each round (default 1,000, so the large table has ten million rows;
                     that needs about 25 GB in TMPDIR)
"""

import json
import os
import statistics
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from testing.benchmarks import measure
from testing.benchmarks.rows import CREATE, PER_TRANSACTION
from testing.benchmarks.sink import JAVA, TIMEOUT
from testing.benchmarks.verdict import main, report, rounded, say
from testing.demos.replicate.engines import PostgresEngine
from testing.peers.debezium.case import JSON
from testing.peers.debezium.jdbc.jdbc_worker import JdbcWorker, failure
from testing.support import iceberg_readers as readers
from testing.support.postgres import ADMIN_PASSWORD
from testing.support.server import Server, build
from testing.support.waiting import wait_until

TARGETS = {
    "rate_of_apache": ("at least", 2.0),
    "cpu_of_apache": ("at most", 0.5),
    "update_rate_of_inserts": ("at least", 0.5),
    "update_cost_at_ten_times": ("at most", 2.0),
    "scan_time_of_fresh": ("at most", 1.5),
    "peak_mb": ("below", 300.0),
}
COMMIT_MS = "1000"
KEYS = {"rows": "n", "uuids": "md5('key' || n)::uuid"}
VALUES = """(n * 7919 % 2147483647)::integer, md5('a' || n) || md5('b' || n) || md5('c' || n),
    timestamptz '2024-01-01 00:00:00+00' + n * interval '1234567 microseconds', n * 104729 % 1000000000 / 100.0,
    jsonb_build_object('k', n % 1000, 'tag', left(md5(n::text), 8))"""
PLAIN_JSON = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false"}
APACHE = PLAIN_JSON | {
    "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
    "topics": "flat.public.rows",
    "key.converter": "org.apache.kafka.connect.converters.ByteArrayConverter",
    "value.converter": JSON,
    "header.converter": "org.apache.kafka.connect.converters.ByteArrayConverter",
    "consumer.override.max.poll.records": "5000",
    "consumer.override.max.partition.fetch.bytes": str(8 << 20),
    "iceberg.catalog.type": "hadoop",
    "iceberg.tables": "apache.rows",
    "iceberg.tables.auto-create-enabled": "true",
    "iceberg.control.commit.interval-ms": COMMIT_MS,
}


@dataclass
class Cost:
    """The figures of one round."""

    rows_per_s: float
    cpu_us: float
    peak_mb: float


def median(costs: list[Cost]) -> Cost:
    return Cost(**{name: statistics.median(getattr(cost, name) for cost in costs) for name in vars(costs[0])})


def current_metadata(table: Path) -> dict[str, Any]:
    """Reads a table's metadata file. Unlike a request to its sink, that adds nothing to the sink's CPU time."""
    folder = table / "metadata"
    with suppress(FileNotFoundError):  # Apache's sink deletes the hint before it replaces it.
        return dict(json.loads((folder / f"v{(folder / 'version-hint.text').read_text()}.metadata.json").read_text()))
    return {}


class Bench:
    """One benchmark, from the empty folder to the figures."""

    def __init__(self, folder: str) -> None:
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.rows = int(os.environ.get("HW_TRANSACTIONS", "1000")) * PER_TRANSACTION
        self.lake = Path(folder, "lake")
        self.source = PostgresEngine(
            Path(folder, "source"), fsync="off", full_page_writes="off", shared_buffers="1GB", jit="off"
        )
        self.highwater = Server(None, folder)
        self.connect = JdbcWorker(Path(folder), self.highwater.kafka, JAVA, ["iceberg"])
        self.sizes = dict.fromkeys(KEYS, 0)

    def run(self) -> int:
        """Runs everything, and returns the exit code."""
        self.lake.mkdir()
        self.highwater.binary = build()
        self.highwater.configure(f"worker.offset_flush_interval_ms = 100\nworker.allowed_paths = ['{self.lake}']")
        self.highwater.start()
        self.source.start()
        self.source.run(f"{CREATE} CREATE TABLE uuids (LIKE rows INCLUDING ALL);")
        self.source.run("ALTER TABLE uuids ALTER id TYPE uuid USING NULL;")
        costs = self.compare_inserts()
        self.replicate("uuids", "uuids")
        costs["uuid_inserts"] = self.drain("uuids", partial(self.insert, "uuids", self.rows))
        costs["updates"] = self.drain("uuids", self.update)
        self.replicate("fresh", "uuids")
        self.remove("fresh")
        scans = {name: min(self.scan(name, "uuids") for _ in range(self.runs)) for name in ("uuids", "fresh")}
        costs["growth"] = self.drain("uuids", partial(self.insert, "uuids", 9 * self.rows))
        costs["large_updates"] = self.drain("uuids", self.update)
        self.scan("uuids", "uuids")
        judged = {
            "rate_of_apache": costs["inserts"].rows_per_s / costs["apache"].rows_per_s,
            "cpu_of_apache": costs["inserts"].cpu_us / costs["apache"].cpu_us,
            "update_rate_of_inserts": costs["updates"].rows_per_s / costs["inserts"].rows_per_s,
            "update_cost_at_ten_times": costs["large_updates"].cpu_us / costs["updates"].cpu_us,
            "scan_time_of_fresh": scans["uuids"] / scans["fresh"],
            "peak_mb": max(cost.peak_mb for name, cost in costs.items() if name != "apache"),
            "largest_table_rows": self.sizes["uuids"],
        }
        return int(report("iceberg", judged | {name: vars(cost) for name, cost in costs.items()}, TARGETS))

    def compare_inserts(self) -> dict[str, Cost]:
        """Lets both sinks write the same rows in turn."""
        self.replicate("rows", "rows")
        flat = self.highwater.rest("GET", "/connectors/rows/config") | PLAIN_JSON
        flat |= dict.fromkeys(("name", "topic.prefix", "slot.name"), "flat") | {
            "database.password": ADMIN_PASSWORD,
            "topic.routing": "table",
            "transforms": "flat",
            "transforms.flat.type": "io.debezium.transforms.ExtractNewRecordState",
        }
        self.highwater.rest("PUT", "/connectors/flat/config", flat)
        self.highwater.run(["topic", "create", "control-iceberg"]).check_returncode()
        self.connect.start()
        places = {"iceberg.catalog.warehouse": str(self.lake), "iceberg.kafka.bootstrap.servers": self.highwater.kafka}
        self.connect.rest("PUT", "/connectors/apache/config", APACHE | places)

        def fill() -> int:
            self.pause(self.connect, "apache")
            self.insert("rows", self.rows)
            self.barrier("flat")
            return self.rows

        ours, theirs = [], []
        for _ in range(1 + self.runs):
            ours.append(self.drain("rows", fill))
            theirs.append(self.timed(self.connect, "apache", self.rows, self.has_apache_finished))
        self.connect.kill()
        for name in ("rows", "apache"):
            self.scan(name, "rows")
        self.highwater.run(["connector", "delete", "flat", "--drop-slot"]).check_returncode()
        self.highwater.run(["topic", "delete", APACHE["topics"], "--yes"]).check_returncode()
        self.remove("rows")
        return {"inserts": median(ours[1:]), "apache": median(theirs[1:])}

    def has_apache_finished(self) -> bool:
        snapshots = current_metadata(self.lake / "apache/rows").get("snapshots", [])
        return any(int(each["summary"]["total-records"]) >= self.sizes["rows"] for each in snapshots)

    def replicate(self, name: str, table: str) -> None:
        """Creates a pipeline into the namespace `name`, and waits for its first copy."""
        flags = [f"--name={name}", f"--tables={table}", "--until-caught-up", f"--sink-set=iceberg.namespace={name}"]
        flags.append(f"--sink-set=iceberg.commit.interval.ms={COMMIT_MS}")
        done = self.highwater.run(["replicate", self.source.url(), f"iceberg:{self.lake}", *flags])
        if done.returncode:
            raise RuntimeError(done.stderr)

    def remove(self, name: str) -> None:
        steps = [f"connector delete {name}-sink", f"connector delete {name} --drop-slot", f"topic delete {name} --yes"]
        for step in steps:
            self.highwater.run(step.split()).check_returncode()

    def insert(self, table: str, rows: int) -> int:
        say(f"Inserting {rows} rows into {table}")
        select = f"INSERT INTO {table} SELECT {KEYS[table]}, {VALUES} FROM generate_series"
        firsts = range(self.sizes[table], self.sizes[table] + rows, PER_TRANSACTION)
        self.source.run("".join(f"{select}({first}::bigint, {first + PER_TRANSACTION - 1}) n;" for first in firsts))
        self.sizes[table] += rows
        return rows

    def update(self) -> int:
        """Updates random rows, and returns their number. A row that a transaction draws twice changes once."""
        say(f"Updating about {self.rows} of {self.sizes['uuids']} rows")
        drawn = f"SELECT floor(random() * {self.sizes['uuids']})::bigint n FROM generate_series(1, {PER_TRANSACTION})"
        keys = f"ARRAY(SELECT {KEYS['uuids']} FROM ({drawn}) drawn)"
        change = f"UPDATE uuids SET number = -1 - number WHERE id = ANY ({keys}) RETURNING 1"
        counted = f"WITH changed AS ({change}) SELECT count(*) FROM changed;"
        settings = "SET seed = 0.5; SET enable_seqscan = off;"
        return sum(map(int, self.source.run(settings + counted * (self.rows // PER_TRANSACTION)).split()))

    def barrier(self, name: str) -> int:
        """Waits until a source connector has written everything, and returns the end of its trail."""
        request: dict[str, str] = {}
        path = f"/highwater/v1/connectors/{name}/barrier"
        while (answer := self.highwater.rest("POST", path, request))["state"] != "reached":
            request = {"barrier": answer["barrier"]}
        return int(answer.get("offset") or 0)

    def drain(self, name: str, fill: Callable[[], int]) -> Cost:
        """Times Highwater's sink on the changes of `fill`, which returns their number."""
        self.pause(self.highwater, f"{name}-sink")
        rows, end = fill(), self.barrier(name)
        [state] = (self.lake / "highwater").glob(f"{name}_sink_*")

        def has_finished() -> bool:
            metadata = current_metadata(state)
            return bool(metadata) and int(json.loads(metadata["properties"]["highwater.ledger"])["next_offset"]) >= end

        return self.timed(self.highwater, f"{name}-sink", rows, has_finished)

    def pause(self, worker: Server, name: str) -> None:
        worker.rest("PUT", f"/connectors/{name}/pause")
        tasks = partial(worker.rest, "GET", f"/connectors/{name}/status")
        wait_until(
            f"{name} is paused", lambda: [task["state"] for task in tasks()["tasks"]] == ["PAUSED"], details=tasks
        )

    def timed(self, worker: Server, name: str, rows: int, has_finished: Callable[[], bool]) -> Cost:
        """Resumes a sink, and measures its process until the rows are committed."""
        pid = worker.child.pid
        measure.reset_peak_mb(pid)
        cpu, began = measure.cpu_us(pid), time.monotonic()
        worker.rest("PUT", f"/connectors/{name}/resume")
        while True:
            with suppress(TimeoutError):
                wait_until(f"{name} has finished", has_finished, seconds=5)
                break
            if (error := failure(worker, name)) or time.monotonic() > began + TIMEOUT:
                raise RuntimeError(f"{name} did not finish: {error}")
        seconds, cpu = time.monotonic() - began, measure.cpu_us(pid) - cpu
        cost = Cost(rows / seconds, cpu / rows, measure.peak_mb(pid))
        say(f"  {name}: {rounded(vars(cost))}")
        return cost

    def scan(self, namespace: str, table: str) -> float:
        """Returns the seconds of a full scan, whose row count and sum must be the source's."""
        folder = self.lake / namespace / table
        scan = readers.started("pyiceberg").call("timed_scan", table=str(folder), summed="number")
        found, expected = f"{scan['rows']}|{scan['sum']}", self.source.run(f"SELECT count(*), sum(number) FROM {table}")
        if found != expected:
            raise RuntimeError(f"{namespace}.{table} has the count and sum {found}, and the source has {expected}")
        return float(scan["seconds"])

    def stop(self) -> None:
        """Ends what still runs."""
        self.connect.kill()
        self.highwater.stop()
        self.source.stop()


if __name__ == "__main__":
    main(Bench)
