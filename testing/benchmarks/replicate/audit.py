"""The audit's rate within its default budget, as a share of the rate of `highwater verify`."""

from datetime import datetime

from testing.benchmarks.replicate.servers import COPY, MARKS, PATIENCE, SINK, Highwater, Servers, timed, url
from testing.benchmarks.rows import CREATE, PER_TRANSACTION, TABLE, load
from testing.support.waiting import wait_until

SMALL_TABLES = 999
SMALL_ROWS = 10
REPORTS = 4


def of_verify(servers: Servers, rows: int) -> dict[str, float]:
    """Measures a large table alone, and beside many small ones. The worse share counts."""
    verify, alone = rates(servers, rows, 0)
    verify_beside, beside = rates(servers, rows, SMALL_TABLES)
    return {
        "audit_of_verify": min(alone / verify, beside / verify_beside),
        "audit_rows_per_s": alone,
        "verify_rows_per_s": verify,
        "audit_beside_rows_per_s": beside,
        "verify_beside_rows_per_s": verify_beside,
    }


def rates(servers: Servers, rows: int, small_tables: int) -> tuple[float, float]:
    """Returns the rows per second of `verify` on the large table, and of the audit."""
    names = [f"small{number}" for number in range(small_tables)]
    schema = f"{CREATE} DROP PUBLICATION bench; {MARKS}"
    schema += "".join(f"CREATE TABLE {name} (id integer PRIMARY KEY);" for name in names)
    filling = "".join(f"INSERT INTO {name} SELECT generate_series(1, {SMALL_ROWS});" for name in names)

    with (
        servers.source_database(schema + filling + load(rows // PER_TRANSACTION)),
        servers.checked_copy(schema, [TABLE]),
        servers.highwater() as highwater,
    ):
        highwater.replicate(servers.target.port, "--copy", "direct", "--sink-set", "audit.enabled=false")
        servers.target.run("VACUUM ANALYZE", COPY)

        # The time for an empty table is the command's start-up, which would flatter the audit.
        verify = ("verify", highwater.source_url, url(servers.target.port, COPY), "--tables")
        seconds = timed(lambda: highwater.command(*verify, TABLE)) - timed(lambda: highwater.command(*verify, "marks"))

        highwater.command("connector", "patch", SINK, "audit.enabled=true")
        return rows / seconds, coverage_per_second(highwater) * (rows + small_tables * SMALL_ROWS)


def coverage_per_second(highwater: Highwater) -> float:
    """Follows the audit over several steps and their rests."""
    reports: dict[datetime, float] = {}

    def has_enough() -> bool:
        audit = highwater.server.rest("GET", f"/highwater/v1/connectors/{SINK}/overview").get("audit") or {}
        if audit.get("advanced_at"):
            if audit["coverage"] > 0.95:
                raise RuntimeError("the audit ended too soon to be measured; raise HW_ROWS")
            reports[datetime.fromisoformat(audit["advanced_at"])] = audit["coverage"]
        return len(reports) >= REPORTS

    wait_until("the audit has taken several steps", has_enough, PATIENCE, every=2)
    # The first step is longer than the others, and its rest belongs to rows from before its report.
    _, first, *_, last = sorted(reports)
    return (reports[last] - reports[first]) / (last - first).total_seconds()
