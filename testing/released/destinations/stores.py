"""Checks that copies in Redis, OpenSearch and Meilisearch, and a cache's invalidation, continue from a release.

The fixture is a data folder with stopped sinks, and an export of each store. The trail has changes of orders that no
sink has applied. Each store has rejected the row of large. An application's row has stopped the tables taken and freed.
"""

# suite: part=released/data/stores full needs=micromamba

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from testing.released.destinations.copies import as_lines, require_eventually, require_stopped
from testing.released.destinations.exports import (
    EXPORTS,
    ExportedStore,
    Meilisearch,
    OpenSearch,
    Redis,
    export_stores,
    load_stores,
    store_urls,
)
from testing.released.harness import Json, main
from testing.released.pipelines.records import apply
from testing.released.pipelines.site import (
    Site,
    all_tables_file,
    compare,
    keep_records,
    require_text,
    rows_read,
    sink_of,
    temporary_site,
)
from testing.released.sinks import TRAIL, facts

FIXTURE = "stores.tar.gz"
INVALIDATING = "invalidating"
STOPPED = {"taken", "freed"}
THEIRS = {"id": 9, "note": "of the application"}
TABLES = [
    "INSERT INTO orders VALUES (3, 'snapshot')",
    "CREATE TABLE large (id int PRIMARY KEY, note text); INSERT INTO large VALUES (1, repeat('x', 1100000))",
]
LATER_TABLES = ";".join(
    f"CREATE TABLE {name} (id int PRIMARY KEY, note text); INSERT INTO {name} VALUES (1, 'missed')"
    for name in sorted(STOPPED)
)
UNAPPLIED = "UPDATE orders SET note = 'before' WHERE id = 2; DELETE FROM orders WHERE id = 3"
AFTER = "INSERT INTO orders VALUES (4, 'after')"
# A second copy of the table, from the source or from the trail, would overwrite this row.
EDITED = {"id": 1, "note": "edited"}
ORDERS = ["1 edited", "2 before", "4 after"]


def start_stores(site: Site) -> tuple[Redis, list[ExportedStore]]:
    """Returns Redis, and all three stores."""
    redis = Redis(site.cleanup)
    stores = [redis, Meilisearch(site.cleanup), OpenSearch(site.cleanup)]
    site.allow_urls(*store_urls(*stores))
    return redis, stores


def rows(store: ExportedStore, table: str) -> list[str]:
    """Returns the id and the note of each row."""
    return as_lines(store.rows(table))


def warnings(site: Site, store: ExportedStore) -> str:
    """Returns the warnings of a store's sink."""
    return facts(site.server, sink_of(store.name)).get("warnings", "")


def check_store(site: Site, store: ExportedStore) -> Iterator[str]:
    """Requires the waiting changes, and that only the table with the application's row is still stopped."""
    server, sink = site.server, sink_of(store.name)
    require_eventually(server, sink, "rows of freed", ["1 missed"], lambda: rows(store, "freed"))
    require_eventually(server, sink, "orders", ORDERS, lambda: rows(store, "orders"))
    require_stopped(server, sink, {"taken"})
    yield from compare(f"{sink}: rows of taken", as_lines([THEIRS]), rows(store, "taken"))
    yield from require_text(f"{sink}: the rejected row", "large", warnings(site, store))


def check_invalidation(site: Site, redis: Redis) -> Iterator[str]:
    """Requires that the changed rows lose their keys. Any new Redis server may cost the other keys too."""
    site.server.resume_connector(sink_of(INVALIDATING), redis.address())
    site.deliver([INVALIDATING])
    yield from compare("cached orders", {}, redis.redis.strings("cached:[23]"))
    yield from compare("keys outside the template", ["cached:2:lock"], list(redis.redis.strings("cached:*:*")))


def check(release: Path) -> Iterator[str]:
    """Removes the cause of one stop during the upgrade, and corrects the rejected row afterwards."""
    with temporary_site([*TABLES, LATER_TABLES, UNAPPLIED]) as site:
        server = site.server
        redis, stores = start_stores(site)
        load_stores(release / FIXTURE, server.folder, *stores)
        with site.restoring(release / FIXTURE, TRAIL):
            trail_end = server.end_offset(TRAIL)
            site.source.sql(AFTER)

        for store in stores:
            store.put("orders", EDITED)
            store.remove("freed", 9)
            store.rows("freed")  # Refreshes an index.
            server.resume_connector(sink_of(store.name), store.address())
        for store in stores:
            yield from check_store(site, store)
        yield from check_invalidation(site, redis)

        site.source.sql("UPDATE large SET note = '7'")
        for store in stores:
            require_eventually(server, sink_of(store.name), "corrected row", ["1 7"], partial(rows, store, "large"))
        yield from compare("tables read again", set(), set(rows_read(server, TRAIL, trail_end)) - STOPPED)
        server.stop()


def require_state(exports: Json) -> None:
    """Fails unless each store has both stops and the rejected row, and Redis has the owners of its keys."""
    for name, export in exports.items():
        text = json.dumps(export).replace("\\", "")
        assert text.count('"stop":"') == len(STOPPED) and '"recent":{"' in text, f"{name}: {text}"
    assert "__highwater:owners" in exports["redis"]


def record(release: Path) -> None:
    """Records the data folder and the exports."""
    with temporary_site(TABLES) as site:
        server = site.server
        redis, stores = start_stores(site)
        destinations = {store.name: store.entry() for store in stores}
        cache = {"url": redis.entry()["url"], "mode": "invalidate", "keys": {"orders": "cached:{id}"}}
        destinations[INVALIDATING] = cache
        for store in stores:
            store.rejected_note("large")
            for table in STOPPED:
                store.put(table, THEIRS)
                store.rows(table)  # Refreshes an index.

        site.start()
        assert apply(server, all_tables_file(destinations), yes=True) == "applied"
        site.deliver(destinations)
        site.source.commit(LATER_TABLES)
        site.deliver(destinations)
        for store in stores:
            require_stopped(server, sink_of(store.name), STOPPED)
            assert len(rows(store, "orders")) == 3 and not rows(store, "large") and "large" in warnings(site, store)

        site.stop_destinations(destinations)
        redis.redis.call("MSET", "cached:2", "stale", "cached:3", "stale", "cached:2:lock", "theirs")
        site.source.commit(UNAPPLIED)
        server.barrier(TRAIL)
        keep_records(server)
        server.stop()
        require_state(export_stores(server.folder, *stores))
        site.save(release / FIXTURE, EXPORTS)


if __name__ == "__main__":
    main(FIXTURE, check, record)
