"""Checks that a webhook in each mode still withholds the tables that its `where` stopped under a release.

The fixture is a data folder with a trail and stopped sinks. They have committed the changes that stopped two tables, so
only their stored state tells of the stops. The rest of the trail has later rows, and an operator's snapshot of one
of these tables, at which that table gets the rows that have waited.
"""

# suite: part=released/data/webhook full

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from testing.released.destinations.copies import request_snapshots, require_eventually, require_stopped
from testing.released.harness import Highwater, main, pack, temporary_server, unpack
from testing.released.pipelines.site import keep_records
from testing.released.resume import ADMIN
from testing.released.sinks import TRAIL, facts, start
from testing.released.sql_sources import PostgresSource
from testing.support.http_sink import SECRET, Receiver

FIXTURE = "webhook.tar.gz"
# The `http.mode` of each sink.
MODES = {"plain": "", "copy": "copy", "events": "events"}
STOPPED = ("stopped", "repaired")
SHAPE = {f"public.{table}": {"where": "note <> 'filtered'"} for table in STOPPED}

TABLES = [
    *(
        f"""CREATE TABLE {table} (id int PRIMARY KEY, note text, body text);
        ALTER TABLE {table} ALTER body SET STORAGE EXTERNAL;
        INSERT INTO {table} VALUES (1, 'filtered', repeat('x', 3000))"""
        for table in STOPPED
    ),
    f"DROP PUBLICATION {TRAIL}; CREATE PUBLICATION {TRAIL} FOR ALL TABLES",
]
# The rows enter the filter without their unchanged long values.
UNDELIVERABLE = ";".join(f"UPDATE {table} SET note = 'entered'" for table in STOPPED)
BEFORE_REPAIR = ";".join(f"INSERT INTO {table} VALUES (11, 'later')" for table in (*STOPPED, "orders"))
AFTER_REPAIR = ";".join(f"INSERT INTO {table} VALUES (12, 'last')" for table in STOPPED)

WITH_SNAPSHOT = ["orders c 11", "repaired c 11", "repaired r 1", "repaired r 11", "repaired c 12"]
RECEIVED = {"plain": WITH_SNAPSHOT, "copy": WITH_SNAPSHOT, "events": ["orders c 11", "repaired c 11", "repaired c 12"]}


def received_rows(receiver: Receiver) -> list[str]:
    """Returns the table, the operation and the id of each row that has arrived."""
    changes = [record["value"] for record in receiver.accepted() if record["key"]]
    return [f"{change['source']['table']} {change['op']} {change['after']['id']}" for change in changes]


def check(release: Path) -> Iterator[str]:
    """Lets one sink after another deliver the rest of the trail."""
    with temporary_server(ADMIN) as server, Receiver() as receiver:
        unpack(release / FIXTURE, server.folder)
        start(server, receiver)

        for name, expected in RECEIVED.items():
            receiver.reset()
            server.resume_connector(name, {"http.url": f"{receiver.origin}/"})
            server.wait_for_sink(name, TRAIL)
            require_eventually(server, name, "rows", expected, lambda: received_rows(receiver))

            require_stopped(server, name, {"stopped"})
            if "public.stopped" not in facts(server, name).get("warnings", ""):
                yield f"{name}: no warning names the stopped table"
            server.stop_connector(name)
        server.stop()


def create_sink(server: Highwater, name: str, receiver: Receiver) -> None:
    """Creates a webhook, and waits until it has begun to read."""
    config = {
        "connector.class": "HttpSink",
        "topics": TRAIL,
        "http.url": f"{receiver.origin}/",
        "http.mode": MODES[name],
        "http.signing.secrets": SECRET,
        "http.max.concurrent.requests": "1",
        "shape": json.dumps(SHAPE),
        "offset.flush.interval.ms": "100",
    }
    server.create_connector(name, config)
    server.wait_for_sink(name, TRAIL)


def record(release: Path) -> None:
    """Records the data folder."""
    with temporary_server(ADMIN) as server, Receiver() as receiver, ExitStack() as cleanup:
        start(server, receiver)
        source = PostgresSource(TRAIL, server.folder, cleanup)
        cleanup.callback(server.kill)
        source.sql(";".join(TABLES))
        server.create_connector(TRAIL, source.config())
        server.barrier(TRAIL)
        for name in MODES:
            create_sink(server, name, receiver)

        source.sql(UNDELIVERABLE)
        server.barrier(TRAIL)
        for name in MODES:
            server.wait_for_sink(name, TRAIL)
            require_stopped(server, name, set(STOPPED))
            server.stop_connector(name)

        source.sql(BEFORE_REPAIR)
        server.barrier(TRAIL)
        request_snapshots(server, "repaired")
        server.barrier(TRAIL)
        source.sql(AFTER_REPAIR)
        server.barrier(TRAIL)

        server.stop_connector(TRAIL)
        keep_records(server)
        server.stop()
        pack(release / FIXTURE, server.folder, server.data.name)


if __name__ == "__main__":
    main(FIXTURE, check, record)
