"""Upgrades a running pipeline file from the last release's own binary, while its source is being written.

The file has a SQL copy, a masked copy, a lake, a Kafka destination, a webhook and a stream. The upgrade follows
docs/operations/upgrade.md. The release is built from Git once, unless HIGHWATER_RELEASED names its binary.
"""

# suite: part=released/upgrade full compiles timeout=7200

import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

from testing.released.destinations.cluster import Cluster
from testing.released.harness import TIMEOUT, Highwater, Json, temporary_server
from testing.released.pipelines.site import compare
from testing.support import iceberg_readers, processes
from testing.support.health import assert_views_agree
from testing.support.http_sink import Receiver
from testing.support.packages import prepared
from testing.support.paths import REPOSITORY
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, Postgres
from testing.support.waiting import wait_until

RELEASE = "0.6.0"
COMMIT = "7e82d2436"
PIPELINE = "shop"
SIGNING = "http.signing.secrets"
SINKS = ["shop-replica", "shop-masked", "shop-lake", "shop-bus", "shop-hook"]
STREAM = "shop-app"
FILE = """
name: shop
source:
  url: {server}/shop
  password: ${{env:SHOP_PASSWORD}}
destinations:
  replica:
    url: {server}/replica
    password: ${{env:SHOP_PASSWORD}}
  masked:
    url: {server}/masked
    password: ${{env:SHOP_PASSWORD}}
    mask: {{customers.note: hash, orders.note: hash, visits.note: hash}}
    mask_key: ${{env:MASK_KEY}}
  bus:
    url: kafka://{broker}
    topics: "bus.{{table}}"
    settings: {{kafka.topic.partitions: 1}}
  lake:
    url: iceberg:./lake
    settings: {{iceberg.commit.interval.ms: 1000}}
  hook:
    url: {receiver}/hooks
    mode: events
  app:
    stream: {{}}
"""

ROWS = 1000
# Nothing changes customers, so only a second copy writes its rows. A change that is applied twice shows in visits.
TABLES = ["customers", "orders", "visits"]
SCHEMA = f"""
    CREATE TABLE customers (id int PRIMARY KEY, note text);
    CREATE TABLE orders (id int PRIMARY KEY, note text);
    CREATE TABLE visits (id int, note text);
    ALTER TABLE visits REPLICA IDENTITY FULL;
    INSERT INTO customers SELECT id, md5(id::text) FROM generate_series(1, {ROWS}) id;
    INSERT INTO orders SELECT * FROM customers"""
TRANSACTIONS_PER_PHASE = 30


class Change(NamedTuple):
    """A change of a row. The writer makes no two equal ones."""

    operation: str
    table: str
    id: int

    def statement(self) -> str:
        """Returns the SQL that makes the change."""
        return {
            "INSERT": f"INSERT INTO {self.table} VALUES ({self.id}, 'inserted');",
            "UPDATE": f"UPDATE {self.table} SET note = 'updated' WHERE id = {self.id};",
            "DELETE": f"DELETE FROM {self.table} WHERE id = {self.id};",
        }[self.operation]


def envelope_change(value: Json) -> Change:
    """Reads a record of a webhook or a topic. One that is no change of a row equals none of the writer's."""
    code: str = value["op"]
    operation = {"c": "INSERT", "u": "UPDATE", "d": "DELETE"}.get(code, code)
    row = value.get("after") or value.get("before") or {}
    return Change(operation, f"{value['source']['schema']}.{value['source']['table']}", row.get("id", 0))


def stream_change(record: Json) -> Change:
    """Reads a stream's record. A gap or an error equals none of the writer's changes."""
    row = record.get("after") or record.get("before") or {}
    return Change(record["op_type"], record.get("qual_table", ""), row.get("id", 0))


class Writer:
    """Commits transactions in the background, and lists their changes in order."""

    def __init__(self, database: Postgres, cleanup: ExitStack) -> None:
        self.changes: list[Change] = []
        self.transactions = 0
        self.stopping = threading.Event()
        self.running = cleanup.enter_context(ThreadPoolExecutor(1)).submit(self._write, database)
        cleanup.callback(self.stopping.set)

    def _write(self, database: Postgres) -> None:
        with closing(database.session()) as session:
            while not self.stopping.wait(0.05):
                number = self.transactions + 1
                changes = [
                    Change("INSERT", "public.orders", ROWS + number),
                    Change("UPDATE", "public.orders", ROWS + number - 1),
                    Change("DELETE", "public.orders", number),
                    Change("INSERT", "public.visits", number),
                ]
                session.run(f"BEGIN; {' '.join(change.statement() for change in changes)} COMMIT;")
                self.changes += changes
                self.transactions = number

    def wait_for_phase(self) -> None:
        """Waits for further transactions."""
        goal = self.transactions + TRANSACTIONS_PER_PHASE
        wait_until("the writer commits", lambda: self.transactions >= goal or self.running.done())

    def stop(self) -> None:
        """Stops writing, and raises the writer's error if it has failed."""
        self.stopping.set()
        self.running.result()


