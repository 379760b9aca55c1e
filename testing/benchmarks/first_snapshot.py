"""The snapshot part of `make bench-postgres`: Highwater's first snapshot beside `COPY` to the null device."""

import json
import statistics
import subprocess

from testing.benchmarks.contenders import Highwater
from testing.benchmarks.rows import TABLE, Digest
from testing.benchmarks.verdict import say
from testing.support.postgres import Postgres


class Snapshot(Highwater):
    """Highwater with a new slot, and therefore a snapshot."""

    def _connector(self, slot: str) -> dict[str, str]:
        config: dict[str, str] = super()._connector(slot)
        del config["slot.adopt"], config["snapshot.mode"]
        return config

    def rate(self, slot: str, rows: int, truth: Digest | None) -> float:
        """Returns the rows per second of one snapshot. If `truth` is given, the trail must match it."""
        server = self._start(slot)
        try:
            drained = self._drain(server, slot, rows)
            say(f"{slot:22} {drained}")
            if truth and (digest := read_trail(server.kafka, slot, rows)) != truth:
                raise RuntimeError(f"the snapshot delivers {digest}; the table holds {truth}")
            return float(drained.rate)
        finally:
            server.stop()


def read_trail(broker: str, topic: str, rows: int) -> Digest:
    """Returns the digest of a trail that has one snapshot: its begin mark and its rows."""
    command = ["kcat", "-C", "-b", broker, "-t", topic, "-p", "0", "-o", "beginning", "-c", str(rows + 1), "-q"]
    digest = Digest()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as kcat:
        for event in map(json.loads, kcat.stdout or ()):
            if event["op"] == "r":
                digest.add(event["after"].values())
    return digest


def copy_rate(postgres: Postgres, rows: int) -> float:
    """Returns the rows per second at which psql copies the table."""
    # As for Highwater, starting and connecting are not counted.
    timing = postgres.run(f"\\o /dev/null\n\\timing on\nCOPY {TABLE} TO STDOUT;")
    rate = rows / (float(timing.split()[1]) / 1000)
    say(f"{'psql':22} {rate / 1000:6.1f} k rows/s")
    return rate


def measure(snapshot: Snapshot, rows: int, runs: int, truth: Digest) -> dict[str, float]:
    """Returns the medians of alternating runs."""
    copied, captured = [], []
    for run in range(runs):
        copied.append(copy_rate(snapshot.postgres, rows))
        captured.append(snapshot.rate(f"snapshot_{run}", rows, truth if run == runs - 1 else None))
    ours, psql = statistics.median(captured), statistics.median(copied)
    return {
        "snapshot_rate_of_psql": ours / psql,
        "snapshot_rows_per_s": ours,
        "psql_rows_per_s": psql,
    }
