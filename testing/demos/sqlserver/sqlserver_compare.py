"""Compares a recorded run of the SQL Server demo. The last line is that of demo/compare.py.

So are the rules, apart from those for snapshots. SQL Server's capture job runs after the commits, so a chunk has no
exact point in the captured history:

  - Every change of the workload must arrive once and in order, even if a snapshot row already includes it.
  - A snapshot row must be its row as of some commit at or after its chunk's point, and must arrive once.
    It may lack the column that the workload adds, because the capture job may not have reached the new instance.
  - A row that exists from its chunk's point to the end of the run must be in the snapshot.

The history comes from sqlserver_truth.py. Two counters have other evidence than with PostgreSQL:

  kills_in_flight  the connector's stored offset was before the newest captured commit
  resumed          as with MySQL: server kills with records of one snapshot read both before and after them
"""

from collections import defaultdict
from pathlib import Path
from typing import Any

from testing.demos import compare
from testing.demos.delivered import Delivery
from testing.demos.mysql.mysql_compare import MySqlReader
from testing.demos.source import Transaction
from testing.demos.sqlserver import sqlserver_truth
from testing.demos.tables import Table

Points = dict[str, list[tuple[Any, int]]]
ADDED_COLUMN = "coupon"


class SqlServerReader(MySqlReader):
    """Reads what sqlserver_demo.py recorded."""

    @staticmethod
    def position(text: str) -> int:
        """Returns the LSN of the last commit that a snapshot's point includes."""
        return int(text.replace(":", "")[:20], 16)

    def history(self, folder: str, catalog: dict[str, Table]) -> list[Transaction]:
        return sqlserver_truth.read_history(Path(folder), catalog)

    @staticmethod
    def tell_truth(history: list[Transaction], catalog: dict[str, Table], points: Points) -> compare.Truth:
        """Returns every change. `snapshots` gets each key's versions, as the LSN that wrote it and the row or None."""
        truth: compare.Truth = compare.tell_truth(history, catalog, {})
        versions: dict[str, dict[Any, list[tuple[int, Any]]]] = {name: defaultdict(list) for name in catalog}
        for transaction in history:
            for change in transaction.changes:
                key_of, known = catalog[change.table].key_of, versions[change.table]
                if change.old and key_of(change.old) != key_of(change.new):
                    known[key_of(change.old)].append((transaction.end, None))
                if change.new:
                    known[key_of(change.new)].append((transaction.end, change.new))
        truth.snapshots = {name: (versions[name], compare.point_finder(ranges)) for name, ranges in points.items()}
        return truth

    @staticmethod
    def judge_snapshots(
        delivery: Delivery, truth: compare.Truth, catalog: dict[str, Table], verdict: compare.Verdict
    ) -> None:
        for name in catalog.keys() - delivery.snapshots.keys():
            verdict.add("missing", f"the snapshot of {name}")
        for name, (versions, point_of) in truth.snapshots.items():
            possible = {key: rows_since(point_of(key), it) for key, it in versions.items()}
            arrived = set()
            for record in delivery.snapshots[name].rows:
                key = catalog[name].key_of(record.after)
                if key in arrived or not any(shows(record.after, row) for row in possible.get(key, ()) if row):
                    verdict.add("duplicates", f"repeated, or not a row of {name} since its point: {record}")
                arrived.add(key)
            for key in possible.keys() - arrived:
                if all(possible[key]):
                    verdict.add("missing", f"row {key} of {name}'s snapshot")
        for record in delivery.misplaced:
            verdict.add("duplicates", f"no place for it here: {record}")


def shows(delivered: dict[str, Any], row: dict[str, Any]) -> bool:
    """Returns whether a snapshot's row is this state of the row."""
    expected = dict.fromkeys(delivered) | row
    return delivered == {name: it for name, it in expected.items() if name in delivered or name != ADDED_COLUMN}


def rows_since(point: int, versions: list[tuple[int, Any]]) -> list[Any]:
    """Returns the states of one key after the commit at a point and after each later commit."""
    return list({max(lsn, point): row for lsn, row in [(point, None), *versions]}.values())


if __name__ == "__main__":
    compare.main(SqlServerReader(), __doc__)
