"""Cases for operations, column settings, side channels, transforms and converters."""

import json

from testing.peers.debezium.case import SCHEMALESS, Await, Case, Produce

SHOP = """
CREATE TABLE customers (id int PRIMARY KEY, name text NOT NULL, email varchar(60), secret text, region text);
CREATE TABLE orders (id int PRIMARY KEY, customer int, total numeric(10,2), placed timestamptz, due timestamp);
ALTER TABLE orders REPLICA IDENTITY FULL;
INSERT INTO customers VALUES (1, 'Ada', 'ada@example.com', 'first', 'eu'), (2, 'Bob', NULL, NULL, 'us');
INSERT INTO orders VALUES (10, 1, 19.99, '2024-01-15 10:00:00.123456+00', '2024-07-01 08:00');
"""
CHANGES = """
INSERT INTO customers VALUES (3, 'Cyrille', 'cy@example.com', 'third', 'eu');
UPDATE customers SET email = 'bob@example.com' WHERE id = 2;
BEGIN;
INSERT INTO orders VALUES (11, 3, 5.00, '2024-07-15 10:00+00', NULL), (12, 2, NULL, NULL, '2024-01-01 00:00');
UPDATE orders SET total = 21.50, customer = 2 WHERE id = 10;
UPDATE customers SET id = 4 WHERE id = 3;
COMMIT;
DELETE FROM orders WHERE id = 11;
DELETE FROM customers WHERE id = 1;
"""
# EXTERNAL storage is not compressed, so 3,200 characters are stored out of line.
LARGE = """
CREATE TABLE toasted (id int PRIMARY KEY, n int, body text, data bytea);
ALTER TABLE toasted ALTER body SET STORAGE EXTERNAL, ALTER data SET STORAGE EXTERNAL;
CREATE TABLE toasted_full (LIKE toasted INCLUDING ALL);
ALTER TABLE toasted_full REPLICA IDENTITY FULL;
CREATE TABLE keyless (n int, label text);
ALTER TABLE keyless REPLICA IDENTITY FULL;
INSERT INTO toasted VALUES (1, 0, repeat(md5('a'), 100), repeat(md5('b'), 100)::bytea);
INSERT INTO toasted_full SELECT * FROM toasted;
INSERT INTO keyless VALUES (1, 'one');
"""
LARGE_CHANGES = """
UPDATE toasted SET n = 1; UPDATE toasted_full SET n = 1;
INSERT INTO keyless VALUES (2, 'two'); UPDATE keyless SET label = 'uno' WHERE n = 1; DELETE FROM keyless WHERE n = 2;
TRUNCATE orders;
ALTER TABLE customers ADD COLUMN age int;
INSERT INTO customers VALUES (5, 'Eve', NULL, NULL, NULL, 30);
"""
ODD_NAMES = """
CREATE TABLE "2nd-table" (id int PRIMARY KEY, "first name" text, "größe" int, "1st" int, under_score int);
INSERT INTO "2nd-table" VALUES (1, 'a', 1, 2, 3);
"""
ODD_CHANGES = """INSERT INTO "2nd-table" VALUES (2, 'b', 4, 5, 6);"""
# The gate keeps the action query's rows out of the snapshots.
BEATS = "CREATE TABLE beats (side text PRIMARY KEY); CREATE TABLE gate (side text PRIMARY KEY);"
BEAT = "INSERT INTO beats SELECT side FROM gate WHERE side = '<side>' ON CONFLICT DO NOTHING"
MESSAGES = """
BEGIN;
SELECT pg_logical_emit_message(true, 'audit', 'in a transaction');
INSERT INTO customers VALUES (7, 'Gus');
SELECT pg_logical_emit_message(true, 'noise', 'filtered');
COMMIT;
SELECT pg_logical_emit_message(false, 'audit', '\\x00ff'::bytea);
"""
SIGNAL_TABLE = "CREATE TABLE signals (id varchar(64) PRIMARY KEY, type varchar(32) NOT NULL, data varchar(2048));"
OUTBOX = """
CREATE TABLE outbox (
    id uuid PRIMARY KEY, aggregatetype varchar(255) NOT NULL, aggregateid varchar(255) NOT NULL,
    type varchar(255) NOT NULL, payload jsonb
);
"""
OUTBOX_CHANGES = """
INSERT INTO outbox VALUES (md5('1')::uuid, 'order', '10', 'Created', '{"id": 10, "lines": [{"n": 1.5}], "ok": true}');
INSERT INTO outbox VALUES (md5('2')::uuid, 'customer', '1', 'Renamed', '{"name": "Ada", "nick": null}');
INSERT INTO outbox VALUES (md5('3')::uuid, 'order', '10', 'Deleted', NULL);
UPDATE outbox SET type = 'Ignored' WHERE aggregatetype = 'customer';
DELETE FROM outbox;
"""
OUTBOX_MARKER = "INSERT INTO outbox VALUES (md5('m{number}')::uuid, 'marker', '{text}', 'Marker', '{{\"n\": 0}}');"
SHARDS = """
CREATE TABLE shard_1 (id int PRIMARY KEY, label text); CREATE TABLE shard_2 (LIKE shard_1 INCLUDING ALL);
INSERT INTO shard_1 VALUES (1, 'a');
"""
SHARD_CHANGES = "INSERT INTO shard_2 VALUES (1, 'b'); UPDATE shard_1 SET label = 'c'; DELETE FROM shard_2;"

