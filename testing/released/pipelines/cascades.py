"""Checks that copies end with the source's rows if a release's trail has foreign key actions that MariaDB did not log.

The fixture is a data folder with stopped sinks, a lake, an export of Redis, and a dump of the target. The trail has a
parent's delete and a parent's key change that no sink has applied, and no record of the children that they changed.
"""

# suite: part=released/data/cascades full

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from testing.released.destinations.copies import as_lines, require_eventually
from testing.released.destinations.exports import EXPORTS, Redis, export_stores, load_stores, store_urls
from testing.released.harness import main
from testing.released.pipelines.engines import pipeline_file
from testing.released.pipelines.records import apply
from testing.released.pipelines.site import (
    LAKE,
    LAKE_DESTINATION,
    SiteWith,
    compare,
    keep_records,
    lake_rows,
    rows_read,
    sink_of,
    site_with,
)
from testing.released.resume import read_topic
from testing.released.sinks import TRAIL
from testing.released.sql_sources import MySqlSource

FIXTURE = "cascades.tar.gz"
SINKS = ["sink", LAKE, Redis.name]
# Each child table with its parent, and the action at a delete. The column note refers to the parent.
CHILDREN = {"items": ("orders", "CASCADE"), "parts": ("items", "CASCADE"), "reviews": ("orders", "SET NULL")}
TABLES = [
    "INSERT INTO orders VALUES (3, 'snapshot'), (4, 'snapshot')",
    *(
        f"""CREATE TABLE {child} (id int PRIMARY KEY, note int,
            FOREIGN KEY (note) REFERENCES {parent} (id) ON DELETE {action} ON UPDATE CASCADE);
        INSERT INTO {child} VALUES (1, 1), (2, 2), (3, 3), (4, 4)"""
        for child, (parent, action) in CHILDREN.items()
    ),
]
UNAPPLIED = "DELETE FROM orders WHERE id = 1; UPDATE orders SET id = 20 WHERE id = 2"
AFTER = "DELETE FROM orders WHERE id = 3"
EXPECTED = {
    "orders": ["4 snapshot", "20 snapshot"],
    "items": ["2 20", "4 4"],
    "parts": ["2 2", "4 4"],
    "reviews": ["1 None", "2 20", "3 None", "4 4"],
}


def copied(site: SiteWith[MySqlSource], redis: Redis, destination: str) -> dict[str, list[str]]:
    """Returns a destination's rows of each table."""
    if destination == LAKE:
        tables = lake_rows(site.server, *(f"{TRAIL}/{table}" for table in EXPECTED))
    elif destination == redis.name:
        tables = [redis.rows(table) for table in EXPECTED]
    else:
        tables = [list(map(json.loads, site.target.rows("to_jsonb(t)", f"{TRAIL}.{table} t"))) for table in EXPECTED]
    return dict(zip(EXPECTED, map(as_lines, tables), strict=True))


def check(release: Path) -> Iterator[str]:
    """Deletes another parent during the upgrade. A copy may read the child tables again, but not the parent."""
    with site_with(MySqlSource, [*TABLES, UNAPPLIED]) as site:
        server = site.server
        redis = Redis(site.cleanup)
        site.allow_urls(*store_urls(redis))
        load_stores(release / FIXTURE, server.folder, redis)
        with site.restoring(release / FIXTURE, TRAIL):
            trail_end = server.end_offset(TRAIL)
            site.source.commit(AFTER)

        for name in SINKS:
            server.resume_connector(sink_of(name), redis.address() if name == redis.name else None)
        site.deliver(SINKS)
        for name in SINKS:
            require_eventually(server, sink_of(name), "rows", EXPECTED, partial(copied, site, redis, name))
        yield from compare("tables read again", set(), set(rows_read(server, TRAIL, trail_end)) - set(CHILDREN))
        server.stop()


def record(release: Path) -> None:
    """Records the data folder, the lake, the export and the dump."""
    with site_with(MySqlSource, TABLES) as site:
        server = site.server
        redis = Redis(site.cleanup)
        site.allow_urls(*store_urls(redis))
        site.start()
        others = {LAKE: LAKE_DESTINATION | {"audit": False}, redis.name: redis.entry()}
        assert apply(server, pipeline_file(TRAIL, list(EXPECTED), others), yes=True) == "applied"
        site.deliver(SINKS)
        site.stop_destinations(SINKS)
        assert all(len(rows) == 4 for name in SINKS for rows in copied(site, redis, name).values())

        start = server.end_offset(TRAIL)
        site.source.commit(UNAPPLIED)
        server.barrier(TRAIL)
        waiting = [json.loads(each.value) for each in read_topic(server, TRAIL)[start:] if each.value]
        assert {change["source"]["table"] for change in waiting} == {"orders"}, "this release logs the children"

        keep_records(server)
        server.stop()
        export_stores(server.folder, redis)
        site.save(release / FIXTURE, LAKE, EXPORTS)


if __name__ == "__main__":
    main(FIXTURE, check, record)
