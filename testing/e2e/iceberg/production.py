"""Base classes for tests with S3 or a REST catalog. The sink reaches its target through a gateway; readers do not."""

import atexit
import functools
import shutil
import tempfile
from pathlib import Path
from typing import Any

from testing.e2e.iceberg.lake import QUICK_COMMITS
from testing.e2e.iceberg.lake_test import LakeTest
from testing.e2e.migrations.replication import drop
from testing.e2e.verify.engines import PASSWORD, Schema, binary
from testing.support import iceberg_readers as readers
from testing.support import processes, remedy
from testing.support.iceberg_servers.gateway import Gateway, Request
from testing.support.iceberg_servers.memory_bucket import MemoryBucket
from testing.support.iceberg_servers.reference import ReferenceCatalog
from testing.support.iceberg_servers.seaweed import BUCKET, KEY_ID, SECRET_KEY, Seaweed
from testing.support.server import Server
from testing.support.waiting import wait_until

S3_KEYS = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}


@functools.cache
def root() -> Path:
    folder = Path(tempfile.mkdtemp(prefix="hw-production."))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    (folder / "allowed").mkdir()
    return folder


@functools.cache
def seaweed() -> Seaweed:
    server = Seaweed(root() / "seaweed")
    atexit.register(server.stop)
    return server


@functools.cache
def reference() -> ReferenceCatalog:
    server = ReferenceCatalog(root() / "allowed/reference")
    atexit.register(server.stop)
    return server


