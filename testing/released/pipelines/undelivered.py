"""Checks that the events, outbox entries, dead letters and rows which a release had not delivered arrive, each once.

The fixture is a data folder with stopped sinks, the data folder of a Kafka cluster, and a dump of the target. Order 3
is delivered, order 4 is a dead letter of the webhook, and order 5 is only in the trail. The outbox table and the outbox
messages each have one delivered event and one that waits. A long row has stopped the table notes in a SQL copy, in a
compacted Kafka copy, and in Kafka's events, while their other tables have continued.
"""

# suite: part=released/data/undelivered full

import json
from collections.abc import Iterator
from pathlib import Path

from testing.released.destinations.cluster import CLUSTER_DATA, Cluster
from testing.released.destinations.copies import SqlCopy, TopicCopy, require_eventually, require_stopped
from testing.released.harness import Json, main, read_json, write_json
from testing.released.pipelines.moves import received_orders, webhook
from testing.released.pipelines.records import apply
from testing.released.pipelines.site import (
    Site,
    all_tables_file,
    compare,
    keep_records,
    rows_read,
    sink_of,
    socket_url,
    temporary_site,
)
from testing.released.resume import read_topic
from testing.released.sinks import TRAIL
from testing.support.http_sink import Receiver, Request
from testing.support.waiting import wait_until

FIXTURE = "undelivered.tar.gz"
REFUSED_IDS = "refused-ids.json"
LETTERS = f"/highwater/v1/connectors/{sink_of('hook')}/dead-letters"
WEBHOOKS = ["hook", "billing"]
KAFKA = ["events", "topics", "messages"]
SINKS = ["sink", *WEBHOOKS, *KAFKA]
TABLES = [
    """CREATE TABLE notes (id int PRIMARY KEY, note text); ALTER TABLE notes REPLICA IDENTITY FULL;
    INSERT INTO notes VALUES (1, 'old')""",
    "CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype text, aggregateid text, type text, payload jsonb)",
]
TARGET_LIMIT = "ALTER TABLE notes ADD CONSTRAINT short CHECK (length(note) < 2000)"
LONG = "x" * 3000


def order_with_events(key: int) -> str:
    """Returns statements that insert an order, and publish it through the outbox table and as a message."""
    message = json.dumps({"aggregatetype": "order", "aggregateid": "1", "type": "Paid", "payload": {"order": key}})
    return f"""INSERT INTO orders VALUES ({key}, 'new');
        INSERT INTO outbox VALUES ({key}, 'order', '1', 'Paid', '{{"order": {key}}}'); DELETE FROM outbox;
        SELECT pg_logical_emit_message(true, 'shop-events', '{message}')"""


STOPPING = [f"INSERT INTO notes VALUES (2, '{LONG}')", "DELETE FROM notes WHERE id = 1"]
PASSED = [order_with_events(3), "INSERT INTO orders VALUES (4, 'rejected')"]
WAITING = [order_with_events(5), "INSERT INTO notes VALUES (3, 'later')"]
NOTES = [f"2 {LONG}", "3 later"]


def start_receivers(site: Site) -> tuple[Receiver, Cluster]:
    """Starts the receiver of both webhooks, and the cluster."""
    receiver = site.cleanup.enter_context(Receiver())
    cluster = Cluster(site.server, site.cleanup)
    site.allow({"SHOP_RECEIVER": receiver.origin})
    site.allow_urls(receiver.origin, cluster.url())
    return receiver, cluster


def pipeline_file(cluster: Cluster) -> Json:
    """Returns the file."""
    tables = {"tables": ["orders", "notes"]}
    small = {"max.message.bytes": "2000"}
    letters = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "letters"}
    outbox = {"messages": "shop-events", "topic": "messages.{aggregate_type}"}
    return all_tables_file({
        "sink": {"url": socket_url("target"), "audit": False} | tables,
        "hook": webhook("hook") | {"tables": ["orders"], "settings": letters},
        "billing": webhook("billing") | {"outbox": {"table": "outbox"}},
        "events": cluster.destination("events", small) | tables | {"mode": "events"},
        "topics": cluster.destination("topics", small) | tables | {"audit": False},
        "messages": cluster.destination("messages") | {"mode": "events", "outbox": outbox},
    })  # fmt: skip


def changes(cluster: Cluster, table: str) -> list[str]:
    """Returns the operation and the key of each of a table's events in Kafka."""
    records = [each for each in read_topic(cluster, f"events.{table}") if each.value]
    return [f"{json.loads(each.value or '')['op']} {json.loads(each.key)['id']}" for each in records]


def messages(cluster: Cluster) -> list[int]:
    """Returns the order of each outbox message in Kafka."""
    return [json.loads(each.value or "")["order"] for each in read_topic(cluster, "messages.order")]


def billed(receiver: Receiver) -> list[int]:
    """Returns the order of each accepted event of the outbox table."""
    return [each.records[0]["order"] for each in receiver.requests if (each.path, each.status) == ("/billing", 200)]


def request_ids(receiver: Receiver, status: int) -> set[str]:
    """Returns the ids of the requests that were answered with a status."""
    return {each.headers["webhook-id"] for each in list(receiver.requests) if each.status == status}


