"""`make bench-servicenow`: what source and sink ask of a SIMULATED instance, and how fast they are at its latency.

Requests and bytes are counted by the instance. No other connector runs: the figures named `derived` follow from
their published algorithms (docs/reference/benchmarks.md). The last line holds figures, targets and verdict.

Exit code: 0 without a regression, 1 with one, 2 when something failed, was lost or out of order.

Environment:
  HW_ROWS=n  rows of the large backfill (default 1000000); the small one has a fifth
"""

import json
import os
import subprocess
import tempfile
import time
from urllib.parse import quote

from testing.benchmarks import measure
from testing.demos.collect import end_of
from testing.support.server import Server
from testing.support.servicenow_instance import Instance, build
from testing.benchmarks.verdict import main, report, say
from testing.support.waiting import wait_until

ROWS, PAGE, PER_SECOND = int(os.environ.get("HW_ROWS", 1_000_000)), 5_000, 2_000
LATENCY, PERMITS, POLL, IDLE = 0.05, 8, 5, 60
TABLES = "incident problem change_request change_task sc_request sc_req_item sc_task u_mirror".split()
CELLS = {"short_description": "The printer on the third floor is on fire", "description": "More of it. " * 30}
TARGETS = {
    "backfill_requests_of_theory": ("at most", 1.1),
    "backfill_bytes_of_theory": ("at most", 1.1),
    "hidden_backfill_requests_of_theory": ("at most", 1.1),
    "idle_requests_an_hour": ("at most", 3600 / POLL),
    "peak_mb_of_small_table": ("at most", 1.25),
    "rows_a_second_of_one_permit": ("at least", 3.0),
    "partition_writes_of_ceiling": ("at least", 0.8),
}


