"""Checks that each kind of sink continues from the defects, kept rows and running snapshot that a release stored.

The fixture is a data folder with a stopped source and four stopped sinks, and their targets: PostgreSQL, MariaDB, a
lake and a Kafka cluster. The sinks stopped in the same state.

| Table | State |
|---|---|
| orders | It lacks a skipped change, and the snapshot that repairs it is running. |
| skipped | It lacks a skipped change. |
| unfilled | It may have wrong values in a new column. |
| dropped | It was dropped in the target, and has only a later row. |
| stopped | Its `where` could not be applied to a change. |
| kept, keyless | It keeps the rows that a snapshot after a gap did not deliver. |
| agreed | It keeps rows too, and an operator's snapshot waits in the trail. |
| lost | A snapshot after a gap waits in the trail, and lacks most rows. |
"""

# suite: part=released/data/tables full

import json
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from testing.released.consumers.iceberg import LAKE
from testing.released.destinations.cluster import CLUSTER_DATA, Cluster
from testing.released.destinations.copies import (
    Copy,
    LakeCopy,
    SqlCopy,
    TopicCopy,
    change_silently,
    listed_tables,
    request_snapshots,
    require_eventually,
    require_no_warnings,
    wait_for_sinks,
)
from testing.released.harness import Highwater, main, pack, temporary_server, unpack
from testing.released.pipelines.site import compare, keep_records, rows_read
from testing.released.resume import ADMIN, delivered, recreate_history, start_with_admin
from testing.released.signals import paused_inside_snapshot, prepare_signals, send_signal
from testing.released.sinks import KEEP_OFFSETS, TRAIL, Target, facts
from testing.released.sql_sources import PinnedPostgresSource

FIXTURE = "tables.tar.gz"
LAST_ORDER = 300
# After a gap, a snapshot may remove 100 rows.
MANY = 103
SIZES = dict.fromkeys(("skipped", "unfilled", "dropped", "stopped"), 2)
SIZES |= dict.fromkeys(("kept", "keyless", "agreed", "lost"), MANY)
NAMES = ["orders", *SIZES]
# The tables whose state a sink does not have, or would repair by itself.
EXCLUDED = {LAKE: {"unfilled"}, "kafka": {"unfilled", "dropped", "keyless"}}

TABLES = [
    f"INSERT INTO orders SELECT generate_series(3, {LAST_ORDER}), 'snapshot'",
    *(
        f"""CREATE TABLE {name} (id int {"" if name == "keyless" else "PRIMARY KEY"}, note text);
        INSERT INTO {name} SELECT generate_series(1, {size}), 'old'"""
        for name, size in SIZES.items()
    ),
    """ALTER TABLE keyless REPLICA IDENTITY FULL;
    ALTER TABLE stopped ADD body text; ALTER TABLE stopped ALTER body SET STORAGE EXTERNAL;
    UPDATE stopped SET note = 'filtered', body = repeat('x', 3000) WHERE id = 2""",
]
# The source adds a column in which the target already has values of its own.
MIGRATION = "ALTER TABLE unfilled ADD extra int"
OWN_VALUES = f"{MIGRATION}; UPDATE unfilled SET extra = 7"
SOURCE_SETTINGS = {
    "producer.override.max.request.size": "8192",
    "errors.tolerance": "all",
    "consumers.follow.ids": "true",
}
SHAPE = {"public.stopped": {"where": "note <> 'filtered'"}}

# Two rows exceed the size limit, and the third enters the filter without its unchanged long value.
UNDELIVERABLE = """UPDATE orders SET note = repeat('x', 9000) WHERE id = 1;
    UPDATE skipped SET note = repeat('x', 9000) WHERE id = 1; UPDATE stopped SET note = 'entered' WHERE id = 2"""
# The running snapshot has passed the first of the deleted orders, and has not reached the second.
SILENT = f"""UPDATE orders SET note = 'corrected' WHERE id = 1; UPDATE skipped SET note = 'corrected' WHERE id = 1;
    DELETE FROM orders WHERE id IN (2, {LAST_ORDER}); DELETE FROM kept WHERE id > 2;
    DELETE FROM keyless WHERE id > 2; DELETE FROM agreed WHERE id > 2; DELETE FROM lost WHERE id > 2"""
AFTER_DROP = "INSERT INTO dropped VALUES (3, 'later')"
DURING_SNAPSHOT = "INSERT INTO orders VALUES (0, 'during')"
AFTER_UPGRADE = ";".join(f"INSERT INTO {name} VALUES (-1, 'new')" for name in NAMES)

