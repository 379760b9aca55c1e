//! The traits that a database source implements.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::rows::{ReadContext, RowReader};
use highwater_connector::{
    Claim, Config, ConfigDef, ConnectorError, ExactlyOnce, Finding, MovePlan, MoveTarget,
    OffsetChange, OffsetDecision, Position, Problem, SourceOffset, SourcePartition,
    TableDescription, Topics, UrlForm, start_over_remedy,
};

use super::{Context, StateEntry};
use crate::debezium::Signal;
use crate::encode::Format;
use crate::rules::SourceCatalog;
use crate::source::{CapturedTables, Command, Cursor, Name, Result, SourceSettings, Status};
use crate::task::journal::Mark;
use crate::task::request::Arguments;

type Properties = BTreeMap<String, String>;

/// A source's offset: the position from which it resumes after a restart. The default value means
/// that the source has never started.
pub trait StoredOffset: Position + Clone + PartialEq + Default + 'static {
    /// Parses a stored offset. Returns `None` if the offset means that the connector must start
    /// again from the beginning.
    ///
    /// # Errors
    /// The reason that the offset is invalid.
    fn parse(stored: &SourceOffset) -> Result<Option<Self>, String>;

    /// Returns the point in the state topic up to which a restart from this offset loads state.
    /// Returns `None` if no state was written yet.
    fn state(&self) -> Option<Mark>;

    /// Saves `mark` in this offset, so that a restart loads the state topic up to that point.
    fn set_state(&mut self, mark: Mark);

    /// Returns true if this offset is in the middle of a transaction, of which only some changes
    /// have been delivered.
    fn is_inside_transaction(&self) -> bool;

    /// If `stored` is in the middle of a transaction, returns the offset just before that
    /// transaction. Otherwise returns `None`.
    fn before_open_transaction(stored: &SourceOffset) -> Option<SourceOffset>;

    /// Returns the offset's log position in the notation that operators use in commands.
    fn position_text(&self) -> String;

    /// Returns sentences that explain the offset to an operator.
    fn explain(&self) -> Vec<String> {
        vec![format!("A restart continues at {}.", self.position_text())]
    }

    /// Compares two offsets. The one that is further ahead in the database's log is greater.
    /// Returns `None` if they cannot be compared.
    fn compare(&self, other: &Self) -> Option<Ordering>;
}

