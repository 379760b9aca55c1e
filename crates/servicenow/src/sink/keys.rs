//! The sink's configuration keys.

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, List, Password, String as Text};

use crate::keys::{DAY, between, config_keys};

config_keys! {
    /// API that receives the records. With `import_set`, the target tables are staging tables,
    /// and their transform maps decide which rows are created or updated.
    "snow.sink.api" as API: Choice(&["table", "import_set"]), Some("table"), Medium;
    /// Ignored: OSO's connector sets it in task configurations.
    "snow.task.id": Text, Some(""), Low;
    /// Method for choosing a record's target table.
    "snow.sink.routing.mode" as ROUTING:
        Choice(&["fixed", "topic_map", "header"]), Some("fixed"), Medium;
    /// Target table in `fixed` routing mode.
    "snow.sink.table" as TABLE: Text, Some(""), High;
    /// Target table for a topic in `topic_map` routing mode.
    "snow.sink.topic.<topic>.table": Text, Some(""), Medium;
    /// Header that names the target table in `header` routing mode.
    "snow.sink.table.header" as TABLE_HEADER: Text, Some("snow.table"), Low;
    /// Tables that the header may name in `header` routing mode.
    "snow.sink.table.allowlist" as TABLE_ALLOWLIST: List, Some(""), Low;
    /// Method for choosing the operation of a record without the operation header. `key_value`: a
    /// record without a value deletes a row, a record without an ID creates one, and any other
    /// record updates one. `header`: the same, unless the header is required. `fixed`: use
    /// `snow.sink.operation.fixed`.
    "snow.sink.operation.mode" as OPERATION_MODE:
        Choice(&["key_value", "header", "fixed"]), Some("key_value"), Medium;
    /// Operation to use in `fixed` operation mode.
    "snow.sink.operation.fixed" as OPERATION_FIXED:
        Choice(&["", "create", "patch", "put", "delete"]), Some(""), Medium;
    /// Header that names the operation: CREATE, POST, PATCH, PUT, UPDATE, UPSERT or DELETE,
    /// case-insensitive. The header takes precedence in every mode. If empty, no header is read.
    "snow.sink.operation.header" as OPERATION_HEADER: Text, Some("snow.operation"), Low;
    /// Whether a record without the operation header is rejected in `header` operation mode.
    "snow.sink.operation.header.required" as OPERATION_REQUIRED: Boolean, Some("false"), Low;
    /// HTTP method for updates. Neither method clears columns that are not sent.
    "snow.sink.update.method" as UPDATE_METHOD: Choice(&["PATCH", "PUT"]), Some("PATCH"), Low;
    /// Field of the record key that holds the row ID. A key of 32 hexadecimal digits is used as the
    /// ID directly.
    "snow.sink.sys.id.key.field" as ID_KEY_FIELD: Text, Some("sys_id"), Low;
    /// Handling of a record that would create a row only because its key is not a valid row ID. Use
    /// `create` if keys are your own identifiers, such as order numbers.
    "snow.sink.invalid.key.behavior" as INVALID_KEYS:
        Choice(&["reject", "create"]), Some("reject"), Medium;
    /// Field of the record value that holds the row ID. The `snow.sys_id` header can also hold the
    /// ID.
    "snow.sink.sys.id.value.field" as ID_VALUE_FIELD: Text, Some("sys_id"), Low;
    /// The row ID to use if a record has conflicting IDs.
    "snow.sink.sys.id.precedence" as ID_PRECEDENCE:
        Choice(&["reject", "key", "value"]), Some("reject"), Low;
    /// Whether a null leaves the column unchanged, clears the column, or causes the record to be
    /// rejected.
    "snow.sink.null.behavior" as NULLS: Choice(&["omit", "clear", "reject"]), Some("omit"), Medium;
    /// Handling of a field that is not in `sys_dictionary`. `report` drops the field and reports it
    /// in `reporter.error.topic`. `passthrough` does not read the dictionary.
    "snow.sink.unknown.field.behavior" as UNKNOWN_FIELDS:
        Choice(&["fail", "drop", "report", "passthrough"]), Some("fail"), Medium;
    /// Whether values are display values, such as a user's name or a choice's label
    /// (`sysparm_input_display_value`). Required to write encrypted columns.
    "snow.sink.input.display.value" as DISPLAY_INPUT: Boolean, Some("false"), Low;
    /// Handling of a successful response in which columns lack the values that were sent. `warn`
    /// reports the columns. `reject` does the same, but rejects an update that set none of its
    /// columns. `ignore` does not compare the values.
    "snow.sink.unapplied.write.behavior" as UNAPPLIED:
        Choice(&["reject", "warn", "ignore"]), Some("reject"), Medium;
    /// Handling of a field that holds a struct, map or array. An array cannot be flattened.
    "snow.sink.nested.behavior" as NESTED:
        Choice(&["reject", "flatten", "stringify"]), Some("reject"), Low;
    /// Delimiter between the parts of a flattened field name.
    "snow.sink.nested.flatten.delimiter" as DELIMITER: Text, Some("_"), Low;
    /// Fields to rename, as items of the form `from:to`.
    "snow.sink.field.rename" as RENAME: List, Some(""), Low;
    /// If set, only these fields are sent. Use the names after renaming. `sys_id` and the system
    /// fields that the instance maintains are sent only if listed here.
    "snow.sink.field.allowlist" as ALLOWLIST: List, Some(""), Low;
    /// Fields that are not sent. Cannot be combined with `snow.sink.field.allowlist`.
    "snow.sink.field.denylist" as DENYLIST: List, Some(""), Low;
    /// Maximum number of concurrent requests per task; at most `snow.http.max.concurrent.requests`.
    /// Up to 10,000 more records or 32 MiB are queued.
    "snow.sink.max.in.flight" as IN_FLIGHT: between(1, 256), Some("8"), Medium;
    /// Scope of write ordering: all records of a partition, or the records of a partition that
    /// refer to the same row (by ID, then correlation value, then key). A create that uses neither
    /// a derived ID nor a lookup never overtakes another record.
    "snow.sink.ordering" as ORDERING: Choice(&["partition", "key"]), Some("partition"), Medium;
    /// If greater than 1, up to this many independently ordered requests are sent together through
    /// the Batch API.
    "snow.sink.batch.size" as BATCH_SIZE: between(1, 100), Some("1"), Low;
    /// Handling of a create with an unknown outcome: reject the record, retry the POST (which may
    /// duplicate the row), or look up the row.
    "snow.sink.create.ambiguous.behavior" as AMBIGUOUS:
        Choice(&["fail_ambiguous", "retry", "correlation_lookup"]), Some("fail_ambiguous"), High;
    /// Column whose value uniquely identifies a row, for `correlation_lookup`.
    "snow.sink.correlation.field" as CORRELATION: Text, Some(""), Medium;
    /// Maximum time that a write with an unknown outcome may still be running on the instance.
    /// Records ordered after that write wait this long. Keep the value above the transaction quota,
    /// which is 60 s by default.
    "snow.sink.create.settle.ms" as SETTLE: between(0, DAY), Some("65000"), Medium;
    /// The writes that wait for `snow.sink.create.settle.ms` after a partition is assigned, so that
    /// the previous owner's requests can finish: creates that use `correlation_lookup`, or all
    /// writes.
    "snow.sink.settle.at.start" as SETTLE_AT_START:
        Choice(&["creates", "all"]), Some("creates"), Low;
    /// Method for generating the `sys_id` of a new row. With `derived`, the ID is computed from the
    /// record's topic, partition, offset and timestamp, so a retry cannot duplicate the row.
    "snow.sink.create.identity" as IDENTITY:
        Choice(&["instance", "derived"]), Some("instance"), High;
    /// Handling of a 404 response to an update or delete. `create` creates the row with that ID for
    /// an update, and ignores the response for a delete.
    "snow.sink.not.found.behavior" as NOT_FOUND:
        Choice(&["fail", "ignore", "create"]), Some("fail"), Medium;
    /// Whether a rejected record stops the task. `log` and `ignore` require `reporter.error.topic`
    /// or a dead-letter topic.
    "behavior.on.api.errors" as ON_ERRORS: Choice(&["fail", "log", "ignore"]), Some("fail"), High;
    /// Topic that receives a report for each written record.
    "reporter.success.topic" as SUCCESS_TOPIC: Text, Some(""), Low;
    /// Topic that receives a report for each rejected record.
    "reporter.error.topic" as ERROR_TOPIC: Text, Some(""), Medium;
    /// Whether reports include the request body, in plain text.
    "reporter.include.request.body" as REQUEST_BODY: Boolean, Some("false"), Low;
    /// Ignored: reports are written to the server's own log.
    "reporter.bootstrap.servers" as BOOTSTRAP: Text, Some(""), Low;
    /// Ignored: reports are written to the server's own log.
    "reporter.producer.<setting>": Password, Some(""), Low;
    /// OSO's name for `reporter.success.topic`.
    "snow.sink.reporter.success.topic": Text, Some(""), Low;
    /// OSO's name for `reporter.error.topic`.
    "snow.sink.reporter.error.topic": Text, Some(""), Low;
    /// OSO's name for `reporter.include.request.body`.
    "snow.sink.reporter.include.request.body": Boolean, Some("false"), Low;
    /// Ignored: reports are written to the server's own log.
    "snow.sink.reporter.bootstrap.servers": Text, Some(""), Low;
    /// Ignored: reports are written to the server's own log.
    "snow.sink.reporter.producer.<setting>": Password, Some(""), Low;
}
