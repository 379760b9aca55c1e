"""Compares what a stream delivered with what a simulated Oracle committed, and never de-duplicates.

The books of the simulation are read after the run, by its own program. A record belongs to the change whose commit
and ordinal it claims, and counts as right only if table, operation, columns and values are those of the books:

  transactions   committed transactions with captured changes, DDL and TRUNCATE among them
  events         changes of them
  missing        changes that no right record came for; of the table that LogMiner does not support, no dead letter
  duplicates     second and further right records of a change, and records that fit no change
  out_of_order   right records behind one which their redo thread committed later: between threads there is no order
  tables_equal   the first rows of the database, with the right records applied in the order of their commits' SCNs,
                 are its last rows: redo threads change the same rows, and their lines come in no common order
  server_kills, client_kills, kills_in_flight
                 as the demo wrote them down; in flight: no more than 100 ms before the kill it saw the last commit of
                 the stored offset below that of the database
  reappended     identities (rule P4) that stand more than once in the trail, as kcat reads it from the log
  reread         0: these are rows of snapshots, and the source makes none
  threads        redo threads that committed something

Where calls of DBMS_LOB were taken back, an update may stay that sets no value. The books do not have it; it is let
pass once, and a line says how many there were.
"""

import json
import sys
from collections import Counter

from testing.demos.compare import count_kills, count_reappended
from testing.demos.oracle.oracle_truth import is_right, read_history, read_lines, read_tables, read_unsupported, same, says_nothing

LEAST_TRANSACTIONS, LEAST_SERVER_KILLS, LEAST_CLIENT_KILLS = 1000, 3, 2
SHOWN = 5


class Comparison:
    """The counters, and what a person wants to read about them."""

    def __init__(self, threads):
        self.threads = threads
        self.counts = Counter()
        self.arrived = Counter()
        self.last = {}
        self.places = {}
        self.right = []
        self.empty = {}
        for thread, transactions in threads.items():
            self.index(thread, transactions)

    def index(self, thread, transactions):
        """Gives each change its place in its thread, under each name that records may give it."""
        place = 0
        for transaction in transactions:
            for ordinal, change in enumerate(transaction.changes):
                for name in transaction.names:
                    self.places[name, ordinal] = (thread, place, transaction.scn, change)
                place += 1

    def take(self, number, record):
        """Judges one record."""
        index, empty = int(record["record_id"].rsplit(":", 2)[1]), self.empty.setdefault(record["csn"], set())
        claimed = (record["csn"], index - sum(other < index for other in empty))
        thread, place, scn, change = self.places.get(claimed, (None, None, None, None))
        if change is None or not is_right(record, change):
            if says_nothing(record) and index not in empty:
                empty.add(index)
                return
            self.wrong("duplicates", f"line {number} fits no change: {claimed}, {record}, the books: {change}")
            return
        self.arrived[thread, place] += 1
        if self.arrived[thread, place] > 1:
            self.wrong("duplicates", f"line {number} came before: {claimed}")
        if place < self.last.get(thread, -1):
            self.wrong("out_of_order", f"line {number}: {claimed}")
        self.last[thread] = max(place, self.last.get(thread, -1))
        self.right.append((scn, thread, place, number, record, change))

    def find_missing(self):
        """Counts what did not come."""
        for name, (thread, place, _, change) in self.places.items():
            if "/scn." in name[0] and not self.arrived[thread, place]:
                self.wrong("missing", f"{name}: {change}")

    def find_missing_letters(self, owed, letters):
        """Counts the rows without a statement that no dead letter tells of."""
        told = Counter(f"{letter['con_id']}:{letter['xid']}" for letter in letters)
        for xid in (owed - told).elements():
            self.wrong("missing", f"a dead letter of transaction {xid}")

    def wrong(self, counter, what):
        """One more of something that must not be."""
        self.counts[counter] += 1
        if self.counts[counter] <= SHOWN:
            print(f"{counter}: {what}")


