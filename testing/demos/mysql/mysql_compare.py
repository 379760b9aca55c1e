"""Compares a recorded run of the MySQL demo. The rules and the last line are those of demo/compare.py.

The history comes from mysql_truth.py. Two counters have other evidence than with PostgreSQL:

  kills_in_flight  the connector's stored offset was before the end of the binary log
  resumed          server kills with records of one snapshot read both before and after them, and no new
                   SNAPSHOT_BEGIN. Points prove nothing, because every chunk has its own.
"""

import json
from collections.abc import Iterable
from datetime import datetime
from pathlib import Path

# Importing mysql_truth has put these on the path.
from testing.demos import compare
from testing.demos.delivered import Snapshot
from testing.demos.mysql import mysql_truth
from testing.demos.source import Transaction
from testing.demos.tables import Table


class MySqlReader(compare.Reader):
    """Reads what mysql_demo.py recorded."""

    @staticmethod
    def position(text: str) -> int:
        """Returns the end of the last transaction that a snapshot's point includes."""
        return mysql_truth.position(*text.partition("s")[0].split("/"))

    def history(self, folder: str, catalog: dict[str, Table]) -> list[Transaction]:
        return mysql_truth.read_history(Path(folder), catalog)

    def resumed(self, folder: str, snapshots: Iterable[Snapshot]) -> int:
        kills = map(json.loads, Path(folder, "kills.jsonl").read_text().splitlines())
        moments = [kill["time"] for kill in kills if kill["killed"] == "server"]
        spans = [[seconds(time) for time in snapshot.times] for snapshot in snapshots if snapshot.times]
        return sum(min(times) < moment < max(times) for times in spans for moment in moments)


def seconds(time: str) -> float:
    """Converts a record's time to seconds since 1970."""
    return datetime.strptime(time, "%Y-%m-%dT%H:%M:%S.%f%z").timestamp()


if __name__ == "__main__":
    compare.main(MySqlReader(), __doc__)