DEBEZIUM = "io.debezium.transforms."
KAFKA = "org.apache.kafka.connect.transforms."
STRING = "org.apache.kafka.connect.storage.StringConverter"
UNWRAP = DEBEZIUM + "ExtractNewRecordState"
THREE_PARTITIONS = {"topic.creation.default.partitions": "3"}


def transforms(**chain: dict[str, str]) -> dict[str, str]:
    """Returns the connector keys for transforms, in the order given."""
    keys = {f"transforms.{alias}.{key}": value for alias, own in chain.items() for key, value in own.items()}
    return {"transforms": ",".join(chain), **keys}


def shop(name: str, config: dict[str, str], *, short: bool = False, avro: bool = False) -> Case:
    """Returns a case that captures inserts, updates, a key change and deletes in two tables."""
    return Case(name, SHOP, [CHANGES], config, short=short, avro=avro)


def outbox(name: str, options: dict[str, str], *, short: bool = False) -> Case:
    """Returns a case for the outbox EventRouter."""
    config = transforms(outbox={"type": DEBEZIUM + "outbox.EventRouter", **options})
    return Case(name, OUTBOX, [OUTBOX_CHANGES], config, short=short, marker=OUTBOX_MARKER)


def signals(name: str, *, kafka: bool) -> Case:
    """Returns a case that requests an incremental snapshot and waits for the notification of its end."""
    config = SCHEMALESS | {
        "signal.data.collection": "public.signals",
        "incremental.snapshot.chunk.size": "2",
        "notification.enabled.channels": "sink",
        "notification.sink.topic.name": f"{name}.notifications",
    }
    data: dict[str, object] = {"data-collections": ["public.customers"], "type": "incremental"}
    request: str | Produce = f"INSERT INTO signals VALUES ('request-1', 'execute-snapshot', '{json.dumps(data)}');"
    inputs = []
    if kafka:
        inputs = [f"requests-of-{name}"]
        config |= {
            "signal.enabled.channels": "source,kafka",
            "signal.kafka.topic": inputs[0],
            "signal.kafka.bootstrap.servers": "<broker>",
            "signal.poll.interval.ms": "200",
        }
        data["additional-conditions"] = [{"data-collection": "public.customers", "filter": "region = 'eu'"}]
        request = Produce(inputs[0], name, json.dumps({"id": "request-1", "type": "execute-snapshot", "data": data}))
    setup = SHOP + SIGNAL_TABLE + "INSERT INTO customers VALUES (3, 'Cy', NULL, NULL, 'eu');"
    done = Await(f"{name}.notifications", ['"Incremental Snapshot"', '"COMPLETED"'])
    return Case(name, setup, [request, done], config, short=not kafka, input_topics=inputs)


OPERATIONS = [
    Case("defaults", SHOP + LARGE, [CHANGES, LARGE_CHANGES], short=True),
    Case(
        "truncate",
        SHOP,
        [CHANGES, "TRUNCATE orders, customers;"],
        SCHEMALESS | {"skipped.operations": "none", "tombstones.on.delete": "false"},
    ),
    shop("partitions", SCHEMALESS | THREE_PARTITIONS),
    shop("skipped_deletes", SCHEMALESS | {"skipped.operations": "d,t"}),
    Case("placeholder", SHOP + LARGE, ["UPDATE toasted SET n = 1;"], {"unavailable.value.placeholder": "unchanged"}),
    shop("string_keys", SCHEMALESS | {"key.converter": STRING}),
    Case(
        "marked_deletes",
        SHARDS,
        [SHARD_CHANGES],
        SCHEMALESS | transforms(unwrap={"type": UNWRAP, "delete.tombstone.handling.mode": "rewrite"}),
    ),
]

COLUMNS = [
    shop("include", {"column.include.list": r"public\.customers\.(id|name),public\.orders\.total,.*zz_marker.*"}),
    shop("exclude", {"column.exclude.list": r"public\.customers\.secret,.*\.due"}),
    shop(
        "masks",
        {
            "column.mask.with.5.chars": r"public\.customers\.secret",
            "column.mask.hash.SHA-256.with.salt.pepper": r"public\.customers\.email",
            "column.mask.hash.v2.SHA-256.with.salt.pepper": r"public\.customers\.region",
            "column.truncate.to.3.chars": r"public\.customers\.name",
        },
        short=True,
    ),
    shop("key_columns", {"message.key.columns": "public.orders:customer,id"}),
    shop(
        "overrides",
        SCHEMALESS
        | {
            "snapshot.select.statement.overrides": "public.customers",
            "snapshot.select.statement.overrides.public.customers": "SELECT * FROM customers WHERE region = 'eu'",
        },
    ),
    *(
        Case(name, ODD_NAMES, [ODD_CHANGES], {"schema.name.adjustment.mode": mode, "field.name.adjustment.mode": mode})
        for name, mode in (("names_none", "none"), ("names_avro", "avro"), ("names_unicode", "avro_unicode"))
    ),
]

