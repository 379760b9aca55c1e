//! The traits that a source implements: [`SourceConnector`] and [`SourceTask`].

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use crate::definitions::{Definitions, Detail};
use crate::remedy::Advice;
use crate::rows::{ReadContext, RowReader};
use crate::{
    Claim, Config, ConfigDef, ConnectorError, Fact, Finding, Generation, Hold, Hw, MovePlan,
    MoveTarget, OperatorAction, Outcome, Position, Problem, SideTopics, SourceItem, SourceObject,
    SourceOffset, SourcePartition, StaleTable, TableDescription, UrlForm, ValueFormat,
};

/// The topics that a source writes its records to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Routing {
    /// All records go to one topic, called a trail, which has one partition and is never compacted
    /// (rule R2).
    ///
    /// Only this connector writes to the topic. The worker creates it before the task starts.
    Trail(String),
    /// One topic per table, whose name starts with this prefix and a dot. The worker creates each
    /// topic before its first record.
    Tables(String),
    /// Records go to the listed topics, which other producers may also write to. The worker creates
    /// a missing topic before its first record.
    Shared(Vec<String>),
}

impl Routing {
    /// Returns the topic names that are known in advance, which excludes per-table topics.
    pub fn named(&self) -> &[String] {
        match self {
            Self::Trail(trail) => std::slice::from_ref(trail),
            Self::Tables(_) => &[],
            Self::Shared(topics) => topics,
        }
    }
}

/// The topics that a source uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topics {
    /// The topics that receive the source's data records.
    pub routing: Routing,
    /// The compacted topic for table descriptions (rule R4), created before the task starts. `None`
    /// for a source without tables.
    pub schema: Option<String>,
    /// Auxiliary topics for the source's own data, such as a journal. The worker creates them
    /// before the task starts.
    pub side: Vec<SideTopic>,
}

/// A topic with one partition for a source's own data, such as a journal or signals.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SideTopic {
    /// The topic name.
    pub name: String,
    /// The retention policy.
    pub keeps: Retention,
    /// The clients that may write to the topic.
    pub writers: Writers,
}

/// The clients that may write to a side topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writers {
    /// Only the connector may write to the topic.
    Connector,
    /// Any client with write access to the topic.
    Anybody,
}

/// The retention policy of a side topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// The topic is compacted: the latest record of each key is kept indefinitely.
    Newest,
    /// Records are deleted after this time.
    For(Duration),
}

/// The stored state that a source task starts from.
#[derive(Clone, Debug)]
pub struct Start {
    /// The offset to resume from. It is `None` or empty if no position is stored.
    pub offset: Option<SourceOffset>,
    /// The generation to put in the [`Hw`](crate::Hw) header of every record of this run.
    pub generation: Generation,
    /// Every description in the schema topic, ordered by table and version.
    pub tables: Vec<TableDescription>,
}

/// A record read from one of the source's side topics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnRecord {
    /// The record's offset.
    pub offset: i64,
    /// The encoded key, or `None` for a null key.
    pub key: Option<Bytes>,
    /// Value, or `None` for a tombstone.
    pub value: Option<Bytes>,
}

/// A record that the source wrote earlier, read back from its trail or a table's topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoggedRecord {
    /// The record's partition.
    pub partition: i32,
    /// The encoded key, or `None` for a null key.
    pub key: Option<Bytes>,
    /// Value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The `hw` header, if the record has a readable one.
    pub hw: Option<Hw>,
}

/// A row that a source skips because it cannot be delivered (rule R5).
#[derive(Clone, Debug)]
pub struct SkippedRow {
    /// The error that would have stopped the task.
    pub error: ConnectorError,
    /// The topic that the row was meant for.
    pub topic: Arc<str>,
    /// The row's record key, if it can be encoded.
    pub key: Option<Bytes>,
    /// As much of the row as the source could read, for the dead-letter topic.
    pub value: Option<Bytes>,
    /// The position of the row's change in the source database's log.
    pub hw: Option<Hw>,
}

/// A source task's access to its stored offset and its topics.
#[async_trait]
pub trait TaskStore: Send + Sync {
    /// Stores an offset that no record carries, such as the position of a new replication slot.
    ///
    /// Waits until the log has acknowledged all records sent so far, and then the offset.
    /// [`SourceTask::committed`] is not called for this offset.
    ///
    /// # Errors
    /// If the log did not acknowledge the offset. It may or may not be stored.
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError>;

