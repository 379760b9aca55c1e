"""The real server, killed again and again in the snapshot of a SIMULATED Oracle that goes on working.

It writes exactly once, so no row may be read twice; and the records, applied by key, must be the tables.
"""

# suite: part=oracle-snapshot test

import json
import subprocess
import tempfile
from collections import Counter

from testing.demos.oracle.oracle_compare import are_equal
from testing.support.oracle_database import Database, build
from testing.demos.oracle.oracle_demo import PATIENCE
from testing.demos.oracle.oracle_truth import read_tables, write_books
from testing.support.server import Server
from testing.support.waiting import wait_until

NAME, KILLS = "shop", 3
KEYS = {"ITEMS": ("ORDER_ID", "LINE")}


def progress(server):
    """The block of the stored offset that says how far the snapshot is."""
    offsets = server.rest("GET", f"/connectors/{NAME}/offsets")["offsets"]
    return json.loads(offsets[0]["offset"]["snapshot"]) if offsets else {"records": 0, "complete": False}


def trail(server):
    """The value of each record."""
    kcat = ["kcat", "-C", "-b", server.kafka, "-t", NAME, "-e", "-q"]
    return [json.loads(line) for line in subprocess.check_output(kcat, timeout=PATIENCE).splitlines()]


def applied(records):
    """The rows of each table, and how often each was read."""
    tables, read = {}, Counter()
    for record in records:
        table = record["source"]["table"]
        rows = tables.setdefault(f"{record['source']['schema']}.{table}", {})
        before, after = (image and tuple(image[name] for name in KEYS.get(table, ["ID"])) for image in (record["before"], record["after"]))
        row = rows.pop(before, {})
        if after:
            rows[after] = row | record["after"]
        read[table, after] += record["op"] == "r"
    return {table: list(rows.values()) for table, rows in tables.items()}, read


def kill_in_snapshot(server):
    """Each time when some more of it is stored; how often it was not complete then."""
    inside = 0
    for _ in range(KILLS):
        before = progress(server)["records"]
        has_moved = lambda: (now := progress(server)) and (now["records"] > before or now["complete"]) and now
        inside += not wait_until("the snapshot moves", has_moved, PATIENCE)["complete"]
        server.kill()
        server.start()
    return inside


def run(server, tool, folder):
    """From the first start to the comparison."""
    settings = {"threads": 1, "pdbs": 0, "clients": 5, "first_rows": 500, "quirks": ["LateStrands"]}
    database = Database(folder, NAME, seed=1, actions=1_500, actions_per_second=300, **settings)
    own = {
        "cdc.database.pdbs": "", "cdc.snapshot.mode": "initial", "cdc.snapshot.chunk.rows": "5",
        "exactly.once.support": "required", "transaction.boundary": "connector",
    }  # fmt: skip
    database.begin()
    server.rest("POST", "/connectors", {"name": NAME, "config": database.connector() | own})
    inside = kill_in_snapshot(server)
    wait_until("all is done", lambda: database.is_at_rest() and progress(server)["complete"], PATIENCE)
    last = str(database.last_commit())
    has_come = lambda: any(last == it["source"]["commit_scn"] or (it["op"] == "r" and int(it["source"]["scn"]) >= int(last)) for it in trail(server))
    wait_until("the last commit came", has_come, PATIENCE, every=0.3)
    write_books(tool, database.folder, folder)
    tables, read = applied(trail(server))
    assert inside and max(read.values()) == 1 and read.total() > 900, (inside, read.most_common(1), read.total())
    assert are_equal(tables, read_tables(folder, "last"))
    print(f"ok: {read.total()} rows were read once each through {inside} kills, and the tables are equal")


def main():
    """One run in a folder of its own."""
    with tempfile.TemporaryDirectory(prefix="highwater-oracle-snapshot-") as folder:
        binary, tool, _ = build()
        server = Server(binary, folder)
        server.configure('[worker]\nexactly_once_source_support = "enabled"\n')
        server.start()
        try:
            run(server, tool, folder)
        finally:
            server.stop()


if __name__ == "__main__":
    main()
