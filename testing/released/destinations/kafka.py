"""Checks that Kafka destinations continue from the state topics and `hw.sink` headers that a release wrote.

The fixture is a data folder with a trail and stopped sinks, and the data folder of their cluster. With it come the
records that the topics had after the release had applied the rest of the trail. A check must write the same bytes.

| Table | Its topic |
|---|---|
| orders | has gained partitions, to which no key may move |
| typed | has a key of many types, and a required column that its schema had to make optional |
| visits | has no key, and the source has repeated its last changes |
| mixed | has another program's key, which a truncate must leave |
| shared | has another sink's key, which a snapshot must leave |
| earlier | had records before the sink began, so the sink may remove none |
| partial | has a row without its unchanged long value |
| deleted | was deleted, and has only a later row |
| dropped | had earlier records too, but gets no warning, because the source has dropped the table |
| widened | has keys with two schemas |
"""

# suite: part=released/data/kafka full

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from testing.released.destinations.cluster import CLUSTER_DATA, TOPIC_SETTINGS, Cluster
from testing.released.destinations.copies import TopicCopy, request_snapshots, require_eventually, wait_for_sinks
from testing.released.harness import Highwater, Json, main, pack, read_json, temporary_server, unpack, write_json
from testing.released.pipelines.site import keep_records
from testing.released.resume import ADMIN, start_with_admin
from testing.released.sinks import KEEP_OFFSETS, TRAIL, facts, repeat_last_changes
from testing.released.sql_sources import PostgresSource

FIXTURE = "kafka.tar.gz"
DELIVERED = "delivered.json"
MEMBERS = ["data", CLUSTER_DATA]

# The tables of each sink, and its further settings.
SINKS = {
    "envelope": (
        "orders typed visits mixed shared earlier partial deleted dropped",
        {"kafka.topic.partitions": "3", "shape": json.dumps({"public.shared": {"where": "id = 1"}})},
    ),
    "schemas": ("typed widened", {"kafka.key.schemas.enable": "true", "kafka.value.schemas.enable": "true"}),
    "row": ("typed visits", {"kafka.format": "row", "kafka.delivery": "at_least_once"}),
}
OTHER_SINK = {"kafka.topics": "envelope.{table}", "table.include.list": "public.shared"}
WARNED_TABLES = {"envelope": "orders shared earlier partial deleted", "schemas": "widened", "row": ""}
# The other headers differ in each run, or are constants.
HEADERS = ("hw.id", "hw.sink", "hw.states", "__debezium.oldkey", "__debezium.newkey")

TYPED_VALUES = r"""'2024-02-29', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', 'ü "\', true, '2024-02-29 12:00:00.000001',
    '2024-02-29 12:00+02', '10:00:00.5', '\x00ff', '{"a": 1}', 0.1, '1 day', '{1,2}'"""
TABLES = [
    *(
        f"CREATE TABLE {name} (id int PRIMARY KEY, note text); INSERT INTO {name} VALUES (1, 'old'), (2, 'old')"
        for name in ("mixed", "shared", "earlier", "partial", "deleted", "dropped", "widened")
    ),
    "INSERT INTO orders SELECT generate_series(3, 9), 'snapshot'",
    "CREATE TABLE visits (id int, note text); ALTER TABLE visits REPLICA IDENTITY FULL",
    """ALTER TABLE partial ADD body text; ALTER TABLE partial ALTER body SET STORAGE EXTERNAL;
    UPDATE partial SET body = repeat('x', 3000) WHERE id = 1""",
    f"""CREATE TABLE typed (amount numeric(10,2), day date, token uuid, name text, flag boolean NOT NULL, at timestamp,
        zoned timestamptz, clock time(3), bytes bytea, document jsonb, ratio real, span interval, list int[],
        PRIMARY KEY (day, amount, token, name));
    ALTER TABLE typed REPLICA IDENTITY FULL; INSERT INTO typed VALUES (-0.5, {TYPED_VALUES}), (1, {TYPED_VALUES})""",
    f"DROP PUBLICATION {TRAIL}; CREATE PUBLICATION {TRAIL} FOR ALL TABLES",
]
BEFORE = [
    "UPDATE partial SET note = 'changed' WHERE id = 1",
    "ALTER TABLE widened ALTER id TYPE bigint; UPDATE widened SET note = 'changed' WHERE id = 1",
    "ALTER TABLE typed ADD count int NOT NULL DEFAULT 5; UPDATE typed SET count = 6",
    "DROP TABLE dropped",
]
LAST_APPLIED = "INSERT INTO deleted VALUES (3, 'later'); INSERT INTO visits VALUES (1, 'home'), (2, 'cart')"
AFTER = [
    "UPDATE orders SET note = 'after'; DELETE FROM orders WHERE id = 2; UPDATE orders SET id = 10 WHERE id = 3",
    "UPDATE typed SET count = 7; UPDATE typed SET amount = 2 WHERE amount = 1; DELETE FROM typed WHERE amount < 0",
    "INSERT INTO visits VALUES (3, 'exit'); UPDATE widened SET note = 'after'; UPDATE partial SET note = 'after'",
    "TRUNCATE mixed, earlier; INSERT INTO mixed VALUES (3, 'after')",
]
ROWS_AFTER = {
    "orders": [f"{key} after" for key in (1, *range(4, 11))],
    "mixed": ["3 after", "9 foreign"],
    "shared": ["1 old", "2 old"],
    "earlier": ["1 old", "2 old", "9 foreign"],
    "deleted": ["3 later"],
}


