"""A real PostgreSQL with payments, the real server that captures it, and the stream `shop`."""

import json
import os
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from testing.support import processes
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, DATABASE, Postgres
from testing.e2e.libraries.programs import run
from testing.support.server import RestError, Server, build
from websockets import InvalidStatus
from websockets.sync.client import connect

from testing.support.waiting import wait_until

PATIENCE = 120


class Shop:
    """Both servers, below one folder."""

    def __init__(self, folder):
        [database] = processes.free_ports(1)
        self.folder = Path(folder)
        self.postgres = Postgres(folder, database, fsync="off", max_connections="100")  # it is never killed
        self.server = Server(build(), folder)
        self.url = f"ws://{self.server.http}"
        self.conninfo = f"postgresql://{ADMIN}:{ADMIN_PASSWORD}@127.0.0.1:{database}/{DATABASE}"
        self.sql = None

    def capture(self):
        """Returns when the snapshot is over, so that every payment is a change of a transaction."""
        self.sql("CREATE TABLE payments (id bigserial PRIMARY KEY, amount numeric NOT NULL, note text);")
        self.create_connector(self.postgres.port)
        streaming = "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming';"
        wait_until("the source streams", lambda: self.sql(streaming))
        wait_until("the stream is made", self._made)

    def create_connector(self, port, settings=()):
        """Captures `payments` through this port."""
        self.server.rest("POST", "/connectors", {"name": "shop", "config": {
            "connector.class": "postgres", "topic.prefix": "shop", "table.include.list": r"public\.payments",
            "database.hostname": "127.0.0.1", "database.port": str(port), **dict(settings),
            "database.user": ADMIN, "database.password": ADMIN_PASSWORD, "database.dbname": DATABASE,
        }})  # fmt: skip

    def _made(self):
        with suppress(RestError):  # until the trail is there
            return self.stream("shop", bufferSize=131072)

    def stream(self, name, method="POST", **attributes):
        """Makes a stream over the trail."""
        return self.server.rest(method, f"/services/v2/stream/{name}", {"source": {"trail": "shop"}} | attributes)

    def pay(self, rows):
        """One transaction, of amounts that no double holds; its last id."""
        amounts = f"SELECT 1e20 + random()::numeric FROM generate_series(1, {rows})"
        return int(self.sql(f"INSERT INTO payments (amount) {amounts} RETURNING id;")[-1])

    def highwater(self, *arguments):
        """Runs a command against this server."""
        return run("highwater", *arguments, env=self.server.environment(), timeout=PATIENCE)

    def purge(self):
        """Makes retention delete every position that exists now. The server must not require a login."""
        self.highwater("topic", "set", "shop", "segment.bytes=1024", "retention.bytes=4096")
        url = f"{self.url}/services/v2/stream/shop"
        with connect(f"{url}?begin=now&heartbeat=1", proxy=None) as socket:
            newest = next(it["pos"] for message in socket for it in json.loads(message) if it.get("pos"))

        def is_gone():
            self.pay(1)
            try:
                with connect(f"{url}?begin={newest}", proxy=None, close_timeout=0):
                    return False
            except InvalidStatus as refusal:
                return refusal.response.status_code == 410

        wait_until("the position is gone", is_gone)


@contextmanager
def opened(capture=True):
    """A shop for the time of a block. Without `capture`, it has no table, connector or stream yet."""
    with tempfile.TemporaryDirectory(prefix="highwater-shop-") as folder, ExitStack() as stack:
        os.chmod(folder, 0o755)  # PostgreSQL may run as another user
        shop = Shop(folder)
        stack.callback(shop.postgres.stop)
        stack.callback(shop.server.kill)
        shop.postgres.start()
        shop.postgres.run(f"CREATE DATABASE {DATABASE};", database="postgres")
        session = shop.postgres.session()
        stack.callback(session.close)
        shop.sql = session.run
        shop.server.configure("log.retention_interval_ms = 100")
        shop.server.start()
        if capture:
            shop.capture()
        yield shop
