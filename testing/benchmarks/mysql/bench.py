"""`make bench-mysql`: a million changes drained from MySQL by mysqlbinlog, Debezium Engine and Highwater.

The rows are loaded before any drain, 1,000 a transaction, so all contenders read the same binary log. They take turns,
in an order that changes with each run. Highwater alone then drains one transaction with five times as many rows, plain
and compressed, to measure its peak memory.

Debezium's rate excludes its start and its first batch. The other two rates include the start. CPU time is that of the
contender's process, including the start of the JVM, and not that of MySQL.

The last line holds the medians, the targets and whether they are met:
`{"bench":"mysql","figures":{...},"targets":{...},"met":true}`.
Exit code: 0 without a regression, 1 with one, 2 when there are no figures because something failed or a
contender delivered other rows than the table has.

Environment:
  HW_RUNS=n          runs of each contender (default 3)
  HW_TRANSACTIONS=n  transactions of 1,000 rows (default 1000)
  MYSQL_RELEASE=r    the release of MySQL (default 8.4); installing it needs micromamba
"""

import os
import statistics
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from testing.benchmarks.mysql.bench_contenders import (
    DATABASE,
    TABLE,
    Debezium,
    Drain,
    Highwater,
    Load,
    Mysqlbinlog,
    digest_of,
)
from testing.benchmarks.rows import PER_TRANSACTION, SEED
from testing.benchmarks.verdict import main, report, say
from testing.support.mysql import Database
from testing.support.server import build

Contender = Mysqlbinlog | Debezium | Highwater
LARGE_FACTOR = 5
# The header of an event has its type at offset 4 and its size at offset 9.
EVENT_HEADER, TRANSACTION_PAYLOAD = 19, 40
TARGETS = {
    "rate_of_debezium": ("at least", 5.0),
    "cpu_of_debezium": ("at most", 0.125),
    "peak_mb": ("below", 100.0),
    "large_plain_peak_mb": ("below", 100.0),
    "large_compressed_peak_mb": ("below", 100.0),
}
UTC = "SET time_zone = '+00:00';"
CREATE = f"""
    CREATE DATABASE {DATABASE};
    USE {DATABASE};
    CREATE TABLE {TABLE} (
        id BIGINT PRIMARY KEY, number INT NOT NULL, body TEXT NOT NULL, at TIMESTAMP(6) NOT NULL,
        amount DECIMAL(12, 2) NOT NULL, doc JSON NOT NULL);
    CREATE TABLE numbers (n BIGINT PRIMARY KEY);
    INSERT INTO numbers VALUES {", ".join(f"({n + 1})" for n in range(PER_TRANSACTION))};"""
# The rows that follow the id @done, in the shape of testing/benchmarks/rows.py.
INSERT = f"""
    INSERT INTO {TABLE}
    SELECT id, id * 7919 % 2147483647, SHA2(CONCAT('{SEED}', id), 384),
        TIMESTAMP '2024-01-01 00:00:00' + INTERVAL id * 1234567 MICROSECOND, id * 104729 % 1000000000 / 100,
        JSON_OBJECT('k', id % 1000, 'tag', LEFT(SHA2(id, 256), 8))
    FROM (SELECT n + @done AS id FROM numbers) AS ids;"""