/// The part of a database source that needs no running task, such as configuration and operator
/// requests.
///
/// Methods that [`SourceConnector`](highwater_connector::SourceConnector) also has are documented
/// in full there.
#[async_trait]
pub trait DatabasePlugin: Sized + 'static {
    /// The accepted values of `connector.class`, the canonical name first.
    const CLASSES: &'static [&'static str];
    /// The settings that `debezium.defaults=true` selects.
    const DEBEZIUM_DEFAULTS: &'static [(&'static str, &'static str)] =
        &[("topic.routing", "table")];
    /// The conversion of a database URL into settings.
    const URL_FORM: Option<&'static dyn UrlForm> = None;

    /// The validated configuration.
    type Settings: AsRef<SourceSettings> + Send + Sync;
    /// The stored offset.
    type Offset: StoredOffset;
    /// The name of a table.
    type Name: Name;

    /// Returns the configuration keys; see [`keys::definition`](crate::source::keys::definition).
    fn definition() -> ConfigDef;

    /// Validates a configuration.
    ///
    /// # Errors
    /// When a value is invalid or conflicts with another.
    fn settings(config: &Config) -> Result<Self::Settings>;

    /// Validates individual configuration keys, and returns each problem with the key that it
    /// concerns.
    fn problems(_config: &Config) -> Vec<Problem> {
        Vec::new()
    }

    /// Returns a fingerprint of the settings that affect which change events a transaction
    /// produces, such as table filters.
    fn fingerprint(config: &Config) -> String;

    /// Returns the record format; see [`Output::format`](crate::source::Output::format).
    fn format(settings: &Self::Settings) -> Format;

    /// Returns the tables that a snapshot request names, after checking that each can be read.
    ///
    /// # Errors
    /// When a table is unknown or unreadable, or the database cannot be queried.
    async fn resolve_request(
        settings: Self::Settings,
        arguments: &Arguments,
    ) -> Result<Vec<Self::Name>>;

    /// Reads the definitions of the selected tables. The default returns `None`.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn definitions(
        _settings: Self::Settings,
        _detail: Detail,
    ) -> Result<Option<Definitions>> {
        Ok(None)
    }

    /// Reads the facts with which new rules are checked. The default returns `None`.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn rule_catalog(_settings: Self::Settings) -> Result<Option<SourceCatalog>> {
        Ok(None)
    }

    /// Reads the [stamps](highwater_connector::SinkContext::table_stamps) of the captured tables. The
    /// default returns `None`, which suits a source whose log shows every migration.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn table_stamps(_settings: Self::Settings) -> Result<Option<BTreeMap<String, String>>> {
        Ok(None)
    }

    /// Checks the database for `highwater doctor`.
    ///
    /// # Errors
    /// When the database cannot be queried, or a task could not start.
    async fn examine(
        _settings: Self::Settings,
        _offset: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    /// Decides whether to accept an operator's change to the stored offset (rule P8). By default,
    /// only deleting the offset is accepted, which makes the connector start over.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn check_offset_change(
        _settings: Self::Settings,
        change: &OffsetChange,
    ) -> Result<OffsetDecision> {
        Ok(match change.wanted {
            None => OffsetDecision::Accepted(None),
            Some(_) => OffsetDecision::Refused {
                what: "this connector cannot check a new offset".to_owned(),
                remedy: start_over_remedy("start over with a new snapshot"),
            },
        })
    }

    /// Plans an operator's request to move the stored offset to `target`. The default
    /// implementation rejects a target given as a time or as a log position alone.
    ///
    /// # Errors
    /// When the target is invalid or rejected, or the database cannot be queried.
    async fn plan_move(
        settings: Self::Settings,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan> {
        let wanted = match target {
            MoveTarget::Delete | MoveTarget::Snapshot => None,
            MoveTarget::Offset(offset) | MoveTarget::Previous { offset, .. } => {
                Some(offset.clone())
            }
            MoveTarget::Position(_) | MoveTarget::Time(_) => {
                let what = "the connector cannot move to a time or a bare position";
                return Err(MoveTarget::refused(what, "specify the offset as FIELD=VALUE pairs"));
            }
        };
        let change = OffsetChange { current: current.cloned(), wanted, allow_skip: true };
        Self::check_offset_change(settings, &change).await?.accepted().map(MovePlan::new)
    }

    /// Returns the resources that the connector needs exclusively.
    fn claims(_config: &Config) -> Vec<Claim> {
        Vec::new()
    }

    /// Returns the key under which the offset is stored.
    fn partition(config: &Config) -> SourcePartition {
        SourcePartition::of("server", config.text("topic.prefix"))
    }

    /// Returns the topics that the worker creates.
    fn topics(config: &Config) -> Topics {
        crate::settings::topics(config)
    }

    /// See [`highwater_connector::SourceTask::table_topics`].
    fn table_topics(settings: &Self::Settings, tables: &[TableDescription]) -> Vec<Arc<str>> {
        let source: &SourceSettings = settings.as_ref();
        source.table_topics(&source.table_prefix, tables)
    }

    /// Divides the work into at most `max` tasks.
    fn tasks(properties: &Properties, _config: &Config, _max: u32) -> Vec<Properties> {
        vec![properties.clone()]
    }

    /// For a task that reads several source partitions, returns one configuration for each
    /// partition. The default returns none.
    fn readers(_properties: &Properties, _config: &Config) -> Vec<Properties> {
        Vec::new()
    }

    /// Returns a reader of the database's rows, for comparisons with a copy.
    ///
    /// # Errors
    /// If the configuration is invalid.
    fn row_reader(
        _settings: Self::Settings,
        _context: ReadContext<'_>,
    ) -> Result<Option<Box<dyn RowReader>>> {
        Ok(None)
    }

    /// Returns whether the configuration supports exactly-once delivery.
    fn exactly_once(_config: &Config) -> ExactlyOnce {
        ExactlyOnce::Supported
    }
}

