//! The configuration keys of the SQL sink.
//!
//! The connector classes that emulate Debezium's and Confluent's JDBC sinks accept the same keys
//! with different defaults, and some additional keys.

use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, Int, List, Password, String};
use highwater_connector::{ConfigDef, ConfigKey, keys};

/// The defaults of Debezium's JDBC sink, where they differ from Highwater's.
const DEBEZIUM_DEFAULTS: [(&str, &str); 8] = [
    ("insert.mode", "insert"),
    ("primary.key.mode", "none"),
    ("delete.enabled", "false"),
    ("truncate.enabled", "false"),
    ("snapshot.delete.enabled", "false"),
    ("schema.evolution", "none"),
    ("quote.identifiers", "false"),
    ("collection.name.format", "${topic}"),
];

/// Debezium's keys that are accepted but have no effect here, because a task has one connection and
/// always retries.
const WITHOUT_EFFECT: [&str; 15] = [
    "cloud.events.schema.name.pattern",
    "collection.table.format",
    "connection.pool.acquire_increment",
    "connection.pool.max_size",
    "connection.pool.min_size",
    "connection.pool.timeout",
    "connection.provider",
    "connection.restart.on.errors",
    "dialect.postgres.postgis.schema",
    "dialect.postgres.unnest.insert.enabled",
    "dialect.sqlserver.identity.insert",
    "flush.max.retries",
    "flush.retry.delay.ms",
    "hibernate.<setting>",
    "use.reduction.buffer",
];

const TABLE_STRATEGIES: &[&str] = &[
    "",
    "io.debezium.sink.naming.DefaultCollectionNamingStrategy",
    "io.debezium.connector.jdbc.naming.DefaultTableNamingStrategy",
];
const COLUMN_STRATEGIES: &[&str] =
    &["", "io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy"];
const KEY_MODES: &[&str] = &["record_key", "record_value", "record_header", "kafka", "none"];
pub(crate) const UTC: &[&str] = &["UTC", "GMT", "Etc/UTC", "Z"];

pub(crate) fn highwater() -> ConfigDef {
    ConfigDef::new(own())
}

