#!/usr/bin/env python3
"""Compares what a target applied with what its source committed. It uses nothing of Highwater, and never de-duplicates.

    replicate_compare.py RECORD.json

A history lists the rows that were removed (-) and added (+) after the snapshot; an update is one of each. The target's
history comes from triggers, and the source's from triggers or from the simulator.

  events                entries of the source's history
  missing, duplicates   entries that the target's history has less or more often than the source's
  out_of_order          keys whose entries are the same, but in another order
  partial_transactions  reads of the target that saw part of a transaction, and source transactions that were applied
                        in several target transactions
  tables_equal          whether all rows were equal after the snapshot, and are equal at the end
  server_kills, source_kills, target_kills
                        kill -9 of Highwater and of each database
  kills_in_flight       kills at which the target was behind the source
  reappended            changes that the trail has more than once, which the sink had to suppress
"""

import json
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

LEAST = {"transactions": 300, "server_kills": 3, "target_kills": 2, "kills_in_flight": 1, "reappended": 1}
FAULTS = ("missing", "duplicates", "out_of_order", "partial_transactions")
SHOWN = 5

# Sign, image and transaction.
Entry = tuple[str, str, str | None]
History = dict[tuple[str, str], list[Entry]]


def by_key(history: Iterable[list[Any]]) -> History:
    """Groups a history by table and key."""
    grouped: History = defaultdict(list)
    for table, key, sign, image, transaction in history:
        grouped[table, key].append((sign, image, transaction))
    return grouped


def add_truncated(source: History, remaining: dict[str, list[str]]) -> None:
    """Adds the rows that MySQL's TRUNCATE removed without a trigger. `remaining` has each table's last keys."""
    for (table, key), entries in source.items():
        if table in remaining and key not in remaining[table] and entries[-1][0] == "+":
            entries.append(("-", entries[-1][1], None))


def compare_histories(source: History, target: History) -> dict[str, list[str]]:
    """Returns a description of each fault, by counter."""
    faults: dict[str, list[str]] = {name: [] for name in FAULTS}
    applied_in = defaultdict(set)
    for key in sorted(source.keys() | target.keys()):
        committed, applied = ([entry[:2] for entry in history.get(key, [])] for history in (source, target))
        if committed == applied:
            for (_, _, transaction), (_, _, other) in zip(source[key], target[key], strict=True):
                applied_in[transaction].add(other)
            continue
        missing, extra = Counter(committed) - Counter(applied), Counter(applied) - Counter(committed)
        faults["missing"] += [f"{key}: {entry}" for entry in missing.elements()]
        faults["duplicates"] += [f"{key}: {entry}" for entry in extra.elements()]
        if not missing and not extra:
            faults["out_of_order"].append(f"{key}: committed {committed}, applied {applied}")
    split = {name: others for name, others in applied_in.items() if name and len(others) > 1}
    faults["partial_transactions"] = [f"transaction {name} was applied in {others}" for name, others in split.items()]
    return faults


def compare_tables(source: dict[str, list[str]], target: dict[str, list[str]]) -> list[str]:
    """Returns a description of each row that only one side has. Identical rows count separately."""
    found = []
    for table in sorted(source.keys() | target.keys()):
        wanted, present = Counter(source.get(table, [])), Counter(target.get(table, []))
        found += [f"{table} lacks {row}" for row in (wanted - present).elements()]
        found += [f"{table} also has {row}" for row in (present - wanted).elements()]
    return found


def compare(record: dict[str, Any]) -> dict[str, int]:
    """Prints the first faults of each kind, and returns the counters."""
    source, target = record["source"], record["target"]
    committed = by_key(source["history"])
    add_truncated(committed, record.get("truncated", {}))
    faults = compare_histories(committed, by_key(target["history"]))
    faults["partial_transactions"] += record.get("violations", [])
    rows = {f"{when} tables": compare_tables(source[when], target[when]) for when in ("first", "last")}
    for name, found in (faults | rows).items():
        for line in found[:SHOWN]:
            print(f"{name}: {line[:500]}")
    kills = Counter(kill["killed"] for kill in record["kills"])
    return {
        "transactions": len({entry[4] for entry in source["history"]}),
        "events": sum(map(len, committed.values())),
        **{name: len(found) for name, found in faults.items()},
        "tables_equal": not any(rows.values()),
        **{f"{name}_kills": kills[name] for name in ("server", "source", "target")},
        "kills_in_flight": sum(kill["in_flight"] for kill in record["kills"]),
        "reappended": record["reappended"],
        "reads": record.get("reads", 0),
    }


def is_good(counts: dict[str, int]) -> bool:
    """Returns whether nothing is wrong, and enough has happened to say so."""
    is_right = counts["tables_equal"] and not any(counts[name] for name in FAULTS)
    return bool(is_right) and all(counts[name] >= least for name, least in LEAST.items())


if __name__ == "__main__":
    verdict = compare(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")))
    print(json.dumps(verdict, separators=(",", ":")))
    sys.exit(0 if is_good(verdict) else 1)