RECORDED_REPORT = {
    "incomplete": {"skipped", "unfilled", "dropped"},
    "kept": {"kept", "keyless", "lost"},
    "stopped": {"stopped"},
}
# The rows of the copies that differ from the source until their repair.
UNREPAIRED_ROWS = {
    "skipped": ["-1 new", "1 old", "2 old"],
    "dropped": ["-1 new", "3 later"],
    "stopped": ["1 old"],
} | {name: ["-1 new", *(f"{row + 1} old" for row in range(MANY))] for name in RECORDED_REPORT["kept"]}

KEPT = '"cause":"many_after_gap"'
STORED_BY_ALL = {"stopped": ['"is_stopped":true', '"rules":"'], "kept": [KEPT], "agreed": [KEPT]}
STORED = {
    SqlCopy: {
        "orders": ['"defect":"missed_changes"', '"snapshot":"running"'],
        "skipped": ['"defect":"missed_changes"'],
        "unfilled": ['"defect":"unfilled"'],
        "dropped": ['"defect":"dropped"'],
        "keyless": [KEPT, '"lacks_snapshot":true'],
    },
    LakeCopy: {"orders": ['"skipped":'], "skipped": ['"skipped":'], "dropped": ['"lost":'], "keyless": [KEPT]},
    TopicCopy: {"orders": ['"snapshot_from":['], "skipped": ['"defect":"skipped_change"']},
}


class Shop(PinnedPostgresSource):
    """The source database."""

    # One commit creates all tables.
    STEP = 100

    def write_before(self) -> None:
        self.commit(";".join(TABLES))
        self.commit(MIGRATION)
        self.sql(";".join([UNDELIVERABLE, SILENT, AFTER_DROP, DURING_SNAPSHOT]))


class Destinations:
    """The started server, the source, and the target of each sink."""

    def __init__(self, server: Highwater, cleanup: ExitStack) -> None:
        self.server = server
        self.source = Shop(TRAIL, server.folder, cleanup)
        self.targets = [Target(engine, server.folder, cleanup) for engine in ("postgres", "mysql")]
        self.lake = LakeCopy(server)
        self.cluster = Cluster(server, cleanup)
        self.copies: list[Copy] = [*map(SqlCopy, self.targets), self.lake, TopicCopy(self.cluster, "kafka")]

        # PostgreSQL's shutdown would wait for the replication connection.
        cleanup.callback(server.kill)
        start_with_admin(server, "\n".join([self.lake.allowance(), self.cluster.allowance(), KEEP_OFFSETS]))

    def catch_up(self) -> None:
        """Waits until every sink has all committed changes and all due snapshots."""
        self.server.barrier(TRAIL)
        wait_for_sinks(self.server, self.copies)

    def stop_sinks(self) -> None:
        """Stops every sink."""
        for copy in self.copies:
            self.server.stop_connector(copy.name)

    def resume_sinks(self) -> None:
        """Resumes every sink."""
        for copy in self.copies:
            self.server.resume_connector(copy.name, copy.address())


def tables_of(copy: Copy) -> set[str]:
    """Returns the tables that a sink copies."""
    return set(NAMES) - EXCLUDED.get(copy.name, set())


def report(server: Highwater, copy: Copy) -> dict[str, set[str]]:
    """Returns the tables that a sink's status lists, by their state."""
    status = facts(server, copy.name)
    kept = listed_tables(status, "tables_with_kept_rows")
    stopped = listed_tables(status, "tables_stopped")
    # Only some sinks also count kept rows and stops as incomplete.
    incomplete = listed_tables(status, "copies_incomplete", "tables_incomplete", "tables_unfilled") - kept - stopped

    states = {"incomplete": incomplete, "kept": kept, "stopped": stopped, "held": listed_tables(status, "tables_held")}
    return {state: tables for state, tables in states.items() if tables}


def check_reports(site: Destinations, stage: str, states: dict[str, set[str]]) -> Iterator[str]:
    """Requires that each sink lists exactly these tables, and has a warning only if there are any."""
    for copy in site.copies:
        expected = {state: tables & tables_of(copy) for state, tables in states.items()}
        read = partial(report, site.server, copy)
        require_eventually(site.server, copy.name, f"tables {stage}", expected, read)

        if not states:
            require_no_warnings(site.server, copy.name, stage)
        elif not facts(site.server, copy.name).get("warnings"):
            yield f"{copy.name}: there is no warning {stage}"


