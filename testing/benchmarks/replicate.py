"""`make bench-replicate`: `highwater replicate` beside a PostgreSQL subscription, between two servers on loopback.

Each contender copies a table into an empty one that has the same two indexes, and then applies a backlog that updates
half of the rows. The times run from the command to the target's last commit, and a checksum confirms each copy.
The ratios are the medians of the pairs of runs.

Exit code: 0 when all targets are met, 1 when one is missed, 2 when there are no figures.

Environment:
  HW_RUNS=n   pairs of runs (default 3)
  HW_ROWS=n   rows of the table (default 1000000)
"""

import os
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from testing.benchmarks.measure import cpu_us, peak_mb
from testing.benchmarks.rows import CREATE, PER_TRANSACTION, TABLE, load
from testing.benchmarks.verdict import main, report, say
from testing.support import processes
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, DATABASE, Postgres
from testing.support.server import Server, build
from testing.support.waiting import wait_until

TARGETS = {
    "first_copy_of_native": ("at least", 0.8),
    "changes_of_native": ("at least", 1.3),
    "trail_bytes_per_row": ("at most", 120),
}
SETTINGS = {"shared_buffers": "512MB", "max_wal_size": "8GB", "wal_retrieve_retry_interval": "100ms"}
SCHEMA = f"""{CREATE} CREATE INDEX ON {TABLE} (number);
CREATE TABLE marks (id serial PRIMARY KEY); ALTER PUBLICATION bench ADD TABLE marks;"""
CHECKSUM = f"SELECT count(*), sum(hashtext(r::text)) FROM {TABLE} r"
COPY = "copy"


@dataclass
class Run:
    """One contender's times in seconds. The costs are known only for Highwater."""

    first_copy: float
    changes: float
    first_copy_cpu_us: float = 0
    changes_cpu_us: float = 0
    trail_bytes: float = 0
    peak_mb: float = 0


def timed(work: Callable[[], object]) -> float:
    """Returns the seconds that `work` takes."""
    began = time.monotonic()
    work()
    return time.monotonic() - began


def url(server: Postgres, database: str) -> str:
    """Returns the administrator's URL of a database."""
    return f"postgres://{ADMIN}:{ADMIN_PASSWORD}@127.0.0.1:{server.port}/{database}"


