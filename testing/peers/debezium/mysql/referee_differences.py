"""The accepted differences between Debezium's records and Highwater's, on MySQL.

The fields of an entry are the case, the topic, the path, Debezium's value, Highwater's value and the reason. `*`
matches any text and `|` separates alternatives. An entry that no longer occurs fails the run of all cases.
"""

from testing.peers.debezium.comparison import Listed

LISTED = [
    Listed(
        "events", "*.partial", "count", "1", "2",
        "Debezium drops a partial JSON update without a warning.",
    ),
    Listed(
        "events", "*.rolled_back", "count", "1", "0",
        "Debezium delivers the rows of an XA transaction that was prepared and then rolled back.",
    ),
    Listed(
        "*", "*.texts", "*.after.c_json", r'"{\"a\":1,\"b\":[1.5]}"', r'"{\"a\": 1, \"b\": [1.5]}"',
        "Debezium spells JSON differently in the snapshot and in the stream. Highwater spells it as SELECT does.",
    ),
    Listed(
        "*", "*.times", "*.after.c_timestamp3|*.after.c_timestamp6",
        '"2020-01-02T03:04:05Z"|"2020-01-02T03:04:05.5Z"|"2020-01-02T03:04:05.12Z"',
        '"2020-01-02T03:04:05.000Z"|"2020-01-02T03:04:05.500Z"|"2020-01-02T03:04:05.120000Z"',
        "Debezium drops the trailing zeros of a TIMESTAMP only in the snapshot. Highwater always keeps them.",
    ),
    Listed(
        "*", "*.fractions", "*.after.c_float", "1.23457", "1.2345678",
        "In the snapshot, Debezium rounds a FLOAT to six digits.",
    ),
    Listed(
        "*", "*.zeros", "*.after.c_year", "2000|1900", "0",
        "Debezium delivers the year 0000 as 2000 in the snapshot and as 1900 in the stream.",
    ),
    Listed(
        "*", "*.defaults", "*.after.c_nullable", "7", "null",
        "Kafka Connect's JSON converter writes a column's default in place of NULL.",
    ),
    Listed(
        "*", "*.defaults", "*[c_varchar].default", "\"it''s é\"", "\"it's é\"",
        "Debezium keeps the doubled quote of the SQL literal in a column's default.",
    ),
    Listed(
        "converters", "*", "*.after.c_tiny_u", "false", "true",
        "In the stream, Debezium 3.6.1 reads an unsigned 255 as -1, and converts negative numbers to false.",
    ),
    Listed(
        "*", "*.keyless", "count", "4", "3",
        "After a delete in a table without a key, Debezium writes a record with neither key nor value.",
    ),
    Listed(
        "*", "*", "*.source.snapshot", '"first"', '"last_in_data_collection"',
        "The only row of the first table has both properties. Highwater reports the end of the table.",
    ),
    Listed(
        "*_by_file", "*", "*.source.ts_ms|*.source.ts_us|*.source.ts_ns", "*000", "*",
        "Without GTIDs, Debezium has whole seconds. Highwater has the commit time in microseconds.",
    ),
    Listed(
        "*", "changes|*.truncated", "*.source.ts_us|*.source.ts_ns", "*000", "*",
        "Debezium truncates the commit time of DDL to milliseconds.",
    ),
    Listed(
        "*", "changes|*.truncated", "*.source.thread", "null", "*",
        "Highwater reports the connection that ran the DDL.",
    ),
    Listed(
        "changes", "changes", "*.ddl", '"DROP TABLE `changes`.`created`"', '"DROP TABLE `created` *"',
        "Debezium rewrites DROP TABLE. Highwater delivers the statement as it is in the binary log.",
    ),
    Listed(
        "*", "*", "*tableChanges*", "*", "*",
        "The schema change topic has the statements, but not the parsed definitions.",
    ),
    Listed(
        "metadata_by_file", "*", "*.id|*bytes*", "*file=*", "*file=*",
        "Without GTIDs, Debezium names a transaction by its BEGIN event and Highwater by its first event.",
    ),
]  # fmt: skip
