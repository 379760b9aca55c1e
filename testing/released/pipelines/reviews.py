"""Checks that a table and a column which waited for a review under a release still wait, until a rule releases them.

The fixture is a data folder, the data folder of a Kafka cluster, a lake, and a dump of the target. The table tags has
waited too, and was released. All destinations have `new: hold` except `masked`, for which the table cards waits only
because it has a column with the name of a masked one.
"""

# suite: part=released/data/reviews full

import json
from collections.abc import Iterator
from pathlib import Path

from testing.released.destinations.cluster import CLUSTER_DATA, Cluster
from testing.released.harness import Json, main
from testing.released.pipelines.moves import webhook
from testing.released.pipelines.records import apply, config, status
from testing.released.pipelines.site import (
    LAKE,
    LAKE_DESTINATION,
    Site,
    all_tables_file,
    compare,
    keep_records,
    lake_rows,
    require_text,
    rows_read,
    sink_of,
    socket_url,
    temporary_site,
)
from testing.released.resume import read_topic
from testing.released.sinks import TRAIL
from testing.support.http_sink import Receiver
from testing.support.waiting import wait_until

FIXTURE = "reviews.tar.gz"
COPIES = ["sink", LAKE, "copy"]
SINKS = [*COPIES, "events", "masked", "bus"]
TABLES = [
    """CREATE TABLE customers (id int PRIMARY KEY, name text, card text);
    INSERT INTO customers VALUES (1, 'Ada', 'CARD-1')"""
]
RELEASED = "CREATE TABLE tags (id int PRIMARY KEY, name text); INSERT INTO tags VALUES (1, 'first tag')"
WAITING = [
    "CREATE TABLE cards (id int PRIMARY KEY, holder text, card text)",
    "INSERT INTO cards VALUES (1, 'HOLDER-1', 'CARD-2')",
    "ALTER TABLE customers ADD phone text; UPDATE customers SET phone = 'PHONE-1'",
]
AFTER = """INSERT INTO cards VALUES (2, 'HOLDER-2', 'CARD-3');
    INSERT INTO customers VALUES (2, 'later name', 'CARD-4', 'PHONE-2'); INSERT INTO tags VALUES (2, 'later tag')"""
AFTER_RELEASE = "INSERT INTO cards VALUES (3, 'HOLDER-3', 'CARD-5')"


class Destinations:
    """The receiver, the Kafka cluster and the other destinations of a site."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.receiver = site.cleanup.enter_context(Receiver())
        self.cluster = Cluster(site.server, site.cleanup)
        site.allow({"SHOP_RECEIVER": self.receiver.origin})
        site.allow_urls(self.receiver.origin, self.cluster.url())

    def file(self, *further_masks: str) -> Json:
        """Returns the pipeline file. It masks customers.card and the further columns, except for `masked`."""
        holding: Json = {
            "sink": {"url": socket_url("target"), "audit": False},
            LAKE: LAKE_DESTINATION | {"audit": False},
            "copy": webhook("copy") | {"mode": "copy"},
            "events": webhook("events"),
            "bus": self.cluster.destination("bus") | {"mode": "events"},
            "app": {"stream": {}},
        }
        rules = {"new": "hold", "mask": dict.fromkeys(["customers.card", *further_masks], "hidden")}
        masked = webhook("masked") | {"columns": {"customers": ["id", "name", "card"]}, "mask": rules["mask"]}
        return all_tables_file({name: entry | rules for name, entry in holding.items()} | {"masked": masked})

    def contents(self) -> dict[str, str]:
        """Returns everything that each destination has, as text."""
        server = self.site.server
        self.site.deliver(SINKS)
        self.site.target.dump()
        lake_tables = [f"public/{folder.name}" for folder in (server.folder / LAKE / "public").iterdir()]
        topics = [f"bus.{table}" for table in ("customers", "tags", "cards")]
        contents = {
            "sink": self.site.target.dump_file.read_text(),
            LAKE: str(lake_rows(server, *lake_tables)),
            "bus": str([read_topic(self.cluster, topic) for topic in topics]),
            "app": json.dumps(server.read_stream(sink_of("app"))),
        }
        for name in ("copy", "events", "masked"):
            contents[name] = "".join(each.body.decode() for each in self.receiver.requests if each.path == f"/{name}")
        return contents


def leaks(contents: dict[str, str], *marks: str) -> list[str]:
    """Returns each destination that has one of these texts."""
    return [f"{name} has {mark}" for name, text in contents.items() for mark in marks if mark in text]


def check_waiting(destinations: Destinations) -> Iterator[str]:
    """Requires that the reviewed tables and columns arrive, and nothing else."""
    contents = destinations.contents()
    yield from compare("leaks", [], leaks(contents, "CARD-", "HOLDER-", "PHONE-"))
    for name, text in contents.items():
        yield from require_text(f"{name}: a reviewed column", "later name", text)
        yield from require_text(f"{name}: a released table", "later tag", text)

    for waiting in ("cards", "customers.phone"):
        yield from require_text("status", waiting, status(destinations.site.server, TRAIL))


def check_release(destinations: Destinations) -> Iterator[str]:
    """Adds rules. The copies then get the rows that have waited, and all destinations get later ones."""
    site = destinations.site
    file = destinations.file("cards.card", "customers.phone")
    yield from compare("the file with rules", "applied", apply(site.server, file, yes=True))
    site.deliver(SINKS)
    site.source.sql(AFTER_RELEASE)

    contents = destinations.contents()
    yield from compare("leaks after the release", [], leaks(contents, "CARD-", "PHONE-"))
    for name, text in contents.items():
        for holder in ("HOLDER-1", "HOLDER-2", "HOLDER-3") if name in COPIES else ("HOLDER-3",):
            yield from require_text(f"{name}: after the release", holder, text)


def check(release: Path) -> Iterator[str]:
    """Writes to all tables during the upgrade, and then releases what waits."""
    with temporary_site([*TABLES, RELEASED, *WAITING]) as site:
        server = site.server
        with site.restoring(release / FIXTURE, TRAIL):
            destinations = Destinations(site)
            trail_end = server.end_offset(TRAIL)
            site.source.sql(AFTER)

        for name in SINKS:
            server.resume_connector(sink_of(name), destinations.cluster.address() if name == "bus" else None)
        yield from check_waiting(destinations)
        yield from compare("tables read again", [], rows_read(server, TRAIL, trail_end))
        yield from check_release(destinations)
        server.stop()


def record(release: Path) -> None:
    """Records the data folders, the lake and the dump."""
    with temporary_site(TABLES) as site:
        server = site.server
        destinations = Destinations(site)
        site.start()
        assert apply(server, destinations.file(), yes=True) == "applied"
        site.deliver(SINKS)

        site.source.commit(RELEASED)
        assert leaks(destinations.contents(), "first tag") == ["masked has first tag"]
        assert apply(server, destinations.file(), yes=True) == "applied"
        assert "first tag" in destinations.contents()["sink"]

        for statement in WAITING:
            site.source.commit(statement)
            site.deliver(SINKS)
        assert not leaks(destinations.contents(), "CARD-", "HOLDER-", "PHONE-")
        wait_until("the status names the column", lambda: "customers.phone" in str(status(server, TRAIL)), every=0.5)
        assert all("public.tags" in config(server, sink_of(name))["shape"] for name in SINKS if name != "masked")

        site.stop_destinations(SINKS)
        keep_records(server)
        server.stop()
        destinations.cluster.stop()
        site.save(release / FIXTURE, LAKE, CLUSTER_DATA)


if __name__ == "__main__":
    main(FIXTURE, check, record)
