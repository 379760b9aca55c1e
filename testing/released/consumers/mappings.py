"""Checks that a migration after the upgrade follows the table and column ids that a release stored.

The fixture is a data folder with a stopped source and two stopped SQL sinks, and a dump of each target.
"""

# suite: part=released/data/mappings full

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from testing.released.harness import Highwater, main, pack, temporary_server, unpack
from testing.released.resume import ADMIN, recreate_history, start_with_admin
from testing.released.sinks import KEEP_OFFSETS, TRAIL, Target, facts
from testing.released.sql_sources import PinnedPostgresSource

FIXTURE = "mappings.tar.gz"
ENGINES = ("postgres", "mysql")
BEFORE = [
    "CREATE TABLE people (id int PRIMARY KEY, given text, family text); INSERT INTO people VALUES (1, 'a', 'b')",
    "CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id)",
    "CREATE TABLE events_1 PARTITION OF events FOR VALUES FROM (0) TO (10); INSERT INTO events VALUES (1)",
    "CREATE TABLE events_2 PARTITION OF events FOR VALUES FROM (10) TO (20); INSERT INTO events VALUES (11)",
]
# The source lacks this row, so it survives only if the table and its columns are renamed instead of copied again.
TARGET_ONLY = "INSERT INTO people VALUES (9, 'x', 'y')"
MIGRATION = """
    ALTER TABLE people RENAME TO customers;
    ALTER TABLE customers RENAME given TO swapped;
    ALTER TABLE customers RENAME family TO given;
    ALTER TABLE customers RENAME swapped TO family;
    INSERT INTO customers (id, given, family) VALUES (2, 'c', 'd');
    DROP TABLE orders, events_1"""
EXPECTED = {"tables": ["customers", "events"], "customers": ["1 b a", "2 c d", "9 y x"], "events": ["11"]}


class Shop(PinnedPostgresSource):
    """The source database."""

    def write_before(self) -> None:
        for statement in BEFORE:
            self.commit(statement)


def check_target(server: Highwater, target: Target) -> Iterator[str]:
    """Lets a sink apply the migration."""
    sink = target.engine
    target.restore()
    server.resume_connector(sink, target.login())
    server.wait_for_sink(sink, TRAIL)
    copies = "table_schema IN ('public', 'copy') AND table_name NOT LIKE 'highwater%'"
    actual = {
        "tables": target.rows("table_name", f"information_schema.tables WHERE {copies} ORDER BY 1"),
        "customers": target.rows("id, given, family", "customers ORDER BY id"),
        "events": target.rows("id", "events ORDER BY id"),
    }
    if actual != EXPECTED:
        yield f"{sink}: expected {EXPECTED}, found {actual}"
    if warning := facts(server, sink).get("warnings"):
        yield f"{sink}: {warning}"
    server.stop_connector(sink)


def check(release: Path) -> Iterator[str]:
    """Migrates the source, and resumes all connectors."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        unpack(release / FIXTURE, server.folder)
        start_with_admin(server, KEEP_OFFSETS)
        source = Shop(TRAIL, server.folder, cleanup)
        recreate_history(server, source)
        source.commit(MIGRATION)
        server.resume_connector(TRAIL, source.address())
        server.barrier(TRAIL)
        for engine in ENGINES:
            yield from check_target(server, Target(engine, server.folder, cleanup))
        server.stop()


def record(release: Path) -> None:
    """Records the data folder and the dumps."""
    with temporary_server() as server, ExitStack() as cleanup:
        server.start()
        source = Shop(TRAIL, server.folder, cleanup)
        source.write_before()
        server.create_connector(TRAIL, source.config() | {"consumers.follow.ids": "true"})
        server.barrier(TRAIL)
        server.stop_connector(TRAIL)
        sink = {
            "connector.class": "SqlSink",
            "topics": TRAIL,
            "schema.evolution": "follow",
            "collection.name.format": "${source.table}",
            "offset.flush.interval.ms": "100",
        }
        for engine in ENGINES:
            target = Target(engine, server.folder, cleanup)
            server.create_connector(engine, sink | target.login())
            server.wait_for_sink(engine, TRAIL)
            server.stop_connector(engine)
            target.run(TARGET_ONLY)
            target.dump()
        server.stop()
        pack(release / FIXTURE, server.folder, server.data.name, *(f"{engine}.sql" for engine in ENGINES))


if __name__ == "__main__":
    main(FIXTURE, check, record)
