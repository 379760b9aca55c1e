"""Checks that stream readers and a webhook continue inside a baseline, and that shards keep their keys.

The fixture is a data folder whose trail has changes, a baseline of two tables, and further changes. With it come the
records that each reader received from the release, and so every `pos` that the reader can have stored.
"""

# suite: part=released/data/positions full

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from testing.released.harness import Highwater, Json, main, pack, read_json, temporary_server, unpack, write_json
from testing.released.resume import ADMIN, read_topic
from testing.released.sinks import TRAIL, received, start
from testing.released.sql_sources import AFTER, PostgresSource
from testing.released.stored import differences, topic_command
from testing.support.http_sink import SECRET, Receiver, Request

FIXTURE = "positions.tar.gz"
RECEIVED = "received.json"
READERS = [(begin, shard) for begin in ("snapshot", "earliest") for shard in (None, "0/2", "1/2")]
TABLES = f"""CREATE TABLE tags (id text PRIMARY KEY); INSERT INTO tags VALUES ('a'), ('b'), ('c'), ('é');
    ALTER PUBLICATION {TRAIL} ADD TABLE tags"""
WEBHOOK = "webhook"
LETTERS = f"/highwater/v1/connectors/{WEBHOOK}/dead-letters"
# The first two rows become dead letters, of which the first is dismissed. The third row holds the webhook up.
STATUSES = {1: 400, 2: 400, 3: 503}
REST_OF_WEBHOOK = ["r 3", "r a", "r b", "r c", "r é", "c -2", "c -1", "u 2", "d 3", "c 0"]


def check_reader(server: Highwater, reader: Json) -> Iterator[str]:
    """Reads from the reader's start, and from each of its positions."""
    records = reader["records"]
    for count, begin in enumerate([reader["begin"], *(each["pos"] for each in records)]):
        actual = server.read_stream(TRAIL, begin, shard=reader["shard"])
        name = f"begin={reader['begin']}, shard {reader['shard']}, after {count} records"
        yield from differences(records[count:], actual, name, extensible=False)


def check_webhook(server: Highwater, receiver: Receiver) -> Iterator[str]:
    """Resumes the webhook, which skips the baseline unless it finds its stored start. Then replays its dead letters."""
    server.resume_connector(WEBHOOK, {"http.url": f"{receiver.origin}/"})
    server.wait_for_sink(WEBHOOK, TRAIL)
    if received(receiver) != REST_OF_WEBHOOK:
        yield f"webhook: expected {REST_OF_WEBHOOK}, found {received(receiver)}"
    receiver.reset()
    pending = [letter["id"] for letter in server.rest("GET", LETTERS)["dead_letters"]]
    server.rest("POST", f"{LETTERS}/replay", {"ids": pending})
    if received(receiver) != ["r 2"]:
        yield f"webhook: expected only row 2 as a pending dead letter, found {received(receiver)}"


def check(release: Path) -> Iterator[str]:
    """Continues each consumer."""
    with temporary_server(ADMIN) as server, Receiver() as receiver:
        unpack(release / FIXTURE, server.folder)
        start(server, receiver)
        for reader in read_json(server.folder / RECEIVED)["readers"]:
            yield from check_reader(server, reader)
        yield from check_webhook(server, receiver)
        server.stop()


def respond(request: Request) -> int:
    """Returns the receiver's status during the recording."""
    key = request.records[0]["key"]
    return STATUSES.get(key["id"], 200) if key else 200


def record_webhook(server: Highwater, receiver: Receiver) -> None:
    """Creates a webhook that causes the baseline, and stops it there."""
    topic_command(server, "create", "letters", "retention.ms=-1")
    receiver.respond = respond
    config = {
        "connector.class": "HttpSink",
        "topics": TRAIL,
        "begin": "snapshot",
        "http.url": receiver.origin,
        "http.signing.secrets": SECRET,
        "http.max.concurrent.requests": "1",
        "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": "letters",
        "offset.flush.interval.ms": "100",
    }
    server.create_connector(WEBHOOK, config)
    server.wait_for_connector(WEBHOOK, "retries", lambda: sum(each.status == 503 for each in receiver.requests) > 2)
    server.stop_connector(WEBHOOK)
    first, _ = server.rest("GET", LETTERS)["dead_letters"]
    server.rest("POST", f"{LETTERS}/dismiss", {"ids": [first["id"]]})


def record(release: Path) -> None:
    """Records the data folder and what each reader receives."""
    with temporary_server(ADMIN) as server, Receiver() as receiver, ExitStack() as cleanup:
        start(server, receiver)
        source = PostgresSource(TRAIL, server.folder, cleanup)
        source.commit(TABLES)
        # Without a first snapshot, a new consumer needs a baseline.
        server.create_connector(TRAIL, source.config() | {"snapshot.mode": "no_data"})
        server.barrier(TRAIL)
        source.write_before()
        server.barrier(TRAIL)
        record_webhook(server, receiver)
        assert any("hw.baseline" in each.headers for each in read_topic(server, TRAIL))
        for statement in AFTER:
            source.commit(statement)
        server.barrier(TRAIL)
        server.create_stream(TRAIL, {"source": {"trail": TRAIL}})
        readers = [
            {"begin": begin, "shard": shard, "records": server.read_stream(TRAIL, begin, shard=shard)}
            for begin, shard in READERS
        ]
        assert all(reader["records"] for reader in readers)
        write_json(server.folder / RECEIVED, {"readers": readers})
        server.stop_connector(TRAIL)
        server.stop()
        pack(release / FIXTURE, server.folder, server.data.name, RECEIVED)


if __name__ == "__main__":
    main(FIXTURE, check, record)
