//! The configuration keys of the SQL sink.
//!
//! The connector classes that emulate Debezium's and Confluent's JDBC sinks accept the same keys
//! with different defaults, and some additional keys.

use highwater_cdc::rules::shape;
use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, Int, List, Password, String};
use highwater_connector::{ConfigDef, ConfigKey, keys};
use highwater_pipeline_traits::kind::AUDIT_KEYS;
use highwater_sink_task::selection;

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
    ConfigDef::new(sink_keys())
}

/// Returns the SQL sink's configuration keys, with the default values overridden by the `(key,
/// value)` pairs in `defaults`.
fn with_defaults(defaults: &[(&str, &'static str)]) -> Vec<ConfigKey> {
    let mut all = sink_keys();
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
    ConfigDef::new([with_defaults(&defaults), crate::shared::settings::confluent::keys()].concat())
}

pub(crate) fn debezium() -> ConfigDef {
    let mut all = with_defaults(&DEBEZIUM_DEFAULTS);
    all.extend(keys! {
        /// The class that names target tables. Only Debezium's default class is accepted. To change
        /// table names, use collection.name.format.
        "collection.naming.strategy": Choice(TABLE_STRATEGIES), Some(""), Low;
        /// The former name of collection.naming.strategy.
        "table.naming.strategy": Choice(TABLE_STRATEGIES), Some(""), Low;
        /// The class that names target columns. Only Debezium's default class is accepted. To
        /// rename columns, use the ReplaceField transform.
        "column.naming.strategy": Choice(COLUMN_STRATEGIES), Some(""), Low;
        /// The time zone in which times are written. Only UTC is supported.
        "use.time.zone": Choice(UTC), Some("UTC"), Low;
        /// The former name of use.time.zone.
        "database.time_zone": Choice(UTC), Some("UTC"), Low;
    });

    let accepted = |name| ConfigKey::new(name, String, Some(""), Low, "Has no effect.");
    all.extend(WITHOUT_EFFECT.map(accepted));
    all.extend(crate::shared::settings::confluent::ignored_confluent_keys());
    ConfigDef::new(all)
}

fn sink_keys() -> Vec<ConfigKey> {
    let mut all = table_keys();
    all.extend_from_slice(selection::KEYS);
    all.extend_from_slice(shape::KEYS);
    all.extend(adoption_keys());
    all.extend(value_keys());
    all.extend(audit_keys());
    all
}

/// Returns the keys that choose the target's tables, and how rows are written to them.
fn table_keys() -> Vec<ConfigKey> {
    Vec::from(keys! {
        /// The URL of the target database: postgres://HOST:PORT/DATABASE or
        /// mysql://HOST:PORT/DATABASE. Any URL form that the highwater capture command accepts is
        /// valid. Password, service and option files on the server are not read.
        "connection.url": String, None, High;
        /// Database user. Overrides the user in the URL.
        "connection.username": String, Some(""), High;
        /// Password of the user. Overrides the password in the URL.
        "connection.password": Password, Some(""), High;
        /// The way changes are stored in the target table. mirror: the table has the same rows as
        /// the source. soft_delete: deleted rows remain, with true in the column __deleted.
        /// history: each change is appended as a row.
        "write.mode": Choice(&["mirror", "soft_delete", "history"]), Some("mirror"), High;
        /// The name of a record's target table, as TABLE or SCHEMA.TABLE. It may contain ${topic},
        /// ${source.db}, ${source.schema} and ${source.table}. If empty, the source table's name is
        /// used.
        "collection.name.format": String, Some(""), Medium;
        /// The former name of collection.name.format. If both are set, table.name.format is used.
        "table.name.format": String, Some(""), Low;
        /// Whether table and column names keep their case in the target. If false, column names are
        /// converted to lower case, and so are table names in PostgreSQL.
        "quote.identifiers": Boolean, Some("true"), Low;
        /// Whether table names are converted to lower case in MySQL, too. It applies only with
        /// quote.identifiers=false.
        "table.name.lowercase": Boolean, Some("false"), Low;
        /// The schema changes that the sink may make in the target. none: no changes. basic: it
        /// creates tables and adds columns. widen: it also widens column types. follow: it also
        /// renames and drops tables and columns, changes types and keys, and writes partitions to
        /// their partitioned table.
        "schema.evolution": Choice(&["widen", "basic", "none", "follow"]), Some("widen"), Medium;
        /// The parts of a source table's definition that are copied when the sink creates a target
        /// table. none: only the columns and the key. tables: also the source's types, NOT NULL,
        /// generated columns and indexes. full: also defaults, sequences and constraints. The
        /// values tables and full read the source as schema.source says.
        "schema.copy": Choice(&["none", "tables", "full"]), Some("none"), Medium;
        /// The way schema.copy reads table definitions. url: from the PostgreSQL or MySQL database in
        /// schema.source.url. connector: through the Oracle or SQL Server connector that writes the
        /// sink's topic.
        "schema.source": Choice(&["url", "connector"]), Some("url"), Low;
        /// The URL of the source database, from which schema.copy reads table definitions. It has
        /// the same format as connection.url, and must include a user.
        "schema.source.url": String, Some(""), Low;
        /// Password of the user in schema.source.url.
        "schema.source.password": Password, Some(""), Low;
        /// The target's names of the source's roles, as OLD=NEW,OLD=NEW, for the owners, privileges
        /// and policies that schema.copy=full copies. A MySQL account is USER or USER@HOST.
        "schema.role.map": String, Some(""), Low;
        /// The way new and changed rows are written. upsert: a row is inserted or updated by its
        /// key. insert: every new version of a row is inserted. update: only existing rows are
        /// changed.
        "insert.mode": Choice(&["upsert", "insert", "update"]), Some("upsert"), Medium;
        /// The part of a record that supplies the target table's key: its key (record_key), its
        /// value (record_value), its headers (record_header), or its topic, partition and offset
        /// (kafka). With none, rows have no key and are matched by all their values.
        "primary.key.mode": Choice(KEY_MODES), Some("record_key"), Medium;
        /// The fields that form the target table's key. If empty, the key has all fields of the
        /// record part that primary.key.mode selects.
        "primary.key.fields": List, Some(""), Medium;
        /// Whether deletes and tombstones are applied.
        "delete.enabled": Boolean, Some("true"), Medium;
        /// Whether a truncate record deletes the table's rows.
        "truncate.enabled": Boolean, Some("true"), Medium;
        /// Whether the sink deletes the target rows that a complete snapshot did not contain. No
        /// rows are deleted if delete.enabled is false or insert.mode is insert.
        "snapshot.delete.enabled": Boolean, Some("true"), Medium;
        /// The record fields to write to the target, each as FIELD or TOPIC:FIELD. If empty, all
        /// fields are written. Key fields are always written.
        "field.include.list": List, Some(""), Low;
        /// The record fields that are not written to the target, each as FIELD or TOPIC:FIELD.
        /// Cannot be combined with field.include.list.
        "field.exclude.list": List, Some(""), Low;
        /// Whether the target checks foreign keys for the sink's writes. In PostgreSQL, false also
        /// disables triggers, and requires the privilege to set session_replication_role.
        "foreign.key.checks": Boolean, Some("true"), Low;
        /// Whether a record that violates a foreign key is retried with foreign key checks
        /// disabled. The database user needs the same privilege as for foreign.key.checks=false.
        "foreign.key.suspend.enabled": Boolean, Some("false"), Low;
        /// Whether a row that violates a unique index is retried later instead of failing at once.
        /// The row waits until its source transaction ends, or until streamed changes have caught
        /// up with a snapshot. Requires write.mode=mirror, insert.mode=upsert and one partition per
        /// task.
        "unique.checks.deferred": Boolean, Some("false"), Low;
        /// Whether a row that the target rejects stops only its table, and those that share a
        /// transaction with it. Their changes wait in the trail until the cause is gone.
        "table.isolation.enabled": Boolean, Some("false"), Low;
        /// Whether the target's foreign key actions and triggers may change other tables when a
        /// snapshot, a truncate or a key change removes rows. If false, the sink disables the
        /// actions and triggers for the removal, or stops if it cannot.
        "cleanup.cascade.enabled": Boolean, Some("false"), Low;
        /// Whether the task stops instead of writing to a target table that appears to be the
        /// source table itself.
        "source.check.enabled": Boolean, Some("true"), Low;
    })
}

/// Returns the keys for tables that had their rows before the sink started.
fn adoption_keys() -> Vec<ConfigKey> {
    Vec::from(keys! {
        /// Whether the target's existing tables are copies of the source's tables as of the source
        /// connector's first start, and follow their schema changes. highwater cutover --reverse sets
        /// it. The sink must read its trail from the beginning.
        "schema.adopt.enabled": Boolean, Some("false"), Low;
        /// The codes of the adopted tables and columns that the sink may drop, because the source has
        /// dropped them. The sink's warning prints the codes.
        "schema.drop.consent": List, Some(""), Low;
        /// The codes of the definitions that may be copied, although they have a new constant and use
        /// a table with a mask or a where. Plans and promotions print the codes.
        "schema.review.consent": List, Some(""), Low;
        /// Digests of the constants that such definitions may have. A plan sets it. Empty: the
        /// constants that the target's definitions have already.
        "schema.review.result": List, Some(""), Low;
        /// The codes of the target's own tables whose rows the source may replace. The sink's warning
        /// prints the codes. At the sink's first start, a table's name is accepted too.
        "table.overwrite.consent": List, Some(""), Low;
    })
}

/// Returns the keys that convert values, and the size of a batch.
fn value_keys() -> Vec<ConfigKey> {
    Vec::from(keys! {
        /// Whether fractional seconds are truncated to the precision of the target column. If
        /// false, a value with too many digits is rejected. Key columns are never truncated.
        "time.truncate.enabled": Boolean, Some("false"), Low;
        /// The value that PostgreSQL stores for a date that does not exist, such as 0000-00-00.
        /// epoch: 1970-01-01. null_or_epoch: NULL, or 1970-01-01 in a NOT NULL column. error: the
        /// value is rejected.
        "convert.zero.dates": Choice(&["error", "null", "epoch", "null_or_epoch"]), Some("error"), Low;
        /// The handling of NUL characters, which PostgreSQL cannot store in text or jsonb. error:
        /// the value is rejected. remove: they are removed. replace: each becomes U+FFFD.
        "convert.nul.characters": Choice(&["error", "remove", "replace"]), Some("error"), Low;
        /// The value that MySQL stores for NaN and for infinite numbers and dates. clamp: the column's largest or
        /// smallest value, and NULL for NaN.
        "convert.infinities": Choice(&["error", "null", "clamp"]), Some("error"), Low;
        /// The handling of a number with more digits than its target column stores. round: the
        /// number is rounded to the scale of a decimal column, or to a double inside MySQL's JSON.
        /// round_or_null: in addition, a number that is too large for its column becomes NULL.
        "convert.long.decimals": Choice(&["error", "round", "round_or_null"]), Some("error"), Low;
        /// Whether a MySQL tinyint(1) column is created as boolean in a PostgreSQL target. Every
        /// number except 0 is then stored as true.
        "convert.tinyint.as.boolean": Boolean, Some("false"), Low;
        /// The handling of trailing spaces when a source char(n) value is written to a target
        /// column that is not char(n). keep: the spaces are stored. trim: the spaces are removed.
        "convert.char.padding": Choice(&["keep", "trim"]), Some("keep"), Low;
        /// The text that the source writes in place of an unchanged or unavailable value.
        "unavailable.value.placeholder": String, Some("__debezium_unavailable_value"), Low;
        /// The maximum number of records in one batch of writes. A batch also ends when its records
        /// reach 4 MiB.
        "batch.size": Int { min: 1, max: 1_000_000 }, Some("5000"), Low;
    })
}

/// Returns the keys of the audit. The server reads them; the sink's task does not.
fn audit_keys() -> Vec<ConfigKey> {
    let own = keys! {
        /// Whether the audit has the rows that it finds missing or different read again for this
        /// sink. It removes no rows, and does nothing after a cut-over.
        "audit.repair.enabled": Boolean, Some("false"), Medium;
    };
    [AUDIT_KEYS, &own].concat()
}
