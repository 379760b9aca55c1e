"""Round trips to distant servers, with many small tables."""

import contextlib
from collections.abc import Iterator

from testing.benchmarks.replicate.servers import MARKS, Servers, url
from testing.support.counting_relay import CountingRelay
from testing.support.postgres import DATABASE

CHANGES = 40_000


@contextlib.contextmanager
def many_tables(servers: Servers, count: int) -> Iterator[None]:
    """Provides a source with one row in each table, and an empty target that must end equal to it."""
    names = [f"t{number}" for number in range(count)]
    create = "CREATE TABLE {0} (id integer PRIMARY KEY, note text); INSERT INTO {0} VALUES (0, 'first');"
    with servers.source_database(MARKS + "".join(map(create.format, names))), servers.checked_copy("", names):
        yield


def per_batch(servers: Servers, tables: int) -> dict[str, float]:
    """Counts the trips to a target 20 ms away, for each transaction there, while a backlog touches all tables."""
    inserts = "".join(f"INSERT INTO t{n % tables} VALUES ({n + 1}, 'later');" for n in range(CHANGES))
    with (
        many_tables(servers, tables),
        contextlib.closing(CountingRelay(servers.target.port)) as relay,
        servers.highwater() as highwater,
    ):
        highwater.replicate(relay.port)
        highwater.hold()
        relay.delay = 0.02
        backlog = f"SET synchronous_commit = off; {inserts}"
        seconds = servers.apply_backlog(backlog, lambda: highwater.resume(relay)).seconds
        counts = relay.take()
        return {"trips_per_batch": counts["trips"] / counts["commits"], "distant_changes_s": seconds}


def at_the_start(servers: Servers, tables: int) -> dict[str, float]:
    """Counts the trips to both servers, each 2 ms away, until the first copy has caught up."""
    with (
        many_tables(servers, tables),
        contextlib.closing(CountingRelay(servers.source.port, 0.002)) as source,
        contextlib.closing(CountingRelay(servers.target.port, 0.002)) as target,
        servers.highwater(url(source.port, DATABASE)) as highwater,
    ):
        seconds = highwater.replicate(target.port)
        to_source, to_target = source.take()["trips"], target.take()["trips"]
        return {
            "start_trips_per_table": (to_source + to_target) / tables,
            "start_source_trips_per_table": to_source / tables,
            "start_s": seconds,
        }
