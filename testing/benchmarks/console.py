"""`make bench-console`: how fast the overview loads, and what open consoles cost capture.

The overview has 200 connectors, each a pipeline of its own, which gives the largest page. A load lasts from the start
of the navigation until Chromium has drawn a frame of the whole document, and each load has an empty cache.

For the cost, one connector drains the same PostgreSQL backlog with and without 20 consoles, in pairs whose order
alternates. Real browsers would run on other machines, so threads replay the requests that Chromium sent for the
same pages, at the same interval. Five consoles follow the topic that is being written.

`rate_ratio` is the median of the pairs. It is as noisy as the machine, so the server's CPU for the consoles is
also measured alone, after a drain: `console_cpu_percent` is its share of all cores.
`large_overviews_cpu_percent` is that share for 20 consoles that all show the 200 connectors.

The last line is `{"bench":"console","figures":{...},"targets":{...},"met":true}`.
Exit code: 0 without a regression, 1 with one, 2 when something failed.

Environment:
  HW_RUNS=n          pairs of drains (default 6)
  HW_TRANSACTIONS=n  transactions of 1,000 rows (default 1500)
  HW_CONNECTORS=n    connectors in the overview (default 200)
"""

import http.client
import os
import shutil
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

from testing.benchmarks import measure
from testing.benchmarks.contenders import PATIENCE, Highwater, acknowledged_records
from testing.benchmarks.rows import CREATE, PER_TRANSACTION, load
from testing.benchmarks.verdict import main, report, rounded, say
from testing.e2e.console import browser
from testing.e2e.console.instance import Instance
from testing.support import processes
from testing.support.postgres import DATABASE, Postgres
from testing.support.waiting import wait_until

TARGETS = {
    "overview_ms": ("below", 400),
    "rate_ratio": ("at least", 0.98),
    "console_cpu_percent": ("below", 2.0),
    "large_overviews_cpu_percent": ("below", 2.0),
}
NAME = "bench"
CONSOLES = {"/console/": 10, f"/console/connectors/{NAME}": 5, f"/console/topics/{NAME}": 5}
LOADS = 11
# A multiple of the intervals at which pages refresh and the server samples its connectors.
CPU_SECONDS = 10

NOTE_FIRST_FULL_FRAME = """window.drawn = new Promise((resolve) => addEventListener("DOMContentLoaded", () => {
  const rows = document.querySelectorAll("#connectors .step").length;
  const [{ requestStart, responseEnd }] = performance.getEntriesByType("navigation");
  requestAnimationFrame(() => setTimeout(() => resolve([rows, performance.now(), responseEnd - requestStart])));
}))"""
PAUSE_SECONDS = """() => {
  const [first, second] = performance.getEntriesByType("resource").filter((it) => !it.name.includes("/assets/"));
  return (second.startTime - first.responseEnd) / 1000;
}"""


@dataclass
class Refresh:
    """The request that an open page repeats, and its pause between an answer and the next request."""

    path: str
    headers: dict[str, str]
    pause: float


def record(chromium: Any, server: Instance, path: str) -> Refresh:
    """Watches an open page refresh itself."""
    with chromium.new_context() as context:
        page = context.new_page()
        page.goto(server.url + path)
        seen = [page.wait_for_event("requestfinished", lambda it: it.resource_type == "xhr") for _ in range(2)]
        if len({it.url for it in seen}) != 1:
            raise RuntimeError(f"{path} does not repeat one request")
        headers = {name: value for name, value in seen[0].all_headers().items() if name != "host"}
        return Refresh(seen[0].url.removeprefix(server.url), headers, page.evaluate(PAUSE_SECONDS))


@contextmanager
def consoles(server: Instance, refreshes: list[Refresh]) -> Iterator[None]:
    """Replays the refreshes for the duration of a block, evenly spread over their interval."""
    done = threading.Event()

    def poll(refresh: Refresh, phase: float) -> None:
        with closing(http.client.HTTPConnection(server.http, timeout=60)) as connection:
            pause = refresh.pause * phase
            while not done.wait(pause):
                connection.request("GET", refresh.path, headers=refresh.headers)
                answer = connection.getresponse()
                if b"data-live" not in answer.read() or answer.status != 200:
                    raise RuntimeError(f"{refresh.path}: HTTP {answer.status}")
                pause = refresh.pause

    with ThreadPoolExecutor(max(len(refreshes), 1)) as pool:
        # A stride that shares no factor with 20 mixes the kinds of page.
        polls = [pool.submit(poll, it, index * 7 / len(refreshes) % 1) for index, it in enumerate(refreshes)]
        try:
            yield
        finally:
            done.set()
    for each in polls:
        each.result()


def cpu_percent(server: Instance, refreshes: list[Refresh]) -> float:
    """Returns the share of all cores that the server uses while it serves these consoles."""
    with consoles(server, refreshes):
        before = measure.cpu_us(pid(server))
        time.sleep(CPU_SECONDS)
        used: float = measure.cpu_us(pid(server)) - before
    return used / 1e4 / CPU_SECONDS / len(os.sched_getaffinity(0))


def pid(server: Any) -> int:
    return int(server.child.pid)