def check_webhooks(site: Site, receiver: Receiver) -> Iterator[str]:
    """Requires the waiting events and then the dead letter, under the ids with which the release has tried them."""
    server = site.server
    yield from compare("hook: orders", ["c 5", "c 6"], sorted(received_orders(receiver, "hook")))
    yield from compare("billing: events", [5, 6], billed(receiver))

    pending = [letter["id"] for letter in server.rest("GET", LETTERS)["dead_letters"]]
    server.rest("POST", f"{LETTERS}/replay", {"ids": pending})
    yield from compare("hook: dead letters", ["c 4"], received_orders(receiver, "hook")[2:])

    refused = set(read_json(server.folder / REFUSED_IDS)["ids"])
    yield from compare("ids that were not sent again", set(), refused - request_ids(receiver, 200))


def check_stopped_tables(site: Site, cluster: Cluster) -> Iterator[str]:
    """Requires that notes catches up, and that the orders which have passed it are not repeated."""
    server = site.server
    require_eventually(server, sink_of("sink"), "notes", NOTES, lambda: SqlCopy(site.target).rows("notes"))
    require_eventually(server, sink_of("topics"), "notes", NOTES, lambda: TopicCopy(cluster, "topics").rows("notes"))
    require_eventually(server, sink_of("events"), "notes", ["c 2", "d 1", "c 3"], lambda: changes(cluster, "notes"))
    for name in ("sink", "topics", "events"):
        require_stopped(server, sink_of(name), set())

    site.deliver(SINKS)
    yield from compare("events: orders", ["c 3", "c 4", "c 5", "c 6"], changes(cluster, "orders"))
    yield from compare("topics: records of orders", 6, len(read_topic(cluster, "topics.orders")))
    yield from compare("sink: orders", ["6"], site.target.rows("count(*)", "orders"))


def check(release: Path) -> Iterator[str]:
    """Removes the causes of the stops during the upgrade, so that only the stored state tells of them."""
    with temporary_site([*TABLES, *STOPPING, *PASSED, *WAITING]) as site:
        server = site.server
        with site.restoring(release / FIXTURE, TRAIL):
            receiver, cluster = start_receivers(site)
            trail_end = server.end_offset(TRAIL)
            site.source.sql(order_with_events(6))
            site.target.run("ALTER TABLE notes DROP CONSTRAINT short")
            for name in ("events", "topics"):
                cluster.cli("topic", "set", f"{name}.notes", "max.message.bytes=100000")

        for name in SINKS:
            server.resume_connector(sink_of(name), cluster.address() if name in KAFKA else None)
        yield from check_stopped_tables(site, cluster)
        yield from check_webhooks(site, receiver)
        yield from compare("messages", [3, 5, 6], messages(cluster))
        yield from compare("tables read again", set(), set(rows_read(server, TRAIL, trail_end)) - {"notes"})
        server.stop()


def reject_order(request: Request) -> int:
    """Makes a dead letter of order 4."""
    return 400 if b"rejected" in request.body else 200


def record_stops(site: Site, cluster: Cluster) -> None:
    """Stops the table notes, lets the other changes pass it, and stops all sinks but the webhooks."""
    server = site.server
    site.target.run(TARGET_LIMIT)
    for statement in (*STOPPING, *PASSED):
        site.source.commit(statement)

    site.deliver(["sink", "topics", "messages", *WEBHOOKS])
    wait_until("the orders pass", lambda: changes(cluster, "orders") == ["c 3", "c 4"], every=0.5)
    for name in ("sink", "topics", "events"):
        require_stopped(server, sink_of(name), {"notes"})
    site.stop_destinations(["sink", *KAFKA])

    SqlCopy(site.target).require_stored("notes", '"stop":')
    assert not changes(cluster, "notes") and messages(cluster) == [3]
    assert TopicCopy(cluster, "topics").rows("notes") == ["1 old"]


def record(release: Path) -> None:
    """Records the data folders and the dump."""
    with temporary_site(TABLES) as site:
        server = site.server
        receiver, cluster = start_receivers(site)
        receiver.respond = reject_order
        site.start()
        assert apply(server, pipeline_file(cluster), yes=True) == "applied"
        site.deliver(SINKS)
        record_stops(site, cluster)

        receiver.respond = lambda _: 503
        for statement in WAITING:
            site.source.commit(statement)
        server.barrier(TRAIL)
        wait_until("both webhooks retry", lambda: len(request_ids(receiver, 503)) == 2)
        site.stop_destinations(WEBHOOKS)

        assert billed(receiver) == [3] and len(server.rest("GET", LETTERS)["dead_letters"]) == 1
        refused = request_ids(receiver, 400) | request_ids(receiver, 503)
        write_json(server.folder / REFUSED_IDS, {"ids": sorted(refused)})
        keep_records(server)
        server.stop()
        cluster.stop()
        site.save(release / FIXTURE, CLUSTER_DATA, REFUSED_IDS)


if __name__ == "__main__":
    main(FIXTURE, check, record)