def check_rows(site: Destinations, stage: str, exceptions: dict[str, list[str]]) -> Iterator[str]:
    """Requires that each copy has the source's rows, or those in `exceptions`."""
    for table in NAMES:
        in_source = site.source.sql(f"SELECT concat_ws(' ', id, note) FROM {table} ORDER BY id").splitlines()
        expected = exceptions.get(table, in_source)
        for copy in site.copies:
            if table in tables_of(copy) and (actual := copy.rows(table)) != expected:
                wrong = sorted({row for row in actual + expected if actual.count(row) != expected.count(row)})
                yield f"{copy.name}: {len(wrong)} rows of {table} differ {stage}: {wrong[:5]}"


def check(release: Path) -> Iterator[str]:
    """Resumes the sinks. Then reads the tables again, first without an operator's consent and then with it."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        unpack(release / FIXTURE, server.folder)
        site = Destinations(server, cleanup)
        for target in site.targets:
            target.restore()
        recreate_history(server, site.source)
        trail_end = server.end_offset(TRAIL)

        site.source.sql(AFTER_UPGRADE)
        server.resume_connector(TRAIL, site.source.address())
        site.resume_sinks()
        site.catch_up()
        yield from check_reports(site, "after the upgrade", RECORDED_REPORT)
        yield from compare("rows read again", [], rows_read(server, TRAIL, trail_end))

        # This reason is no gap, so only the stored state protects the kept rows.
        request_snapshots(server, "kept", "keyless", "stopped", automatic="change")
        site.catch_up()
        yield from check_reports(site, "before the repair", RECORDED_REPORT)
        yield from check_rows(site, "before the repair", UNREPAIRED_ROWS)

        request_snapshots(server, *(table for tables in RECORDED_REPORT.values() for table in tables))
        site.catch_up()
        yield from check_reports(site, "after the repair", {})
        yield from check_rows(site, "after the repair", {})
        server.stop()


def create_connectors(site: Destinations) -> None:
    """Copies the tables to every target."""
    server = site.server
    site.source.commit(";".join(TABLES))
    server.create_connector(TRAIL, site.source.config() | prepare_signals(server, TRAIL) | SOURCE_SETTINGS)
    server.barrier(TRAIL)

    for copy in site.copies:
        excluded = ",".join(f"public.{table}" for table in sorted(EXCLUDED.get(copy.name, ())))
        server.create_connector(copy.name, copy.config() | {"shape": json.dumps(SHAPE), "table.exclude.list": excluded})
    site.catch_up()


def cause_defects(site: Destinations) -> None:
    """Brings every table but orders and lost into its state."""
    for target in site.targets:
        target.run(OWN_VALUES)
    site.source.commit(MIGRATION)
    site.source.sql(UNDELIVERABLE)
    change_silently(site.server, site.source, SILENT)
    request_snapshots(site.server, "kept", "keyless", "agreed", automatic="gap")
    site.catch_up()

    site.stop_sinks()
    for target in site.targets:
        target.run("DROP TABLE dropped")
    shutil.rmtree(site.lake.folder / "public/dropped")
    site.source.sql(AFTER_DROP)
    site.resume_sinks()
    site.catch_up()


def stop_inside_snapshot(site: Destinations) -> None:
    """Stops the sinks inside a snapshot of orders, and lets the source finish it."""
    server = site.server
    with paused_inside_snapshot(server, TRAIL):
        request_snapshots(server, "orders")
    site.source.sql(DURING_SNAPSHOT)
    server.wait_for_connector(TRAIL, "has the new order", lambda: (None, "c", 0) in delivered(server, site.source))
    wait_for_sinks(server, site.copies)
    site.stop_sinks()

    paused_at = server.end_offset(TRAIL)
    send_signal(server, TRAIL, "resume-snapshot")
    server.barrier(TRAIL)
    assert 0 < len(rows_read(server, TRAIL, paused_at)) < LAST_ORDER - 4, "the pause missed; record it again"


def record(release: Path) -> None:
    """Records the data folder and the targets."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        site = Destinations(server, cleanup)
        create_connectors(site)
        cause_defects(site)
        stop_inside_snapshot(site)

        request_snapshots(server, "agreed")
        request_snapshots(server, "lost", automatic="gap")
        server.barrier(TRAIL)
        server.stop_connector(TRAIL)
        keep_records(server)
        server.stop()

        for copy in site.copies:
            for table, texts in (STORED_BY_ALL | STORED[type(copy)]).items():
                copy.require_stored(table, *texts)
        assert site.lake.ledger()["tables"]["public.orders"]["snapshot_from"]

        site.cluster.stop()
        for target in site.targets:
            target.dump()
        dumps = [target.dump_file.name for target in site.targets]
        pack(release / FIXTURE, server.folder, server.data.name, LAKE, CLUSTER_DATA, *dumps)


if __name__ == "__main__":
    main(FIXTURE, check, record)