def start(server: Highwater, cleanup: ExitStack) -> Cluster:
    """Starts the cluster, and the server with access to it."""
    cluster = Cluster(server, cleanup)
    start_with_admin(server, f"{cluster.allowance()}\n{KEEP_OFFSETS}")
    return cluster


def run_sinks(server: Highwater, cluster: Cluster) -> None:
    """Resumes the sinks, and waits until they have applied the whole trail."""
    for name in SINKS:
        server.resume_connector(name, cluster.address())
    wait_for_sinks(server, [TopicCopy(cluster, name) for name in SINKS])


@contextmanager
def continued(fixture: Path) -> Iterator[tuple[Highwater, Cluster]]:
    """Yields a copy of the fixture whose sinks have applied the rest of the trail."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        unpack(fixture, server.folder)
        cluster = start(server, cleanup)
        run_sinks(server, cluster)
        yield server, cluster
        server.stop()


def describe(record: Json) -> str:
    """Returns a record's headers and value, without the version of the sink and the time at which it wrote them."""
    pairs = record.get("headers", [])
    headers = sorted(f"{name}={text}" for name, text in zip(pairs[::2], pairs[1::2], strict=True) if name in HEADERS)

    value = re.sub(r'("source":{"version":)"[^"]*"', r"\1_", str(record["payload"]))
    # The times in the source block come before the operation, and are those of the trail.
    start, operation, end = value.rpartition('"op":')
    return " ".join([*headers, start + operation + re.sub(r'("ts_.s":)\d+', r"\1_", end)])


def records_by_key(cluster: Cluster) -> dict[str, list[str]]:
    """Describes the records of each key in each partition. The keys of a truncate have no order."""
    keys: dict[str, list[str]] = {}
    for name, (tables, _) in SINKS.items():
        for topic in (f"{name}.{table}" for table in tables.split()):
            for record in cluster.records(topic):
                keys.setdefault(f"{topic} {record['partition']} {record['key']}", []).append(describe(record))
    return keys


def warned_tables(server: Highwater, sink: str) -> set[str]:
    """Returns the tables that a sink's warnings name, or whose topics they name."""
    warnings = facts(server, sink).get("warnings", "")
    return {table for table in SINKS[sink][0].split() if f".{table}" in warnings}


def require_warnings(server: Highwater) -> None:
    """Requires that each sink still reports its topics' defects."""
    for name, tables in WARNED_TABLES.items():
        read = partial(warned_tables, server, name)
        require_eventually(server, name, "tables with warnings", set(tables.split()), read)


def check(release: Path) -> Iterator[str]:
    """Lets the sinks apply the rest of the trail, and compares their topics with those of the release."""
    with continued(release / FIXTURE) as (server, cluster):
        recorded = read_json(server.folder / DELIVERED)
        written = records_by_key(cluster)
        for key in sorted(recorded | written):
            expected, actual = recorded.get(key, []), written.get(key, [])
            if actual != expected:
                wrong = [text for text in expected + actual if expected.count(text) != actual.count(text)]
                yield f"{key}: expected {len(expected)} records, found {len(actual)}; these differ: {wrong[:1]}"
        require_warnings(server)


