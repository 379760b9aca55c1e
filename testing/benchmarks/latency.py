"""The latency part of `make bench-postgres`: the time from a commit to a consumer, at 1,000 commits per second."""

import re
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from testing.benchmarks.brokers import ApacheKafka
from testing.benchmarks.measure import cpu_us
from testing.benchmarks.verdict import say
from testing.peers.debezium.jdbc.jdbc_worker import JdbcWorker
from testing.support import processes
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, DATABASE, Postgres
from testing.support.server import Server
from testing.support.waiting import wait_until
from testing.support.websocket import WebSocket

RATE = 1000
MEASURED = 10 * RATE
# The JVM needs longer to reach its steady state.
WARM_UP = {"highwater": 2 * RATE, "debezium": 20 * RATE}
JAVA = ["-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]
SENT = re.compile(r'"sent_us":(\d+)')
TIMEOUT = 120
# pg_sleep rounds up to a millisecond, so some commits follow each other without a pause.
WRITER = """
DO $$
DECLARE began timestamptz := clock_timestamp();
BEGIN
    FOR n IN 1..{count} LOOP
        PERFORM pg_sleep_until(began + n * interval '1 second' / {rate});
        INSERT INTO ticks (sent_us) VALUES (extract(epoch FROM clock_timestamp()) * 1e6);
        COMMIT;
    END LOOP;
END $$;
"""


def connector(postgres: Postgres, name: str) -> dict[str, str]:
    """Returns the settings that all contenders share."""
    return {
        "database.hostname": "127.0.0.1",
        "database.port": str(postgres.port),
        "database.user": ADMIN,
        "database.password": ADMIN_PASSWORD,
        "database.dbname": DATABASE,
        "topic.prefix": name,
        "slot.name": name,
        "snapshot.mode": "no_data",
        "publication.name": "ticks",
        "publication.autocreate.mode": "disabled",
    }


def await_streaming(postgres: Postgres) -> None:
    """Waits until a connector reads its slot."""
    query = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
    wait_until("the connector streams", lambda: postgres.run(query) == "1", TIMEOUT)


@contextmanager
def highwater(postgres: Postgres, folder: Path, binary: str) -> Iterator[tuple[Iterator[str], int]]:
    """Runs a server with its embedded log, and yields the messages of a data stream and the process id."""
    server = Server(binary, folder)
    try:
        server.start()
        config = connector(postgres, folder.name) | {"connector.class": "postgres"}
        server.rest("POST", "/connectors", {"name": folder.name, "config": config})
        await_streaming(postgres)
        server.rest("POST", "/services/v2/stream/ticks", {"source": {"trail": folder.name}})
        with closing(WebSocket(f"ws://{server.http}/services/v2/stream/ticks")) as socket:
            yield socket.messages(), server.child.pid
    finally:
        server.stop()


@contextmanager
def debezium(postgres: Postgres, folder: Path, runs: int) -> Iterator[Iterator[str]]:
    """Runs Debezium on Kafka Connect and Apache Kafka, and yields the values that kcat consumes."""
    broker, topic = ApacheKafka(str(folder)), f"{folder.name}.public.ticks"
    worker = JdbcWorker(folder, broker.broker, JAVA, plugins=[""])
    config = connector(postgres, folder.name) | {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
        # The defaults are 500 ms and 5 ms.
        "poll.interval.ms": "1",
        "producer.override.linger.ms": "0",
    }
    with ExitStack() as stack:
        stack.callback(broker.run, "stop")
        broker.start()
        broker.topic(topic, 1)
        stack.callback(worker.kill)
        worker.start()
        worker.rest("POST", "/connectors", {"name": folder.name, "config": config})
        await_streaming(postgres)
        command = ["timeout", str(TIMEOUT * runs), "kcat", "-C", "-u", "-q", "-b", broker.broker, "-t", topic]
        kcat = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        stack.callback(kcat.terminate)
        yield iter(kcat.stdout or ())


def observe(postgres: Postgres, messages: Iterator[str], warm_up: int) -> tuple[float, float]:
    """Writes rows while it reads them. Returns the median and the 99th percentile in milliseconds."""
    count, latencies = warm_up + MEASURED, list[float]()
    command = [*postgres.psql_command(), "-c", WRITER.format(count=count, rate=RATE)]
    with subprocess.Popen(command, env=postgres.environment()):
        for message in messages:
            now_us = time.time() * 1e6
            latencies += [(now_us - int(sent)) / 1000 for sent in SENT.findall(message)]
            if len(latencies) >= count:
                break
    if len(latencies) != count:
        raise RuntimeError(f"{len(latencies)} of {count} rows arrived")
    percentiles = statistics.quantiles(latencies[warm_up:], n=100)
    return percentiles[49], percentiles[98]


def measure(folder: str, binary: str, runs: int) -> dict[str, float]:
    """Returns the medians of each contender's runs. Debezium starts once, and warms up once."""
    # The database would normally have a disk of its own, so its fsync must not compete with the log's.
    postgres = Postgres(f"{folder}/latency", *processes.free_ports(1), fsync="off", max_replication_slots=runs + 1)
    costs: list[float] = []
    seen: dict[str, list[tuple[float, float]]] = {name: [] for name in WARM_UP}

    def note(name: str, messages: Iterator[str], warm_up: int) -> None:
        seen[name].append(observe(postgres, messages, warm_up))
        say(f"{name:22} median {seen[name][-1][0]:.2f} ms, p99 {seen[name][-1][1]:.2f} ms")

    def place(name: str) -> Path:
        (path := Path(folder, "latency", name)).mkdir()
        return path

    Path(folder, "latency").mkdir()
    try:
        postgres.start()
        postgres.run(f"CREATE DATABASE {DATABASE};", database="postgres")
        postgres.run("CREATE TABLE ticks (id serial PRIMARY KEY, sent_us bigint);")
        postgres.run("CREATE PUBLICATION ticks FOR ALL TABLES;")
        for run in range(runs):
            with highwater(postgres, place(f"highwater_{run}"), binary) as (messages, pid):
                before = cpu_us(pid)
                note("highwater", messages, WARM_UP["highwater"])
                costs.append((cpu_us(pid) - before) / (WARM_UP["highwater"] + MEASURED))
        with debezium(postgres, place("debezium"), runs) as messages:
            for run in range(runs):
                note("debezium", messages, 0 if run else WARM_UP["debezium"])
    finally:
        postgres.stop()
    figures = {
        f"{name}_{figure}_ms": statistics.median(values)
        for name, pairs in seen.items()
        for figure, values in zip(("median", "p99"), zip(*pairs, strict=True), strict=True)
    }
    return figures | {
        "cpu_us_per_commit": statistics.median(costs),
        "median_latency_of_debezium": figures["highwater_median_ms"] / figures["debezium_median_ms"],
        "p99_latency_of_debezium": figures["highwater_p99_ms"] / figures["debezium_p99_ms"],
    }
