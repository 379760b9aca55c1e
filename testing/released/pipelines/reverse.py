"""Checks that the way back which a release's `cutover --reverse` set up stays current, and can be taken.

The fixture is a data folder with the backward pipeline, and dumps of the old and the new database.
"""

# suite: part=released/data/reverse full

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from testing.released.harness import Highwater, main, pack, temporary_server, unpack
from testing.released.pipelines.site import (
    compare,
    keep_records,
    link_socket,
    localise,
    rows_read,
    socket_url,
    start_server,
)
from testing.released.resume import ADMIN
from testing.released.sinks import TRAIL, Target
from testing.released.sql_sources import PostgresSource

FIXTURE = "reverse.tar.gz"
BACK = f"{TRAIL}-back"
OLD = socket_url("old")
NEW = socket_url("new")
# The first table of a new cluster always has the same OID, which is part of its id in the trail.
ORDERS = "CREATE TABLE orders (id int NOT NULL, note text)"
KEY = "ALTER TABLE orders ADD PRIMARY KEY (id)"


class RestoredSource(PostgresSource):
    """The new database, whose table and publication come from the dump."""

    def __init__(self, new: Target) -> None:
        self.name = BACK
        self.database = new.postgres


def start_databases(server: Highwater, cleanup: ExitStack) -> tuple[Target, Target]:
    """Starts the old and the new database."""
    old = Target("postgres", server.folder, cleanup, "old")
    new = Target("postgres", server.folder, cleanup, "new")
    new.run(ORDERS)

    # PostgreSQL's shutdown would wait for the replication connection.
    cleanup.callback(server.kill)
    return old, new


def start(server: Highwater, old: Target, new: Target) -> None:
    """Starts the server with access to both databases."""
    link_socket(server, "old", old.postgres)
    link_socket(server, "new", new.postgres)
    start_server(server)


def catch_up(server: Highwater) -> None:
    """Waits until the old database has all changes of the new one."""
    server.barrier(BACK)
    server.wait_for_sink(f"{BACK}-sink", BACK)


def check(release: Path) -> Iterator[str]:
    """Changes the new database, repeats the command, and then goes back to the old database."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        unpack(release / FIXTURE, server.folder)
        old, new = start_databases(server, cleanup)
        old.restore()
        new.restore()

        start_server(server)
        localise(server, RestoredSource(new))
        server.stop()

        new.run("DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (4, 'after')")
        start(server, old, new)
        catch_up(server)
        yield from compare("old rows", ["2 copied", "3 before", "4 after"], old.rows("id, note", "orders ORDER BY id"))

        # The forward pipeline is gone, so only the marker in the new database names the way back.
        server.cli("cutover", OLD, NEW, "--reverse")
        yield from compare("connectors", [BACK, f"{BACK}-sink"], sorted(server.rest("GET", "/connectors")))
        yield from compare("rows read again", [], rows_read(server, BACK, 0))

        server.cli("cutover", NEW, OLD, "--name", BACK)
        server.cli("cutover", NEW, OLD, "--name", BACK, "--finish")
        yield from compare("connectors after --finish", [], server.rest("GET", "/connectors"))
        yield from compare("slots after --finish", [], new.rows("slot_name", "pg_replication_slots"))
        yield from compare("publications after --finish", [], new.rows("pubname", "pg_publication"))
        server.stop()


def record(release: Path) -> None:
    """Cuts over with a way back, and sends one change back."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        old, new = start_databases(server, cleanup)
        old.run(f"{ORDERS}; {KEY}; INSERT INTO orders VALUES (1, 'copied'), (2, 'copied')")
        new.run(KEY)
        start(server, old, new)

        server.cli("replicate", OLD, NEW, "--name", TRAIL, "--until-caught-up")
        server.cli("cutover", OLD, NEW, "--reverse")
        new.run("INSERT INTO orders VALUES (3, 'before')")
        catch_up(server)
        keep_records(server)

        marker = json.loads(new.run("SELECT source_name FROM highwater_tables WHERE target_table = '=cutover'"))
        assert marker["reversal"]["is_established"], marker
        assert sorted(server.rest("GET", "/connectors")) == [BACK, f"{BACK}-sink"]
        assert old.rows("note", "orders WHERE id = 3") == ["before"]
        server.stop()

        old.dump()
        new.dump()
        new.dump_file.write_text(new.dump_file.read_text().replace("CREATE TABLE", "CREATE TABLE IF NOT EXISTS"))
        pack(release / FIXTURE, server.folder, server.data.name, old.dump_file.name, new.dump_file.name)


if __name__ == "__main__":
    main(FIXTURE, check, record)
