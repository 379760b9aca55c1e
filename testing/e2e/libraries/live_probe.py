"""Lets tests read a live table. The line `next` returns its state, and a JSON array returns the row with that key."""

import json
import sys

from highwater_client import Error, LiveTable, Options, Row
from highwater_client.exact_json import dumps, loads


def main() -> None:
    """Answers each line of standard input. The only argument has the options as JSON."""
    given = json.loads(sys.argv[1])
    name, where = given.pop("table"), given.pop("where", None)
    del given["place"]
    calls: list[LiveTable] = []

    def matches(row: Row) -> bool:
        return all(row[column] == value for column, value in where.items())

    with LiveTable(Options(max_backoff=0.1, **given), name, where=where and matches, on_change=calls.append) as table:
        for line in sys.stdin:
            if line == "next\n":
                # The position is read first, so the rows are at least as new.
                state = {"pos": table.status.committed, "is_live": table.is_live, "name": table.name}
                print(dumps(state | {"rows": [dict(row) for row in table.values()], "calls": len(calls)}), flush=True)
            else:
                key = loads(line)
                row = table.get(key[0] if len(key) == 1 else tuple(key))
                print(dumps(row and dict(row)), flush=True)


if __name__ == "__main__":
    try:
        main()
    except Error as error:
        print(dumps({"error": error.code, "what": str(error)}), flush=True)
        raise
