//! The sink's configuration keys, and the names of its tables.

mod choices;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::rules::shape;
use highwater_connector::Importance::{Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, Int, List, String as Text};
use highwater_connector::{Config, ConfigDef, ConfigKey, Problem, keys, name_parts};
use highwater_sink_task::selection::{self, Selection};
use twox_hash::XxHash3_128;

pub(crate) use self::choices::{
    Choices, DEFAULT_DECIMAL, KeySubject, PROPERTIES, TableChoice, column_key, table_key,
};
use crate::catalog::{self, Allowed, TableName, Target, plain_name};
use crate::maintenance::Retention;
use crate::table::TableOptions;

pub(crate) const NAMESPACE: &str = "iceberg.namespace";
pub(crate) const STRING_COLUMNS: &str = "iceberg.string.columns";
pub(crate) const UNFIT_VALUES: &str = "iceberg.unfit.values";
pub(crate) const TRUNCATE_TIMES: &str = "time.truncate.enabled";
pub(crate) const REPLACED_CLUSTER: &str = "iceberg.replaced.cluster";
pub(crate) const STATE_NAMESPACE: &str = "iceberg.state.namespace";
pub(crate) const NAME_MAPPING: &str = "iceberg.name.mapping";
pub(crate) const ERASURE_AGE: &str = "iceberg.erasure.max.age.ms";
pub(crate) const FAILURE_SCOPE: &str = "iceberg.failure.scope";
pub(crate) const WRITE_MODE: &str = "write.mode";
const DELETE_MODE: &str = "iceberg.delete.mode";
const INTERVAL: &str = "iceberg.commit.interval.ms";
const MEMORY: &str = "iceberg.memory.bytes";
const FILE_BYTES: &str = "iceberg.target.file.bytes";
const SNAPSHOT_AGE: &str = "iceberg.snapshot.max.age.ms";
const SNAPSHOT_COUNT: &str = "iceberg.snapshot.max.count";
const PLACEHOLDER: &str = "unavailable.value.placeholder";

/// The text in [`NAMESPACE`] that stands for the source table's schema.
pub(crate) const SOURCE_SCHEMA: &str = "${source.schema}";

const KEYS: &[ConfigKey] = &keys! {
    /// Namespace of the tables, in which `${source.schema}` stands for the source table's schema,
    /// or its database in MySQL. Empty: that schema.
    NAMESPACE: Text, Some(""), Medium;
    /// Namespace of the table that holds the connector's checkpoint.
    STATE_NAMESPACE: Text, Some("highwater"), Low;
    /// `lower` reduces the names of namespaces and tables to `a-z`, `0-9` and `_`, and writes those
    /// of columns in lower case. `exact` keeps the source's names.
    NAME_MAPPING: Choice(&["exact", "lower"]), Some("exact"), Low;
    /// The scope of an error in one table. With `table`, which new pipelines set, the others continue.
    FAILURE_SCOPE: Choice(&["task", "table"]), Some("task"), Low;
    /// The id that a refusal prints: that of another cluster or a deleted pipeline, whose connector of
    /// the same name wrote the tables. The sink takes them over, and the other connector stops.
    REPLACED_CLUSTER: Text, Some(""), Low;
    /// `mirror` keeps each table equal to its source. `history` appends one row for each change.
    WRITE_MODE: Choice(&["mirror", "history"]), Some("mirror"), Medium;
    /// `position` writes position delete files. `rewrite` replaces each data file that loses a row,
    /// for readers that do not support delete files.
    DELETE_MODE: Choice(&["position", "rewrite"]), Some("position"), Medium;
    /// Time between commits while changes arrive. -1: 10 seconds for a folder, and 60 otherwise.
    INTERVAL: Int { min: -1, max: 3_600_000 }, Some("-1"), Medium;
    /// Columns that are stored as the source's text, each as `SCHEMA.TABLE.COLUMN`.
    STRING_COLUMNS: List, Some(""), Low;
    /// Treatment of a value that its Iceberg type cannot hold, such as an infinite date: `error`
    /// makes it a bad record, and `null` stores NULL. Keys are never changed.
    UNFIT_VALUES: Choice(&["error", "null"]), Some("error"), Low;
    /// Whether timestamps are truncated to microseconds. Otherwise a more precise value is a bad
    /// record.
    TRUNCATE_TIMES: Boolean, Some("false"), Low;
    /// Memory for the buffered rows of all tables, in bytes. Further rows are written to files
    /// before their commit.
    MEMORY: Int { min: 1 << 16, max: 1 << 34 }, Some("67108864"), Low;
    /// Size up to which data files are merged, in bytes.
    FILE_BYTES: Int { min: 1 << 16, max: 1 << 30 }, Some("134217728"), Low;
    /// Age after which an Iceberg snapshot expires. A query fails if its snapshot expires.
    /// -1: the table's own retention, or else one hour.
    SNAPSHOT_AGE: Int { min: -1, max: 1 << 42 }, Some("-1"), Low;
    /// Maximum number of Iceberg snapshots that a table keeps, apart from tags and branches.
    /// -1: the table's own retention, or else 100.
    SNAPSHOT_COUNT: Int { min: -1, max: 10_000 }, Some("-1"), Low;
    /// Longest time that a deleted row or a dropped column stays in a table's current files. New
    /// pipelines set seven days. -1: no limit.
    ERASURE_AGE: Int { min: -1, max: 1 << 42 }, Some("-1"), Low;
    /// The text that the source writes in place of an unchanged or unavailable value.
    PLACEHOLDER: Text, Some("__debezium_unavailable_value"), Low;
};

