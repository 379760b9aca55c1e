"""`make bench-sink`: writes the same rows into PostgreSQL with the SQL sink, Debezium's JDBC sink and psql.

Each contender inserts the rows into an empty table with a key, and then updates all of them. The sinks read topics
that were filled before. The contenders take turns, and each one's table is compared with the source's. The last line
has the medians, the targets and whether they are met: `{"bench":"sink","figures":{...},"targets":{...},"met":true}`.

`highwater_shaped` tests two columns of every row and hashes a third. Every row matches, so it saves no write.

Exit code: 0 without a regression, 1 with one, 2 when there are no figures.

Environment:
  HW_ONLY=shaping    runs only `highwater` and `highwater_shaped`, which need no JVM, and judges only their CPU
  HW_RUNS=n          runs of each contender (default 3)
  HW_TRANSACTIONS=n  transactions of 1,000 inserts, and as many of 1,000 updates (default 500)
"""

import json
import os
import statistics
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from testing.benchmarks import measure
from testing.benchmarks.rows import CREATE, PER_TRANSACTION, TABLE, load
from testing.benchmarks.verdict import main, report, say

# Importing engines has put these on the path.
from testing.demos.collect import end_of
from testing.demos.replicate.engines import PostgresEngine
from testing.peers.debezium.jdbc.jdbc_worker import JDBC_SINK, JdbcWorker, failure, start_registry
from testing.simulators.registry import Registry
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, DATABASE
from testing.support.server import Server, build
from testing.support.waiting import wait_until