/// Returns the SQL sink's configuration keys, with the default values overridden by the `(key,
/// value)` pairs in `defaults`.
fn with_defaults(defaults: &[(&str, &'static str)]) -> Vec<ConfigKey> {
    let mut all = own();
    for key in &mut all {
        let default = defaults.iter().find(|(name, _)| *name == key.name);
        key.default = default.map(|(_, value)| *value).or(key.default);
    }
    all
}

pub(crate) fn confluent() -> ConfigDef {
    // Only the quoting of names differs from Debezium's defaults.
    let mut defaults = DEBEZIUM_DEFAULTS.to_vec();
    defaults.retain(|(name, _)| *name != "quote.identifiers");
    ConfigDef::new([with_defaults(&defaults), crate::confluent::keys()].concat())
}

pub(crate) fn debezium() -> ConfigDef {
    let mut all = with_defaults(&DEBEZIUM_DEFAULTS);
    all.extend(keys! {
        /// Only Debezium's default is accepted. Use collection.name.format.
        "collection.naming.strategy": Choice(TABLE_STRATEGIES), Some(""), Low;
        /// The former name of collection.naming.strategy.
        "table.naming.strategy": Choice(TABLE_STRATEGIES), Some(""), Low;
        /// Only Debezium's default is accepted. Use the ReplaceField transform.
        "column.naming.strategy": Choice(COLUMN_STRATEGIES), Some(""), Low;
        /// Times are always written in UTC.
        "use.time.zone": Choice(UTC), Some("UTC"), Low;
        /// The former name of use.time.zone.
        "database.time_zone": Choice(UTC), Some("UTC"), Low;
    });
    let accepted = |name| ConfigKey::new(name, String, Some(""), Low, "Has no effect.");
    all.extend(WITHOUT_EFFECT.map(accepted));
    all.extend(crate::confluent::leftovers());
    ConfigDef::new(all)
}

fn own() -> Vec<ConfigKey> {
    Vec::from(keys! {
        /// The target database: postgres://HOST:PORT/DATABASE or mysql://HOST:PORT/DATABASE, in any form that
        /// highwater capture accepts. The server reads no password, service or option file for it.
        "connection.url": String, None, High;
        /// Database user. Overrides the user in the URL.
        "connection.username": String, Some(""), High;
        /// Password of the user. Overrides the password in the URL.
        "connection.password": Password, Some(""), High;
        /// mirror: the table has the source's rows. soft_delete: deleted rows remain, with true in the
        /// column __deleted. history: each change is appended as a row.
        "write.mode": Choice(&["mirror", "soft_delete", "history"]), Some("mirror"), High;
        /// The name of a record's table, as TABLE or SCHEMA.TABLE. It may contain ${topic}, ${source.db},
        /// ${source.schema} and ${source.table}. Empty: the source's name.
        "collection.name.format": String, Some(""), Medium;
        /// The former name of collection.name.format. It takes precedence.
        "table.name.format": String, Some(""), Low;
        /// true: names keep their case. false: columns, and tables in PostgreSQL, are in lower case.
        "quote.identifiers": Boolean, Some("true"), Low;
        /// none: the sink never changes a definition. basic: it creates tables and adds columns. widen: it
        /// also widens column types. follow: it also renames and drops tables and columns, changes types and
        /// keys, and writes partitions to their partitioned table.
        "schema.evolution": Choice(&["widen", "basic", "none", "follow"]), Some("widen"), Medium;
        /// none: a table that the sink creates has only columns and a key. tables: it also gets the source's types,
        /// NOT NULL, generated columns and indexes. full: also defaults, sequences and constraints. Needs schema.source.url.
        "schema.copy": Choice(&["none", "tables", "full"]), Some("none"), Medium;
        /// The source database, whose catalog the sink reads for schema.copy, in the form of connection.url with a user.
        "schema.source.url": String, Some(""), Low;
        /// Password of the user in schema.source.url.
        "schema.source.password": Password, Some(""), Low;
        /// upsert: a row is inserted or updated by its key. insert: every new row image is inserted. update:
        /// only existing rows are changed.
        "insert.mode": Choice(&["upsert", "insert", "update"]), Some("upsert"), Medium;
        /// The origin of the key columns: the record's key, its value, its headers, its topic, partition and
        /// offset (kafka), or none. Rows without a key are matched by all their values.
        "primary.key.mode": Choice(KEY_MODES), Some("record_key"), Medium;
        /// The fields that form the key. Empty: all fields of the origin.
        "primary.key.fields": List, Some(""), Medium;
        /// Whether deletes and tombstones are applied.
        "delete.enabled": Boolean, Some("true"), Medium;
        /// Whether a truncate record deletes the table's rows.
        "truncate.enabled": Boolean, Some("true"), Medium;
        /// Whether a complete snapshot deletes the rows that the source no longer has. It never does if
        /// delete.enabled is false or insert.mode is insert.
        "snapshot.delete.enabled": Boolean, Some("true"), Medium;
        /// Fields to write, each as FIELD or TOPIC:FIELD. Empty: all. Key fields are always written.
        "field.include.list": List, Some(""), Low;
        /// Fields to leave out, in the same format. Cannot be combined with field.include.list.
        "field.exclude.list": List, Some(""), Low;
        /// false: the target does not check foreign keys for the sink's writes. In PostgreSQL this also
        /// disables triggers, and requires the right to set session_replication_role.
        "foreign.key.checks": Boolean, Some("true"), Low;
        /// true: a record that violates a foreign key is written again without checks, as if foreign.key.checks
        /// were false, provided that the user has the right.
        "foreign.key.suspend.enabled": Boolean, Some("false"), Low;
        /// true: a row that violates a unique index waits until the end of its source transaction, or until the changes
        /// have caught up with a snapshot. It needs write.mode=mirror, insert.mode=upsert and one partition per task.
        "unique.checks.deferred": Boolean, Some("false"), Low;
        /// true: the target's foreign key actions and triggers may change other tables when a snapshot, a truncate
        /// or a key change removes rows. false: the sink suspends them, or stops if it cannot.
        "cleanup.cascade.enabled": Boolean, Some("false"), Low;
        /// true: the task stops before it writes a table that appears to be the source table of its records.
        "source.check.enabled": Boolean, Some("true"), Low;
        /// true: fractional seconds that a column cannot hold are cut off, except in a key. false: such a value does not fit.
        "time.truncate.enabled": Boolean, Some("false"), Low;
        /// The value that PostgreSQL stores for a date that does not exist, such as 0000-00-00. epoch: 1970-01-01.
        /// null_or_epoch: NULL, or 1970-01-01 in a NOT NULL column. error: such a value does not fit.
        "convert.zero.dates": Choice(&["error", "null", "epoch", "null_or_epoch"]), Some("error"), Low;
        /// The treatment of NUL characters in text and jsonb for PostgreSQL. replace: each becomes U+FFFD.
        "convert.nul.characters": Choice(&["error", "remove", "replace"]), Some("error"), Low;
        /// The value that MySQL stores for NaN and for infinite numbers and dates. clamp: the column's largest or
        /// smallest value, and NULL for NaN.
        "convert.infinities": Choice(&["error", "null", "clamp"]), Some("error"), Low;
        /// round: a number is rounded to the scale of its decimal column, and in MySQL's JSON to a double.
        /// round_or_null: in addition, a number that is too large for its column becomes NULL.
        "convert.long.decimals": Choice(&["error", "round", "round_or_null"]), Some("error"), Low;
        /// true: MySQL's tinyint(1) is created as boolean in PostgreSQL, and every number except 0 is true.
        "convert.tinyint.as.boolean": Boolean, Some("false"), Low;
        /// trim: a char(n) value loses its trailing spaces in a column of another type. keep: they are stored.
        "convert.char.padding": Choice(&["keep", "trim"]), Some("keep"), Low;
        /// The text that the source writes in place of an unchanged or unavailable value.
        "unavailable.value.placeholder": String, Some("__debezium_unavailable_value"), Low;
        /// The most records that are written at once. A batch also ends at 4 MiB of records.
        "batch.size": Int { min: 1, max: 1_000_000 }, Some("5000"), Low;
    })
}
