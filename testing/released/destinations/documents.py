"""Checks that documents in Redis, in Meilisearch and at a webhook continue from a release's local files and stamps.

The fixture is a data folder with stopped sinks, and an export of each store. The trail has changes of nested rows and
the delete of a root row, which no sink has applied. The root notes has stopped, because it has lost its join column.
"""

# suite: part=released/data/documents full needs=micromamba

import base64
import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from testing.released.destinations.copies import require_eventually, require_stopped
from testing.released.destinations.exports import (
    EXPORTS,
    ExportedStore,
    Meilisearch,
    Redis,
    digest,
    export_stores,
    load_stores,
    store_urls,
)
from testing.released.harness import Highwater, Json, main
from testing.released.pipelines.records import apply, config
from testing.released.pipelines.site import (
    Site,
    all_tables_file,
    compare,
    keep_records,
    rows_read,
    sink_of,
    temporary_site,
)
from testing.released.resume import read_topic
from testing.released.sinks import TRAIL
from testing.support.http_sink import SECRET, Receiver

FIXTURE = "documents.tar.gz"
HOOK = "hook"
TABLES = [
    """CREATE TABLE customers (id int PRIMARY KEY, name text, card text);
    INSERT INTO customers VALUES (1, 'Ada', 'CARD-1'), (2, 'Bo', 'CARD-2')""",
    """CREATE TABLE sales (id int PRIMARY KEY, customer_id int);
    INSERT INTO sales VALUES (1, 1), (2, 2), (3, 2)""",
    """CREATE TABLE lines (id int PRIMARY KEY, sale_id int);
    INSERT INTO lines VALUES (10, 1), (20, 2), (21, 2)""",
    "CREATE TABLE notes (id int PRIMARY KEY, customer_id int); INSERT INTO notes VALUES (1, 2)",
]
CUSTOMER = {"customer": {"one": "customers", "by": "customer_id"}}
RULES = {
    "exclude_tables": ["orders"],
    "mask": {"customers.card": "hidden"},
    "documents": {"sales": CUSTOMER | {"lines": {"many": "lines", "by": "sale_id"}}, "notes": CUSTOMER},
}
LOST_JOIN = "ALTER TABLE notes DROP customer_id; INSERT INTO notes VALUES (2)"
UNAPPLIED = """UPDATE customers SET name = 'Cy' WHERE id = 2;
    DELETE FROM lines WHERE id = 20; DELETE FROM sales WHERE id = 3"""
# Only the local file has the customer of this sale.
AFTER = "INSERT INTO sales VALUES (4, 1)"


def sale(key: int, customer: int, name: str, *lines: int) -> Json:
    """Returns a document."""
    nested = {"id": customer, "name": name, "card": "hidden"}
    return {"id": key, "customer_id": customer, "customer": nested, "lines": [{"id": n, "sale_id": key} for n in lines]}


CHANGED = [sale(2, 2, "Cy", 21), sale(4, 1, "Ada")]
# A sink that does not trust its stamp would overwrite this document.
EDITED = sale(1, 1, "edited", 10)
STOPPED_NOTE = {"id": 1, "customer_id": 2, "customer": {"id": 2, "name": "Bo", "card": "hidden"}}


def documents(store: ExportedStore, root: str) -> list[Json]:
    """Returns the documents of a root, ordered by id."""
    return sorted(store.rows(root), key=lambda document: document["id"])


def received(receiver: Receiver) -> dict[str, Json | None]:
    """Returns the last document of each path, or None after a delete."""
    return {each.path: None if each.method == "DELETE" else json.loads(each.body) for each in list(receiver.requests)}


def start_stores(site: Site) -> tuple[list[ExportedStore], Receiver]:
    """Starts the stores and the receiver."""
    stores = [Redis(site.cleanup), Meilisearch(site.cleanup)]
    receiver = site.cleanup.enter_context(Receiver())
    site.allow_urls(receiver.origin, *store_urls(*stores))
    return stores, receiver


def webhook_state(server: Highwater) -> tuple[str, str]:
    """Returns the topic with the webhook's keys, and the newest state in it."""
    names = (topic["name"] for topic in server.rest("GET", "/highwater/v1/topics")["topics"])
    (topic,) = (name for name in names if name.startswith("highwater-documents-"))
    return topic, {each.key: each.value or "" for each in read_topic(server, topic)}['["state"]']


def resume_webhook(server: Highwater, receiver: Receiver) -> None:
    """Makes the webhook's state name the live receiver, which would otherwise get all documents."""

    def identity(url: str) -> str:
        return base64.urlsafe_b64encode(digest(url.removeprefix("webhook:"), "/{table}/{key}")[:18]).decode()

    recorded, live = config(server, sink_of(HOOK))["store.url"], f"webhook:{receiver.origin}/hooks"
    topic, state = webhook_state(server)
    assert identity(recorded) in state, state
    server.kcat("-P", "-t", topic, "-k", '["state"]', stdin=state.replace(identity(recorded), identity(live)))
    server.resume_connector(sink_of(HOOK), {"store.url": live})


def check(release: Path) -> Iterator[str]:
    """Lets each destination apply the waiting changes, and a later one."""
    with temporary_site([*TABLES, LOST_JOIN, UNAPPLIED]) as site:
        server = site.server
        stores, receiver = start_stores(site)
        load_stores(release / FIXTURE, server.folder, *stores)
        with site.restoring(release / FIXTURE, TRAIL):
            trail_end = server.end_offset(TRAIL)
            site.source.sql(AFTER)

        for store in stores:
            sink = sink_of(store.name)
            store.put("sales", EDITED)
            server.resume_connector(sink, store.address())
            require_eventually(server, sink, "sales", [EDITED, *CHANGED], partial(documents, store, "sales"))
            require_stopped(server, sink, {"notes"})
            yield from compare(f"{sink}: notes", [STOPPED_NOTE], documents(store, "notes"))

        resume_webhook(server, receiver)
        expected = {f"/hooks/sales/{each['id']}": each for each in CHANGED} | {"/hooks/sales/3": None}
        require_eventually(server, sink_of(HOOK), "requests", expected, lambda: received(receiver))
        require_stopped(server, sink_of(HOOK), {"notes"})

        server.barrier(TRAIL)
        yield from compare("tables read again", [], rows_read(server, TRAIL, trail_end))
        server.stop()


def record(release: Path) -> None:
    """Records the data folder and the exports."""
    with temporary_site(TABLES) as site:
        server = site.server
        stores, receiver = start_stores(site)
        destinations = {store.name: store.entry() | RULES for store in stores}
        destinations[HOOK] = {"url": f"{receiver.origin}/hooks", "mode": "copy", "secret": SECRET} | RULES

        site.start()
        assert apply(server, all_tables_file(destinations), yes=True) == "applied"
        site.deliver(destinations)
        site.source.commit(LOST_JOIN)
        site.deliver(destinations)
        for name in destinations:
            require_stopped(server, sink_of(name), {"notes"})
        assert all(len(store.rows("sales")) == 3 and store.rows("notes") == [STOPPED_NOTE] for store in stores)
        assert len(received(receiver)) == 4 and '"layer":' in webhook_state(server)[1]

        site.stop_destinations(destinations)
        site.source.commit(UNAPPLIED)
        server.barrier(TRAIL)
        keep_records(server)
        server.stop()

        assert len(list(server.data.glob("documents/*.redb"))) == len(destinations)
        assert all("layer" in json.dumps(export) for export in export_stores(server.folder, *stores).values())
        site.save(release / FIXTURE, EXPORTS)


if __name__ == "__main__":
    main(FIXTURE, check, record)