pub(crate) fn definition() -> ConfigDef {
    ConfigDef::new([&catalog::keys(), KEYS, choices::KEYS, selection::KEYS, shape::KEYS].concat())
}

/// The lossy conversions that the operator has allowed. The default allows none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ConversionRules {
    pub(crate) truncates_times: bool,
    pub(crate) nulls_unfit: bool,
}

/// A blocking function that returns the id of the server's cluster, or the reason why it cannot.
pub(crate) type ClusterLookup = Arc<dyn Fn() -> Result<String, String> + Send + Sync>;

/// The sink's validated configuration.
pub(crate) struct Settings {
    pub(crate) connector: String,
    pub(crate) cluster: Option<ClusterLookup>,
    pub(crate) replaced_cluster: Option<String>,
    pub(crate) target: Target,
    pub(crate) is_history: bool,
    pub(crate) interval: Duration,
    pub(crate) string_columns: Vec<String>,
    pub(crate) selection: Selection,
    pub(crate) rules: ConversionRules,
    pub(crate) memory_bytes: usize,
    pub(crate) placeholder: String,
    pub(crate) table_options: TableOptions,
    pub(crate) choices: Choices,
    pub(crate) lowers_names: bool,
    /// Whether the other tables continue after an error of one.
    pub(crate) isolates_tables: bool,
    namespace: String,
    state_namespace: String,
}

impl Settings {
    pub(crate) fn read(config: &Config, allowed: &Allowed, cache: &Path) -> Result<Self, Problem> {
        let target = Target::read(config, allowed)?;
        let namespace = config.given(NAMESPACE).unwrap_or(SOURCE_SCHEMA);
        if namespace.replace(SOURCE_SCHEMA, "").contains("${") {
            return Err(Problem::new(
                NAMESPACE,
                format!("has a placeholder other than {SOURCE_SCHEMA}"),
            ));
        }

        let state_namespace = config
            .given(STATE_NAMESPACE)
            .ok_or_else(|| Problem::new(STATE_NAMESPACE, "must not be empty"))?;
        let string_columns = config.list(STRING_COLUMNS);
        if let Some(entry) = string_columns.iter().find(|entry| name_parts(entry).len() < 3) {
            return Err(Problem::new(
                STRING_COLUMNS,
                format!("has {entry}, which is not SCHEMA.TABLE.COLUMN"),
            ));
        }

        if config.int(SNAPSHOT_COUNT) == 0 {
            return Err(Problem::new(SNAPSHOT_COUNT, "must be -1, or at least 1"));
        }

        let age = |key| (config.int(key) >= 0).then(|| config.millis(key));
        let is_history = config.text(WRITE_MODE) == "history";
        let isolates_tables = config.text(FAILURE_SCOPE) == "table";
        let memory_bytes = config.int(MEMORY) as usize;
        let interval = match config.int(INTERVAL) {
            0.. => config.millis(INTERVAL),
            _ => Duration::from_secs(if target.is_local() { 10 } else { 60 }),
        };
        Ok(Self {
            connector: config.connector().to_owned(),
            cluster: None,
            replaced_cluster: config.given(REPLACED_CLUSTER).map(str::to_owned),
            is_history,
            choices: Choices::read(config)?,
            lowers_names: config.text(NAME_MAPPING) == "lower",
            isolates_tables,
            interval,
            string_columns: string_columns.into_iter().map(str::to_owned).collect(),
            selection: Selection::read(config)?,
            rules: ConversionRules {
                truncates_times: config.flag(TRUNCATE_TIMES),
                nulls_unfit: config.text(UNFIT_VALUES) == "null",
            },
            memory_bytes,
            placeholder: config.text(PLACEHOLDER).to_owned(),
            table_options: TableOptions {
                rewrite_files: config.text(DELETE_MODE) == "rewrite",
                // No repair restores the entries of a history.
                accepts_rollback: isolates_tables && !is_history,
                target_file_bytes: config.int(FILE_BYTES) as u64,
                buffer_bytes: memory_bytes / 2,
                retention: Retention {
                    max_age: age(SNAPSHOT_AGE),
                    max_count: config.int(SNAPSHOT_COUNT).try_into().ok(),
                    ..Retention::default()
                },
                erasure_age: age(ERASURE_AGE).filter(|_| !is_history),
                quiet_time: TableOptions::quiet_time_for(interval),
                ..TableOptions::new(cache.to_owned())
            },
            namespace: namespace.to_owned(),
            state_namespace: state_namespace.to_owned(),
            target,
        })
    }

    /// Returns the Iceberg table for a source table's qualified name.
    pub(crate) fn table_name(&self, source: &str) -> TableName {
        let mut parts = name_parts(self.selection.copy_name(source).as_deref().unwrap_or(source));
        let name = parts.pop().unwrap_or_default();
        let chosen = self.choices.tables.get(source).and_then(|choice| choice.name.as_ref());
        self.mapped_name(
            &self.namespace.replace(SOURCE_SCHEMA, &parts.join("_")),
            chosen.unwrap_or(&name),
        )
    }

    fn mapped_name(&self, namespace: &str, name: &str) -> TableName {
        match self.lowers_names {
            true => TableName::new(plain_name(namespace), plain_name(name)),
            false => TableName::new(namespace, name),
        }
    }

    /// Returns the table that holds the checkpoint. Its name is valid in every catalog, and a hash
    /// keeps it unique.
    pub(crate) fn state_table(&self) -> TableName {
        let plain = self.connector.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        let hash = XxHash3_128::oneshot(self.connector.as_bytes()) as u32;
        let name = format!("{:.64}_{hash:08x}", plain.to_ascii_lowercase());
        self.mapped_name(&self.state_namespace, &name)
    }
}
