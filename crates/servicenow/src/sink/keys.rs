//! The sink's own keys.

use highwater_connector::ConfigKey;
use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, List, Password, String as Text};

use crate::keys::{DAY, between};

pub(super) const ROUTING: &str = "snow.sink.routing.mode";
pub(super) const TABLE: &str = "snow.sink.table";
pub(super) const TABLE_HEADER: &str = "snow.sink.table.header";
pub(super) const TABLE_ALLOWLIST: &str = "snow.sink.table.allowlist";
pub(super) const OPERATION_MODE: &str = "snow.sink.operation.mode";
pub(super) const OPERATION_FIXED: &str = "snow.sink.operation.fixed";
pub(super) const OPERATION_HEADER: &str = "snow.sink.operation.header";
pub(super) const OPERATION_REQUIRED: &str = "snow.sink.operation.header.required";
pub(super) const UPDATE_METHOD: &str = "snow.sink.update.method";
pub(super) const ID_KEY_FIELD: &str = "snow.sink.sys.id.key.field";
pub(super) const ID_VALUE_FIELD: &str = "snow.sink.sys.id.value.field";
pub(super) const ID_PRECEDENCE: &str = "snow.sink.sys.id.precedence";
pub(super) const NULLS: &str = "snow.sink.null.behavior";
pub(super) const UNKNOWN_FIELDS: &str = "snow.sink.unknown.field.behavior";
pub(super) const NESTED: &str = "snow.sink.nested.behavior";
pub(super) const DELIMITER: &str = "snow.sink.nested.flatten.delimiter";
pub(super) const RENAME: &str = "snow.sink.field.rename";
pub(super) const ALLOWLIST: &str = "snow.sink.field.allowlist";
pub(super) const DENYLIST: &str = "snow.sink.field.denylist";
pub(super) const IN_FLIGHT: &str = "snow.sink.max.in.flight";
pub(super) const ORDERING: &str = "snow.sink.ordering";
pub(super) const BATCH_SIZE: &str = "snow.sink.batch.size";
pub(super) const AMBIGUOUS: &str = "snow.sink.create.ambiguous.behavior";
pub(super) const CORRELATION: &str = "snow.sink.correlation.field";
pub(super) const SETTLE: &str = "snow.sink.create.settle.ms";
pub(super) const SETTLE_AT_START: &str = "snow.sink.settle.at.start";
pub(super) const IDENTITY: &str = "snow.sink.create.identity";
pub(super) const NOT_FOUND: &str = "snow.sink.not.found.behavior";
pub(super) const ON_ERRORS: &str = "behavior.on.api.errors";
pub(super) const SUCCESS_TOPIC: &str = "reporter.success.topic";
pub(super) const ERROR_TOPIC: &str = "reporter.error.topic";
pub(super) const REQUEST_BODY: &str = "reporter.include.request.body";
pub(super) const BOOTSTRAP: &str = "reporter.bootstrap.servers";