    /// Passes the committed records of a side topic to `take` in order, starting at offset `from`
    /// or at the oldest retained record.
    ///
    /// # Errors
    /// If the log cannot be read.
    async fn read_back(
        &self,
        topic: &str,
        from: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError>;

    /// Returns text that identifies a topic and changes when the topic is recreated, or `None` if
    /// the topic does not exist. The default is its name.
    ///
    /// # Errors
    /// If the log cannot be queried.
    async fn topic_id(&self, topic: &str) -> Result<Option<String>, ConnectorError> {
        Ok(Some(topic.to_owned()))
    }

    /// Reads each partition of a topic backwards, and passes its committed records to `take`.
    /// Reading a partition stops when `take` returns `Break`.
    ///
    /// A missing topic is treated as empty. The default implementation reads nothing.
    ///
    /// # Errors
    /// If the log cannot be read.
    async fn read_newest_first(
        &self,
        _topic: &str,
        _take: &mut (dyn FnMut(LoggedRecord) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        Ok(())
    }

    /// Reads as [`Self::read_newest_first`] does, and also passes each record's value of `header`.
    /// The default implementation passes none.
    ///
    /// # Errors
    /// If the log cannot be read.
    async fn read_newest_with_header(
        &self,
        topic: &str,
        _header: &str,
        take: &mut (dyn FnMut(LoggedRecord, Option<Bytes>) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        self.read_newest_first(topic, &mut |record| take(record, None)).await
    }

    /// Starts a new [`Generation`], stores `offset` with it, and returns the generation. It may be
    /// called only during [`SourceTask::start`].
    ///
    /// It waits for acknowledgements in the same way as [`Self::store`].
    ///
    /// # Errors
    /// If the log did not acknowledge the offset. It may or may not be stored.
    async fn start_generation(&self, offset: &SourceOffset) -> Result<Generation, ConnectorError> {
        self.store(offset).await.map(|()| Generation::mint())
    }

    /// Returns the value of the configuration key `key` with its secret references resolved again,
    /// for a connection that the task opens after its start.
    ///
    /// Returns `None` if the value has no reference or cannot be resolved now, which is the default.
    async fn current_secret(&self, _key: &str) -> Option<String> {
        None
    }

    /// Returns true if every known reader of the trail gives existing rows the constant default of a
    /// new column, so that none needs a snapshot. The default is false.
    async fn readers_apply_defaults(&self) -> bool {
        false
    }

    /// Returns true if the next chunk of a repeated snapshot must wait, because the trail's sinks
    /// have not applied the earlier ones. The default is false.
    async fn must_pace_snapshot(&self) -> bool {
        false
    }

    /// Returns true if the task skips undeliverable rows (`errors.tolerance=all`).
    fn tolerates_errors(&self) -> bool {
        false
    }

    /// Returns true if the connector's transforms can keep values out of its records. The source must
    /// then write no rows to its side topics, which bypass them. The default is false.
    fn transforms_hide_values(&self) -> bool {
        false
    }

    /// Counts a dead letter that the source writes itself, instead of calling [`Self::skip`].
    fn count_dead_letter(&self) {}

    /// Shows in the status what a starting task is doing or waiting for. The default does nothing.
    fn report_start(&self, _activity: &str) {}

    /// Reports a row that the source skips. The worker counts and logs the row, and writes it to
    /// the dead-letter topic if there is one.
    ///
    /// Call this before `poll` returns a position past the row. The default implementation returns
    /// the row's error.
    ///
    /// # Errors
    /// Returns the row's error if errors are not tolerated, or the error from writing to the log.
    async fn skip(&self, row: SkippedRow) -> Result<(), ConnectorError> {
        Err(row.error)
    }
}

/// An operator's request to change a stored offset.
#[derive(Clone, Debug)]
pub struct OffsetChange {
    /// The offset that is currently stored, if any.
    pub current: Option<SourceOffset>,
    /// The requested offset, or `None` to remove the stored one.
    pub wanted: Option<SourceOffset>,
    /// Whether the operator explicitly allowed moving forward past undelivered changes.
    pub allow_skip: bool,
}

/// A source's answer to an [`OffsetChange`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OffsetDecision {
    /// The change is accepted, and the worker stores the contained offset. The source may have
    /// added fields to the requested offset.
    Accepted(Option<SourceOffset>),
    /// The change is rejected, and the stored offset stays as it is.
    Refused {
        /// The reason that the offset change was rejected, including the source positions involved.
        what: String,
        /// The action that the operator should take.
        remedy: Advice,
    },
}

/// Whether a source resumes exactly at its stored offset (KIP-618).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExactlyOnce {
    /// The source resumes exactly, so writing records and offsets in one transaction gives
    /// exactly-once delivery.
    Supported,
    /// The source may repeat or omit records after a restart, even with transactions.
    Unsupported,
}

/// The form in which a source returns its records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordForm {
    /// The source returns serialized bytes ([`SourceRecord`](crate::SourceRecord)). Converters and
    /// transforms do not apply.
    Encoded,
    /// Connect values ([`ValueRecord`](crate::ValueRecord)), which the worker transforms and
    /// converts.
    Values,
    /// [`SourceRecord`](crate::SourceRecord)s that contain either bytes or Connect values. The
    /// configuration's [`RecordPath`](crate::RecordPath) selects which.
    Either,
}

