//! The sink's own keys.

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, List, Password, String as Text};

use crate::keys::{DAY, between, config_keys};

config_keys! {
    /// What chooses a record's table.
    "snow.sink.routing.mode" as ROUTING:
        Choice(&["fixed", "topic_map", "header"]), Some("fixed"), Medium;
    /// With `fixed`, the table.
    "snow.sink.table" as TABLE: Text, Some(""), High;
    /// With `topic_map`, the table of a topic.
    "snow.sink.topic.<topic>.table": Text, Some(""), Medium;
    /// With `header`, the header that names it.
    "snow.sink.table.header" as TABLE_HEADER: Text, Some("snow.table"), Low;
    /// With `header`, the tables that it may name.
    "snow.sink.table.allowlist" as TABLE_ALLOWLIST: List, Some(""), Low;
    /// The operation of a record without the operation header. `key_value`: a record without a
    /// value deletes, one without an id creates, any other updates. `header`: the same, unless the
    /// header is required. `fixed`: `snow.sink.operation.fixed`.
    "snow.sink.operation.mode" as OPERATION_MODE:
        Choice(&["key_value", "header", "fixed"]), Some("key_value"), Medium;
    /// With `fixed`, the operation.
    "snow.sink.operation.fixed" as OPERATION_FIXED:
        Choice(&["", "create", "patch", "put", "delete"]), Some(""), Medium;
    /// The header that names the operation: CREATE, POST, PATCH, PUT, UPDATE, UPSERT or DELETE, in
    /// any case. It takes precedence in every mode. Empty: no header is read.
    "snow.sink.operation.header" as OPERATION_HEADER: Text, Some("snow.operation"), Low;
    /// With `header`, whether a record without it is rejected.
    "snow.sink.operation.header.required" as OPERATION_REQUIRED: Boolean, Some("false"), Low;
    /// The method of an update. Neither clears columns that are not sent.
    "snow.sink.update.method" as UPDATE_METHOD: Choice(&["PATCH", "PUT"]), Some("PATCH"), Low;
    /// The field of a key that holds the row's id. A key of 32 hexadecimal digits is one itself.
    "snow.sink.sys.id.key.field" as ID_KEY_FIELD: Text, Some("sys_id"), Low;
    /// The field of a value that holds it. Header `snow.sys_id` may, too.
    "snow.sink.sys.id.value.field" as ID_VALUE_FIELD: Text, Some("sys_id"), Low;
    /// Which counts where they differ.
    "snow.sink.sys.id.precedence" as ID_PRECEDENCE:
        Choice(&["reject", "key", "value"]), Some("reject"), Low;
    /// Whether a null leaves its column alone, empties it, or rejects the record.
    "snow.sink.null.behavior" as NULLS: Choice(&["omit", "clear", "reject"]), Some("omit"), Medium;
    /// What a field leads to that `sys_dictionary` does not know. `report` drops it and says so in
    /// `reporter.error.topic`; `passthrough` does not read the dictionary.
    "snow.sink.unknown.field.behavior" as UNKNOWN_FIELDS:
        Choice(&["fail", "drop", "report", "passthrough"]), Some("fail"), Medium;
    /// What becomes of a field that holds a struct, map or array. An array cannot be flattened.
    "snow.sink.nested.behavior" as NESTED:
        Choice(&["reject", "flatten", "stringify"]), Some("reject"), Low;
    /// What joins flattened names.
    "snow.sink.nested.flatten.delimiter" as DELIMITER: Text, Some("_"), Low;
    /// Items `from:to`.
    "snow.sink.field.rename" as RENAME: List, Some(""), Low;
    /// The only fields that are sent, by their new names. `sys_id` and the instance's own stamps
    /// are sent only where they stand here.
    "snow.sink.field.allowlist" as ALLOWLIST: List, Some(""), Low;
    /// Or the fields that are not.
    "snow.sink.field.denylist" as DENYLIST: List, Some(""), Low;
    /// Requests of a task at once, within `snow.http.max.concurrent.requests`. Up to 10,000 records
    /// or 32 MiB wait behind them.
    "snow.sink.max.in.flight" as IN_FLIGHT: between(1, 256), Some("8"), Medium;
    /// Whose records are written one after the other: those of a partition, or those of a partition
    /// that mean the same row (by id, else correlation value, else key). A create that is neither
    /// derived nor looked up overtakes nothing.
    "snow.sink.ordering" as ORDERING: Choice(&["partition", "key"]), Some("partition"), Medium;
    /// Above 1, up to so many requests of different lanes travel together through the Batch API.
    "snow.sink.batch.size" as BATCH_SIZE: between(1, 100), Some("1"), Low;
    /// What a create of unknown outcome leads to: a rejection, another POST that may double the
    /// row, or a look for the row.
    "snow.sink.create.ambiguous.behavior" as AMBIGUOUS:
        Choice(&["fail_ambiguous", "retry", "correlation_lookup"]), Some("fail_ambiguous"), High;
    /// With `correlation_lookup`, the column whose value is unique to a row.
    "snow.sink.correlation.field" as CORRELATION: Text, Some(""), Medium;
    /// How long a write of unknown outcome may still be at work in the instance; its lane waits so
    /// long. Keep it above the transaction quota, 60 s by default.
    "snow.sink.create.settle.ms" as SETTLE: between(0, DAY), Some("65000"), Medium;
    /// What waits so long after a partition is taken over, for requests of whoever had it before:
    /// creates under `correlation_lookup`, or all writes.
    "snow.sink.settle.at.start" as SETTLE_AT_START:
        Choice(&["creates", "all"]), Some("creates"), Low;
    /// Who makes a new row's `sys_id`. With `derived` it follows from the record's topic,
    /// partition, offset and timestamp, so that no repeat can double the row.
    "snow.sink.create.identity" as IDENTITY:
        Choice(&["instance", "derived"]), Some("instance"), High;
    /// What a 404 of an update or delete leads to. `create` makes the row under that id, and passes
    /// a delete.
    "snow.sink.not.found.behavior" as NOT_FOUND:
        Choice(&["fail", "ignore", "create"]), Some("fail"), Medium;
    /// Whether a rejected record stops the task. `log` and `ignore` need `reporter.error.topic` or
    /// a dead-letter topic.
    "behavior.on.api.errors" as ON_ERRORS: Choice(&["fail", "log", "ignore"]), Some("fail"), High;
    /// A topic that is told of each record that was written.
    "reporter.success.topic" as SUCCESS_TOPIC: Text, Some(""), Low;
    /// A topic that is told of each record that was rejected.
    "reporter.error.topic" as ERROR_TOPIC: Text, Some(""), Medium;
    /// Whether reports hold what was sent, in clear.
    "reporter.include.request.body" as REQUEST_BODY: Boolean, Some("false"), Low;
    /// Without effect: reports go to the server's own log.
    "reporter.bootstrap.servers" as BOOTSTRAP: Text, Some(""), Low;
    /// Without effect, likewise.
    "reporter.producer.<setting>": Password, Some(""), Low;
}