pub(super) const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        ROUTING,
        Choice(&["fixed", "topic_map", "header"]),
        Some("fixed"),
        Medium,
        "What chooses a record's table.",
    ),
    ConfigKey::new(TABLE, Text, Some(""), High, "With `fixed`, the table."),
    ConfigKey::new(
        "snow.sink.topic.<topic>.table",
        Text,
        Some(""),
        Medium,
        "With `topic_map`, the table of a topic.",
    ),
    ConfigKey::new(
        TABLE_HEADER,
        Text,
        Some("snow.table"),
        Low,
        "With `header`, the header that names it.",
    ),
    ConfigKey::new(
        TABLE_ALLOWLIST,
        List,
        Some(""),
        Low,
        "With `header`, the tables that it may name.",
    ),
    ConfigKey::new(
        OPERATION_MODE,
        Choice(&["key_value", "header", "fixed"]),
        Some("key_value"),
        Medium,
        "The operation of a record without the operation header. `key_value`: a record without a \
         value deletes, one without an id creates, any other updates. `header`: the same, unless the \
         header is required. `fixed`: `snow.sink.operation.fixed`.",
    ),
    ConfigKey::new(
        OPERATION_FIXED,
        Choice(&["", "create", "patch", "put", "delete"]),
        Some(""),
        Medium,
        "With `fixed`, the operation.",
    ),
    ConfigKey::new(
        OPERATION_HEADER,
        Text,
        Some("snow.operation"),
        Low,
        "The header that names the operation: CREATE, POST, PATCH, PUT, UPDATE, UPSERT or DELETE, \
         in any case. It takes precedence in every mode. Empty: no header is read.",
    ),
    ConfigKey::new(
        OPERATION_REQUIRED,
        Boolean,
        Some("false"),
        Low,
        "With `header`, whether a record without it is rejected.",
    ),
    ConfigKey::new(
        UPDATE_METHOD,
        Choice(&["PATCH", "PUT"]),
        Some("PATCH"),
        Low,
        "The method of an update. Neither clears columns that are not sent.",
    ),
    ConfigKey::new(
        ID_KEY_FIELD,
        Text,
        Some("sys_id"),
        Low,
        "The field of a key that holds the row's id. A key of 32 hexadecimal digits is one \
         itself.",
    ),
    ConfigKey::new(
        ID_VALUE_FIELD,
        Text,
        Some("sys_id"),
        Low,
        "The field of a value that holds it. Header `snow.sys_id` may, too.",
    ),
    ConfigKey::new(
        ID_PRECEDENCE,
        Choice(&["reject", "key", "value"]),
        Some("reject"),
        Low,
        "Which counts where they differ.",
    ),
    ConfigKey::new(
        NULLS,
        Choice(&["omit", "clear", "reject"]),
        Some("omit"),
        Medium,
        "Whether a null leaves its column alone, empties it, or rejects the record.",
    ),
    ConfigKey::new(
        UNKNOWN_FIELDS,
        Choice(&["fail", "drop", "report", "passthrough"]),
        Some("fail"),
        Medium,
        "What a field leads to that `sys_dictionary` does not know. `report` drops it and says so \
         in `reporter.error.topic`; `passthrough` does not read the dictionary.",
    ),
    ConfigKey::new(
        NESTED,
        Choice(&["reject", "flatten", "stringify"]),
        Some("reject"),
        Low,
        "What becomes of a field that holds a struct, map or array. An array cannot be flattened.",
    ),
    ConfigKey::new(DELIMITER, Text, Some("_"), Low, "What joins flattened names."),
    ConfigKey::new(RENAME, List, Some(""), Low, "Items `from:to`."),
    ConfigKey::new(
        ALLOWLIST,
        List,
        Some(""),
        Low,
        "The only fields that are sent, by their new names. `sys_id` and the instance's own \
         stamps are sent only where they stand here.",
    ),
    ConfigKey::new(DENYLIST, List, Some(""), Low, "Or the fields that are not."),
    ConfigKey::new(
        IN_FLIGHT,
        between(1, 256),
        Some("8"),
        Medium,
        "Requests of a task at once, within `snow.http.max.concurrent.requests`. Up to 10,000 \
         records or 32 MiB wait behind them.",
    ),
    ConfigKey::new(
        ORDERING,
        Choice(&["partition", "key"]),
        Some("partition"),
        Medium,
        "Whose records are written one after the other: those of a partition, or those of a \
         partition that mean the same row (by id, else correlation value, else key). A create \
         that is neither derived nor looked up overtakes nothing.",
    ),
    ConfigKey::new(
        BATCH_SIZE,
        between(1, 100),
        Some("1"),
        Low,
        "Above 1, up to so many requests of different lanes travel together through the Batch \
         API.",
    ),
    ConfigKey::new(
        AMBIGUOUS,
        Choice(&["fail_ambiguous", "retry", "correlation_lookup"]),
        Some("fail_ambiguous"),
        High,
        "What a create of unknown outcome leads to: a rejection, another POST that may double the \
         row, or a look for the row.",
    ),
    ConfigKey::new(
        CORRELATION,
        Text,
        Some(""),
        Medium,
        "With `correlation_lookup`, the column whose value is unique to a row.",
    ),
    ConfigKey::new(
        SETTLE,
        between(0, DAY),
        Some("65000"),
        Medium,
        "How long a write of unknown outcome may still be at work in the instance; its lane waits \
         so long. Keep it above the transaction quota, 60 s by default.",
    ),
    ConfigKey::new(
        SETTLE_AT_START,
        Choice(&["creates", "all"]),
        Some("creates"),
        Low,
        "What waits so long after a partition is taken over, for requests of whoever had it \
         before: creates under `correlation_lookup`, or all writes.",
    ),
    ConfigKey::new(
        IDENTITY,
        Choice(&["instance", "derived"]),
        Some("instance"),
        High,
        "Who makes a new row's `sys_id`. With `derived` it follows from the record's topic, \
         partition, offset and timestamp, so that no repeat can double the row.",
    ),
    ConfigKey::new(
        NOT_FOUND,
        Choice(&["fail", "ignore", "create"]),
        Some("fail"),
        Medium,
        "What a 404 of an update or delete leads to. `create` makes the row under that id, and \
         passes a delete.",
    ),
    ConfigKey::new(
        ON_ERRORS,
        Choice(&["fail", "log", "ignore"]),
        Some("fail"),
        High,
        "Whether a rejected record stops the task. `log` and `ignore` need `reporter.error.topic` \
         or a dead-letter topic.",
    ),
    ConfigKey::new(
        SUCCESS_TOPIC,
        Text,
        Some(""),
        Low,
        "A topic that is told of each record that was written.",
    ),
    ConfigKey::new(
        ERROR_TOPIC,
        Text,
        Some(""),
        Medium,
        "A topic that is told of each record that was rejected.",
    ),
    ConfigKey::new(
        REQUEST_BODY,
        Boolean,
        Some("false"),
        Low,
        "Whether reports hold what was sent, in clear.",
    ),
    ConfigKey::new(
        BOOTSTRAP,
        Text,
        Some(""),
        Low,
        "Without effect: reports go to the server's own log.",
    ),
    ConfigKey::new(
        "reporter.producer.<setting>",
        Password,
        Some(""),
        Low,
        "Without effect, likewise.",
    ),
];