/// A running reader of one database's changes. It owns a [`Context`], which holds the
/// database-independent state.
///
/// The main loop calls [`Self::read_changes`], then [`Self::read_chunk`] if a snapshot job can run,
/// and then [`tick`](super::tick). Each call appends records to the context's output, and advances
/// the context's offset past them.
#[async_trait]
pub trait DatabaseSource: DatabasePlugin + CapturedTables<Self::Name> + Send {
    /// The progress of a snapshot job.
    type Cursor: Cursor + Send;
    /// The stored state of one captured table. New consumers wait for the tables that have one.
    type TableState: Clone + PartialEq + Send;
    /// The source's stored state that belongs to no table, or `()`.
    type Header: Clone + Default + Send;
    /// The format of the source's entries in the state topic. A new source should use
    /// [`Entry`](super::Entry).
    type Entry: StateEntry<Self> + Send;
    /// A position at the end of the database's change log, as `log_end` returns it.
    type LogEnd: Send + Sync;

    /// Whether `open` is called even if the snapshot of `snapshot.mode=initial_only` is complete,
    /// so that the source can read tables added since then.
    const OPENS_WHEN_COMPLETE: bool = false;

    /// Returns true if tables were added to the capture after the snapshot of
    /// `snapshot.mode=initial_only` was complete. `open` is then called to read them.
    async fn has_added_tables(_context: &mut Context<Self>) -> bool {
        false
    }

    /// Returns false for an entry of the table state whose existing rows new consumers do not get.
    fn has_rows(_settings: &Self::Settings, _name: &Self::Name, _state: &Self::TableState) -> bool {
        true
    }

    /// Connects to the database and prepares to read.
    ///
    /// An implementation must call [`Context::resume`] or [`Context::begin`], list the captured
    /// tables, and queue their initial snapshots.
    ///
    /// # Errors
    /// When the database cannot be opened, or cannot resume at the offset.
    async fn open(context: Context<Self>, stored: Option<SourceOffset>) -> Result<Self>;

    /// Returns the context that [`Self::open`] received.
    fn context(&mut self) -> &mut Context<Self>;

    /// Delivers the next changes. If there are none, it waits for up to `wait`.
    ///
    /// # Errors
    /// When the database fails, or a change cannot be delivered.
    async fn read_changes(&mut self, wait: Duration) -> Result<()>;

    /// Returns the table whose snapshot job should run next, or `None` if no job can run now.
    fn next_job(&mut self) -> Option<Self::Name> {
        self.context().jobs.runnable().next().map(|(name, _)| name.clone())
    }

    /// Performs the next step of a table's snapshot job, such as reading one chunk, and ends the
    /// job after its last step.
    ///
    /// Returns false if no progress was made, in which case the main loop pauses.
    ///
    /// # Errors
    /// When a snapshot that the connector requires has failed, or a row cannot be delivered.
    async fn read_chunk(&mut self, table: &Self::Name) -> Result<bool>;

    /// Returns a position after everything that the database has committed so far. The runtime
    /// calls it when asked to deliver all changes up to now.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn log_end(&mut self) -> Result<Self::LogEnd>;

    /// Returns true once the source has caught up with the log position `end`.
    ///
    /// Every change up to `end` must have been delivered. In addition, the source must have checked
    /// the catalog after the call to [`Self::log_end`], and queued any snapshots that the check
    /// showed to be necessary.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn has_passed(&mut self, end: &Self::LogEnd) -> Result<bool>;

    /// Returns the status of change streaming. The runtime adds snapshot progress and warnings.
    /// This method may update the context's warnings.
    fn status(&mut self) -> Status;

    /// Returns the reason that a table's snapshot is blocked, as a phrase to append to the status
    /// message. Returns `None` if it is not blocked.
    fn snapshot_obstacle(&self, _table: &Self::Name) -> Option<String> {
        None
    }

    /// Runs before a record from a signal topic is applied, so that the source can discover new
    /// tables that the signal may name.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn before_signal(&mut self) -> Result<()> {
        Ok(())
    }

    /// Applies one of Debezium's signals, such as a row of the signal table.
    fn take_signal(&mut self, signal: Signal) {
        let settings = Arc::clone(&self.context().settings);
        let command = Command::of_signal(signal, (*settings).as_ref(), self);
        self.context().jobs.apply(command);
    }

    /// Selects the table descriptions that belong to this task from all those `stored` in the
    /// schema topic. The default keeps all of them.
    fn own_descriptions(
        _settings: &Self::Settings,
        stored: Vec<TableDescription>,
    ) -> Vec<TableDescription> {
        stored
    }

    /// Adjusts the error that ends a running task, for example to have it retried.
    fn amend_error(_settings: &Self::Settings, error: ConnectorError) -> ConnectorError {
        error
    }
}
