"""Compares Iceberg tables, as PyIceberg read them, with their source. It uses nothing of Highwater.

    python3 -m testing.demos.replicate.iceberg_compare RECORD.json

  tables_equal          whether all rows were equal after the first copy, and are equal at the end
  missing, duplicates   rows that a table has less or more often than the source, at those two moments
  snapshots_read        Iceberg snapshots that were compared with the history that the source's triggers recorded
  partial_transactions  those with rows that the source's table never had between two transactions
  out_of_order          those that show an earlier state than the snapshot before them

The other counters are those of replicate_compare.py.
"""

import itertools
import json
import sys
from collections import Counter
from pathlib import Path
from typing import Any

from testing.demos.replicate.replicate_compare import FAULTS, SHOWN

LEAST = {"transactions": 300, "server_kills": 3, "source_kills": 2, "kills_in_flight": 1, "reappended": 1}


def committed_states(first: list[str], history: list[list[str]]) -> list[int]:
    """Returns the sum of a table's row hashes at first, and after each transaction."""
    states = [sum(map(hash, first))]
    for _, entries in itertools.groupby(history, key=lambda entry: entry[4]):
        states.append(states[-1] + sum(hash(row) if sign == "+" else -hash(row) for _, _, sign, row, _ in entries))
    return states


def find_faults(source: dict[str, Any], target: dict[str, Any]) -> dict[str, list[str]]:
    """Returns a description of each fault, by counter."""
    faults: dict[str, list[str]] = {name: [] for name in FAULTS}
    for when in ("first", "last"):
        for table, rows in source[when].items():
            wanted, present = Counter(rows), Counter(target[when][table])
            faults["missing"] += [f"{when} {table}: {row}" for row in (wanted - present).elements()]
            faults["duplicates"] += [f"{when} {table}: {row}" for row in (present - wanted).elements()]
    for table, (first, *later) in target["states"].items():
        states, reached = committed_states(first, [entry for entry in source["history"] if entry[0] == table]), 0
        for number, rows in enumerate(later, 1):
            if (state := sum(map(hash, rows))) in states[reached:]:
                reached = states.index(state, reached)
            else:
                faults["out_of_order" if state in states else "partial_transactions"].append(f"{table}, read {number}")
    return faults


def main(record: dict[str, Any]) -> int:
    """Prints the first faults of each kind and then the counters. Returns the exit code."""
    faults = find_faults(record["source"], record["target"])
    for name, found in faults.items():
        for line in found[:SHOWN]:
            print(f"{name}: {line[:500]}")
    kills = Counter(kill["killed"] for kill in record["kills"])
    counts = {
        "transactions": len({entry[4] for entry in record["source"]["history"]}),
        "tables_equal": not faults["missing"] and not faults["duplicates"],
        **{name: len(found) for name, found in faults.items()},
        "snapshots_read": sum(len(states) - 1 for states in record["target"]["states"].values()),
        **{f"{name}_kills": kills[name] for name in ("server", "source")},
        "kills_in_flight": sum(kill["in_flight"] for kill in record["kills"]),
        "reappended": record["reappended"],
    }
    print(json.dumps(counts, separators=(",", ":")))
    return int(any(faults.values()) or any(counts[name] < least for name, least in LEAST.items()))


if __name__ == "__main__":
    sys.exit(main(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))))
