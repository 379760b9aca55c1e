"""`make demo-iceberg`: replicates a database into Iceberg tables under kill -9, and reads them with PyIceberg.

Highwater and the source are killed while the workload of `make demo-replicate` runs. Afterwards the tables must equal
the source's, and their earlier snapshots must be states that the source had between two transactions.

Environment:
  ONCE=1            end after the comparison; its JSON is the last line, and its verdict is the exit code
  FROM=engine       the source: postgres (default) or mysql
  SEED=n            another workload and other moments for the kills (default 1)
  DEMO_KEEP=folder  keep record.json there, to run iceberg_compare.py on it again
"""

import hashlib
import json
import sys
from pathlib import Path
from typing import Any

from testing.demos.demo import NAME, play
from testing.demos.replicate import shop
from testing.demos.replicate.engines import LakeFolder
from testing.demos.replicate.from_shop import LEAST_TRANSACTIONS, MOST_AHEAD, TABLES, ShopReplication
from testing.demos.replicate.replicate_demo import SOURCE, engine
from testing.support import iceberg_readers as readers
from testing.support.packages import python_with

# The number of earlier snapshots that are read of each table.
SAMPLES = 6


def cell(value: Any, kind: str) -> object:
    """Returns a value of PyIceberg in the form of `shop.decode`."""
    if value is None or kind == "double precision":
        return value
    match kind:
        case "jsonb":
            return json.dumps(json.loads(value), sort_keys=True)
        case "bytea":
            return value.hex()
        case "boolean":
            return str(int(value))
        case "timestamp(6)":
            return value.isoformat(" ", "microseconds")
    return str(value)


def image(row: readers.Row, table: shop.Table) -> str:
    """Returns a row in the form of the source's audit."""

    def text(value: object, form: str) -> str:
        if value is None:
            return "NULL"
        return hashlib.md5(str(value).encode()).hexdigest() if "md5" in form else str(value)

    forms = {column: shop.AUDITED.get(kind.partition("(")[0]) for column, kind in table.columns.items()}
    return ",".join(text(row[column], form) for column, form in forms.items() if form)


class IntoIceberg(ShopReplication[LakeFolder]):
    """Replicates the shop into a folder."""

    victims = ("server", "source", "server", "server", "source", "server")
    comparator = "testing.demos.replicate.iceberg_compare"

    def __init__(self, folder: str, broken: str, log: str) -> None:
        super().__init__(folder, broken, log, engine(SOURCE, Path(folder, "source")), LakeFolder(Path(folder, "lake")))
        self.server.configure(f"worker.allowed_paths = ['{self.target.folder}']")
        self.namespace = self.target.folder / self.original.schema
        self.applied = 0
        self.first_snapshots: dict[str, int] = {}

    def sink_settings(self) -> dict[str, str]:
        return {"iceberg.commit.interval.ms": "500", "iceberg.snapshot.max.count": "1000"}

    def last_transaction(self) -> int:
        if (self.namespace / "progress/metadata/version-hint.text").exists():
            self.applied = max((row["n"] for row in readers.rows(self.namespace / "progress")), default=0)
        return self.applied

    def record_tables(self, when: str) -> None:
        """Waits until every table has the last transaction, and records the rows of both sides."""
        done = self.cli("replicate", self.source.url(), self.target.url(), "--name", NAME, "--until-caught-up")
        if done.returncode:
            raise RuntimeError(f"highwater replicate failed:\n{done.stdout}")
        self.record["source"][when] = self.original.tables(has_added_column=when == "last")
        self.record["target"][when] = {}
        for name, table in shop.TABLES.items():
            kinds = table.columns | shop.ADDED
            self.record["target"][when][name] = [
                repr([cell(value, kinds[column]) for column, value in row.items()])
                for row in readers.rows(self.namespace / name)
            ]

    def start_load(self) -> None:
        self.record_tables("first")
        self.first_snapshots = {name: readers.describe(self.namespace / name)["snapshots"][-1] for name in shop.TABLES}
        self.original.add_audit()
        self.writer.limit = lambda: self.applied + MOST_AHEAD

    def await_progress(self) -> None:
        wanted = self.applied + self.rng.randint(1, 30)
        self.wait_for(f"the target has transaction {wanted}", lambda: self.last_transaction() >= wanted, every=0.2)

    def is_behind(self) -> bool:
        return self.last_transaction() < self.writer.committed

    def finish(self) -> None:
        self.commit_and_await(max(LEAST_TRANSACTIONS, self.applied + 2 * MOST_AHEAD))
        self.record_tables("last")
        self.record["source"]["history"] = self.original.history()
        # MySQL's triggers do not see a TRUNCATE.
        audited = [name for name in shop.TABLES if name != "scratch" or self.source.kind != "mysql"]
        self.record["target"]["states"] = {name: self.states(name) for name in audited}

    def states(self, name: str) -> list[list[str]]:
        """Returns a table's rows before the load, and in some of its later snapshots, in their order."""
        snapshots = readers.describe(self.namespace / name)["snapshots"]
        first = snapshots.index(self.first_snapshots[name])
        later = range(first + 1, len(snapshots))
        chosen = [first, *sorted(self.rng.sample(later, min(SAMPLES, len(later))))]
        scans = (readers.rows_at(self.namespace / name, snapshots[index]) for index in chosen)
        return [[image(row, shop.TABLES[name]) for row in rows] for rows in scans]

    def suggestions(self) -> dict[str, str]:
        scan = f"StaticTable.from_metadata('{self.namespace / 'accounts'}').scan('id = 1').to_arrow().to_pylist()"
        program = f"from pyiceberg.table import StaticTable; print({scan})"
        return {
            "Change the source": f'''{self.source.client_line()} "UPDATE accounts SET owner = 'Ada' WHERE id = 1"''',
            "Read the target": f'{python_with(readers.PYICEBERG)} -c "{program}"',
            "Compare them": f"{self.highwater()} verify {self.source.url()} {self.target.url()} --tables {TABLES}",
        }


if __name__ == "__main__":
    if SOURCE not in ("postgres", "mysql"):
        sys.exit("FROM can be postgres or mysql")
    play(IntoIceberg, IntoIceberg.stay, breaks=())
