//! The source's configuration keys.

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, List, String as Text};

use crate::keys::{DAY, between, config_keys};

config_keys! {
    /// Aliases of the tables or views to read, at most 100. An alias may contain a-z, 0-9 and `_`,
    /// and names the table's `snow.table.<alias>.*` settings.
    "snow.tables" as TABLES: List, None, High;
    /// Name of the table or view.
    "snow.table.<alias>.name": Text, None, High;
    /// Topic for the table's records. If a data stream is to read the topic, no other table may use
    /// that topic.
    "snow.table.<alias>.topic": Text, None, High;
    /// Time to start reading from when no offset is stored, in UTC.
    "snow.table.<alias>.start.timestamp": Text, Some("1970-01-01 00:00:00"), Medium;
    /// Encoded query that rows must match, without `ORDERBY`. Each query has its own offset, so
    /// changing the query restarts reading from the beginning.
    "snow.table.<alias>.query": Text, Some(""), Medium;
    /// Columns to read, including the timestamp and ID columns. If empty, all columns are read.
    /// `sys_mod_count` is added automatically. A listed column that no row has stops the task.
    "snow.table.<alias>.fields": List, Some(""), Medium;
    /// Timestamp column that is updated when a row changes. Rows in which this column is empty are
    /// never read.
    "snow.table.<alias>.timestamp.field": Text, Some("sys_updated_on"), Low;
    /// Column used as the record key. The values of a column other than `sys_id` may repeat, as
    /// they do in a database view.
    "snow.table.<alias>.sys.id.field": Text, Some("sys_id"), Low;
    /// Values that fields contain: stored values (`false`), display values (`true`) or both
    /// (`all`). With `true`, the timestamp, the ID and `sys_mod_count` keep their stored values.
    "snow.table.<alias>.display.value": Choice(&["false", "true", "all"]), Some("false"), Low;
    /// Whether to omit the `link` of reference fields.
    "snow.table.<alias>.exclude.reference.link": Boolean, Some("true"), Low;
    /// Whether to read only rows in the user's domains.
    "snow.table.<alias>.query.domain": Boolean, Some("true"), Low;
    /// ServiceNow query category, which can route queries to a read replica.
    /// `snow.source.overlap.seconds` must then cover the replica's lag.
    "snow.table.<alias>.query.category": Text, Some(""), Low;
    /// Whether to emit the deletes that `sys_audit_delete` records for the table, as tombstones or
    /// as envelopes with `op=d`.
    "snow.table.<alias>.deletes": Boolean, Some("false"), Medium;
    /// Tables that extend this table and whose deletes are emitted too. ServiceNow records a delete
    /// under the child table's name. For example, to receive deleted incidents from `task`, list
    /// `incident`.
    "snow.table.<alias>.deletes.child.tables": List, Some(""), Low;
    /// With `deletes`, whether a row that leaves the table by a change of class is emitted as a
    /// delete. This polls the base table, such as `task`, and looks up its rows in `sys_audit`.
    "snow.table.<alias>.deletes.class.changes": Boolean, Some("true"), Low;
    /// Number of rows per page for this table. If 0, `snow.source.batch.size` applies.
    "snow.table.<alias>.batch.size": between(0, 50_000), Some("0"), Low;
    /// Interval between polls of this table. If 0, `snow.source.poll.interval.ms` applies.
    "snow.table.<alias>.poll.interval.ms": between(0, DAY), Some("0"), Low;
    /// Interval between polls of a table that has caught up. Rows of a given second are requested
    /// only after that second has ended.
    "snow.source.poll.interval.ms" as POLL_INTERVAL: between(1, DAY), Some("5000"), Medium;
    /// Number of rows per page. Each table holds two pages in memory, plus the response that is
    /// being read.
    "snow.source.batch.size" as BATCH_SIZE: between(1, 50_000), Some("5000"), Medium;
    /// Number of seconds before the last read position that are read again at each poll and after a
    /// restart. A row can be missed if it becomes visible later than this overlap plus
    /// `snow.source.safety.lag.seconds` after its timestamp.
    "snow.source.overlap.seconds" as OVERLAP: between(0, 86_400), Some("2"), High;
    /// Delay before rows are read. Rows with a given timestamp are read only this long after that
    /// second has ended on the instance's clock.
    "snow.source.safety.lag.seconds" as SAFETY_LAG: between(0, 86_400), Some("1"), Medium;
    /// Expected number of rows per table that are remembered to suppress duplicates, with a hash of
    /// 16 bytes each. This is a soft limit: all rows within `snow.source.overlap.seconds` are
    /// remembered, and a metric reports the excess. Older rows are not remembered.
    "snow.source.dedup.window.records" as DEDUP_WINDOW: between(1, i64::MAX), Some("50000"), Low;
    /// Handling of a row without a usable timestamp or ID, or one that exceeds
    /// `snow.http.max.response.bytes`. A full page of rows without a timestamp or ID always fails
    /// the task.
    "snow.source.bad.row.behavior" as BAD_ROW: Choice(&["fail", "skip"]), Some("fail"), Low;
    /// Whether to check the time zone, query and columns at startup. Even if false, the time zone
    /// and query are checked when the first rows are read.
    "snow.source.startup.probe" as STARTUP_PROBE: Boolean, Some("true"), Low;
    /// Whether a row is delivered as a map, a struct of optional strings, or a struct defined by
    /// `snow.source.typed.fields`.
    "snow.source.schema.mode" as SCHEMA_MODE:
        Choice(&["schemaless", "strings", "typed"]), Some("schemaless"), Medium;
    /// Column types for `typed` schema mode, as items of the form `column:type`. The types are
    /// string, int8, int16, int32, int64, float32, float64, boolean, bytes, timestamp, date, time,
    /// decimal (two places) and decimal(places).
    "snow.source.typed.fields" as TYPED_FIELDS: List, Some(""), Low;
    /// Handling of rows that do not match the schema in `typed` mode. `backward` adds an undeclared
    /// column as a string. `permissive` also replaces a value of the wrong type with null.
    "snow.source.schema.evolution" as EVOLUTION:
        Choice(&["fail", "backward", "permissive"]), Some("fail"), Low;
    /// Whether each record is a change event envelope with the row in its `after` field. Data
    /// streams require the envelope.
    "snow.source.emit.envelope" as ENVELOPE: Boolean, Some("false"), Medium;
    /// Aliases of the tables that a task reads. The connector sets this key in task configurations.
    "snow.task.tables" as TASK_TABLES: List, Some(""), Low;
    /// Ignored. The key is accepted because OSO's ServiceNow connector sets it in task
    /// configurations.
    "snow.task.id": Text, Some(""), Low;
}
