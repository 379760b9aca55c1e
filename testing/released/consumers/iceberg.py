"""Checks that the Iceberg sink continues from the tables, checkpoints and key files that a release stored.

The fixture is a data folder with a trail and a stopped sink, and its warehouse. The sink stopped inside a second
snapshot of orders. The table visits has no key, so it shows every repeat, and is one round ahead of the state table.
"""

# suite: part=released/data/iceberg full

import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, chdir
from pathlib import Path

from testing.released.harness import HOME, Highwater, main, pack, temporary_server, unpack
from testing.released.resume import ADMIN, delivered, recreate_history, start_with_admin
from testing.released.signals import paused_inside_snapshot, prepare_signals, send_signal
from testing.released.sinks import KEEP_OFFSETS, TRAIL, facts, repeat_last_changes
from testing.released.sql_sources import PinnedPostgresSource
from testing.support.iceberg_readers import Reader, Row

FIXTURE = "iceberg.tar.gz"
SINK = LAKE = "lake"
SINK_CONFIG = {
    "connector.class": "IcebergSink",
    "topics": TRAIL,
    "iceberg.warehouse": f"{HOME}/{LAKE}",
    "iceberg.commit.interval.ms": "500",
    "offset.flush.interval.ms": "100",
}
LAST_ORDER = 300
TABLES = f"""INSERT INTO orders SELECT id, 'snapshot' FROM generate_series(3, {LAST_ORDER}) id;
    CREATE TABLE visits (id int, page text); ALTER TABLE visits REPLICA IDENTITY FULL;
    INSERT INTO visits VALUES (1, 'home'), (2, 'cart')"""
PUBLICATION = f"DROP PUBLICATION {TRAIL}; CREATE PUBLICATION {TRAIL} FOR TABLE orders, visits"
# No record reports this delete. The end of the second snapshot must remove the row, and no other.
UNPUBLISHED_DELETE = f"""ALTER PUBLICATION {TRAIL} DROP TABLE orders; DELETE FROM orders WHERE id = {LAST_ORDER};
    ALTER PUBLICATION {TRAIL} ADD TABLE orders"""
LAST_ROUND = "INSERT INTO visits VALUES (3, 'help'), (4, 'exit')"
AFTER = """UPDATE orders SET note = 'after' WHERE id = 1; DELETE FROM visits WHERE id = 2;
    ALTER TABLE visits RENAME page TO path; INSERT INTO visits VALUES (5, 'last')"""
EXPECTED: dict[str, list[Row]] = {
    "orders": [{"id": key, "note": "after" if key == 1 else "snapshot"} for key in range(1, LAST_ORDER)],
    "visits": [{"id": key, "path": path} for key, path in ((1, "home"), (3, "help"), (4, "exit"), (5, "last"))],
}


class Shop(PinnedPostgresSource):
    """The source database."""

    def write_before(self) -> None:
        for statement in (TABLES, PUBLICATION, UNPUBLISHED_DELETE, LAST_ROUND, AFTER):
            self.commit(statement)


def start(server: Highwater) -> None:
    """Starts the server with access to the warehouse."""
    start_with_admin(server, f'worker.allowed_paths = ["{server.folder / LAKE}"]\n{KEEP_OFFSETS}')


def check(release: Path) -> Iterator[str]:
    """Lets the sink apply the rest of the trail, and reads the tables with PyIceberg."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        unpack(release / FIXTURE, server.folder)
        start(server)
        trail_end = server.end_offset(TRAIL)

        # Later releases hold a table during a second snapshot, and only a running source can end the hold.
        if release.name != "0.3.0":
            source = Shop(TRAIL, server.folder, cleanup)
            recreate_history(server, source)
            server.resume_connector(TRAIL, source.address())
            server.barrier(TRAIL)

        server.resume_connector(SINK)
        server.wait_for_sink(SINK, TRAIL)
        server.wait_for_connector(SINK, "holds no table", lambda: not facts(server, SINK).get("tables_held"))
        if server.end_offset(TRAIL) != trail_end:
            yield "the source has written further records, which could hide a fault of the sink"
        if warning := facts(server, SINK).get("warnings"):
            yield f"{SINK}: {warning}"
        server.stop()
        # The paths in the tables begin with HOME.
        with chdir(server.folder):
            reader = Reader("pyiceberg")
        for table, rows in EXPECTED.items():
            found = reader.call("pyiceberg", table=f"{HOME}/{LAKE}/public/{table}", where="", properties={})
            expected, actual = Counter(map(str, rows)), Counter(map(str, found))
            if actual != expected:
                yield f"{table}: unexpected {list(actual - expected)[:5]}, missing {list(expected - actual)[:5]}"


def run_sink(server: Highwater) -> None:
    """Runs the sink to the end of the trail."""
    server.resume_connector(SINK)
    server.wait_for_sink(SINK, TRAIL)
    server.stop_connector(SINK)


def record(release: Path) -> None:
    """Records the data folder and the warehouse."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        lake = server.folder / LAKE
        lake.mkdir()
        start(server)
        source = Shop(TRAIL, server.folder, cleanup)
        source.commit(TABLES)
        source.commit(PUBLICATION)
        server.create_connector(TRAIL, source.config() | prepare_signals(server, TRAIL))
        server.barrier(TRAIL)
        server.create_connector(SINK, SINK_CONFIG)
        run_sink(server)
        with paused_inside_snapshot(server, TRAIL):
            source.commit(UNPUBLISHED_DELETE)
        run_sink(server)

        # The earlier state table is what a crash between a table's commit and the end of its round leaves.
        saved = shutil.copytree(lake / "highwater", server.folder / "saved")
        source.commit(LAST_ROUND)
        server.wait_for_connector(TRAIL, "has the last visit", lambda: (None, "c", 4) in delivered(server, source))
        run_sink(server)
        shutil.rmtree(lake / "highwater")
        shutil.move(saved, lake / "highwater")

        repeat_last_changes(server)
        send_signal(server, TRAIL, "resume-snapshot")
        server.barrier(TRAIL)
        source.commit(AFTER)
        server.barrier(TRAIL)
        server.stop_connector(TRAIL)
        server.stop()
        assert list(lake.rglob("*.keys.stats")), "the sink has stored no key file"
        pack(release / FIXTURE, server.folder, server.data.name, LAKE)


if __name__ == "__main__":
    main(FIXTURE, check, record)
