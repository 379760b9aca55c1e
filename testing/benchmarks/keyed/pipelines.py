"""The source and the server of the benchmark, and the measurement of one backlog."""

import json
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from testing.benchmarks import measure
from testing.benchmarks.iceberg.bench import Cost
from testing.benchmarks.sink import TIMEOUT
from testing.demos.replicate.engines import PostgresEngine
from testing.support.server import Server, build
from testing.support.waiting import wait_until

POLL_SECONDS = 0.02


class Pipelines:
    """Runs one pipeline at a time, on a new server, so that its peak memory is that pipeline's."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.source = PostgresEngine(folder / "source", fsync="off", full_page_writes="off", jit="off")
        self.server: Server | None = None
        self.name = ""

    def command(self, *words: str) -> None:
        """Runs a command that must succeed."""
        assert self.server
        done = self.server.run(words)
        if done.returncode:
            raise RuntimeError(done.stdout + done.stderr)

    def prepare(self, name: str, url: str, tables: list[str], destination: dict[str, Any]) -> None:
        """Starts a server that may reach `url`, and writes the pipeline's file."""
        self.name = name
        folder = self.folder / name
        folder.mkdir()
        self.server = Server(build(), folder)
        self.server.configure(f"worker.allowed_urls = ['{url}']")
        self.server.start()

        source = {"url": self.source.url(), "tables": tables}
        copy = destination | {"settings": {"audit.enabled": False}}
        file = {"name": name, "source": source, "destinations": {"copy": copy}}
        (folder / "pipeline.yaml").write_text(json.dumps(file))

    def apply(self) -> None:
        """Creates the pipeline."""
        self.command("pipeline", "apply", "pipeline.yaml", "--yes")

    def time(self, rows: int, start: Callable[[], None], has_finished: Callable[[], bool]) -> Cost:
        """Measures the work from `start` until the target has its last row."""
        assert self.server
        pid = self.server.child.pid
        measure.reset_peak_mb(pid)
        cpu = measure.cpu_us(pid)
        began = time.monotonic()
        start()
        wait_until("the target has all rows", has_finished, TIMEOUT, every=POLL_SECONDS)
        seconds = time.monotonic() - began
        return Cost(rows / seconds, (measure.cpu_us(pid) - cpu) / rows, measure.peak_mb(pid))

    def drain(self, rows: int, sql: str, has_finished: Callable[[], bool]) -> Cost:
        """Fills the trail with a statement's changes while the sink is paused, and then measures the sink."""
        server = self.server
        assert server
        sink = f"/connectors/{self.name}-copy"

        def is_paused() -> bool:
            return bool(server.rest("GET", f"{sink}/status")["tasks"][0]["state"] == "PAUSED")

        server.rest("PUT", f"{sink}/pause")
        wait_until("the sink is paused", is_paused)
        self.source.run(sql)
        end = self.source.run("SELECT pg_current_wal_lsn()")
        is_confirmed = f"SELECT bool_and(confirmed_flush_lsn >= '{end}') FROM pg_replication_slots"
        wait_until("the trail has the changes", lambda: self.source.run(is_confirmed) == "t", TIMEOUT, every=0.5)
        return self.time(rows, lambda: server.rest("PUT", f"{sink}/resume"), has_finished)

    def verify(self) -> None:
        """Compares the target with the source."""
        self.command("pipeline", "verify", self.name, "--recheck", "0s")

    def delete(self) -> None:
        """Removes the pipeline with its slot, and stops the server."""
        self.command("pipeline", "delete", self.name, "--yes")
        self.stop_server()

    def stop_server(self) -> None:
        """Stops the server, if one runs."""
        if self.server:
            self.server.stop()
            self.server = None
