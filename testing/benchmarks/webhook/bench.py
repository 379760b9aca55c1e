"""`make bench-webhook`: drains a trail into a webhook with batches of 100, beside a bare client.

The webhook is stopped while rows are inserted and captured, and is then timed from its first request to its last. The
receiver is a process of its own that only counts. The bare client posts bodies that the webhook has sent, over as many
connections, so its rate is the limit that the receiver and the machine set. An uncounted round comes first.

The last line has the figures and the targets. Exit code: 0 without a regression, 1 with one, 2 without figures.

Environment:
  HIGHWATER_BUILT=DIR  the folder of the program
  HW_RUNS=n            rounds (default 3)
  HW_TRANSACTIONS=n    transactions of 1,000 rows in each round (default 200)
"""

import json
import os
import statistics
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

from testing.benchmarks import measure
from testing.benchmarks.iceberg.bench import VALUES
from testing.benchmarks.rows import CREATE, PER_TRANSACTION
from testing.benchmarks.verdict import main, report, rounded, say
from testing.benchmarks.webhook.receiver import CountingReceiver
from testing.demos.replicate.engines import PostgresEngine
from testing.support.barrier import await_barrier
from testing.support.http_sink import SECRET
from testing.support.server import Server, build
from testing.support.waiting import wait_until

TARGETS = {"events_per_s": ("at least", 20_000.0)}
SINK = "/connectors/bench-hook"
# The default of http.max.concurrent.requests.
CONNECTIONS = 8
TIMEOUT = 600


class Bench:
    """One benchmark, from the empty folder to the figures."""

    def __init__(self, folder: str) -> None:
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.rows = int(os.environ.get("HW_TRANSACTIONS", "200")) * PER_TRANSACTION
        self.size = 0
        self.file = Path(folder, "bench.yaml")
        self.receiver = CountingReceiver()
        self.source = PostgresEngine(Path(folder, "source"), fsync="off", full_page_writes="off", jit="off")
        self.highwater = Server(None, folder)

    def run(self) -> int:
        """Runs everything, and returns the exit code."""
        self.start()
        rounds = [self.run_round() for _ in range(1 + self.runs)][1:]
        figures = {name: statistics.median(it[name] for it in rounds) for name in rounds[0]}
        return int(report("webhook", figures, TARGETS))

    def start(self) -> None:
        self.source.start()
        self.source.run(CREATE)

        url = f"http://127.0.0.1:{self.receiver.port}/hooks"
        self.highwater.binary = build()
        self.highwater.configure(f"worker.allowed_urls = ['{url}']")
        self.highwater.start()

        batch = {"size": 100, "wait": "200ms"}
        hook = {"url": url, "mode": "events", "format": "simple", "secret": SECRET, "batch": batch}
        pipeline = {"name": "bench", "source": {"url": self.source.url()}, "destinations": {"hook": hook}}
        self.file.write_text(json.dumps(pipeline))
        done = self.highwater.run(["pipeline", "apply", self.file])
        if done.returncode:
            raise RuntimeError(done.stderr)

        self.insert(PER_TRANSACTION)
        self.await_events(PER_TRANSACTION)

    def insert(self, rows: int) -> None:
        """Inserts rows, and waits until the trail has them."""
        say(f"Inserting {rows} rows")
        select = f"INSERT INTO rows SELECT n, {VALUES} FROM generate_series"
        firsts = range(self.size, self.size + rows, PER_TRANSACTION)
        self.source.run("".join(f"{select}({first}::bigint, {first + PER_TRANSACTION - 1}) n;" for first in firsts))
        self.size += rows
        await_barrier(self.highwater, "bench")

    def await_events(self, count: int) -> None:
        wait_until(f"{count} events arrive", lambda: self.receiver.counts()["events"] >= count, TIMEOUT, every=0.2)

    def run_round(self) -> dict[str, float]:
        self.highwater.rest("PUT", f"{SINK}/stop")
        wait_until("the webhook has stopped", lambda: not self.highwater.rest("GET", f"{SINK}/status")["tasks"])
        self.receiver.reset()
        self.insert(self.rows)

        pid = self.highwater.child.pid
        measure.reset_peak_mb(pid)
        cpu = measure.cpu_us(pid)
        self.highwater.rest("PUT", f"{SINK}/resume")
        self.await_events(self.rows)
        cpu = measure.cpu_us(pid) - cpu

        ours = self.receiver.counts()
        if ours["events"] != self.rows:
            raise RuntimeError(f"the webhook delivered {ours['events']} events for {self.rows} rows")

        bare = self.post_bare([body.encode() for body in self.receiver.bodies()], int(ours["requests"]))
        figures = {
            "events_per_s": ours["events_per_s"],
            "bare_events_per_s": bare,
            "rate_of_bare": ours["events_per_s"] / bare,
            "events_per_request": ours["events"] / ours["requests"],
            "cpu_us_per_event": cpu / self.rows,
            "peak_mb": measure.peak_mb(pid),
        }
        say(f"  {rounded(figures)}")
        return figures

    def post_bare(self, bodies: list[bytes], requests: int) -> float:
        """Posts the bodies in turn, and returns the events a second."""

        def post(first: int) -> None:
            connection = HTTPConnection("127.0.0.1", self.receiver.port, timeout=TIMEOUT)
            for number in range(first, requests, CONNECTIONS):
                connection.request("POST", "/hooks", bodies[number % len(bodies)])
                connection.getresponse().read()
            connection.close()

        self.receiver.reset()
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            list(pool.map(post, range(CONNECTIONS)))
        return self.receiver.counts()["events_per_s"]

    def stop(self) -> None:
        """Ends what still runs."""
        self.highwater.stop()
        self.source.stop()
        self.receiver.stop()


if __name__ == "__main__":
    main(Bench)
