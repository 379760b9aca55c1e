//! The traits that a database source implements.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    Claim, Config, ConfigDef, ConnectorError, ExactlyOnce, Finding, MovePlan, MoveTarget,
    OffsetChange, OffsetDecision, Position, Problem, SourceOffset, SourcePartition,
    TableDescription, Topics, UrlForm, start_over_remedy,
};

use super::{Context, StateEntry};
use crate::debezium::Signal;
use crate::encode::Format;
use crate::source::{CapturedTables, Command, Cursor, Name, Result, SourceSettings, Status};
use crate::task::journal::Mark;
use crate::task::request::Arguments;

type Properties = BTreeMap<String, String>;

/// The point from which a restart continues. The default value precedes the first start.
pub trait StoredOffset: Position + Clone + PartialEq + Default + 'static {
    /// Parses a stored offset. Returns `None` if it makes the connector start over.
    ///
    /// # Errors
    /// The reason that the offset is invalid.
    fn parse(stored: &SourceOffset) -> Result<Option<Self>, String>;

    /// Returns the `Mark` that identifies the state topic records that this offset covers, or
    /// `None` if none were written.
    fn state(&self) -> Option<Mark>;

    /// Makes the offset cover the records of the state topic up to `mark`.
    fn set_state(&mut self, mark: Mark);

    /// Returns true if only part of a transaction is delivered.
    fn is_inside_transaction(&self) -> bool;

    /// Returns the offset before a partly delivered transaction, or `None` if there is none.
    fn before_open_transaction(stored: &SourceOffset) -> Option<SourceOffset>;

    /// Returns the position as an operator writes it.
    fn position_text(&self) -> String;

    /// Describes the offset in sentences.
    fn explain(&self) -> Vec<String> {
        vec![format!("A restart continues at {}.", self.position_text())]
    }

    /// Orders two offsets by how much is delivered. Returns `None` if they cannot be compared.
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

    /// Returns the problems that belong to one key.
    fn problems(_config: &Config) -> Vec<Problem> {
        Vec::new()
    }

    /// Returns a fingerprint of the settings that decide which events a transaction has.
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

    /// Checks an operator's change to the stored offset (rule P8). The default accepts only its
    /// removal, after which the connector starts over.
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

    /// Plans a move of the stored offset. The default accepts only whole offsets.
    ///
    /// # Errors
    /// When the target is invalid or refused, or the database cannot be queried.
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

    /// Divides the work into at most `max` tasks.
    fn tasks(properties: &Properties, _config: &Config, _max: u32) -> Vec<Properties> {
        vec![properties.clone()]
    }

    /// Returns one configuration for each partition of a task that reads several.
    fn readers(_properties: &Properties, _config: &Config) -> Vec<Properties> {
        Vec::new()
    }

    /// Returns whether the configuration supports exactly-once delivery.
    fn exactly_once(_config: &Config) -> ExactlyOnce {
        ExactlyOnce::Supported
    }
}

/// A running reader of one database. It owns a [`Context`], which has everything that is the same
/// for all databases.
///
/// The loop calls [`Self::read_changes`], then [`Self::read_chunk`] if a snapshot job is due, and
/// then [`tick`](super::tick). Each call appends records to the context's output, and advances the
/// context's offset past them.
#[async_trait]
pub trait DatabaseSource: DatabasePlugin + CapturedTables<Self::Name> + Send {
    /// The progress of a snapshot job.
    type Cursor: Cursor + Send;
    /// The stored state of one captured table.
    type TableState: Clone + PartialEq + Send;
    /// The source's stored state that belongs to no table, or `()`.
    type Header: Clone + Default + Send;
    /// The stored form of the state. A new source uses [`Entry`](super::Entry).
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

    /// Connects, calls [`Context::resume`] or [`Context::begin`], lists the tables, and queues
    /// their first snapshots.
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

    /// Takes the next step of a table's current job, and ends the job after the last step. Returns
    /// false if the job made no progress, so that the loop pauses.
    ///
    /// # Errors
    /// When a job that the connector needs has failed, or a row cannot be delivered.
    async fn read_chunk(&mut self, table: &Self::Name) -> Result<bool>;

    /// Returns a position after everything that the database has committed so far. The runtime
    /// calls it when asked to deliver all changes up to now.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn log_end(&mut self) -> Result<Self::LogEnd>;

    /// Returns true once every change up to `end` is delivered, and a catalog check that began
    /// after [`Self::log_end`] has queued the snapshots that it found necessary.
    ///
    /// # Errors
    /// When the database cannot be queried.
    async fn has_passed(&mut self, end: &Self::LogEnd) -> Result<bool>;

    /// Returns the status of change streaming. The runtime adds snapshot progress and warnings.
    /// This method may update the context's warnings.
    fn status(&mut self) -> Status;

    /// Returns the reason that a table's job makes no progress, as the end of a sentence.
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

    /// Returns this task's table descriptions, given all those in the schema topic.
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