class ProductionTest(LakeTest):
    """Each test has its own server and namespace. `events` has no key, so a repeated commit shows as duplicates."""

    url: str
    gateway: Gateway

    def setUp(self) -> None:
        self.source = Schema.create("postgres")
        self.addCleanup(drop, self.source)
        self.name, self.sink, self.sql = self.source.name, f"{self.source.name}-sink", self.source.run
        self.secrets: dict[str, str] = {}
        self.allowed_urls: list[str] = []
        self.properties: dict[str, str] = {}
        self.prepare_target()
        self.server = Server(binary(), self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(self.server.kill)
        self.server.configure(f"""worker.offset_flush_interval_ms = 100
            worker.allowed_paths = ['{root()}/allowed']
            worker.allowed_urls = {self.allowed_urls}""")
        self.server.start()
        self.rounds = 0
        self.sql("""CREATE TABLE items (id int PRIMARY KEY, n int, note text);
            INSERT INTO items SELECT n, 0, md5(n::text) FROM generate_series(1, 1000) n;
            CREATE TABLE events (id int, n int); ALTER TABLE events REPLICA IDENTITY FULL""")

    def tearDown(self) -> None:
        self.assert_no_secret(Path(self.server.log).read_text(encoding="utf-8"))

    def prepare_target(self) -> None:
        """Sets the target's URL, secrets and gateway, and the reader's properties."""
        raise NotImplementedError

    def open_gateway(self, upstream: str) -> Gateway:
        """Starts a gateway. It is allowed only if the server has not started yet."""
        gateway = Gateway(upstream)
        self.addCleanup(gateway.stop)
        self.allowed_urls.append(gateway.url)
        return gateway

    def address(self, table: str) -> str:
        """Returns the name or the location by which readers open a table."""
        return f"{self.name}.{table}"

    def is_commit(self, request: Request, table: str = "") -> bool:
        return request.method == "POST" and f"/tables/{table}" in request.path

    def assert_no_secret(self, text: str) -> None:
        for secret in self.secrets.values():
            self.assertNotIn(secret.split(":")[-1], text)

    def environment(self) -> dict[str, str]:
        inherited = self.server.environment().items()
        kept = {name: value for name, value in inherited if not name.startswith(("AWS_", "ICEBERG_"))}
        return kept | self.secrets | {"PGPASSWORD": PASSWORD, "AWS_EC2_METADATA_DISABLED": "true"}

    def cli(self, command: str | list[str], code: int | None = 0) -> str:
        """Runs a command. With `code=None`, it must fail."""
        done = self.server.run(command, env=self.environment())
        output = done.stdout + done.stderr
        is_expected = done.returncode != 0 if code is None else done.returncode == code
        self.assertTrue(is_expected, f"exit code {done.returncode}\n{output}\n{processes.tail_of(self.server.log, 8)}")
        self.assert_no_secret(output)
        return output

    def replicate(self, *flags: str, code: int | None = 0) -> str:
        settings = [QUICK_COMMITS, f"--sink-set=iceberg.namespace={self.name}", *flags]
        return self.cli(["replicate", self.source.url(), self.url, "--until-caught-up", *settings], code)

    def change(self) -> None:
        """Commits one transaction with inserts, updates, a key change and a delete."""
        self.rounds += 1
        self.sql(f"""BEGIN; INSERT INTO events VALUES ({self.rounds}, 0), ({self.rounds}, 0);
            UPDATE items SET n = n + 1 WHERE id % 100 IN (0, {self.rounds} % 100);
            UPDATE items SET id = id + 1000 WHERE id = (SELECT min(id) FROM items);
            DELETE FROM items WHERE id = {self.rounds} * 7; COMMIT""")

    def rows(self, table: str) -> list[readers.Row]:
        return readers.rows(self.address(table), properties=self.properties)

    def equals_source(self, table: str, rows: list[readers.Row]) -> bool:
        lines = ["|".join("" if value is None else str(value) for value in row.values()) for row in rows]
        return sorted(lines) == sorted(self.sql(f"SELECT * FROM {table}").splitlines())

    def assert_mirrored(self) -> None:
        """Waits for the sink without restarting or reconfiguring it."""

        def is_equal() -> bool:
            self.assertIsNone(self.failure())
            return all(self.equals_source(table, self.rows(table)) for table in ("events", "items"))

        wait_until("the tables are equal", is_equal, every=0.3, details=lambda: processes.tail_of(self.server.log))

    def failure(self) -> Any:
        """Returns the error that has stopped the sink, if there is one."""
        tasks = self.server.rest("GET", f"/connectors/{self.sink}/status")["tasks"]
        return next((task["trace"] for task in tasks if task["state"] == "FAILED"), None)

    def assert_stops(self, *texts: str) -> str:
        error: str = wait_until("the sink stops", self.failure, details=lambda: processes.tail_of(self.server.log))
        for text in texts:
            self.assertIn(text, error)
        self.assert_no_secret(error)
        return error

    def follow_remedy(self, error: str) -> None:
        for _, command in remedy.steps(error, self.sink):
            self.cli(command)
        wait_until("the sink runs", lambda: not self.failure())
        self.assert_mirrored()


class BucketTest(ProductionTest):
    """S3 without a catalog."""

    def prepare_target(self) -> None:
        self.gateway = self.open_gateway(seaweed().url)
        self.url = f"iceberg:s3://{BUCKET}/{self.name}?endpoint={self.gateway.url}"
        self.secrets, self.properties = dict(S3_KEYS), seaweed().reader_properties()

    def address(self, table: str) -> str:
        return f"s3://{BUCKET}/{self.name}/{self.name}/{table}"

    def is_commit(self, request: Request, table: str = "") -> bool:
        return request.method == "PUT" and f"{table}/metadata/v" in request.path and request.path.endswith(".json")


class CatalogTest(ProductionTest):
    """Apache's reference catalog."""

    def prepare_target(self) -> None:
        self.gateway = self.open_gateway(reference().url)
        self.url, self.properties = f"iceberg:{self.gateway.url}", {"uri": reference().url}


class MemoryBucketTest(BucketTest):
    """S3 without a catalog, for tests that count requests or check credentials themselves."""

    def prepare_target(self) -> None:
        self.bucket = MemoryBucket()
        self.gateway, for_readers = self.open_gateway(""), self.open_gateway("")
        self.gateway.rule = for_readers.rule = self.bucket.serve
        self.url = f"iceberg:s3://{BUCKET}/{self.name}?endpoint={self.gateway.url}"
        self.secrets = dict(S3_KEYS)
        keys = {"s3.access-key-id": KEY_ID, "s3.secret-access-key": SECRET_KEY}
        self.properties = keys | {"s3.endpoint": for_readers.url, "s3.region": "us-east-1"}
