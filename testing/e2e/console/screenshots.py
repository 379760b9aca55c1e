"""Takes the README's screenshots: `python3 -m testing.e2e.console.screenshots [FOLDER]`.

A real server runs a pipeline from PostgreSQL to a stream, a webhook and a copy. A second source has lost its
replication slot. The pictures replace those in docs/images, unless a folder is given. A folder also gets the
pipeline's whole page in the dark theme and on a phone.

Environment:
  HW_SECONDS=n  time for which changes flow before the pictures, which fills the charts (default 180)
"""

import json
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
INSERT INTO customers (name) SELECT 'Customer ' || n FROM generate_series(1, 480) n;
CREATE TABLE carts (id bigserial PRIMARY KEY);
INSERT INTO carts SELECT FROM generate_series(1, 60)"""
CHANGES = """INSERT INTO orders (total) SELECT random() * 200 FROM generate_series(1, {rows});
UPDATE orders SET total = total + 1 WHERE id > currval('orders_id_seq') - 4;
UPDATE customers SET name = upper(name) WHERE id = {rows};
INSERT INTO carts SELECT FROM generate_series(1, 3);
DELETE FROM carts WHERE id IN (SELECT id FROM carts ORDER BY id LIMIT 2)"""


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

    def pipeline(self, name: str) -> None:
        for database in (name, "reports"):
            self.database(database)
        self.postgres.run(f"SET ROLE {CAPTURE}; {TABLES}", name)

        server = f"postgres://{CAPTURE}@127.0.0.1:{self.postgres.port}"
        source = {"url": f"{server}/{name}", "password": CAPTURE_PASSWORD}
        destinations = {
            "app": {"stream": {}},
            "billing": {
                "url": f"{self.receiver.origin}/hooks",
                "secret": SECRET,
                "mode": "events",
                "tables": ["customers"],
            },
            "reports": {"url": f"{server}/reports", "password": CAPTURE_PASSWORD},
        }
        file = self.server.folder / f"{name}.yaml"
        file.write_text(json.dumps({"name": name, "source": source, "destinations": destinations}))
        self.server.shell(f"highwater pipeline apply {file} --yes")

    def read_stream(self, name: str) -> None:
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
        """Changes rows at a rate that swells and ebbs, until the stack closes."""
        done = threading.Event()

        def write() -> None:
            while not done.wait(0.2):
                rows = round(24 + 9 * math.sin(time.monotonic() / 14))
                self.postgres.run(CHANGES.format(rows=rows), database)

        writer = threading.Thread(target=write)
        writer.start()
        self.stack.callback(writer.join)
        self.stack.callback(done.set)


def shoot(chromium: Any, url: str, file: Path, scheme: str, width: int = 1200, until: str = "body") -> None:
    """Saves a page from its top to the end of the element `until`."""
    with chromium.new_context(viewport={"width": width, "height": 600}, color_scheme=scheme) as context:
        page = context.new_page()
        page.goto(url)
        # A stream's rate needs two readings.
        for _ in range(2):
            page.wait_for_event("requestfinished", lambda request: request.resource_type == "xhr")
        page.get_by_text("counted up to").wait_for(state="detached")
        box = page.locator(until).bounding_box()
        clip = {"x": 0, "y": 0, "width": width, "height": box["y"] + box["height"] + 18}
        page.screenshot(path=file, full_page=True, clip=clip)
    print(file)


def main(folder: Path | None) -> None:
    with ExitStack() as stack:
        stage = Stage(stack)
        stage.pipeline("shop")
        stage.read_stream("shop-app")
        stage.source("crm")
        stage.webhook("crm-webhook", "crm")
        stage.drop_slot("crm")
        stage.keep_writing("shop")
        time.sleep(int(os.environ.get("HW_SECONDS", "180")))

        console, images = f"{stage.server.url}/console/", folder or Path(REPOSITORY, "docs", "images")
        chromium = stack.enter_context(browser.launched())
        activity = "/highwater/v1/connectors/shop/activity"
        wait_until("the changes are counted", lambda: not stage.server.rest("GET", activity)["counted_until"])
        pipeline = f"{console}pipelines/shop"
        shoot(chromium, pipeline, images / "console-pipeline.png", "light", until="#tables")
        shoot(chromium, console, images / "console-overview.png", "light")
        shoot(chromium, f"{console}connectors/shop", images / "console-connector.png", "dark")
        if folder:
            shoot(chromium, pipeline, folder / "console-pipeline-dark.png", "dark")
            shoot(chromium, pipeline, folder / "console-pipeline-phone.png", "light", width=320)


if __name__ == "__main__":
    browser.install()
    main(Path(sys.argv[1]) if sys.argv[1:] else None)
