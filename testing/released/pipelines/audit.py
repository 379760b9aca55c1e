"""Checks that an audit keeps the results of a release, and continues its pass at the stored cursor.

The fixture is a data folder and a dump of the target. The table orders has matched. The pass over visits has found a
wrong row, and has not reached the last rows.
"""

# suite: part=released/data/audit full

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from testing.released.harness import Highwater, Json, main
from testing.released.pipelines.site import (
    SINK,
    Site,
    compare,
    keep_records,
    offline_copy,
    stored_value,
    temporary_site,
)
from testing.released.sinks import TRAIL

FIXTURE = "audit.tar.gz"
LAST_ROW = 3100
# The fill factor makes the table large enough for a direct copy, which keeps its rows out of the fixture's trail.
TABLES = [
    f"""CREATE TABLE visits (id int PRIMARY KEY, page int) WITH (fillfactor = 10);
    INSERT INTO visits SELECT generate_series(1, {LAST_ROW}), 0"""
]
WRONG_ROWS = (5, 1005)
BEFORE_CURSOR = 7
# Each read of visits waits for the lock, so the first range uses up a step, after which the audit rests.
SLOW_READS = """DO $$ BEGIN
    WHILE to_regclass('enough') IS NULL LOOP LOCK visits; PERFORM pg_sleep(0.5); COMMIT; END LOOP;
END $$"""


def overview(server: Highwater) -> Json:
    """Returns the audit's results."""
    return server.rest("GET", f"/highwater/v1/connectors/{SINK}/overview").get("audit") or {}


def reported_rows(server: Highwater) -> list[int]:
    """Returns the keys of the rows that the audit reports."""
    rows = [row for table in overview(server).get("tables", []) for row in table.get("rows", [])]
    return sorted(map(int, re.findall(r"id=(\d+)", " ".join(rows))))


def check(release: Path) -> Iterator[str]:
    """Damages a row on each side of the cursor. A pass that began again would report both."""
    with temporary_site(TABLES) as site:
        server = site.server
        with site.restoring(release / FIXTURE, TRAIL):
            stored = overview(server)
            yield from compare("matched and different tables", [1, 1], [stored.get("matched"), stored.get("different")])

            site.target.run(f"UPDATE visits SET page = 1 WHERE id IN {BEFORE_CURSOR, LAST_ROW}")
            server.rest("PATCH", f"/connectors/{SINK}/config", {"audit.busy.percent": "100"})

        server.wait_for_connector(SINK, "is audited to its last row", lambda: LAST_ROW in reported_rows(server))
        yield from compare("reported rows", [*WRONG_ROWS, LAST_ROW], reported_rows(server))
        server.stop()


@contextmanager
def slow_reads(site: Site) -> Iterator[None]:
    """Delays every read of the copy of visits."""
    with ThreadPoolExecutor(1) as pool:
        locking = pool.submit(site.target.run, SLOW_READS)
        try:
            yield
        finally:
            site.target.run("CREATE TABLE enough ()")
            locking.result()
            site.target.run("DROP TABLE enough")


def record(release: Path) -> None:
    """Stops the server between two steps of the audit."""
    with temporary_site(TABLES) as site:
        server = site.server
        site.start()
        site.replicate("--until-caught-up", "--sink-set=audit.enabled=false")
        keep_records(server)

        site.target.run(f"UPDATE visits SET page = 1 WHERE id IN {WRONG_ROWS}")
        with slow_reads(site):
            # The interval counts from the end of a pass, so no second pass over visits begins during a check.
            server.cli("connector", "patch", SINK, "audit.enabled=true", "audit.interval.ms=2000000000")
            server.wait_for_connector(SINK, "has a wrong row", lambda: reported_rows(server))
            server.stop()
        site.save(release / FIXTURE)

    with offline_copy(release / FIXTURE) as server:
        tables = stored_value(server, "highwater.status", f"highwater-audit-{SINK}")["ledger"]["tables"]
        visits = tables["public.visits"]
        assert "matched_since" in tables["public.orders"]["outcome"], tables
        assert visits["difference"]["rows"] and visits.get("pass"), visits
        assert BEFORE_CURSOR < int(visits["pass"]["cursor"]["after"][0]) < LAST_ROW, visits


if __name__ == "__main__":
    main(FIXTURE, check, record)
