"""`make bench-kafka`: drains PostgreSQL into Apache Kafka, beside Debezium on Kafka Connect.

Both sources are stopped while rows are inserted. Each then runs alone, and is timed from its first record to its last.
Both write Debezium's envelope as JSON without schemas, uncompressed, to one partition. Highwater delivers exactly
once, and its figures include its trail. Debezium delivers at least once. An uncounted round warms up the JVMs.

The last line has the figures and the targets. Exit code: 0 without a regression, 1 with one, 2 without figures.

Environment:
  HW_RUNS=n          rounds (default 3)
  HW_TRANSACTIONS=n  transactions of 1,000 rows in each round (default 1,000)
"""

import json
import os
import subprocess
from pathlib import Path

from testing.benchmarks import measure
from testing.benchmarks.iceberg.bench import VALUES, Cost, median
from testing.benchmarks.rows import CREATE, PER_TRANSACTION
from testing.benchmarks.sink import JAVA, TIMEOUT
from testing.benchmarks.verdict import main, report, rounded, say
from testing.demos.replicate.engines import PostgresEngine
from testing.peers.debezium.case import SCHEMALESS
from testing.peers.debezium.jdbc.jdbc_worker import JdbcWorker, failure
from testing.support.kafka import Apache
from testing.support.postgres import ADMIN_PASSWORD
from testing.support.processes import free_ports
from testing.support.server import Server, build
from testing.support.waiting import wait_until

TARGETS = {"rate_of_debezium": ("at least", 2.0), "peak_mb": ("at most", 200.0)}
DEBEZIUM = SCHEMALESS | {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "database.password": ADMIN_PASSWORD,
    "plugin.name": "pgoutput",
    "publication.name": "bench",
    "slot.name": "theirs",
    "topic.prefix": "theirs",
    "topic.creation.default.partitions": "1",
    "topic.creation.default.replication.factor": "1",
    "max.batch.size": "8192",
    "max.queue.size": "32768",
    "poll.interval.ms": "10",
    "producer.override.batch.size": str(512 << 10),
    "producer.override.linger.ms": "10",
}


class Bench:
    """One benchmark, from the empty folder to the figures."""

    def __init__(self, folder: str) -> None:
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.rows = int(os.environ.get("HW_TRANSACTIONS", "1000")) * PER_TRANSACTION
        self.size = 0
        self.source = PostgresEngine(Path(folder, "source"), fsync="off", full_page_writes="off", jit="off")
        self.kafka = Apache(folder, free_ports(1)[0], "plaintext")
        self.broker = f"127.0.0.1:{self.kafka.port}"
        self.highwater = Server(None, folder)
        self.connect = JdbcWorker(Path(folder), self.broker, JAVA, [""])
        self.workers = {"ours": self.highwater, "theirs": self.connect}

    def run(self) -> int:
        """Runs everything, and returns the exit code."""
        self.start()
        costs: dict[str, list[Cost]] = {name: [] for name in self.workers}
        for _ in range(1 + self.runs):
            self.insert(self.rows)
            for name in self.workers:
                costs[name].append(self.drain(name))

        ours = median(costs["ours"][1:])
        theirs = median(costs["theirs"][1:])
        judged = {
            "rate_of_debezium": ours.rows_per_s / theirs.rows_per_s,
            "peak_mb": max(cost.peak_mb for cost in costs["ours"]),
        }
        return int(report("kafka", judged | {"highwater": vars(ours), "debezium": vars(theirs)}, TARGETS))

    def start(self) -> None:
        """Creates both pipelines, and stops their sources after the first snapshot."""
        settings = ["heap=1g", "jvm=-XX:+UseG1GC", "auto.create.topics.enable=false"]
        Apache.run("start", self.kafka.folder, self.kafka.port, *settings)
        self.source.start()
        self.source.run(CREATE)
        self.insert(PER_TRANSACTION)

        url = f"kafka://{self.broker}"
        self.highwater.binary = build()
        self.highwater.configure(f"worker.allowed_urls = ['{url}']")
        self.highwater.start()
        flags = ["--name=ours", "--until-caught-up", "--sink-set=kafka.topic.config.cleanup.policy=delete"]
        done = self.highwater.run(["replicate", self.source.url(), url, *flags])
        if done.returncode:
            raise RuntimeError(done.stderr)

        config = self.highwater.rest("GET", "/connectors/ours/config")
        login = {f"database.{key}": config[f"database.{key}"] for key in ("hostname", "port", "user", "dbname")}
        self.connect.start()
        self.connect.rest("PUT", "/connectors/theirs/config", DEBEZIUM | login)
        for name in self.workers:
            self.finish(name)

    def insert(self, rows: int) -> None:
        say(f"Inserting {rows} rows")
        select = f"INSERT INTO rows SELECT n, {VALUES} FROM generate_series"
        firsts = range(self.size, self.size + rows, PER_TRANSACTION)
        self.source.run("".join(f"{select}({first}::bigint, {first + PER_TRANSACTION - 1}) n;" for first in firsts))
        self.size += rows

    def tail(self, name: str, offsets: int) -> list[tuple[int, int]]:
        """Returns the id and the time in milliseconds of the committed records at a topic's last offsets."""
        topic = ["-b", self.broker, "-t", f"{name}.public.rows"]
        command = ["kcat", "-Ceq", *topic, f"-o-{offsets}", "-c", str(offsets), "-f", r"%k %T\n"]
        lines = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT).stdout.splitlines()
        return [(json.loads(key)["id"], int(time)) for key, time in map(str.split, lines)]

    def finish(self, name: str) -> None:
        """Waits for the last row, and stops the source."""
        worker = self.workers[name]

        def has_finished() -> bool:
            if error := failure(worker, name):
                raise RuntimeError(error)
            return self.size - 1 in dict(self.tail(name, 3))

        wait_until(f"{name} has finished", has_finished, TIMEOUT, every=1)
        worker.rest("PUT", f"/connectors/{name}/stop")
        wait_until(f"{name} has stopped", lambda: not worker.rest("GET", f"/connectors/{name}/status")["tasks"])

    def drain(self, name: str) -> Cost:
        worker = self.workers[name]
        pid = worker.child.pid
        measure.reset_peak_mb(pid)
        cpu = measure.cpu_us(pid)
        worker.rest("PUT", f"/connectors/{name}/resume")
        self.finish(name)
        cpu = measure.cpu_us(pid) - cpu

        # Transaction markers take offsets too.
        first = self.size - self.rows
        records = [record for record in self.tail(name, self.rows + self.rows // 10) if record[0] >= first]
        if [key for key, _ in records] != list(range(first, self.size)):
            raise RuntimeError(f"{name} did not deliver each row once, in order")

        seconds = (records[-1][1] - records[0][1]) / 1000
        cost = Cost(self.rows / seconds, cpu / self.rows, measure.peak_mb(pid))
        say(f"  {name}: {rounded(vars(cost))}")
        return cost

    def stop(self) -> None:
        """Ends what still runs."""
        self.connect.kill()
        self.highwater.stop()
        self.source.stop()
        self.kafka.stop()


if __name__ == "__main__":
    main(Bench)