def apply(rows, record, change):
    """Carries a record out, as an application would that keeps a table. The books say what its key is, and which
    rows a partition had that is gone."""
    if record["op_type"] == "TRUNCATE":
        rows.clear()
    for key in change.get("removed", []):
        rows[:] = [row for row in rows if not fits(row, key)]
    before, after = record.get("before"), record.get("after")
    old = next((row for row in rows if before and all(same_cell(row, before, name) for name in change["key"])), None)
    if old is not None:
        rows.remove(old)
    if after:
        lost = record.get("unavailable", [])
        rows.append({name: value for name, value in (old or {}).items() if name not in lost} | after)


def same_cell(row, image, name):
    """Whether a row has the value that an image names; one of them may come from the books."""
    value, other = row.get(name), image.get(name)
    return value == other or (isinstance(value, str) and same(other, value))


def are_equal(tables, final):
    """Whether the rows are those of the books."""
    for name in tables.keys() | final.keys():
        rows, expected = list(tables.get(name, [])), final.get(name, [])
        for row in expected:
            found = next((have for have in rows if fits(have, row)), None)
            if found is None:
                print(f"tables: {name} lacks {row}")
                return False
            rows.remove(found)
        if rows:
            print(f"tables: {name} has {rows[0]} too much")
            return False
    return True


def fits(have, row):
    """Whether a row is that of the books, in all columns that both know."""
    both = row.keys() & have.keys()
    return bool(both) and all(have[name] == row[name] or same(have[name], row[name]) for name in both)


def compare(folder):
    """The counters of a recorded run as one object."""
    threads = read_history(folder)
    comparison = Comparison(threads)
    for number, line in enumerate(read_lines(folder, "client"), 1):
        comparison.take(number, line["record"])
    comparison.find_missing()
    comparison.find_missing_letters(read_unsupported(folder), read_lines(folder, "letters"))
    tables = read_tables(folder, "first")
    for *_, record, change in sorted(comparison.right, key=lambda right: right[:4]):
        apply(tables.setdefault(change["table"], []), record, change)
    kinds = Counter(record["op_type"] for *_, record, _ in comparison.right)
    print("  right records:", ", ".join(f"{count} {kind}" for kind, count in kinds.most_common()))
    print(f"  committed rows that LogMiner has no statement of, owed as dead letters: {sum(read_unsupported(folder).values())}")
    print(f"  updates without a value, of large objects that were taken back: {sum(map(len, comparison.empty.values()))}")
    committed = [transaction for transactions in threads.values() for transaction in transactions]
    return {
        "transactions": len(committed),
        "events": sum(len(transaction.changes) for transaction in committed),
        "missing": comparison.counts["missing"],
        "duplicates": comparison.counts["duplicates"],
        "out_of_order": comparison.counts["out_of_order"],
        "tables_equal": are_equal(tables, read_tables(folder, "last")),
        **count_kills(f"{folder}/kills.jsonl"),
        "reappended": count_reappended(f"{folder}/trail.txt"),
        "reread": 0,
        "threads": len(threads),
    }


def is_good(counts, exactly_once):
    """Whether nothing is wrong, and enough happened to say so."""
    return (
        not (counts["missing"] or counts["duplicates"] or counts["out_of_order"])
        and counts["tables_equal"]
        and counts["transactions"] >= LEAST_TRANSACTIONS
        and counts["server_kills"] >= LEAST_SERVER_KILLS
        and counts["client_kills"] >= LEAST_CLIENT_KILLS
        and counts["kills_in_flight"] > 0
        and (counts["reappended"] == 0) == exactly_once
        and counts["threads"] >= 2
    )


def main():
    """Command line: oracle_compare.py FOLDER [--exactly-once]."""
    counts = compare(sys.argv[1])
    print(json.dumps(counts, separators=(",", ":")))
    sys.exit(0 if is_good(counts, "--exactly-once" in sys.argv[2:]) else 1)


if __name__ == "__main__":
    main()