SIDE_CHANNELS = [
    Case(
        "heartbeats",
        BEATS,
        [
            "INSERT INTO gate VALUES ('debezium'), ('highwater');",
            Await("heartbeats.public.beats", ['"side":"<side>"']),
            Await("__debezium-heartbeat.heartbeats"),
        ],
        {"heartbeat.interval.ms": "500", "heartbeat.action.query": BEAT},
    ),
    Case("pulse", SHARDS, [Await("__debezium-heartbeat.pulse")], {"heartbeat.interval.ms": "500"}),
    shop("transactions", {"provide.transaction.metadata": "true"}, short=True),
    Case("messages", SHOP, [MESSAGES]),
    Case("messages_included", SHOP, [MESSAGES], SCHEMALESS | {"message.prefix.include.list": "aud.*"}),
    Case("messages_excluded", SHOP, [MESSAGES], SCHEMALESS | {"message.prefix.exclude.list": "audit"}),
    signals("signal_table", kafka=False),
    signals("signal_topic", kafka=True),
]

ROUTE = {"type": KAFKA + "RegexRouter", "regex": r"(.*)\.public\.(.*)", "replacement": "$1.routed.$2"}
REWRITE = {
    "type": UNWRAP,
    "delete.tombstone.handling.mode": "rewrite",
    "add.fields": "op,table,source.ts_ms,source.schema:namespace",
    "add.headers": "op,db",
}
CHANGED = {
    "type": DEBEZIUM + "ExtractChangedRecordState",
    "header.changed.name": "changed",
    "header.unchanged.name": "unchanged",
}
HEADER_TO_VALUE = {"type": DEBEZIUM + "HeaderToValue", "headers": "__op", "fields": "operation", "operation": "move"}
LOGICAL_TABLE = {
    "type": DEBEZIUM + "ByLogicalTableRouter",
    "topic.regex": r"(.*)\.shard_\d+",
    "topic.replacement": "$1.shards",
}
PARTITION = {
    "type": DEBEZIUM + "partitions.PartitionRouting",
    "partition.payload.fields": "change.name,change.customer",
    "partition.topic.num": "3",
}

TRANSFORMS = [
    shop(
        "regex_router",
        transforms(route=ROUTE | {"predicate": "orders"})
        | {
            "predicates": "orders",
            "predicates.orders.type": KAFKA + "predicates.TopicNameMatches",
            "predicates.orders.pattern": r".*\.orders",
        },
    ),
    shop("unwrap", transforms(unwrap={"type": UNWRAP})),
    shop("unwrap_rewrite", transforms(unwrap=REWRITE), short=True),
    shop("unwrap_drop", SCHEMALESS | transforms(unwrap={"type": UNWRAP, "delete.tombstone.handling.mode": "drop"})),
    shop("changed_state", transforms(changed=CHANGED)),
    shop("header_to_value", transforms(unwrap=REWRITE, move=HEADER_TO_VALUE)),
    outbox("outbox", {}, short=True),
    outbox(
        "outbox_expanded",
        {
            "route.topic.replacement": "outbox_expanded.${routedByValue}",
            "table.expand.json.payload": "true",
            "table.fields.additional.placement": "type:header:eventType,aggregatetype:envelope:kind",
            "route.tombstone.on.empty.payload": "true",
        },
    ),
    Case("shared_topic", SHARDS, [SHARD_CHANGES], SCHEMALESS | transforms(route=LOGICAL_TABLE)),
    Case("logical_table", SHARDS, [SHARD_CHANGES], transforms(route=LOGICAL_TABLE)),
    shop("partition_routing", SCHEMALESS | THREE_PARTITIONS | transforms(partition=PARTITION)),
    shop("timezone", transforms(zone={"type": DEBEZIUM + "TimezoneConverter", "converted.timezone": "Europe/Berlin"})),
]

CONVERTERS = [
    shop("schemaless", SCHEMALESS),
    shop("strings", {"key.converter": STRING, "value.converter": STRING}),
    shop("cloudevents", {"value.converter": "io.debezium.converters.CloudEventsConverter"}),
    shop("avro", {}, avro=True),
    shop("avro_unwrap", transforms(unwrap={"type": UNWRAP}), short=True, avro=True),
]

CASES = [*OPERATIONS, *COLUMNS, *SIDE_CHANNELS, *TRANSFORMS, *CONVERTERS]
