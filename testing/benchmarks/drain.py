"""`make bench-postgres`: a million changes drained by pg_recvlogical, Debezium Engine and Highwater.

The rows are loaded before any drain, 1,000 a transaction; each contender has a slot a run that stood
before, so that all read the same WAL. They take turns, in an order that changes with each run. The
last line holds the medians, the targets and whether they are met:
`{"bench":"postgres","figures":{...},"targets":{...},"met":true}`.
Debezium and Highwater also drain the rows with ExtractNewRecordState and Avro; those figures start with `avro_`.
The other parts are in first_snapshot.py and latency.py.

Exit code: 0 without a regression, 1 with one, 2 when there are no figures because
something failed or two contenders delivered different rows.

Environment:
  HW_RUNS=n          runs of each contender (default 3)
  HW_TRANSACTIONS=n  transactions of 1,000 rows (default 1000)
  HW_PARTS=names     some of "backlog avro snapshot latency"; avro needs backlog
"""

import json
import os
import statistics

from testing.benchmarks import first_snapshot
from testing.benchmarks import latency
from testing.support import processes
from testing.benchmarks.avro_contenders import avro_contenders
from testing.benchmarks.contenders import Debezium, Highwater, RecvLogical
from testing.support.postgres import DATABASE, Postgres
from testing.benchmarks.rows import CREATE, PER_TRANSACTION, SOURCE, Digest, load
from testing.support.server import build
from testing.benchmarks.verdict import main, report, say

TARGETS = {
    "rate_of_pg_recvlogical": ("at least", 1.3),
    "cpu_of_pg_recvlogical": ("at most", 1.0),
    "rate_of_debezium": ("at least", 4.0),
    "peak_mb": ("below", 100.0),
    "avro_cpu_of_debezium": ("at most", 0.25),
    "avro_peak_mb": ("below", 150.0),
    "snapshot_rate_of_psql": ("at least", 0.7),
    "median_latency_of_debezium": ("below", 0.5),
    "p99_latency_of_debezium": ("below", 1.0),
}
ALL_PARTS = ["backlog", "avro", "snapshot", "latency"]
PARTS = os.environ.get("HW_PARTS", "").split() or ALL_PARTS


class Bench:
    """One bench, from the empty folder to the figures."""

    def __init__(self, folder):
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.transactions = int(os.environ.get("HW_TRANSACTIONS", "1000"))
        self.rows = self.transactions * PER_TRANSACTION
        self.folder = folder
        settings = {"max_replication_slots": 6 * (self.runs + 1), "max_wal_size": "16GB"}
        self.postgres = Postgres(folder, *processes.free_ports(1), synchronous_commit="off", **settings)
        self.contenders = []
        self.end = None

    def run(self):
        """Everything; returns the exit code."""
        if set(PARTS) - set(ALL_PARTS) or "avro" in PARTS and "backlog" not in PARTS:
            raise RuntimeError(f"HW_PARTS takes some of {ALL_PARTS}, and avro only with backlog")
        say("Building the binary")
        binary = build()
        found = {"rows": self.rows, "runs": self.runs}
        if PARTS != ["latency"]:
            self.prepare(binary)
            truth = self.truth()
        if "backlog" in PARTS:
            found |= figures(self.drain())
            self.compare(truth)
        if "snapshot" in PARTS:
            snapshot = first_snapshot.Snapshot(self.postgres, self.folder, binary)
            found |= first_snapshot.measure(snapshot, self.rows, self.runs, truth)
        if "latency" in PARTS:
            self.stop()
            found |= latency.measure(self.folder, binary, self.runs)
        targets = {name: target for name, target in TARGETS.items() if PARTS is ALL_PARTS or name in found}
        return report("postgres", found, targets)

    def prepare(self, binary):
        """The server, the slots, the rows."""
        self.postgres.start()
        self.postgres.run(f"CREATE DATABASE {DATABASE};", database="postgres")
        self.contenders = [
            RecvLogical(self.postgres, self.folder),
            Debezium(self.postgres, self.folder),
            Highwater(self.postgres, self.folder, binary),
            *(avro_contenders(self.postgres, self.folder, binary) if "avro" in PARTS else ()),
        ]
        slots = [slot(each, run) for each in self.contenders for run in range(self.runs + 1)]
        self.postgres.run(CREATE)
        for name in slots:
            self.postgres.run(f"SELECT pg_create_logical_replication_slot('{name}', 'pgoutput');")
        say(f"Loading {self.rows} rows, {PER_TRANSACTION} a transaction")
        self.postgres.run(load(self.transactions))
        self.end = self.postgres.run("CHECKPOINT; SELECT pg_current_wal_flush_lsn();")

    def drain(self):
        """All runs: the drains by contender."""
        drains = {each.name: [] for each in self.contenders}
        for run in range(self.runs):
            turn = run % len(self.contenders)
            for each in self.contenders[turn:] + self.contenders[:turn]:
                drained = each.drain(slot(each, run), self.rows, self.end)
                say(f"run {run + 1}, {each.name:15} {drained}")
                drains[each.name].append(drained)
        return drains

    def truth(self):
        """The digest of the table."""
        truth = Digest()
        for line in self.postgres.run(SOURCE).splitlines():
            truth.add(json.loads(line.replace("\\\\", "\\")))
        return truth

    def compare(self, truth):
        """Drains once more, untimed, and compares what each contender delivers with the table."""
        for each in self.contenders:
            digest = each.digest(slot(each, self.runs), self.rows, self.end)
            say(f"{each.name:15} delivers {digest}")
            if digest != truth:
                raise RuntimeError(f"{each.name} delivers {digest}; the table holds {truth}")

    def stop(self):
        """Ends what still runs."""
        self.postgres.stop()


def slot(contender, run):
    """The slot of a contender's run."""
    return f"{contender.name}_{run}"


def figures(drains):
    """What is judged, and the medians of each contender."""
    middle = {
        name: {
            "rows_per_s": median(each, "rate"),
            "cpu_us": median(each, "cpu_us"),
            "walsender_cpu_us": median(each, "sender_us"),
            "peak_mb": median(each, "peak_mb"),
        }
        for name, each in drains.items()
    }
    ours, plain, debezium = (middle[name] for name in ("highwater", "pg_recvlogical", "debezium"))
    judged = {
        "rate_of_pg_recvlogical": ours["rows_per_s"] / plain["rows_per_s"],
        "cpu_of_pg_recvlogical": ours["cpu_us"] / plain["cpu_us"],
        "rate_of_debezium": ours["rows_per_s"] / debezium["rows_per_s"],
        "peak_mb": ours["peak_mb"],
    }
    if avro := middle.get("highwater_avro"):
        judged["avro_cpu_of_debezium"] = avro["cpu_us"] / middle["debezium_avro"]["cpu_us"]
        judged["avro_peak_mb"] = avro["peak_mb"]
    return judged | middle


def median(drains, field):
    """The median of a field."""
    return statistics.median(getattr(drain, field) for drain in drains)


if __name__ == "__main__":
    main(Bench)
