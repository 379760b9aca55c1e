"""Checks that a table which a bad row stopped under a release is still stopped, and that a rebuild repairs it.

The fixture is a data folder with a stopped source and two stopped sinks, a lake, and a dump of a PostgreSQL target. The
lake has continued without the table payments. Its table visits shows every repeat, and is ahead of 0.6.0's ledger.
The SQL sink has failed at the same row, and has a request for a rebuild that has not begun.
"""

# suite: part=released/data/stopped full

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from testing.released.consumers.iceberg import LAKE
from testing.released.destinations.copies import (
    LakeCopy,
    SqlCopy,
    require_eventually,
    require_no_warnings,
    require_stopped,
    wait_for_sinks,
)
from testing.released.harness import Highwater, Json, main, pack, temporary_server, unpack
from testing.released.pipelines.site import compare, keep_records
from testing.released.resume import ADMIN, recreate_history, start_with_admin
from testing.released.sinks import KEEP_OFFSETS, TRAIL, Target
from testing.released.sql_sources import PinnedPostgresSource
from testing.support.waiting import wait_until

FIXTURE = "stopped.tar.gz"
PAYMENTS = ["public.payments"]
TABLES = """CREATE TABLE payments (id int PRIMARY KEY, note text, amount numeric);
    INSERT INTO payments VALUES (1, 'old', 5), (2, 'old', 5);
    CREATE TABLE visits (id int, note text); ALTER TABLE visits REPLICA IDENTITY FULL;
    INSERT INTO visits VALUES (1, 'old')"""
LAKE_SETTINGS = {"iceberg.failure.scope": "table", "iceberg.decimal.type": "decimal(38,9)"}
TARGET_LIMIT = "ALTER TABLE payments ADD CHECK (scale(amount) <= 9)"
BAD_ROW = """INSERT INTO payments VALUES (3, 'unfit', 10 / 3.0); DELETE FROM payments WHERE id = 2;
    INSERT INTO visits VALUES (2, 'later')"""
AFTER_UPGRADE = "INSERT INTO visits VALUES (3, 'new')"
CORRECTION = "UPDATE payments SET note = 'corrected', amount = 3 WHERE id = 3"
VISITS = ["1 old", "2 later", "3 new"]
REBUILT = ["1 old", "3 corrected"]


class Shop(PinnedPostgresSource):
    """The source database."""

    def write_before(self) -> None:
        self.commit(TABLES)
        self.sql(BAD_ROW)


def rebuilds(server: Highwater, sink: str, tables: list[str] | None = None) -> Json:
    """Requests a rebuild of any `tables`, and returns a sink's stopped tables and pending rebuilds."""
    route = f"/highwater/v1/connectors/{sink}/rebuild"
    return dict(server.rest("POST", route, {"tables": tables}) if tables else server.rest("GET", route))


def check_stopped_lake(server: Highwater, lake: LakeCopy) -> Iterator[str]:
    """Requires that the lake continues without the stopped table."""
    server.resume_connector(LAKE)
    require_eventually(server, LAKE, "visits", VISITS, lambda: lake.rows("visits"))
    require_stopped(server, LAKE, {"payments"})
    yield from compare(f"{LAKE}: stopped payments", ["1 old", "2 old"], lake.rows("payments"))


def check_rebuilt(server: Highwater, copy: LakeCopy | SqlCopy) -> Iterator[str]:
    """Requires that a requested rebuild ends, and leaves the source's rows and no warning."""
    server.wait_for_connector(copy.name, "has rebuilt its table", lambda: not rebuilds(server, copy.name)["pending"])
    wait_for_sinks(server, [copy])

    require_eventually(server, copy.name, "payments", REBUILT, lambda: copy.rows("payments"))
    yield from compare(f"{copy.name}: visits", VISITS, copy.rows("visits"))
    require_no_warnings(server, copy.name, "after the rebuild")


def check(release: Path) -> Iterator[str]:
    """Corrects the row in the source, and resumes both sinks."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        unpack(release / FIXTURE, server.folder)
        lake = LakeCopy(server)
        start_with_admin(server, f"{lake.allowance()}\n{KEEP_OFFSETS}")
        source = Shop(TRAIL, server.folder, cleanup)
        database = SqlCopy(Target("postgres", server.folder, cleanup))
        cleanup.callback(server.kill)
        database.target.restore()
        recreate_history(server, source)

        yield from compare(f"{LAKE}: tables to rebuild", PAYMENTS, rebuilds(server, LAKE)["stopped"])

        source.sql(AFTER_UPGRADE)
        server.resume_connector(TRAIL, source.address())
        server.barrier(TRAIL)

        yield from check_stopped_lake(server, lake)
        source.sql(CORRECTION)
        server.barrier(TRAIL)
        rebuilds(server, LAKE, PAYMENTS)
        yield from check_rebuilt(server, lake)

        server.resume_connector(database.name, database.address())
        yield from check_rebuilt(server, database)
        server.stop()


def record(release: Path) -> None:
    """Records the data folder and the targets."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        lake = LakeCopy(server)
        start_with_admin(server, f"{lake.allowance()}\n{KEEP_OFFSETS}")
        source = Shop(TRAIL, server.folder, cleanup)
        database = SqlCopy(Target("postgres", server.folder, cleanup))
        cleanup.callback(server.kill)

        source.commit(TABLES)
        server.create_connector(TRAIL, source.config())
        server.barrier(TRAIL)
        server.create_connector(LAKE, lake.config() | LAKE_SETTINGS)
        server.create_connector(database.name, database.config())
        wait_for_sinks(server, [lake, database])

        database.target.run(TARGET_LIMIT)
        source.sql(BAD_ROW)
        server.barrier(TRAIL)
        wait_until("the lake continues", lambda: lake.rows("visits") == VISITS[:2], every=0.5)
        sinks = [LAKE, database.name]
        wait_until("both sinks stop the table", lambda: all(rebuilds(server, sink)["stopped"] for sink in sinks))

        for name in (TRAIL, *sinks):
            server.stop_connector(name)
        assert rebuilds(server, database.name, PAYMENTS)["pending"] == PAYMENTS
        assert f"wait:{PAYMENTS[0]}" in lake.ledger()["omissions"]
        keep_records(server)
        server.stop()

        database.target.dump()
        pack(release / FIXTURE, server.folder, server.data.name, LAKE, database.target.dump_file.name)


if __name__ == "__main__":
    main(FIXTURE, check, record)