class Bench:
    """Each measurement has a server and an instance of its own."""

    def __init__(self, folder):
        self.folder = folder
        self.binary, self.simulator = build()
        self.server = self.instance = None

    def begin(self, what, **switches):
        """Starts both anew."""
        say(what)
        self.stop()
        folder = tempfile.mkdtemp(dir=self.folder)
        self.instance = Instance(self.simulator, os.path.join(folder, "instance.log"))
        self.instance.steer("switches", switches)
        self.server = Server(self.binary, folder)
        self.server.start()

    def fill(self, table, rows):
        """Rows of the past."""
        self.instance.steer("fill", {"table": table, "rows": rows, "per_second": PER_SECOND, "cells": CELLS})

    def run_until(self, config, is_done):
        """Makes a connector, and waits until its task's facts say that it is done; the instance's journal."""

        def has_ended():
            task = next(iter(self.server.rest("GET", "/connectors/bench/status")["tasks"]), {})
            if "trace" in task:
                raise RuntimeError(task["trace"])
            return is_done(task.get("highwater", {}).get("facts", {}))

        self.server.rest("PUT", "/connectors/bench/config", config)
        wait_until("the connector is done", has_ended, 1800, every=0.1)
        return self.instance.steer("journal")

    def read(self, tables, rows, keys):
        """Reads tables of so many visible rows each; (journal, seconds)."""
        ends = lambda: {end_of(self.server.kafka, table, "-1") for table in tables}
        began = time.monotonic()
        has_caught_up = lambda facts: "backfill" not in facts.get("phase", "backfill") and min(ends()) >= rows
        journal = self.run_until(self.instance.source(tables) | keys, has_caught_up)
        seconds = time.monotonic() - began
        if ends() != {rows}:
            raise RuntimeError(f"{ends()} records for {rows} rows")
        return journal, seconds

    def backfill(self, rows, hidden="sys_idISEMPTY"):
        """(requests, bytes, peak MB, CPU a row in µs) of one table, in which the rows of a query are hidden."""
        self.begin(f"Backfill of {rows} rows; hidden: {hidden}", hidden_rows={"incident": hidden})
        self.fill("incident", rows)
        counted = self.instance.ask("GET", f"/api/now/stats/incident?sysparm_query={quote(hidden)}")[2]
        (_, *journal), _ = self.read(["incident"], rows - int(json.loads(counted)["result"]["stats"]["count"]), {})
        pid = self.server.child.pid
        return len(journal), sum(entry["bytes"] for entry in journal), measure.peak_mb(pid), measure.cpu_us(pid) / rows

    def idle(self):
        """(requests, bytes) an hour of the source that has caught up, from its first request to its last."""
        say(f"Idle for {IDLE} s")
        before = len(self.instance.steer("journal"))
        time.sleep(IDLE)
        first, *others = self.instance.steer("journal")[before:]
        hours = (others[-1]["at_ms"] - first["at_ms"]) / 3_600_000
        return len(others) / hours, sum(entry["bytes"] for entry in others) / hours

    def rows_a_second(self, permits, page, pages):
        """Of eight tables in one task, start and probes included."""
        self.begin(f"Eight tables in pages of {page}, {permits} at once", latency_ms=int(1000 * LATENCY))
        for table in TABLES:
            self.fill(table, page * pages)
        keys = {"snow.http.max.concurrent.requests": str(permits), "snow.source.batch.size": str(page)}
        return len(TABLES) * page * pages / self.read(TABLES, page * pages, keys)[1]

    def writes_a_second(self, partitions, updates, keys):
        """Of so many updates to each of 400 rows, which must take effect in order."""
        self.begin(f"Updates from {partitions} partitions, with {keys}", latency_ms=int(1000 * LATENCY))
        self.fill("incident", 400)
        ids = [version["id"] for version in self.instance.steer("history")]
        create = ["topic", "create", "updates", "--partitions", str(partitions), "--bootstrap", self.server.kafka]
        subprocess.run([self.binary, *create], check=True, stdout=subprocess.DEVNULL)
        lines = [f"{key}|{json.dumps({'state': state})}\n" for state in range(1, updates + 1) for key in ids]
        kcat = ["kcat", "-P", "-b", self.server.kafka, "-t", "updates", "-K|", "-X", "enable.idempotence=true"]
        subprocess.run(kcat, input="".join(lines), text=True, check=True)
        config = self.instance.connector("sink") | {"topics": "updates", "snow.sink.table": "incident"} | keys
        journal = self.run_until(config, lambda facts: facts.get("written") == str(len(lines)))
        rows = [version["row"] for version in self.instance.steer("history")[len(ids) :]]
        if len(rows) != len(lines) or any(row["state"] != row["sys_mod_count"] for row in rows):
            raise RuntimeError("updates were lost or out of order")
        times = [entry["at_ms"] for entry in journal if not entry["line"].startswith("GET")]
        return len(lines) / ((times[-1] - times[0]) / 1000 + LATENCY)

    def costs(self):
        """Requests, bytes and memory of the source."""
        _, _, small_mb, _ = self.backfill(ROWS // 5)
        hidden_requests, *_ = self.backfill(ROWS, "sys_id<5555")
        requests, size, peak_mb, cpu_us = self.backfill(ROWS)
        idle_requests, idle_bytes = self.idle()
        row_bytes = len(self.instance.ask("GET", f"/api/now/table/incident?sysparm_limit={PAGE}")[2]) / PAGE
        return {
            "backfill_requests": requests,
            "derived_oso_backfill_requests": 2 * ROWS // PAGE,
            "backfill_requests_of_theory": requests / (ROWS / PAGE),
            "hidden_backfill_requests_of_theory": hidden_requests / (ROWS / PAGE),
            "backfill_mb": size / 1e6,
            "backfill_bytes_of_theory": size / (ROWS * row_bytes),
            "row_cpu_us": cpu_us,
            "peak_mb": peak_mb,
            "peak_mb_of_small_table": peak_mb / small_mb,
            "idle_requests_an_hour": idle_requests,
            "idle_bytes_an_hour": idle_bytes,
            "derived_oso_idle_requests_an_hour": 3600 // POLL,
            "derived_oso_idle_bytes_an_hour": 3600 / POLL * 2 * PER_SECOND * row_bytes,
        }

    def speeds(self):
        """Rows and writes a second."""
        alone, together = (self.rows_a_second(permits, 100, 100) for permits in (1, PERMITS))
        by_key = {"snow.sink.ordering": "key"}
        by_partition = self.writes_a_second(PERMITS, 5, {})
        return {
            "rows_a_second": self.rows_a_second(PERMITS, PAGE, 10),
            "derived_confluent_v2_rows_a_second": PAGE // 2,
            "small_pages_rows_a_second": together,
            "rows_a_second_of_one_permit": together / alone,
            "partition_writes_a_second": by_partition,
            "partition_writes_of_ceiling": by_partition / (PERMITS / LATENCY),
            "one_partition_key_writes_a_second": self.writes_a_second(1, 5, by_key),
            "one_partition_batch_writes_a_second": self.writes_a_second(1, 50, by_key | {"snow.sink.batch.size": "20"}),
            "derived_oso_one_partition_writes_a_second": 1 / LATENCY,
        }

    def run(self):
        """All of it; the exit code."""
        return report("servicenow", self.costs() | self.speeds(), TARGETS)

    def stop(self):
        """Ends what runs."""
        for running in filter(None, (self.server, self.instance)):
            running.stop()


if __name__ == "__main__":
    main(Bench)
