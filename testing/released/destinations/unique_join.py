"""Checks that documents are rebuilt if a release has joined a foreign key to the primary key, which it does not name.

The fixture is a data folder with a stopped sink, and an export of Redis, where each invoice has a wrong customer or
none. Only release 0.6.0 has stored such documents.
"""

# suite: part=released/data/unique-join full

from collections.abc import Iterator
from pathlib import Path

from testing.released.destinations.copies import require_eventually
from testing.released.destinations.documents import documents
from testing.released.destinations.exports import EXPORTS, Redis, export_stores, load_stores, store_urls
from testing.released.harness import main
from testing.released.pipelines.records import apply
from testing.released.pipelines.site import all_tables_file, compare, keep_records, sink_of, temporary_site
from testing.released.sinks import TRAIL

FIXTURE = "unique-join.tar.gz"
SINK = sink_of(Redis.name)
TABLES = [
    """CREATE TABLE customers (id int PRIMARY KEY, number int NOT NULL UNIQUE, name text);
    INSERT INTO customers VALUES (1, 2, 'Ada'), (2, 1, 'Bo'), (3, 70, 'Cy')""",
    """CREATE TABLE invoices (id int PRIMARY KEY, customer_number int REFERENCES customers (number));
    INSERT INTO invoices VALUES (1, 1), (2, 2), (3, 70)""",
]
DOCUMENTS = {"invoices": {"customer": {"one": "customers", "by": "customer_number"}}}


def customers(redis: Redis) -> list[str | None]:
    """Returns the name of each invoice's customer."""
    return [(invoice["customer"] or {}).get("name") for invoice in documents(redis, "invoices")]


def check(release: Path) -> Iterator[str]:
    """Only resumes the sink, without applying the file. Then changes a customer."""
    with temporary_site(TABLES) as site:
        server = site.server
        redis = Redis(site.cleanup)
        site.allow_urls(*store_urls(redis))
        load_stores(release / FIXTURE, server.folder, redis)
        with site.restoring(release / FIXTURE, TRAIL):
            pass

        server.resume_connector(SINK, redis.address())
        require_eventually(server, SINK, "customers", ["Bo", "Ada", "Cy"], lambda: customers(redis))

        site.source.sql("UPDATE customers SET name = 'Augusta' WHERE id = 1")
        site.deliver([redis.name])
        yield from compare("customers after a change", ["Bo", "Augusta", "Cy"], customers(redis))
        server.stop()


def record(release: Path) -> None:
    """Records the data folder and the export."""
    with temporary_site(TABLES) as site:
        server = site.server
        redis = Redis(site.cleanup)
        site.allow_urls(*store_urls(redis))
        site.start()
        apply(server, all_tables_file({redis.name: redis.entry() | {"documents": DOCUMENTS}}))
        site.deliver([redis.name])
        assert customers(redis) == ["Ada", "Bo", None], "this release joins the right column"

        site.stop_destinations([redis.name])
        keep_records(server)
        server.stop()
        export_stores(server.folder, redis)
        site.save(release / FIXTURE, EXPORTS)


if __name__ == "__main__":
    main(FIXTURE, check, record)