TARGETS = {
    "rate_of_debezium": ("at least", 3.0),
    "rate_of_psql": ("at least", 0.5),
    "peak_mb": ("below", 150.0),
}
SHAPING_TARGETS = {"shaped_cpu_of_plain": ("at most", 1.25)}
TIMEOUT = 1800
# The heap and the collector of Kafka Connect's start script.
JAVA = ["-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]
# Debezium's rate doubles during its first 200,000 changes.
WARM_UP_CHANGES = 300_000
DEBEZIUM = {
    "connector.class": JDBC_SINK,
    "topics": f"avro.public.{TABLE}",
    "collection.name.format": TABLE,
    "insert.mode": "upsert",
    "primary.key.mode": "record_key",
    "delete.enabled": "true",
    # With the default converter, Debezium's sink fails on Highwater's header `hw`, which is a JSON object.
    "header.converter": "org.apache.kafka.connect.storage.StringConverter",
    "batch.size": "5000",
    "consumer.override.max.poll.records": "5000",
    "consumer.override.max.partition.fetch.bytes": str(8 << 20),
    "dialect.postgres.unnest.insert.enabled": "true",
}
CHECKSUM = f"SELECT count(*), sum(hashtextextended(r::text, 0)::numeric) FROM {TABLE} r"
PLAIN = {"connector.class": "SqlSink", "topics": "trail"}
CONDITION = "amount >= 0 and body <> 'none'"
MASK_KEY = "the key of the benchmark"
SHAPED = PLAIN | {
    "shape": json.dumps({TABLE: {"where": CONDITION, "mask": {"body": "hash"}}}),
    "shape.mask.key": MASK_KEY,
}
# Rows arrive in the order of their ids, and an update makes the number negative. So a binary search finds the progress.
PROGRESS = f"""
CREATE FUNCTION progress() RETURNS bigint STABLE LANGUAGE plpgsql AS $$
DECLARE
    inserted bigint := (SELECT coalesce(max(id), 0) FROM {TABLE});
    low bigint := 0;
    high bigint := inserted;
    middle bigint;
BEGIN
    WHILE low < high LOOP
        middle := (low + high + 1) / 2;
        IF (SELECT number < 0 FROM {TABLE} WHERE id = middle) THEN low := middle; ELSE high := middle - 1; END IF;
    END LOOP;
    RETURN inserted + low;
END $$;
"""
MERGE = f"""
BEGIN;
CREATE TEMPORARY TABLE staged (LIKE {TABLE}) ON COMMIT DROP;
\\copy staged FROM '{{}}'
INSERT INTO {TABLE} SELECT * FROM staged ON CONFLICT (id) DO UPDATE
    SET (number, body, at, amount, doc) = (excluded.number, excluded.body, excluded.at, excluded.amount, excluded.doc);
COMMIT;
"""


def updates(transactions: int) -> str:
    """Returns the statements that update every row, 1,000 in a transaction."""
    change = f"UPDATE {TABLE} SET number = -1 - number, amount = amount + 1 WHERE id BETWEEN {{}} AND {{}};\n"
    return "".join(change.format(n * PER_TRANSACTION + 1, (n + 1) * PER_TRANSACTION) for n in range(transactions))


def shaped_checksum() -> str:
    """Returns the query for the checksum of the shaped rows. It spells out HMAC, which needs no extension."""
    inner, outer = (bytes(byte ^ pad for byte in MASK_KEY.encode().ljust(64, b"\0")).hex() for pad in (0x36, 0x5C))
    digest = f"sha256(decode('{outer}', 'hex') || sha256(decode('{inner}', 'hex') || convert_to(body, 'UTF8')))"
    rows = f"SELECT id, number, left(encode({digest}, 'hex'), 32), at, amount, doc FROM {TABLE} WHERE {CONDITION}"
    return f"WITH {TABLE} AS ({rows}) {CHECKSUM}"


@dataclass
class Run:
    """The figures of one contender's run."""

    inserts_per_s: float
    updates_per_s: float
    cpu_us: float = 0
    peak_mb: float = 0

    @property
    def rows_per_s(self) -> float:
        """The rate over both halves."""
        return statistics.harmonic_mean([self.inserts_per_s, self.updates_per_s])


def rates(samples: list[tuple[float, int]], rows: int) -> tuple[float, float]:
    """Returns the rates of inserts and updates from the times at which the progress grew. Startup is not counted."""
    turn = next(index for index, (_, progress) in enumerate(samples) if progress >= rows)
    if turn in (0, len(samples) - 1):
        raise RuntimeError("too few commits were seen to give a rate; increase HW_TRANSACTIONS")
    (begin, at_begin), (middle, at_middle), (end, at_end) = samples[0], samples[turn], samples[-1]
    return (at_middle - at_begin) / (middle - begin), (at_end - at_middle) / (end - middle)


@dataclass
class Peers:
    """The servers of the comparison with Debezium."""

    connect: JdbcWorker
    registry: Registry


class Bench:
    """One benchmark, from the empty folder to the figures."""

    def __init__(self, folder: str) -> None:
        self.folder = Path(folder)
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.transactions = int(os.environ.get("HW_TRANSACTIONS", "500"))
        self.rows = self.transactions * PER_TRANSACTION
        self.source = PostgresEngine(self.folder / "source", fsync="off", max_wal_size="16GB")
        self.target = PostgresEngine(
            self.folder / "target", wal_level="replica", max_wal_size="16GB", shared_buffers="512MB"
        )
        self.highwater = Server(None, folder)
        only = os.environ.get("HW_ONLY", "")
        if only not in ("", "shaping"):
            raise RuntimeError("HW_ONLY must be shaping, or not set")
        self.peers = None if only else Peers(JdbcWorker(self.folder, self.highwater.kafka, JAVA), start_registry())
        self.checksum = ""
        self.shaped_checksum = ""
        self.sinks = 0

    def run(self) -> int:
        """Runs everything, and returns the exit code."""
        self.highwater.binary = build()
        self.highwater.start()
        self.fill()
        self.target.start()
        self.target.run(CREATE.partition("CREATE PUBLICATION")[0] + PROGRESS)
        contenders: dict[str, Callable[[], Run]] = {
            "highwater": partial(self.run_sink, self.highwater, PLAIN),
            "highwater_shaped": partial(self.run_sink, self.highwater, SHAPED),
        }
        if self.peers:
            contenders |= self.start_peers(self.peers)

        runs: dict[str, list[Run]] = {name: [] for name in contenders}
        for number in range(self.runs):
            names = list(contenders)
            for name in names[number % len(names) :] + names[: number % len(names)]:
                self.target.run(f"TRUNCATE {TABLE}; CHECKPOINT;")
                runs[name].append(contenders[name]())
                say(f"run {number + 1}, {name:16} {medians(runs[name][-1:])}")
                expected = self.shaped_checksum if name == "highwater_shaped" else self.checksum
                if (checksum := self.target.run(CHECKSUM)) != expected:
                    raise RuntimeError(f"the table of {name} has {checksum}, and the source's has {expected}")

        middle = {name: medians(each) for name, each in runs.items()}
        ours = middle["highwater"]
        judged = {"shaped_cpu_of_plain": middle["highwater_shaped"]["cpu_us"] / ours["cpu_us"]}
        targets = SHAPING_TARGETS
        if self.peers:
            judged |= {f"rate_of_{it}": ours["rows_per_s"] / middle[it]["rows_per_s"] for it in ("debezium", "psql")}
            targets = TARGETS | SHAPING_TARGETS
        sizes = {"peak_mb": max(run.peak_mb for run in runs["highwater"]), "rows": self.rows, "runs": self.runs}
        return int(report("sink", judged | sizes | middle, targets))

    def start_peers(self, peers: Peers) -> dict[str, Callable[[], Run]]:
        """Starts Kafka Connect, and returns the contenders of the comparison with Debezium and psql."""
        peers.connect.start()
        debezium = DEBEZIUM | peers.registry.converter("debezium")
        say("Warming up Kafka Connect's JVM")
        self.write(peers.connect, debezium, min(WARM_UP_CHANGES, 2 * self.rows))
        return {
            "psql": self.run_psql,
            "debezium": partial(self.run_sink, peers.connect, debezium),
            "highwater_avro": partial(self.run_sink, self.highwater, DEBEZIUM | peers.registry.converter("highwater")),
        }

    def fill(self) -> None:
        """Writes the changes to a trail, to a topic in Debezium's format with Avro, and to psql's files."""
        say(f"Capturing {self.rows} inserts and as many updates")
        self.source.start()
        self.source.run(CREATE)
        debezium = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "debezium.defaults": "true",
        }
        sources: dict[str, dict[str, str]] = {"trail": {}}
        if self.peers:
            sources["avro"] = debezium | self.peers.registry.converter("highwater")
        for name in sources:
            self.source.run(f"SELECT pg_create_logical_replication_slot('{name}', 'pgoutput');")
        for name, sql in (("inserts", load(self.transactions)), ("updates", updates(self.transactions))):
            self.source.run(f"{sql}\n\\copy (SELECT * FROM {TABLE} ORDER BY id) TO '{self.folder / name}'")
        self.checksum = self.source.run(CHECKSUM)
        self.shaped_checksum = self.source.run(shaped_checksum())
        for name, settings in sources.items():
            topic = DEBEZIUM["topics"] if name == "avro" else name
            config = {
                "connector.class": "postgres",
                "database.hostname": "127.0.0.1",
                "database.port": str(self.source.port),
                "database.user": ADMIN,
                "database.password": ADMIN_PASSWORD,
                "database.dbname": DATABASE,
                "topic.prefix": name,
                "slot.name": name,
                "slot.adopt": "stream",
                "snapshot.mode": "no_data",
                "publication.name": "bench",
                "publication.autocreate.mode": "disabled",
            }
            self.highwater.rest("POST", "/connectors", {"name": name, "config": config | settings})
            wait_until(f"{topic} is filled", partial(self.is_filled, name, topic), TIMEOUT, every=0.5)
            self.highwater.rest("PUT", f"/connectors/{name}/stop")
        self.source.stop()

    def is_filled(self, connector: str, topic: str) -> bool:
        """Returns whether a topic has all changes."""
        if error := failure(self.highwater, connector):
            raise RuntimeError(f"{connector} failed: {error}")
        with suppress(subprocess.CalledProcessError):  # The topic does not exist yet.
            return bool(end_of(self.highwater.kafka, topic, "-1") >= 2 * self.rows)
        return False

    def run_psql(self) -> Run:
        """Copies each file to a temporary table, and merges it with one statement."""
        seconds = []
        for name in ("inserts", "updates"):
            began = time.monotonic()
            self.target.run(MERGE.format(self.folder / name))
            seconds.append(time.monotonic() - began)
        return Run(self.rows / seconds[0], self.rows / seconds[1])

    def run_sink(self, worker: Server, config: dict[str, str]) -> Run:
        """Measures one sink. Highwater is restarted, so that its peak memory is that of this run."""
        if worker is self.highwater:
            worker.stop()
            worker.start()
        assert worker.child
        pid = worker.child.pid
        before = measure.cpu_us(pid)
        samples = self.write(worker, config, 2 * self.rows)
        return Run(*rates(samples, self.rows), (measure.cpu_us(pid) - before) / (2 * self.rows), measure.peak_mb(pid))

    def write(self, worker: Server, config: dict[str, str], changes: int) -> list[tuple[float, int]]:
        """Runs a new sink until the table has this many changes. Returns the times at which their number grew."""
        self.sinks += 1
        name = f"sink-{self.sinks}"
        url = f"jdbc:postgresql://127.0.0.1:{self.target.port}/{DATABASE}?reWriteBatchedInserts=true"
        login = {"connection.url": url, "connection.username": ADMIN, "connection.password": ADMIN_PASSWORD}
        worker.rest("POST", "/connectors", {"name": name, "config": config | login})
        session, samples, idle_since = self.target.session(), [(0.0, 0)], time.monotonic()
        while samples[-1][1] < changes:
            time.sleep(0.025)
            progress, now = int(session.run("SELECT progress();")[0]), time.monotonic()
            if progress > samples[-1][1]:
                samples.append((now, progress))
                idle_since = now
            elif now > idle_since + 2 and ((error := failure(worker, name)) or now > idle_since + TIMEOUT):
                raise RuntimeError(f"{name} stopped after {progress} changes: {error}")
        worker.rest("DELETE", f"/connectors/{name}")
        others = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend';"
        wait_until(f"{name} has disconnected", lambda: session.run(others) == ["1"], TIMEOUT)
        session.close()
        return samples[1:]

    def stop(self) -> None:
        """Ends what still runs."""
        if self.peers:
            self.peers.connect.kill()
            self.peers.registry.stop()
        for server in (self.highwater, self.source, self.target):
            server.stop()


def medians(runs: list[Run]) -> dict[str, float]:
    """Returns the median of each figure that was measured."""
    names = ("rows_per_s", "inserts_per_s", "updates_per_s", "cpu_us", "peak_mb")
    middle = {name: statistics.median(getattr(run, name) for run in runs) for name in names}
    return {name: figure for name, figure in middle.items() if figure}


if __name__ == "__main__":
    main(Bench)
