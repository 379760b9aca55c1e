"""Takes the README's screenshots: `python3 -m testing.e2e.console.screenshots [FOLDER]`.

A real server captures two PostgreSQL databases. One feeds a stream, a webhook and a replica; the other has lost its
replication slot. The pictures replace those in docs/images, unless a folder is given. A folder also gets the overview
in the dark theme and on a phone.

Environment:
  HW_SECONDS=n  time for which changes flow before the pictures, which fills the charts (default 180)
"""

import math
import os
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from testing.e2e.console import browser
from testing.e2e.console.instance import Instance
from testing.support import processes
from testing.support.http_sink import SECRET, Receiver
from testing.support.paths import REPOSITORY
from testing.support.postgres import CAPTURE, CAPTURE_PASSWORD, Postgres
from testing.support.waiting import wait_until

TABLES = """CREATE TABLE customers (id bigserial PRIMARY KEY, name text);
CREATE TABLE orders (id bigserial PRIMARY KEY, total numeric(10, 2), placed timestamptz DEFAULT now());
INSERT INTO customers (name) SELECT 'Customer ' || n FROM generate_series(1, 500) n"""


class Stage:
    """The databases, the server and its clients. `stack` stops them."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hw-screenshots.")))
        folder.chmod(0o755)  # PostgreSQL may run as another user.
        self.postgres = Postgres(folder, *processes.free_ports(1), fsync="off")
        stack.callback(self.postgres.stop)
        self.postgres.start()
        self.postgres.run(f"CREATE ROLE {CAPTURE} LOGIN REPLICATION PASSWORD '{CAPTURE_PASSWORD}'", "postgres")
        self.receiver = stack.enter_context(Receiver())
        (folder / "server").mkdir()
        self.server = Instance(folder / "server", f'worker.allowed_urls = ["{self.receiver.origin}/hooks"]')
        stack.callback(self.server.kill)
        self.server.start()

    def database(self, name: str) -> dict[str, str]:
        """Creates a database, and returns the settings with which a source connects to it."""
        self.postgres.run(f"CREATE DATABASE {name} OWNER {CAPTURE}", "postgres")
        return {
            "database.hostname": "127.0.0.1",
            "database.port": str(self.postgres.port),
            "database.user": CAPTURE,
            "database.password": CAPTURE_PASSWORD,
            "database.dbname": name,
        }

    def source(self, name: str) -> None:
        config = self.database(name) | {"connector.class": "postgres", "topic.prefix": name, "slot.name": name}
        self.postgres.run(f"SET ROLE {CAPTURE}; {TABLES}", name)
        self.server.create(name, config)
        wait_until("the snapshot ends", lambda: self.server.offset(name).get("state") == "streaming")

    def webhook(self, name: str, trail: str) -> None:
        target = {"http.url": f"{self.receiver.origin}/hooks", "http.signing.secrets": SECRET}
        self.server.create(name, {"connector.class": "HttpSink", "topics": trail} | target)

    def replica(self, name: str, trail: str) -> None:
        self.database("reports")
        target = {
            "connection.url": f"postgres://127.0.0.1:{self.postgres.port}/reports",
            "connection.username": CAPTURE,
            "connection.password": CAPTURE_PASSWORD,
        }
        self.server.create(name, {"connector.class": "SqlSink", "topics": trail} | target)

    def stream(self, name: str, trail: str) -> None:
        self.server.shell(f"highwater stream create {name} --trail {trail}")
        client = processes.start(
            [self.server.binary, "stream", "tail", name], os.devnull, env=self.server.environment()
        )
        self.stack.callback(processes.kill, client)

    def drop_slot(self, name: str) -> None:
        self.server.shell(f"highwater connector stop {name}")
        is_free = f"SELECT NOT active FROM pg_replication_slots WHERE slot_name = '{name}'"
        wait_until("the slot is free", lambda: self.postgres.run(is_free, name) == "t")
        self.postgres.run(f"SELECT pg_drop_replication_slot('{name}')", name)
        self.server.rest("PUT", f"/connectors/{name}/resume")
        wait_until("the source fails", lambda: self.server.overview(name)["state"] == "failed")

    def keep_writing(self, database: str) -> None:
        """Inserts orders at a rate that swells and ebbs, until the stack closes."""
        done = threading.Event()

        def write() -> None:
            while not done.wait(0.2):
                rows = round(24 + 9 * math.sin(time.monotonic() / 14))
                insert = f"INSERT INTO orders (total) SELECT random() * 200 FROM generate_series(1, {rows})"
                self.postgres.run(insert, database)

        writer = threading.Thread(target=write)
        writer.start()
        self.stack.callback(writer.join)
        self.stack.callback(done.set)


def shoot(chromium: Any, url: str, file: Path, scheme: str, width: int = 1200) -> None:
    with chromium.new_context(viewport={"width": width, "height": 600}, color_scheme=scheme) as context:
        page = context.new_page()
        page.goto(url)
        # A stream's rate needs two readings.
        for _ in range(2):
            page.wait_for_event("requestfinished", lambda request: request.resource_type == "xhr")
        page.screenshot(path=file, full_page=True)
    print(file)


def main(folder: Path | None) -> None:
    with ExitStack() as stack:
        stage = Stage(stack)
        for name in ("shop", "crm"):
            stage.source(name)
        stage.stream("orders", "shop")
        stage.webhook("shop-webhook", "shop")
        stage.replica("shop-reports", "shop")
        stage.webhook("crm-webhook", "crm")
        stage.drop_slot("crm")
        stage.keep_writing("shop")
        time.sleep(int(os.environ.get("HW_SECONDS", "180")))

        console, images = f"{stage.server.url}/console/", folder or Path(REPOSITORY, "docs", "images")
        chromium = stack.enter_context(browser.launched())
        shoot(chromium, console, images / "console-overview.png", "light")
        shoot(chromium, f"{console}connectors/shop", images / "console-connector.png", "dark")
        if folder:
            shoot(chromium, console, folder / "console-overview-dark.png", "dark")
            shoot(chromium, console, folder / "console-overview-phone.png", "light", width=320)


if __name__ == "__main__":
    browser.install()
    main(Path(sys.argv[1]) if sys.argv[1:] else None)