class Bench:
    """One benchmark, from the empty folder to the figures."""

    def __init__(self, folder: str) -> None:
        os.environ["MYSQL_RELEASE"] = os.environ.get("MYSQL_RELEASE") or "8.4"
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.transactions = int(os.environ.get("HW_TRANSACTIONS", "1000"))
        self.folder = Path(folder)
        self.database = Database("--innodb-redo-log-capacity=1G")

    def run(self) -> int:
        """Runs everything and returns the exit code."""
        highwater = Highwater(self.database, self.folder, build())
        self.database.start()
        self.database.run(CREATE)
        contenders = (Mysqlbinlog(self.database, self.folder), Debezium(self.database, self.folder), highwater)
        say(f"Loading {self.transactions} transactions of {PER_TRANSACTION} rows into MySQL {self.database.version}")
        load = self.load(self.transactions)
        medians = self.drain(contenders, load)
        self.compare(contenders, load)
        ours, debezium, plain = (medians[name] for name in ("highwater", "debezium", "mysqlbinlog"))
        figures = {
            "rate_of_debezium": ours["rows_per_s"] / debezium["rows_per_s"],
            "cpu_of_debezium": ours["cpu_us"] / debezium["cpu_us"],
            "rate_of_mysqlbinlog": ours["rows_per_s"] / plain["rows_per_s"],
            "cpu_of_mysqlbinlog": ours["cpu_us"] / plain["cpu_us"],
            "peak_mb": ours["peak_mb"],
            **self.drain_large(highwater),
            "rows": load.rows,
            "large_rows": LARGE_FACTOR * load.rows,
            "runs": self.runs,
            "mysql": self.database.version,
            **medians,
        }
        return int(report("mysql", figures, TARGETS))

    def load(self, statements: int, before: str = "") -> Load:
        """Replaces the table's rows. Each statement is a transaction, unless `before` begins one."""
        self.database.run(f"TRUNCATE {TABLE}; FLUSH BINARY LOGS;", DATABASE)
        start = self.database.log_end()
        inserts = "".join(f"SET @done = {done * PER_TRANSACTION}; {INSERT}" for done in range(statements))
        self.database.run(f"{UTC} {before} {inserts} COMMIT;", DATABASE)
        return Load(statements * PER_TRANSACTION, start, self.database.log_end())

    def drain(self, contenders: Sequence[Contender], load: Load) -> dict[str, dict[str, float]]:
        """Times all runs, and returns each contender's medians."""
        drains: dict[str, list[Drain]] = {each.name: [] for each in contenders}
        for run in range(self.runs):
            turn = run % len(contenders)
            for each in (*contenders[turn:], *contenders[:turn]):
                drains[each.name].append(each.drain(f"run_{run}", load))
                say(f"run {run + 1}, {each.name:11} {drains[each.name][-1]}")
        return {
            name: {field: statistics.median(asdict(it)[field] for it in each) for field in asdict(each[0])}
            for name, each in drains.items()
        }

    def compare(self, contenders: Sequence[Contender], load: Load) -> None:
        """Drains once more, untimed, and compares what each contender delivers with the table."""
        lines = self.database.run(f"{UTC} SELECT * FROM {TABLE};", DATABASE).splitlines()
        truth = digest_of(line.split("\t") for line in lines)
        for each in contenders:
            digest = each.digest("digest", load)
            say(f"{each.name:11} delivers {digest}")
            if digest != truth:
                raise RuntimeError(f"{each.name} delivers {digest}; the table has {truth}")

    def drain_large(self, highwater: Highwater) -> dict[str, float]:
        """Drains one large transaction of each kind, and returns Highwater's peak memory and rate."""
        figures, statements = {}, LARGE_FACTOR * self.transactions
        for kind, compression in (("plain", "OFF"), ("compressed", "ON")):
            say(f"Loading one {kind} transaction of {statements * PER_TRANSACTION} rows")
            load = self.load(statements, f"SET binlog_transaction_compression = {compression}; BEGIN;")
            # MySQL logs a transaction uncompressed if it is too large for one event.
            if compression == "ON" and not self.is_compressed(load):
                raise RuntimeError("MySQL did not compress the transaction; lower HW_TRANSACTIONS")
            drained = highwater.drain(f"large_{kind}", load)
            say(f"{kind:10} highwater {drained}")
            figures[f"large_{kind}_peak_mb"] = drained.peak_mb
            figures[f"large_{kind}_rows_per_s"] = drained.rows_per_s
        return figures

    def is_compressed(self, load: Load) -> bool:
        """Returns whether the event after a load's first GTID is a compressed transaction."""
        with Path(self.database.folder, "data", load.start[0]).open("rb") as log:
            log.seek(load.start[1])
            size = int.from_bytes(log.read(EVENT_HEADER)[9:13], "little")
            log.seek(load.start[1] + size)
            return log.read(EVENT_HEADER)[4] == TRANSACTION_PAYLOAD

    def stop(self) -> None:
        """Stops MySQL."""
        self.database.stop()


if __name__ == "__main__":
    main(Bench)