/// A source plugin. One instance serves all connectors of its class, so methods receive the
/// configuration as an argument.
///
/// The synchronous methods are also called to validate a configuration, and must not contact the
/// source. The asynchronous methods serve operators. The worker drops their futures after a
/// timeout.
#[async_trait]
pub trait SourceConnector: Send + Sync {
    /// Returns the accepted values of `connector.class`, the canonical name first.
    fn classes(&self) -> &'static [&'static str];

    /// Returns the version shown in plugin lists and statuses.
    fn version(&self) -> &'static str;

    /// Returns the definition of the source's own configuration keys.
    fn config(&self) -> &ConfigDef;

    /// Returns the parser for the database URLs from which `highwater capture` creates this
    /// connector. The default implementation returns `None`.
    fn url_form(&self) -> Option<&'static dyn UrlForm> {
        None
    }

    /// Returns a reader of the source's rows, for comparisons with a copy. It must not contact the
    /// source yet. A source that has one also overrides [`crate::SourceKind::is_comparable`].
    ///
    /// # Errors
    /// If the configuration is invalid.
    fn row_reader(
        &self,
        _config: &Config,
        _context: ReadContext<'_>,
    ) -> Result<Option<Box<dyn RowReader>>, ConnectorError> {
        Ok(None)
    }

    /// Divides the work into at most `max` task configurations. The default is one task with the
    /// connector's own properties.
    ///
    /// Each task must have its own [`Self::partition`]. The result is stored in the log, so copy
    /// values from `properties`, which holds references to secrets, and not from `config`, which
    /// holds the resolved secrets.
    ///
    /// # Errors
    /// If the work cannot be divided. The configuration is then rejected.
    fn tasks(
        &self,
        properties: &BTreeMap<String, String>,
        _config: &Config,
        _max: u32,
    ) -> Result<Vec<BTreeMap<String, String>>, ConnectorError> {
        Ok(vec![properties.clone()])
    }

    /// Splits the configuration of a task that reads several source partitions into one
    /// configuration per partition.
    ///
    /// The rules of [`Self::tasks`] apply to the result. The default implementation returns an
    /// empty list, which means that the task reads one partition.
    ///
    /// The worker runs one [`SourceTask`] per configuration concurrently. Each has its own offset
    /// and generation, and delivers at least once. They start, stop and fail together.
    fn readers(
        &self,
        _properties: &BTreeMap<String, String>,
        _config: &Config,
    ) -> Vec<BTreeMap<String, String>> {
        Vec::new()
    }

    /// Returns the key under which the task's offset is stored. If a configuration change alters
    /// the key, the task no longer finds its earlier offset.
    fn partition(&self, config: &Config) -> SourcePartition;

    /// Returns the topics that the worker creates and checks for this configuration.
    fn topics(&self, config: &Config) -> Topics;

    /// Returns whether this connector class produces serialized bytes or Kafka Connect values. The
    /// default is [`RecordForm::Encoded`].
    fn form(&self) -> RecordForm {
        RecordForm::Encoded
    }

    /// Returns the settings that `debezium.defaults=true` selects, apart from the converters.
    fn debezium_defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[]
    }

    /// Returns a fingerprint of the settings that select the captured events, such as the table
    /// list.
    ///
    /// The fingerprint must change whenever the events of a transaction would be numbered
    /// differently. The worker compares it with the stored fingerprint at each start, to decide
    /// whether to begin a new generation (rule P4).
    fn fingerprint(&self, config: &Config) -> String;

    /// If `offset` is in the middle of a source transaction, returns the offset just before that
    /// transaction. Otherwise returns `None`.
    ///
    /// A task restarts from the returned offset if the set of captured tables or events has
    /// changed.
    fn before_open_transaction(&self, offset: &SourceOffset) -> Option<SourceOffset>;

    /// Returns sentences that explain a stored offset to an operator, such as where a restart would
    /// resume. The offsets API shows them. The default implementation returns none.
    fn explain(&self, _offset: &SourceOffset) -> Vec<String> {
        Vec::new()
    }

    /// Checks an operator's change to the offset of a stopped connector before the worker stores it
    /// (rule P8). Must not modify the source.
    ///
    /// # Errors
    /// If the source cannot be queried. The offset is then left unchanged.
    async fn check_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision, ConnectorError>;

    /// Checks an offset change that was requested through Kafka Connect's REST API, which has no
    /// option to allow skipping changes. The default implementation forbids skipping.
    ///
    /// # Errors
    /// If the source cannot be queried. The offset is then left unchanged.
    async fn check_plain_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision, ConnectorError> {
        self.check_offset_change(config, change).await
    }

    /// Formats an offset as a position that an operator can pass to [`MoveTarget::Position`], such
    /// as an LSN. The default implementation returns `None`.
    fn position_text(&self, _offset: &SourceOffset) -> Option<String> {
        None
    }

    /// Orders two offsets by how far the source has been read. Returns `None` if they cannot be
    /// compared, as the default does.
    fn compare_offsets(&self, _left: &SourceOffset, _right: &SourceOffset) -> Option<Ordering> {
        None
    }

    /// Plans an operator's move of the stored offset: resolves the target to an offset, validates
    /// it, and describes the consequences.
    ///
    /// The plan may skip changes, because the worker asks the operator to confirm that. This method
    /// must not modify the source, and may be called while the task runs. The default
    /// implementation accepts only complete offsets, and does not count the affected records.
    ///
    /// # Errors
    /// [`MoveTarget::invalid`], [`MoveTarget::refused`], or the error of querying the source.
    async fn plan_move(
        &self,
        config: &Config,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan, ConnectorError> {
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
        self.check_offset_change(config, &change).await?.accepted().map(MovePlan::new)
    }

    /// Checks the source for `highwater doctor`. Must not modify it. The default finds nothing.
    ///
    /// # Errors
    /// If the source cannot be queried or a task could not start. The error becomes a finding.
    async fn examine(
        &self,
        config: &Config,
        offset: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>, ConnectorError> {
        let _ = (config, offset);
        Ok(Vec::new())
    }

    /// Reads the definitions of the selected tables from the source's catalog, and changes nothing.
    /// The default returns `None`; see [`SourceKind::has_definitions`](crate::SourceKind::has_definitions).
    ///
    /// # Errors
    /// If the source cannot be queried.
    async fn definitions(
        &self,
        _config: &Config,
        _detail: Detail,
    ) -> Result<Option<Definitions>, ConnectorError> {
        Ok(None)
    }

    /// Returns true if the `highwater doctor` check, [`Self::examine`], reports all problems
    /// instead of only the first.
    ///
    /// The default is false. The worker then skips the check for a failed connector, whose status
    /// already shows the first problem.
    fn finds_every_fault(&self) -> bool {
        false
    }

    /// Builds the named report, or returns `None` for an unknown name, as the default does.
    ///
    /// Any user who can view the connector can request a report, so it must not change anything or
    /// include row values. It is called only for a connector with one source partition.
    ///
    /// # Errors
    /// If the source or the log cannot be queried.
    async fn report(
        &self,
        _config: &Config,
        _name: &str,
        _offset: Option<&SourceOffset>,
        _topics: &dyn SideTopics,
    ) -> Result<Option<serde_json::Value>, ConnectorError> {
        Ok(None)
    }

    /// Plans an operator action without applying it, or returns `None` for an unknown action, as
    /// the default does.
    ///
    /// The worker performs the planned writes. If they move the offset, it first stops the
    /// connector and calls this method again. It is called only for a connector with one source
    /// partition.
    ///
    /// # Errors
    /// [`Retry::Never`](crate::Retry::Never) rejects the action.
    /// [`Retry::Backoff`](crate::Retry::Backoff) means that the source cannot be queried.
    async fn order(
        &self,
        _config: &Config,
        _order: &OperatorAction,
    ) -> Result<Option<Outcome>, ConnectorError> {
        Ok(None)
    }

    /// Returns the problems in a configuration, each attributed to one key. The worker has already
    /// checked the value types.
    ///
    /// Problems that involve no single key are reported by [`Self::task`]. The default
    /// implementation returns an empty list.
    fn problems(&self, _config: &Config) -> Vec<Problem> {
        Vec::new()
    }

    /// Returns the resources that the connector needs exclusively, such as a replication slot. The
    /// worker rejects a second connector with the same claim. The default claims nothing.
    fn claims(&self, _config: &Config) -> Vec<Claim> {
        Vec::new()
    }

    /// Queries what the source retains for the connector, such as WAL. The worker calls it
    /// periodically while the connector is paused, stopped or failed. The default reports nothing.
    ///
    /// # Errors
    /// If the source cannot be queried.
    async fn hold(&self, _config: &Config) -> Result<Option<Hold>, ConnectorError> {
        Ok(None)
    }

    /// Keeps the connector's objects in the source database from harming the application, until it
    /// is dropped (rule R8). The worker runs it while the connector is paused, stopped or failed.
    /// It returns at once if there is nothing to watch, which is the default.
    ///
    /// # Errors
    /// If the source cannot be queried. The worker calls it again after [`Self::hold`] has succeeded.
    async fn protect(&self, _config: &Config) -> Result<(), ConnectorError> {
        Ok(())
    }

    /// Frees the resources that the source database keeps for a stopped connector, such as a
    /// replication slot. It is called on request when an operator deletes the connector.
    ///
    /// It must free a resource only if the stored `offset` proves that this connector owns it.
    /// Returns a description of what was freed, or `None` if there was nothing (the default).
    ///
    /// # Errors
    /// If the resource belongs to someone else or is in use, or the source cannot be queried.
    async fn release(
        &self,
        _config: &Config,
        _offset: Option<&SourceOffset>,
    ) -> Result<Option<String>, ConnectorError> {
        Ok(None)
    }

    /// Lists the objects that the connector needs in the source database. The default is none.
    fn objects(&self, _config: &Config) -> Vec<SourceObject> {
        Vec::new()
    }

    /// Drops those of [`Self::objects`] that are no position, when a pipeline is deleted.
    ///
    /// It must drop an object only if the database records it as created by this connector, and
    /// shows no other user. Returns the objects that remain.
    ///
    /// # Errors
    /// If the source cannot be queried, or rejects the statement.
    async fn drop_objects(&self, _config: &Config) -> Result<Vec<SourceObject>, ConnectorError> {
        Ok(Vec::new())
    }

    /// Returns whether this configuration supports exactly-once delivery. If not (the default), the
    /// worker rejects a configuration that requires it.
    fn exactly_once(&self, _config: &Config) -> ExactlyOnce {
        ExactlyOnce::Unsupported
    }

    /// Returns whether the task marks the last record of every source transaction with
    /// [`SourceRecord::boundary`](crate::SourceRecord::boundary). If not (the default), the worker
    /// rejects `transaction.boundary=connector`.
    ///
    /// Unlike with Kafka Connect's `TransactionContext`, a task cannot abort a log transaction. It
    /// must not return records that should stay invisible.
    fn can_define_boundaries(&self, _config: &Config) -> bool {
        false
    }

    /// Returns true if the source has its own settings for handling rows that cannot be delivered.
    ///
    /// The worker then ignores `errors.tolerance` for the source's serialized records, and never
    /// skips one. The default is false.
    fn has_own_error_handling(&self) -> bool {
        false
    }

    /// Creates a task without connecting. The worker calls it for every start and restart. It also
    /// calls it during validation, and then drops the task unstarted.
    ///
    /// # Errors
    /// If the settings contradict each other.
    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>, ConnectorError>;
}

/// One run of a source reader.
///
/// The worker makes one call at a time: `start`, then `poll` and `committed` repeatedly, then
/// `stop`. An error from any of them ends the run. Depending on its [`Retry`](crate::Retry), the
/// worker starts a new task from the stored offset or marks the task as failed. A task that does
/// not end within the drain timeout and a short grace period is dropped without `stop`.
#[async_trait]
pub trait SourceTask: Send {
    /// Connects and resumes at `start.offset`, or starts from the beginning if there is no
    /// position. The generation is already stored, and the trail, schema and side topics exist.
    ///
    /// # Errors
    /// If the source cannot be opened, or cannot resume at the offset (rule P3).
    async fn start(
        &mut self,
        start: Start,
        store: Arc<dyn TaskStore>,
    ) -> Result<(), ConnectorError>;

    /// Returns the next items in source order. Must return within 200 ms, with no items if nothing
    /// arrived, because the worker stores offsets and checks for a stop only between calls.
    ///
    /// A stopping worker may discard items. Their positions are not stored, so they are read again.
    ///
    /// # Errors
    /// If the source fails or a change cannot be delivered (rule R5).
    async fn poll(&mut self) -> Result<Vec<SourceItem>, ConnectorError>;

    /// Reports that `position` is stored. Only now may the task let the source discard the changes
    /// up to it (rule P1). The worker reports only the latest position each time it stores an
    /// offset.
    ///
    /// # Errors
    /// If the source cannot be notified. The position remains stored.
    async fn committed(&mut self, position: &dyn Position) -> Result<(), ConnectorError>;

    /// Closes the connection. It is also called after an error, including one from `start`. Must
    /// not confirm a position to the source that is not stored.
    async fn stop(&mut self);

    /// Returns the topic of each described table under per-table routing, before any transform.
    /// `tables` is the whole schema topic, which other tasks may also write. The default knows none.
    fn table_topics(&self, _tables: &[TableDescription]) -> Vec<Arc<str>> {
        Vec::new()
    }

    /// Returns true if the settings can give several tables one topic under per-table routing.
    fn may_merge_tables(&self) -> bool {
        false
    }

    /// Returns the format of the task's column values, which the worker states in each `hw` header.
    /// The worker calls this once, before [`Self::start`]. The default states no format.
    fn value_format(&self) -> Option<ValueFormat> {
        None
    }

    /// Returns true if the task will produce no more records until its latest position has been
    /// stored and passed to [`Self::committed`].
    ///
    /// The worker then stores that position at once, without waiting for the flush or transaction
    /// interval. The default is false.
    fn awaits_commit(&self) -> bool {
        false
    }

    /// Returns one sentence for the status that says what the task is doing and whether it is
    /// making progress (rule U4). The worker calls this between polls, so it must not block.
    fn activity(&self) -> String;

    /// Returns the numbers from the [`Self::activity`] status message as name-value pairs. It must
    /// not block. The default implementation returns an empty list.
    fn facts(&self) -> Vec<Fact> {
        Vec::new()
    }

    /// Returns the tables whose delivered rows may differ from the source, and for which no
    /// snapshot is queued or running.
    ///
    /// The worker calls this between polls. The default implementation returns an empty list.
    fn stale_tables(&self) -> Vec<StaleTable> {
        Vec::new()
    }

    /// Starts a barrier: a request to deliver every change that the source has committed so far.
    /// Returns false if barriers are unsupported, which is the default.
    ///
    /// This method must not block. The worker requests no other barrier until this one is complete.
    fn request_barrier(&mut self) -> bool {
        false
    }

    /// Returns true once [`Self::poll`] has returned everything that the requested barrier covers:
    ///
    /// - every change that was committed before the request,
    /// - the results of a catalog check that began after the request, and
    /// - every snapshot that was requested before the barrier, or that those changes or that check
    ///   made necessary.
    fn has_passed_barrier(&self) -> bool {
        false
    }

    /// Returns the data, such as WAL, that the source was retaining for the task at the last check.
    /// It must not block. The default is `None`.
    fn hold(&self) -> Option<Hold> {
        None
    }
}