def unpack_release(folder: Path) -> None:
    """Writes the files of the release's commit into a folder."""
    archive = subprocess.run(["git", "archive", COMMIT], cwd=REPOSITORY, capture_output=True)
    if archive.returncode:
        sys.exit(
            f"cannot read release {RELEASE} from Git ({archive.stderr.decode().strip()}); "
            "in a shallow clone, run: git fetch --unshallow"
        )

    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)


def build_release(cache: str) -> None:
    """Builds the release with its own toolchain and dependencies, and keeps only the binary."""
    source = Path(cache, "source")
    unpack_release(source)

    command = ["cargo", "build", "--locked", "--package=highwater", "--bin=highwater", "--target-dir=target"]
    subprocess.run(command, cwd=source, check=True)
    shutil.move(source / "target/debug/highwater", cache)
    shutil.rmtree(source)


def released_binary() -> Path:
    """Returns the release's binary. Any other version would make the check meaningless."""
    named = os.environ.get("HIGHWATER_RELEASED")
    binary = Path(named or Path(prepared(f"highwater-{COMMIT}", build_release), "highwater")).resolve()

    version = subprocess.check_output([binary, "--version"], text=True).strip()
    if RELEASE not in version.split():
        sys.exit(f"{binary} must be release {RELEASE}, but its version is: {version}")
    return binary


class Installation:
    """A server that runs the pipeline file, with its databases, its Kafka cluster and its webhook's receiver."""

    def __init__(self, server: Highwater, cleanup: ExitStack) -> None:
        self.server = server
        self.receiver = cleanup.enter_context(Receiver())
        self.cluster = Cluster(server, cleanup)

        self.database = Postgres(server.folder, *processes.free_ports(1))
        cleanup.callback(self.database.stop)
        # PostgreSQL's shutdown would wait for the replication connection.
        cleanup.callback(server.kill)
        self.database.start()
        self.database.run("CREATE DATABASE shop; CREATE DATABASE replica; CREATE DATABASE masked", "postgres")
        self.database.run(SCHEMA)

        self.file = server.folder / "shop.yaml"
        url = f"postgres://{ADMIN}@127.0.0.1:{self.database.port}"
        self.file.write_text(FILE.format(server=url, receiver=self.receiver.origin, broker=self.cluster.kafka))
        server.environment |= {"SHOP_PASSWORD": ADMIN_PASSWORD, "MASK_KEY": "the key of the masked copy"}

    def start(self, binary: Path) -> None:
        """Starts `highwater run`. Later commands use the same binary."""
        backups = self.server.folder / "backups"
        backups.mkdir(exist_ok=True)
        self.server.use(binary)
        self.server.start(f'backup.dir = "{backups}"\nworker.offset_flush_interval_ms = 100', self.file)

    def catch_up(self) -> None:
        """Waits until every sink has the changes that are committed now."""
        offset = int(self.server.barrier(PIPELINE)["offset"])
        for sink in SINKS:
            self.server.wait_for_offset(sink, offset)

    def configurations(self) -> Json:
        """Returns the settings of each connector."""
        return {name: self.server.rest("GET", f"/connectors/{name}/config") for name in [PIPELINE, *SINKS]}

    def lake_table(self, table: str) -> Path:
        """Returns the folder of a table in the lake."""
        return self.server.folder / "lake/public" / table

    def versions_of_customers(self) -> Json:
        """Returns what changes in the copies if the rows of customers are written again."""
        return {
            "transactions": self.database.run("SELECT DISTINCT xmin::text FROM customers ORDER BY 1", "replica"),
            "masked": self.database.run("SELECT DISTINCT xmin::text FROM customers ORDER BY 1", "masked"),
            "records": len(self.cluster.records("bus.customers")),
            "files": iceberg_readers.describe(self.lake_table("customers"))["files"],
        }


def compare_counts(what: str, expected: Counter[object], actual: Counter[object]) -> Iterator[str]:
    """Reports the items that are missing, and the extra ones."""
    yield from compare(f"missing {what}", [], list(expected - actual))
    yield from compare(f"extra {what}", [], list(actual - expected))


def check_copies(site: Installation) -> Iterator[str]:
    """Compares the SQL copy and the lake with the source, without Highwater's help."""
    for table in TABLES:
        query = f"SELECT id, note FROM {table}"
        source = site.database.run(query).splitlines()
        replica = site.database.run(query, "replica").splitlines()
        lake = [f"{row['id']}|{row['note']}" for row in iceberg_readers.rows(site.lake_table(table))]

        yield from compare_counts(f"rows in the SQL copy of {table}", Counter(source), Counter(replica))
        yield from compare_counts(f"rows in the lake's {table}", Counter(source), Counter(lake))