class Bench:
    """One run, from the empty folder to the figures."""

    def __init__(self, folder: str) -> None:
        self.folder = Path(folder)
        self.pairs = int(os.environ.get("HW_RUNS", "6"))
        self.transactions = int(os.environ.get("HW_TRANSACTIONS", "1500"))
        self.connectors = int(os.environ.get("HW_CONNECTORS", "200"))
        self.rows = self.transactions * PER_TRANSACTION
        self.slots = [f"run_{number}" for number in range(2 * self.pairs + 1)]
        settings = {"max_replication_slots": len(self.slots), "max_wal_size": "16GB", "synchronous_commit": "off"}
        self.postgres = Postgres(folder, *processes.free_ports(1), **settings)

    def run(self) -> int:
        """Measures everything, and returns the exit code."""
        figures = self.overview()
        self.load()
        # The first drain also warms the page cache.
        with self.server() as server:
            self.drain(server, [])
            with browser.launched() as chromium:
                refreshes = [it for path, count in CONSOLES.items() for it in [record(chromium, server, path)] * count]
            idle, busy = cpu_percent(server, []), cpu_percent(server, refreshes)
        say(f"{len(refreshes)} consoles, every {refreshes[0].pause:.1f} s: {busy:.2f} % of the CPU, {idle:.2f} % idle")
        pairs = [self.pair(number, refreshes) for number in range(self.pairs)]
        ratios = [watched / alone for alone, watched in pairs]
        figures |= {
            "rate_ratio": median(ratios),
            "rate_ratio_range": [min(ratios), max(ratios)],
            "rows_per_s": median(alone for alone, _ in pairs),
            "rows_per_s_with_consoles": median(watched for _, watched in pairs),
            "console_cpu_percent": busy - idle,
            "cores": len(os.sched_getaffinity(0)),
            "rows": self.rows,
            "pairs": self.pairs,
        }
        return int(report("console", figures, TARGETS))

    @contextmanager
    def server(self) -> Iterator[Instance]:
        """Runs a new server for the duration of a block."""
        folder = self.folder / "server"
        folder.mkdir()
        server = Instance(folder)
        server.configure(f'worker.allowed_paths = ["{server.files}"]')
        try:
            server.start()
            yield server
        finally:
            server.kill()
            shutil.rmtree(folder)

    def overview(self) -> dict[str, object]:
        """Measures the overview's load time, and the server's CPU while all consoles show it."""
        say(f"Creating {self.connectors} connectors")
        with self.server() as server, browser.launched() as chromium:
            idle, failing = server.file_source("idle"), server.failing_source()
            for number in range(self.connectors):
                name = f"connector-{number:03}"
                server.create(name, (failing if number < 3 else idle) | {"topic": name})

            def have_started() -> bool:
                return "waiting" not in server.rest("GET", "/highwater/v1/overview")["counts"]

            wait_until("the connectors have started", have_started, PATIENCE, every=0.5)
            times, responses = zip(*(self.load_ms(chromium, server) for _ in range(LOADS)), strict=True)
            say(f"The overview loads in {rounded(times)} ms")
            refreshes = [record(chromium, server, "/console/")] * sum(CONSOLES.values())
            cost = cpu_percent(server, refreshes) - cpu_percent(server, [])
        return {
            "connectors": self.connectors,
            "overview_ms": median(times),
            "overview_ms_range": [min(times), max(times)],
            "overview_response_ms": median(responses),
            "large_overviews_cpu_percent": cost,
        }

    def load_ms(self, chromium: Any, server: Instance) -> tuple[float, float]:
        """Returns the time of one load, and the part of it that the browser waited for the page."""
        with chromium.new_context() as context:
            context.add_init_script(NOTE_FIRST_FULL_FRAME)
            page = context.new_page()
            page.goto(f"{server.url}/console/")
            rows, whole, response = page.evaluate("drawn")
        if rows != self.connectors:
            raise RuntimeError(f"the overview has {rows} steps, not {self.connectors}")
        return whole, response

    def load(self) -> None:
        """Creates a slot for each drain, and then the backlog."""
        say(f"Loading {self.rows} rows")
        self.postgres.start()
        self.postgres.run(f"CREATE DATABASE {DATABASE};", database="postgres")
        slots = "".join(f"SELECT pg_create_logical_replication_slot('{it}', 'pgoutput');" for it in self.slots)
        self.postgres.run(f"{CREATE}{slots}{load(self.transactions)}CHECKPOINT;")

    def pair(self, number: int, refreshes: list[Refresh]) -> tuple[float, float]:
        """Returns the rates without and with the consoles."""
        rates = {}
        for is_watched in (False, True) if number % 2 else (True, False):
            with self.server() as server:
                rates[is_watched] = self.drain(server, refreshes if is_watched else [])
        say(f"pair {number + 1}: {rates[False]:,.0f} rows/s without consoles, {rates[True]:,.0f} with them")
        return rates[False], rates[True]

    def drain(self, server: Instance, refreshes: list[Refresh]) -> float:
        """Drains the next slot, and returns the rows per second."""
        config = Highwater(self.postgres, self.folder, server.binary)._connector(self.slots.pop())
        server.create(NAME, config | {"topic.prefix": NAME})
        pace, deadline = measure.Pace(), time.monotonic() + PATIENCE
        with closing(http.client.HTTPConnection(server.http, timeout=60)) as metrics:
            wait_until("the first rows arrive", lambda: acknowledged_records(metrics), PATIENCE)
            with consoles(server, refreshes):
                # The last reading is left out, because the drain has ended at some unknown time before it.
                while (count := acknowledged_records(metrics)) < self.rows:
                    pace.see(count)
                    if time.monotonic() > deadline:
                        raise TimeoutError(f"the drain has stopped: {server.overview(NAME)['sentence']}")
                    time.sleep(0.05)
        if pace.first == pace.last:
            raise RuntimeError("the drain was too short to measure; raise HW_TRANSACTIONS")
        return float(pace.rate(self.rows, self.rows))

    def stop(self) -> None:
        self.postgres.stop()


if __name__ == "__main__":
    browser.install()
    main(Bench)
