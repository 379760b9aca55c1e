"""One narrow table with two indexes: its first copy on each path, and a backlog that updates half of its rows."""

from collections.abc import Collection, Iterator

from testing.benchmarks.measure import peak_mb
from testing.benchmarks.replicate.servers import MARKS, Cost, Highwater, Servers
from testing.benchmarks.rows import CREATE, PER_TRANSACTION, TABLE, load

SCHEMA = f"{CREATE} DROP PUBLICATION bench; CREATE INDEX ON {TABLE} (number); {MARKS}"
PARTS = ("trail", "prepared", "own", "changes")


def rounds(servers: Servers, rows: int, count: int, parts: Collection[str]) -> Iterator[dict[str, float]]:
    """Yields the figures of each round, in which a subscription and each of the chosen PARTS run once."""
    transactions = rows // PER_TRANSACTION
    with servers.source_database(SCHEMA + load(transactions)):
        for _ in range(count):
            yield one_round(servers, transactions * PER_TRANSACTION, parts)


def updates(rows: int) -> str:
    """Returns the transactions that change the first half of the table."""
    update = f"UPDATE {TABLE} SET number = number / 2 + 1 WHERE id > {{}} AND id <= {{}};"
    return "".join(update.format(start, start + PER_TRANSACTION) for start in range(0, rows // 2, PER_TRANSACTION))


def first_copy(servers: Servers, highwater: Highwater, *flags: str) -> Cost:
    """Returns the cost of `highwater replicate` with these flags."""
    return servers.measure(lambda: highwater.replicate(servers.target.port, *flags), highwater)


def one_round(servers: Servers, rows: int, parts: Collection[str]) -> dict[str, float]:
    """Runs a subscription, and then Highwater."""
    with servers.checked_copy(SCHEMA, [TABLE]), servers.subscription() as native:
        figures = native.figures("native_first_copy")
        if "changes" in parts:
            native_changes = servers.apply_backlog(updates(rows), servers.enable_subscription)
            figures |= native_changes.figures("native_changes")

    peaks = []
    if "trail" in parts:
        with servers.checked_copy(SCHEMA, [TABLE]), servers.highwater() as highwater:
            cost = first_copy(servers, highwater, "--copy", "trail")
            size = sum(path.stat().st_blocks * 512 for path in highwater.server.folder.rglob("*"))
            peaks.append(peak_mb(highwater.pid))
        figures |= {"trail_copy_of_native": native.seconds / cost.seconds, "trail_bytes_per_row": size / rows}
        figures |= cost.figures("trail_copy")

    if "prepared" in parts or "changes" in parts:
        with servers.checked_copy(SCHEMA, [TABLE]), servers.highwater() as highwater:
            cost = first_copy(servers, highwater, "--copy", "direct")
            if "prepared" in parts:
                figures |= {"first_copy_of_native": native.seconds / cost.seconds, **cost.figures("first_copy")}
            if "changes" in parts:
                highwater.hold()
                cost = servers.apply_backlog(updates(rows), highwater.resume, highwater)
                figures |= {"changes_of_native": native_changes.seconds / cost.seconds, **cost.figures("changes")}
            peaks.append(peak_mb(highwater.pid))

    if "own" in parts:
        with servers.checked_copy("", [TABLE]), servers.highwater() as highwater:
            cost = first_copy(servers, highwater, "--copy", "direct", "--schema", "full")
            peaks.append(peak_mb(highwater.pid))
        figures |= {"own_copy_of_native": native.seconds / cost.seconds, **cost.figures("own_copy")}

    return figures | {"peak_mb": max(peaks)}
