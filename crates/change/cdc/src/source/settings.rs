//! The settings that mean the same in every database source.

use std::sync::Arc;

use highwater_connector::remedy::{Action, OffsetEdit, RESTART_CONNECTOR};
use highwater_connector::{
    Config, ConnectorError, ErrorKind, Problem, RecordPath, TableDescription, advice, patterns,
};

use super::Result;
use crate::debezium::Options;
use crate::encode::ValueModes;
use crate::filter::NameFilter;
use crate::route::{TopicRegistry, TopicRule, default_topic, distinct_tables};
use crate::schema::HANDOVER_KEY;
use crate::settings::{self, ChangeHandling, RECORD_LIMIT, Skipped};

/// The database-specific error codes and SQL validation that the shared source code uses.
#[derive(Clone, Copy, Debug)]
pub struct Dialect {
    /// The error code for an invalid configuration.
    pub config_code: &'static str,
    /// The error code for a failure that is retried.
    pub connection_code: &'static str,
    /// The error code for an offset or a stored state from which the task cannot resume.
    pub offset_code: &'static str,
    /// The error code for a value that cannot be delivered.
    pub value_code: &'static str,
    /// Checks that an SQL condition cannot close the parentheses that will enclose it in a query,
    /// given the database's quoting rules.
    pub check_condition: fn(&str) -> Result<(), &'static str>,
}

impl Dialect {
    /// Returns the error for an invalid configuration.
    pub fn wrong_config(&self, what: impl Into<String>) -> ConnectorError {
        let remedy = advice!("fix the configuration and {RESTART_CONNECTOR}");
        ConnectorError::stop(self.config_code, ErrorKind::Configuration, what, remedy)
    }

    /// Returns the configuration error for an invalid value of one key.
    pub fn wrong_key(&self, problem: &Problem) -> ConnectorError {
        self.wrong_config(format!("{} {}", problem.key, problem.message))
    }

    /// Returns an error that is retried.
    pub fn transient(&self, what: impl Into<String>) -> ConnectorError {
        ConnectorError::again(self.connection_code, ErrorKind::Source, what)
    }

    /// Parses the Debezium settings that all sources share, and validates the SQL conditions in
    /// `snapshot.select.statement.overrides`.
    ///
    /// # Errors
    /// When a setting is invalid.
    pub fn options(&self, config: &Config) -> Result<Options, Problem> {
        let prefix = config.text("topic.prefix");
        let options = Options::read(config, prefix, settings::is_per_table(config))?;
        options.snapshot.conditions().try_for_each(self.check_condition).map_err(|fault| {
            let message = format!("has a condition that {fault}");
            Problem::new("snapshot.select.statement.overrides", message)
        })?;
        Ok(options)
    }
}

/// The value of `snapshot.mode`, which decides when tables are read without a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotMode {
    /// Take a snapshot of each table when it becomes captured.
    Initial,
    /// Take the initial snapshot, and do not read changes afterwards.
    InitialOnly,
    /// Take a snapshot of each newly captured table, and a new snapshot if the source cannot resume
    /// at the stored position.
    WhenNeeded,
    /// Take a snapshot at every start, in addition to the cases of `WhenNeeded`.
    Always,
    /// Take snapshots only on request.
    NoData,
}

impl SnapshotMode {
    /// Returns true if a table is read when it becomes captured.
    pub fn reads_data(self) -> bool {
        self != Self::NoData
    }

    /// Returns true if changes are read after the first snapshot.
    pub fn streams(self) -> bool {
        self != Self::InitialOnly
    }

    /// Returns true if the source takes a new snapshot, instead of failing, when it cannot resume
    /// at its stored log position.
    pub const fn may_start_over(self) -> bool {
        matches!(self, Self::WhenNeeded | Self::Always)
    }
}

/// The validated settings that every database source has.
#[derive(Clone, Debug)]
pub struct SourceSettings {
    /// The constants of the source's database.
    pub dialect: &'static Dialect,
    /// The value of `topic.prefix`. It is the server name in records, and the topic name if all
    /// tables share one topic.
    pub prefix: String,
    /// The prefix of the names of the state and signals topics. It defaults to `topic.prefix`.
    pub scope: String,
    /// The prefix of the names of per-table topics. It defaults to `topic.prefix`.
    pub table_prefix: String,
    /// Whether each table has its own topic.
    pub is_per_table: bool,
    /// Whether a tombstone follows a delete on a per-table topic.
    pub tombstones: bool,
    /// The configured Debezium formats for decimals, times and other values (rule R6). `None` if
    /// values are delivered as the database's text.
    pub modes: Option<ValueModes>,
    /// The settings of Debezium's common keys.
    pub options: Options,
    /// The operations that are not delivered.
    pub skipped: Skipped,
    /// The value of `snapshot.mode`, which decides when a snapshot is taken without a request.
    pub snapshot: SnapshotMode,
    /// The maximum number of rows in a snapshot chunk.
    pub chunk_rows: usize,
    /// The value of `table.change.handling.mode`, if it is set; see [`Self::handling`].
    pub change_handling: Option<ChangeHandling>,
    /// Whether consumers identify tables by id (`consumers.follow.ids`). If so, a renamed table
    /// needs no new snapshot.
    pub follows_ids: bool,
    /// The placeholder for a value that the database did not send.
    pub placeholder: String,
    /// The size limit of a record's key and value together, in bytes.
    pub record_limit: usize,
}