def check_masked_copy(site: Installation) -> Iterator[str]:
    """Requires the source's rows without a clear value, and one hash for each value, whichever binary wrote it."""
    for table in TABLES:
        query = f"SELECT id, note FROM {table} ORDER BY id"
        source = [line.split("|") for line in site.database.run(query).splitlines()]
        masked = [line.split("|") for line in site.database.run(query, "masked").splitlines()]
        yield from compare(f"keys in the masked {table}", [key for key, _ in source], [key for key, _ in masked])

        values = [note for _, note in source]
        hashes = [note for _, note in masked]
        pairs = set(zip(values, hashes, strict=False))
        yield from compare(f"clear values in the masked {table}", set(), set(values) & set(hashes))
        yield from compare(f"pairs of value and hash in {table}", len(set(values)), len(pairs))
        yield from compare(f"different hashes in {table}", len(set(values)), len(set(hashes)))


def check_topics(site: Installation, written: list[Change]) -> Iterator[str]:
    """Requires that each table's topic has its first rows, and then each change once and in order."""
    for table in TABLES:
        records = site.cluster.records(f"bus.{table}")
        # A delete is followed by a tombstone, which has no payload.
        received = [envelope_change(json.loads(record["payload"])) for record in records if record["payload"]]

        first_rows = 0 if table == "visits" else ROWS
        expected = [change for change in written if change.table == f"public.{table}"]
        snapshot = [Change("r", f"public.{table}", key) for key in range(1, first_rows + 1)]
        yield from compare_counts(f"records in the topic of {table}", Counter(snapshot + expected), Counter(received))
        yield from compare(f"the topic of {table} has the source's order", True, received[first_rows:] == expected)


def check_webhook(site: Installation, written: list[Change]) -> Iterator[str]:
    """Requires every change and nothing else. A webhook may get a change twice."""
    received = {envelope_change(record["value"]) for record in site.receiver.accepted()}
    yield from compare_counts("changes at the webhook", Counter(written), Counter(received))


def check_stream(site: Installation, last_record: Json, written: list[Change]) -> Iterator[str]:
    """Requires that a client which resumes after this record gets each later change once, and in order."""
    expected = written[written.index(stream_change(last_record)) + 1 :]
    received = [stream_change(record) for record in site.server.read_stream(STREAM, last_record["pos"])]

    yield from compare_counts("changes in the stream", Counter(expected), Counter(received))
    yield from compare("the stream has the source's order", True, received == expected)


def check_trail(site: Installation, since: int) -> Iterator[str]:
    """Requires that the trail has no snapshot row, snapshot mark or gap from this offset on."""
    values = map(json.loads, site.server.kcat("-C", "-t", PIPELINE, "-o", str(since), "-e").splitlines())
    yield from compare("operations in the trail", ["c", "d", "u"], sorted({value["op"] for value in values}))


def check_upgrade(site: Installation, old_binary: Path, cleanup: ExitStack) -> Iterator[str]:
    """Writes before, during and after the upgrade, and then checks each destination."""
    server = site.server
    new_binary = server.binary

    site.start(old_binary)
    wait_until("the file is applied", lambda: server.request("GET", f"/services/v2/stream/{STREAM}")[0] == 200)
    site.catch_up()
    first_copy_end = server.end_offset(PIPELINE)

    writer = Writer(site.database, cleanup)
    writer.wait_for_phase()
    site.catch_up()
    configurations = site.configurations()
    versions = site.versions_of_customers()

    # The client stops inside a transaction, and before changes that the release has written.
    last_record = [record for record in server.read_stream(STREAM) if record["op_type"] == "UPDATE"][-1]
    writer.wait_for_phase()

    server.cli("backup", "before-upgrade")
    server.stop()
    writer.wait_for_phase()
    site.start(new_binary)

    site.catch_up()
    writer.wait_for_phase()
    writer.stop()
    site.catch_up()

    assert_views_agree([server.server], PIPELINE, "running", TIMEOUT)
    plan = json.loads(server.cli("pipeline", "plan", site.file, "--output=json"))
    yield from compare("steps of the unchanged file", [], plan["steps"])
    # `run` applies the file at its start, so the plan alone would miss a step that needs no consent.
    for name, settings in site.configurations().items():
        if name == "shop-hook" and SIGNING not in configurations[name]:
            yield from compare("the unsigned webhook has a secret", "********", settings.pop(SIGNING, None))
        yield from compare(f"changed settings of {name}", set(), settings.items() ^ configurations[name].items())

    yield from check_copies(site)
    yield from check_masked_copy(site)
    yield from check_topics(site, writer.changes)
    yield from check_webhook(site, writer.changes)
    yield from check_stream(site, last_record, writer.changes)
    yield from check_trail(site, first_copy_end)
    yield from compare("the copies of customers", versions, site.versions_of_customers())
    server.stop()


def main() -> None:
    """Runs the check, and exits with 1 if it finds a problem."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Runs the cleanup handlers.
    old_binary = released_binary()

    with temporary_server() as server, ExitStack() as cleanup:
        problems = list(check_upgrade(Installation(server, cleanup), old_binary, cleanup))

    if problems:
        sys.exit("\n".join([*problems, f"FAILED: upgrade, release {RELEASE}: {len(problems)} problems"]))
    print(f"ok: upgrade, release {RELEASE}")


if __name__ == "__main__":
    main()