class Bench:
    """A source and a target server, and the runs between them."""

    def __init__(self, folder: str) -> None:
        self.folder = Path(folder)
        self.transactions = int(os.environ.get("HW_ROWS", "1000000")) // PER_TRANSACTION
        self.rows = self.transactions * PER_TRANSACTION
        ports = processes.free_ports(2)
        self.source = Postgres(self.folder / "source", ports[0], **SETTINGS)
        self.target = Postgres(self.folder / "target", ports[1], **SETTINGS)

    def await_target(self, query: str, start: Callable[[], object]) -> float:
        """Returns the seconds from `start` until a query in the target is true."""
        # A new psql for each attempt would take a notable share of the two cores.
        session = self.target.session(COPY)
        try:
            return timed(lambda: (start(), wait_until(query, lambda: session.run(f"{query};") == ["t"])))
        finally:
            session.close()

    def apply_backlog(self, resume: Callable[[], object]) -> float:
        """Updates half of the rows, and returns the seconds from `resume` until the target has the changes."""
        update = f"UPDATE {TABLE} SET number = number / 2 + 1 WHERE id > {{}} AND id <= {{}};"
        starts = range(0, self.rows // 2, PER_TRANSACTION)
        self.source.run("".join(update.format(start, start + PER_TRANSACTION) for start in starts))
        mark = self.source.run("INSERT INTO marks DEFAULT VALUES RETURNING id")
        return self.await_target(f"SELECT count(*) = 1 FROM marks WHERE id = {mark}", resume)

    def native(self) -> Run:
        """Runs a subscription."""
        create = f"CREATE SUBSCRIPTION copy CONNECTION '{url(self.source, DATABASE)}' PUBLICATION bench"
        is_ready = "SELECT count(*) = 2 FROM pg_subscription_rel WHERE srsubstate = 'r'"
        first_copy = self.await_target(is_ready, lambda: self.target.run(create, COPY))
        self.target.run("ALTER SUBSCRIPTION copy DISABLE", COPY)
        changes = self.apply_backlog(lambda: self.target.run("ALTER SUBSCRIPTION copy ENABLE", COPY))
        self.target.run("DROP SUBSCRIPTION copy", COPY)
        return Run(first_copy, changes)

    def highwater(self, binary: str, folder: Path) -> Run:
        """Runs `highwater replicate` against a new server."""
        folder.mkdir()
        server = Server(binary, folder)

        def command(*arguments: str) -> None:
            if (done := server.run(arguments)).returncode:
                raise RuntimeError(f"highwater {arguments[0]}: {done.stderr}")

        try:
            server.start()
            pid, urls = server.child.pid, [url(self.source, DATABASE), url(self.target, COPY)]
            first_copy = timed(lambda: command("replicate", *urls, "--until-caught-up"))
            first_cpu = cpu_us(pid)
            size = sum(path.stat().st_blocks * 512 for path in folder.rglob("*"))
            command("connector", "stop", DATABASE)
            changes = self.apply_backlog(lambda: server.rest("PUT", f"/connectors/{DATABASE}/resume"))
            run = Run(first_copy, changes, first_cpu / self.rows, (cpu_us(pid) - first_cpu) / (self.rows / 2))
            run.trail_bytes, run.peak_mb = size / self.rows, peak_mb(pid)
            command("connector", "delete", f"{DATABASE}-sink")
            command("connector", "delete", DATABASE, "--drop-slot")
            return run
        finally:
            server.stop()

    def checked(self, name: str, contender: Callable[[], Run]) -> Run:
        """Runs a contender on an empty target, and compares the result with the source."""
        self.target.run(f"CREATE DATABASE {COPY}", "postgres")
        self.target.run(f"{SCHEMA} DROP PUBLICATION bench; CHECKPOINT", COPY)
        self.source.run(f"VACUUM {TABLE}; CHECKPOINT")
        run = contender()
        if self.target.run(CHECKSUM, COPY) != self.source.run(CHECKSUM):
            raise RuntimeError(f"the copy of {name} differs from the source")
        self.target.run(f"DROP DATABASE {COPY} WITH (FORCE)", "postgres")
        say(f"{name:10} first copy {run.first_copy:5.2f} s, changes {run.changes:5.2f} s")
        return run

    def run(self) -> int:
        """Returns the exit code."""
        binary = build()
        self.source.start()
        self.target.start()
        self.source.run(f"CREATE DATABASE {DATABASE}", "postgres")
        self.source.run(SCHEMA + load(self.transactions))
        native: list[Run] = []
        ours: list[Run] = []
        for _ in range(int(os.environ.get("HW_RUNS", "3"))):
            native.append(self.checked("native", self.native))
            ours.append(self.checked("highwater", lambda: self.highwater(binary, self.folder / f"run-{len(ours)}")))
        pairs = list(zip(native, ours, strict=True))
        series = {
            "first_copy_of_native": [peer.first_copy / own.first_copy for peer, own in pairs],
            "changes_of_native": [peer.changes / own.changes for peer, own in pairs],
            "trail_bytes_per_row": [run.trail_bytes for run in ours],
            "first_copy_s": [run.first_copy for run in ours],
            "native_first_copy_s": [run.first_copy for run in native],
            "changes_s": [run.changes for run in ours],
            "native_changes_s": [run.changes for run in native],
            "first_copy_cpu_us": [run.first_copy_cpu_us for run in ours],
            "changes_cpu_us": [run.changes_cpu_us for run in ours],
            "peak_mb": [run.peak_mb for run in ours],
        }
        figures = {name: statistics.median(values) for name, values in series.items()}
        return int(report("replicate", {"rows": self.rows, **figures}, TARGETS))

    def stop(self) -> None:
        """Stops both servers."""
        self.source.stop()
        self.target.stop()


if __name__ == "__main__":
    main(Bench)
