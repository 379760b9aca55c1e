//! The sink's configuration keys.

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, List, Password, String as Text};

use crate::keys::{DAY, between, config_keys};

config_keys! {
    /// API that receives the records. With `import_set`, the target tables are staging tables,
    /// and their transform maps decide which rows are created or updated.
    "snow.sink.api" as API: Choice(&["table", "import_set"]), Some("table"), Medium;
    /// Ignored. The key is accepted because OSO's ServiceNow connector sets it in task
    /// configurations.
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
    /// Method for choosing the operation of a record that has no operation header. With
    /// `key_value`, a record without a value deletes a row, a record without an ID creates one, and
    /// any other record updates one. `header` works like `key_value`, unless
    /// `snow.sink.operation.header.required` is set. `fixed` uses `snow.sink.operation.fixed`.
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
    /// Handling of a record whose key is not a valid row ID, and that would therefore create a new
    /// row. Use `create` if keys are your own identifiers, such as order numbers.
    "snow.sink.invalid.key.behavior" as INVALID_KEYS:
        Choice(&["reject", "create"]), Some("reject"), Medium;
    /// Field of the record value that holds the row ID. The `snow.sys_id` header can also hold the
    /// ID.
    "snow.sink.sys.id.value.field" as ID_VALUE_FIELD: Text, Some("sys_id"), Low;
    /// Source of the row ID to use if a record's key, value and header specify different IDs.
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
    /// Handling of a write that succeeds, although the response shows that some values were not
    /// stored. `warn` reports the affected columns. `reject` also reports them, and rejects an
    /// update if none of its values were stored. `ignore` does not compare the values.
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
    /// Maximum number of concurrent requests per task. `snow.http.max.concurrent.requests` also
    /// applies. Each task queues up to 10,000 further records or 32 MiB.
    "snow.sink.max.in.flight" as IN_FLIGHT: between(1, 256), Some("8"), Medium;
    /// Records that are written in order. `partition` orders all records of a partition. `key`
    /// orders only the records of a partition that refer to the same row, which is identified by
    /// its ID, else its correlation value, else the record key. A create that uses neither a
    /// derived ID nor a lookup always waits for the earlier records of its partition.
    "snow.sink.ordering" as ORDERING: Choice(&["partition", "key"]), Some("partition"), Medium;
    /// Maximum number of writes that are sent in one Batch API request. Only writes that need not
    /// stay in order are combined. With 1, the Batch API is not used.
    "snow.sink.batch.size" as BATCH_SIZE: between(1, 100), Some("1"), Low;
    /// Handling of a create with an unknown outcome: reject the record, retry the POST (which may
    /// duplicate the row), or look up the row.
    "snow.sink.create.ambiguous.behavior" as AMBIGUOUS:
        Choice(&["fail_ambiguous", "retry", "correlation_lookup"]), Some("fail_ambiguous"), High;
    /// Column whose value uniquely identifies a row. The sink looks rows up by this column if
    /// `snow.sink.create.ambiguous.behavior` is `correlation_lookup`.
    "snow.sink.correlation.field" as CORRELATION: Text, Some(""), Medium;
    /// Maximum time that a write with an unknown outcome may still be running on the instance.
    /// Records that must follow that write wait this long. Keep the value above ServiceNow's time
    /// limit for a request (the transaction quota), which is 60 s by default.
    "snow.sink.create.settle.ms" as SETTLE: between(0, DAY), Some("65000"), Medium;
    /// Writes that are delayed by `snow.sink.create.settle.ms` after a partition is assigned: only
    /// creates that use `correlation_lookup`, or all writes. The delay lets the requests of the
    /// partition's previous task finish.
    "snow.sink.settle.at.start" as SETTLE_AT_START:
        Choice(&["creates", "all"]), Some("creates"), Low;
    /// Method for generating the `sys_id` of a new row. With `derived`, the ID is computed from the
    /// record's topic, partition, offset and timestamp, so a retry cannot duplicate the row.
    "snow.sink.create.identity" as IDENTITY:
        Choice(&["instance", "derived"]), Some("instance"), High;
    /// Handling of a 404 response to an update or delete. With `create`, an update creates the
    /// missing row under the same ID, and a delete counts as successful.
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
    /// Ignored. Success and error reports are always written to topics on this server.
    "reporter.bootstrap.servers" as BOOTSTRAP: Text, Some(""), Low;
    /// Ignored. Success and error reports are always written to topics on this server.
    "reporter.producer.<setting>": Password, Some(""), Low;
    /// Alias of `reporter.success.topic`, for compatibility with OSO's ServiceNow connector.
    "snow.sink.reporter.success.topic": Text, Some(""), Low;
    /// Alias of `reporter.error.topic`, for compatibility with OSO's ServiceNow connector.
    "snow.sink.reporter.error.topic": Text, Some(""), Low;
    /// Alias of `reporter.include.request.body`, for compatibility with OSO's ServiceNow connector.
    "snow.sink.reporter.include.request.body": Boolean, Some("false"), Low;
    /// Ignored. Success and error reports are always written to topics on this server.
    "snow.sink.reporter.bootstrap.servers": Text, Some(""), Low;
    /// Ignored. Success and error reports are always written to topics on this server.
    "snow.sink.reporter.producer.<setting>": Password, Some(""), Low;
}
