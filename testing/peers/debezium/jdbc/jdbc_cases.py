"""The source tables and the sink configurations with which jdbc_referee.py compares the two sinks."""

from collections.abc import Mapping
from dataclasses import dataclass, field

SETUP = r"""
CREATE TABLE customers (id integer PRIMARY KEY, name text NOT NULL, email varchar(80), balance numeric(12, 2));
CREATE TABLE "OrderLines" ("OrderId" bigint, line integer, "Product" text, PRIMARY KEY ("OrderId", line));
CREATE TABLE visits (id integer PRIMARY KEY, page text);
CREATE TABLE scratch (id integer PRIMARY KEY, note text);
CREATE TABLE clicks (page text, times integer);
CREATE TABLE kinds (
    id integer PRIMARY KEY, flag boolean, small smallint, large bigint, single real, twice double precision,
    fixed numeric(12, 3), free numeric, word varchar(20), letters char(4), bytes bytea, day date, clock time(6),
    milli timestamp(3), micro timestamp(6), zoned timestamptz, token uuid, doc jsonb
);
CREATE TABLE arrays (id integer PRIMARY KEY, numbers integer[], words text[], span interval, bits bit(5));
CREATE TABLE marker (id integer PRIMARY KEY);

INSERT INTO customers VALUES (1, 'Zoë', NULL, 1.50), (2, 'O''Brien \ "x"', 'ob@example.org', -20), (3, '', '', NULL);
INSERT INTO "OrderLines" VALUES (1, 1, 'tea'), (1, 2, 'cups');
INSERT INTO visits VALUES (1, '/');
INSERT INTO scratch VALUES (1, 'old'), (2, 'old');
INSERT INTO kinds VALUES (
    1, true, -32768, 9223372036854775807, 1.5, 0.1, -123456789.125, 12345, 'wörd 湯', 'ab', '\x00ff27',
    '2024-02-29', '23:59:58.123456', '1969-12-31 23:59:59.123', '2024-02-29 12:00:00.000001',
    '2024-06-01 12:00:00.5+02', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '{"a": [1, null]}'
);
INSERT INTO arrays VALUES (1, '{1,2}', '{"a b",c}', '1 day 02:03:04', B'10110');
INSERT INTO marker VALUES (1);
"""

CHANGES = """
INSERT INTO customers VALUES (4, 'Ada', 'ada@example.org', 0), (5, 'Bob', NULL, 5);
UPDATE customers SET balance = 2.25, email = 'zoe@example.org' WHERE id = 1;
UPDATE customers SET id = 6 WHERE id = 5;
DELETE FROM customers WHERE id = 3;
ALTER TABLE customers ADD COLUMN city text;
INSERT INTO customers VALUES (7, 'Eve', NULL, 7, 'Oslo');
UPDATE "OrderLines" SET "Product" = 'mugs' WHERE line = 2;
DELETE FROM "OrderLines" WHERE line = 1;
INSERT INTO visits VALUES (2, '/a'), (3, NULL);
TRUNCATE scratch;
INSERT INTO scratch VALUES (3, 'new');
INSERT INTO clicks VALUES ('/', 1), ('/', 1), (NULL, 2);
INSERT INTO kinds (id) VALUES (2);
INSERT INTO arrays (id) VALUES (2);
"""

# The source connector's settings by record format. A format's name is its topic prefix.
FORMATS: dict[str, dict[str, str]] = {
    "json": {"skipped.operations": "none"},
    "avro": {},
    "flat": {
        "transforms": "unwrap",
        "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
        "transforms.unwrap.delete.tombstone.handling.mode": "tombstone",
    },
}

CREATE = {"schema.evolution": "basic"}
UPSERT = CREATE | {"insert.mode": "upsert", "primary.key.mode": "record_key"}
MIRROR = UPSERT | {"delete.enabled": "true"}
CUSTOMERS = (
    "CREATE TABLE json_public_customers (id int PRIMARY KEY, name text, email text, balance numeric, city text);"
)


@dataclass(frozen=True)
class Case:
    """One sink configuration. Each sink writes to its own database."""

    name: str
    tables: str
    config: Mapping[str, str] = field(default_factory=dict)
    records: str = "json"
    target: str = "postgres"
    # SQL that runs in the target first.
    prepare: str = ""
    # Whether both sinks must stop with an error.
    fails: bool = False


CASES = [
    Case("mirror", "customers OrderLines", MIRROR),
    Case("types", "kinds", MIRROR),
    Case("arrays", "arrays", MIRROR),
    Case("flat", "customers OrderLines kinds", MIRROR, records="flat"),
    Case("avro", "customers OrderLines kinds", MIRROR, records="avro"),
    Case("mysql", "customers OrderLines", MIRROR, target="mysql"),
    Case("mysql_types", "kinds", MIRROR, target="mysql"),
    Case("quoted", "OrderLines", MIRROR | {"quote.identifiers": "true"}),
    Case("deletes_off", "customers", UPSERT),
    Case("truncate_on", "scratch", MIRROR | {"truncate.enabled": "true"}),
    Case("truncate_off", "scratch", MIRROR),
    Case("append", "customers clicks", CREATE),
    Case("value_key", "visits", UPSERT | {"primary.key.mode": "record_value", "primary.key.fields": "id"}),
    Case("kafka_key", "visits", CREATE | {"primary.key.mode": "kafka"}),
    Case("name_format", "visits", MIRROR | {"collection.name.format": "copy_${source.schema}_${source.table}"}),
    Case("old_name_format", "visits", MIRROR | {"table.name.format": "copy_${topic}"}),
    Case("other_schema", "visits", MIRROR | {"collection.name.format": "other.visits"}, prepare="CREATE SCHEMA other;"),
    Case("excluded_field", "customers", MIRROR | {"field.exclude.list": "email"}),
    Case("included_fields", "customers", MIRROR | {"field.include.list": "id,name"}),
    Case("existing_table", "customers", MIRROR | {"schema.evolution": "none"}, prepare=CUSTOMERS),
    Case(
        "update_only",
        "customers",
        {"insert.mode": "update", "primary.key.mode": "record_key"},
        prepare=CUSTOMERS + "INSERT INTO json_public_customers (id) VALUES (1);",
    ),
    Case("missing_table", "visits", fails=True),
]