impl SourceSettings {
    /// Reads the settings. `options` is usually the result of [`Dialect::options`].
    ///
    /// # Errors
    /// When a value is invalid or conflicts with another.
    pub fn new(config: &Config, options: Options, dialect: &'static Dialect) -> Result<Self> {
        settings::check(config).map_err(|what| dialect.wrong_config(what))?;
        let prefix = config.text("topic.prefix");
        let is_per_table = settings::is_per_table(config);
        let size = |key: &str| usize::try_from(config.int(key)).unwrap_or(usize::MAX);
        Ok(Self {
            dialect,
            prefix: prefix.to_owned(),
            scope: prefix.to_owned(),
            table_prefix: prefix.to_owned(),
            is_per_table,
            tombstones: config.text("tombstones.on.delete") != "false",
            modes: ValueModes::read(config, is_per_table)
                .map_err(|what| dialect.wrong_config(what))?,
            options,
            skipped: Skipped::of(config),
            snapshot: match config.text("snapshot.mode") {
                // After a cut-over, the new database equals the previous one, so no table needs to be read.
                _ if config.given(HANDOVER_KEY).is_some() => SnapshotMode::NoData,
                "initial" => SnapshotMode::Initial,
                "initial_only" => SnapshotMode::InitialOnly,
                "when_needed" => SnapshotMode::WhenNeeded,
                "always" => SnapshotMode::Always,
                _ => SnapshotMode::NoData,
            },
            chunk_rows: size("incremental.snapshot.chunk.size"),
            change_handling: match config.text("table.change.handling.mode") {
                "snapshot" => Some(ChangeHandling::Snapshot),
                "warn" => Some(ChangeHandling::Warn),
                "fail" => Some(ChangeHandling::Fail),
                _ => None,
            },
            follows_ids: config.flag("consumers.follow.ids") && !is_per_table,
            placeholder: config.text("unavailable.value.placeholder").to_owned(),
            record_limit: size(RECORD_LIMIT),
        })
    }

    /// Returns the configured response to a table whose contents change without row events (rule
    /// R7).
    ///
    /// The default is a new snapshot. With `snapshot.mode=no_data` or with transforms, the default
    /// is `fallback`.
    pub fn handling(&self, fallback: ChangeHandling) -> ChangeHandling {
        // Transforms may turn rows into events, which a second snapshot would send again.
        let may_snapshot =
            self.snapshot.reads_data() && self.options.path != RecordPath::Transformed;
        self.change_handling.unwrap_or(if may_snapshot {
            ChangeHandling::Snapshot
        } else {
            fallback
        })
    }

    /// Adjusts an error's advice for `snapshot.mode=no_data`.
    ///
    /// If the advice is to start over with a snapshot, a step to set `snapshot.mode=initial` is
    /// added before it. Otherwise, starting over would read no table.
    pub fn advised(&self, error: ConnectorError) -> ConnectorError {
        if self.snapshot.reads_data() {
            return error;
        }
        let plan = OffsetEdit::start_over().action();
        let step = Action::set("snapshot.mode", "initial");
        ConnectorError { remedy: error.remedy.with_step_before(&plan, &step), ..error }
    }

    pub(crate) fn topic_registry(&self) -> TopicRegistry {
        TopicRegistry::new(TopicRule::Debezium, Vec::new()).escaping(self.options.escapes_topics)
    }

    /// Returns the per-table topics of one database, whose [`Self::table_prefix`] is `prefix`.
    pub fn table_topics<'a>(
        &self,
        prefix: &str,
        tables: impl IntoIterator<Item = &'a TableDescription>,
    ) -> Vec<Arc<str>> {
        let registry = self.topic_registry();
        distinct_tables(tables)
            .map(|it| registry.valid_name(&default_topic(prefix, &it.table)))
            .collect()
    }
}

impl AsRef<Self> for SourceSettings {
    fn as_ref(&self) -> &Self {
        self
    }
}

/// Builds a name filter from the settings `<kind>.include.list` and `<kind>.exclude.list`, where
/// `kind` is a word such as `table`.
///
/// # Errors
/// When both are set, or a pattern is invalid.
pub fn name_filter(config: &Config, kind: &str) -> Result<NameFilter, Problem> {
    let [include, exclude] = ["include", "exclude"].map(|list| format!("{kind}.{list}.list"));
    let [included, excluded] = [&include, &exclude].map(|key| patterns(config.text(key)));
    if !included.is_empty() && !excluded.is_empty() {
        return Err(Problem::new(&exclude, format!("cannot be combined with {include}")));
    }
    let key = if included.is_empty() { exclude } else { include };
    NameFilter::new(&included, &excluded, false).map_err(|error| {
        Problem::new(&key, format!("contains an invalid regular expression: {error}"))
    })
}
