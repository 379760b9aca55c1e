//! The source's own keys.

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, List, String as Text};

use crate::keys::{DAY, between, config_keys};

config_keys! {
    /// Up to 100 aliases of a-z, 0-9 and `_`: one for each table or view to read.
    "snow.tables" as TABLES: List, None, High;
    /// The table or view.
    "snow.table.<alias>.name": Text, None, High;
    /// Its topic, which no other alias has.
    "snow.table.<alias>.topic": Text, None, High;
    /// The first second that is read where no offset is stored, in UTC.
    "snow.table.<alias>.start.timestamp": Text, Some("1970-01-01 00:00:00"), Medium;
    /// An encoded query that rows must match, without `ORDERBY`. Another one has another offset,
    /// and so begins anew.
    "snow.table.<alias>.query": Text, Some(""), Medium;
    /// The columns to read, timestamp and id among them; empty for all. `sys_mod_count` is added. A
    /// row that lacks one stops the task.
    "snow.table.<alias>.fields": List, Some(""), Medium;
    /// The column that a change moves. A row in which it is empty is never read.
    "snow.table.<alias>.timestamp.field": Text, Some("sys_updated_on"), Low;
    /// The column that is the key. Any but `sys_id` may be shared by rows, as in a view.
    "snow.table.<alias>.sys.id.field": Text, Some("sys_id"), Low;
    /// Whether cells hold stored values, display values or both. With `true`, timestamp, id and
    /// `sys_mod_count` stay as stored.
    "snow.table.<alias>.display.value": Choice(&["false", "true", "all"]), Some("false"), Low;
    /// Whether references come without their `link`.
    "snow.table.<alias>.exclude.reference.link": Boolean, Some("true"), Low;
    /// Whether rows are those of the user's domains alone.
    "snow.table.<alias>.query.domain": Boolean, Some("true"), Low;
    /// The query category, as for a read replica. The overlap must then cover that replica's lag.
    "snow.table.<alias>.query.category": Text, Some(""), Low;
    /// In place of `snow.source.batch.size`, unless 0.
    "snow.table.<alias>.batch.size": between(0, 50_000), Some("0"), Low;
    /// In place of `snow.source.poll.interval.ms`, unless 0.
    "snow.table.<alias>.poll.interval.ms": between(0, DAY), Some("0"), Low;
    /// The pause of a table that has caught up. No second is asked for before it has ended.
    "snow.source.poll.interval.ms" as POLL_INTERVAL: between(1, DAY), Some("5000"), Medium;
    /// Rows of a page. A table holds two pages and the answer that is being read.
    "snow.source.batch.size" as BATCH_SIZE: between(1, 50_000), Some("5000"), Medium;
    /// Seconds that are read again, at each poll and after a restart. A row that becomes visible
    /// later than this and the safety lag after its timestamp can be missed.
    "snow.source.overlap.seconds" as OVERLAP: between(0, 86_400), Some("2"), High;
    /// How long a second must be over, by the instance's clock, before it is read.
    "snow.source.safety.lag.seconds" as SAFETY_LAG: between(0, 86_400), Some("1"), Medium;
    /// Rows that a table is expected to remember, by a hash of 16 bytes each. Inside the overlap
    /// none is forgotten: the bound yields, and a metric says by how much. Outside of it none is
    /// kept.
    "snow.source.dedup.window.records" as DEDUP_WINDOW: between(1, i64::MAX), Some("50000"), Low;
    /// What a row without a usable timestamp or id leads to. A full page of them always fails.
    "snow.source.bad.row.behavior" as BAD_ROW: Choice(&["fail", "skip"]), Some("fail"), Low;
    /// Whether time zone, query and columns are tried at the start. Time zone and query are tried
    /// on the first rows in any case.
    "snow.source.startup.probe" as STARTUP_PROBE: Boolean, Some("true"), Low;
    /// Whether a row is a map, a struct of optional strings, or a struct of
    /// `snow.source.typed.fields`.
    "snow.source.schema.mode" as SCHEMA_MODE:
        Choice(&["schemaless", "strings", "typed"]), Some("schemaless"), Medium;
    /// Items `column:type`, of string, int8, int16, int32, int64, float32, float64, boolean, bytes,
    /// timestamp, date, time, decimal (two places) and decimal(places).
    "snow.source.typed.fields" as TYPED_FIELDS: List, Some(""), Low;
    /// With `typed`: `backward` adds a column that is not declared as a string; `permissive` also
    /// gives null for a value that is not of its type.
    "snow.source.schema.evolution" as EVOLUTION:
        Choice(&["fail", "backward", "permissive"]), Some("fail"), Low;
    /// Whether a row stands as `after` in an envelope, as a data stream needs it.
    "snow.source.emit.envelope" as ENVELOPE: Boolean, Some("false"), Medium;
    /// Written by the connector: the aliases of a task.
    "snow.task.tables" as TASK_TABLES: List, Some(""), Low;
}