def write_foreign_key(cluster: Cluster, topic: str) -> None:
    """Writes a row as another program."""
    cluster.kcat("-P", "-t", topic, "-k", '{"id":9}', stdin=json.dumps({"after": {"id": 9, "note": "foreign"}}))


def create_connectors(server: Highwater, cluster: Cluster, source: PostgresSource) -> None:
    """Delivers the first snapshot. The other sink writes last, and is then stopped."""
    settings = [f"{key}={text}" for key, text in TOPIC_SETTINGS.items()]
    for topic in ("envelope.earlier", "envelope.dropped"):
        cluster.cli("topic", "create", topic, "cleanup.policy=compact", *settings)
        write_foreign_key(cluster, topic)

    source.sql(";".join(TABLES))
    server.create_connector(TRAIL, source.config())
    server.barrier(TRAIL)
    for name, (tables, config) in SINKS.items():
        included = {"table.include.list": ",".join(f"public.{table}" for table in tables.split())}
        server.create_connector(name, cluster.sink_config(name) | included | config)
        server.wait_for_sink(name, TRAIL)

    server.create_connector("other", cluster.sink_config("other") | OTHER_SINK)
    server.wait_for_sink("other", TRAIL)
    server.stop_connector("other")


def stop_sinks(server: Highwater) -> None:
    """Stops the sinks."""
    for name in SINKS:
        server.stop_connector(name)


def build_state(server: Highwater, cluster: Cluster, source: PostgresSource) -> None:
    """Brings each topic into its state, and stops the sinks."""
    for statement in BEFORE:
        source.sql(statement)
        server.barrier(TRAIL)
    request_snapshots(server, "shared")
    server.barrier(TRAIL)
    run_sinks(server, cluster)
    stop_sinks(server)

    write_foreign_key(cluster, "envelope.mixed")
    cluster.add_partitions("envelope.orders", 5)
    cluster.cli("topic", "delete", "envelope.deleted", "--yes")
    source.sql(LAST_APPLIED)
    server.barrier(TRAIL)

    # A running source would read the table of the deleted topic again.
    server.stop_connector(TRAIL)
    run_sinks(server, cluster)
    stop_sinks(server)
    server.resume_connector(TRAIL)


def require_state(cluster: Cluster) -> None:
    """Fails unless the state topics have what the tables stand for."""
    envelope = TopicCopy(cluster, "envelope")
    envelope.require_stored("orders", '"partitions":3')
    envelope.require_stored("mixed", '"owned_until":[0,0,0]')
    envelope.require_stored("shared", '"other_state_topic":"other.state"')
    envelope.require_stored("earlier", '"owned_until":null', '"defect":"not_adopted"')
    envelope.require_stored("partial", '"defect":"partial_row"')
    envelope.require_stored("deleted", '"defect":"replaced"')
    envelope.require_stored("dropped", '"is_dropped":true', '"defect":"not_adopted"')
    TopicCopy(cluster, "schemas").require_stored("widened", '"has_old_keys":true')


def record(release: Path) -> None:
    """Records both data folders, and what the release delivers from them."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        cluster = start(server, cleanup)
        source = PostgresSource(TRAIL, server.folder, cleanup)
        cleanup.callback(server.kill)
        create_connectors(server, cluster, source)
        build_state(server, cluster, source)
        require_state(cluster)

        repeat_last_changes(server)
        for statement in AFTER:
            source.sql(statement)
        request_snapshots(server, "shared")
        server.barrier(TRAIL)

        # Without a source, a check needs no database.
        server.rest("DELETE", f"/connectors/{TRAIL}")
        keep_records(server)
        server.stop()
        cluster.stop()

        draft = server.folder / FIXTURE
        pack(draft, server.folder, *MEMBERS)
        write_json(server.folder / DELIVERED, delivered_from(draft))
        pack(release / FIXTURE, server.folder, *MEMBERS, DELIVERED)


def delivered_from(fixture: Path) -> dict[str, list[str]]:
    """Returns the records that the release delivers from a fixture. Fails unless they have the right rows."""
    with continued(fixture) as (server, cluster):
        rows = {table: TopicCopy(cluster, "envelope").rows(table) for table in ROWS_AFTER}
        assert rows == ROWS_AFTER, rows
        assert len(cluster.records("envelope.visits")) == len(cluster.records("row.visits")) == 3

        require_warnings(server)
        return records_by_key(cluster)


if __name__ == "__main__":
    main(FIXTURE, check, record)
