//! The traits that a sink implements: [`SinkConnector`] and [`SinkTask`].
//!
//! A record is *accepted* once [`SinkTask::put`] has taken it. It is *durable* once it would
//! survive a crash of the task and of the target system. The worker commits offsets only for
//! durable records, so a crash can repeat records but cannot lose them.

pub(crate) mod operations;
pub(crate) mod rebuild_store;
pub(crate) mod removal_evidence;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connect_data::{Header, SchemaAndValue};
use highwater_protocol::TopicPartition;

use crate::definitions::Definitions;
use crate::{
    Claim, Config, ConfigDef, ConnectorError, Fact, Hw, Problem, SideTopics, TableDescription,
};
use operations::{Attempt, AttemptContent, Replay, RuleSettings, SampleRow, WorkerOptions};
use removal_evidence::RemovalEvidence;

/// The next offset to read in each partition. An offset covers all records before it.
pub type SinkOffsets = BTreeMap<TopicPartition, i64>;

/// A record after the connector's converters and transforms.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SinkRecord {
    /// The record as it was read from the log. Offset commits use its topic and offset, even if a
    /// transform renamed the topic.
    pub original: LogRecord,
    /// The topic name after transforms.
    pub topic: Arc<str>,
    /// The converted key and its schema.
    pub key: SchemaAndValue,
    /// The converted value and its schema. The value is null for a tombstone.
    pub value: SchemaAndValue,
    /// Headers, in order.
    pub headers: Vec<Header>,
}

impl SinkRecord {
    /// Creates a sink record from a log record without running converters. The converted key, value
    /// and headers are left empty. See [`SinkTask::reads_raw`].
    pub fn raw(original: LogRecord) -> Self {
        let topic = Arc::clone(&original.from.topic);
        let null = SchemaAndValue::default;
        Self { original, topic, key: null(), value: null(), headers: Vec::new() }
    }

    /// Returns true if the key, the value and the headers are empty, as [`Self::raw`] leaves them.
    #[inline]
    pub fn is_raw(&self) -> bool {
        let is_unset = |part: &SchemaAndValue| part.schema.is_none() && part.value.is_null();
        self.headers.is_empty() && is_unset(&self.key) && is_unset(&self.value)
    }
}

/// A record as it is stored in the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogRecord {
    /// The topic and partition.
    pub from: TopicPartition,
    /// The record's offset in its topic partition.
    pub offset: i64,
    /// The timestamp in milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The encoded key, or `None` for a null key.
    pub key: Option<Bytes>,
    /// Value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// Headers, in order.
    pub headers: Vec<(String, Bytes)>,
}

/// A record that a sink publishes to report the result of a write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Receipt {
    /// The destination topic.
    pub topic: Arc<str>,
    /// The encoded key, or `None` for a null key.
    pub key: Option<Bytes>,
    /// The encoded value.
    pub value: Bytes,
    /// Headers, in order.
    pub headers: Vec<(&'static str, Bytes)>,
}

/// A failure in a sink that writes accepted records in the background.
#[derive(Clone, Debug)]
pub enum SinkFailure {
    /// The sink is retrying. The task fails if this lasts longer than `errors.retry.timeout`.
    Stalled(ConnectorError),
    /// The sink has given up, and the run ends with this error.
    Failed(ConnectorError),
}

/// A sink's report of which records its target system has confirmed as written.
///
/// The worker computes the sink's lag, rate and state from this report (rule U7). Records that the
/// sink reported as bad count as confirmed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SinkProgress {
    /// The target has confirmed all records before these offsets.
    pub confirmed: SinkOffsets,
    /// The first offset that the log must keep for tables that wait. Only a sink of one trail has any.
    pub needed_from: Option<i64>,
    /// The number of accepted records that the target has not yet confirmed. A sink sets it if
    /// records can be confirmed out of order, so that offsets alone would overstate the lag.
    pub unconfirmed: Option<usize>,
    /// A counter that increases when the target makes progress without confirming records, as with
    /// each batch of an open transaction. The worker does not report a stall while it increases.
    pub steps: u64,
    /// Whether the sink is deliberately buffering records, for example until their transaction is
    /// complete. The worker does not report a stall while this is true.
    pub is_holding: bool,
}

/// The place at which a new sink starts to read a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Begin {
    /// The oldest retained record, unless the consumer's `auto.offset.reset` says otherwise.
    #[default]
    Earliest,
    /// The end of the partition.
    Now,
    /// The newest complete snapshot of each table. The topic must be a database source's trail.
    Snapshot,
    /// `Snapshot` on a trail whose first records were deleted, and `Earliest` otherwise.
    Complete,
}

/// A sink plugin. One instance serves all connectors of its class, so methods receive the
/// configuration as an argument. The synchronous methods must not contact the target system.
#[async_trait]
pub trait SinkConnector: Send + Sync {
    /// Returns the accepted values of `connector.class`, the canonical name first.
    fn classes(&self) -> &'static [&'static str];

    /// Returns the version shown in plugin lists and statuses.
    fn version(&self) -> &'static str;

    /// Returns the definition of the sink's own keys, without the worker's keys such as `topics`.
    fn config(&self) -> &ConfigDef;

    /// Returns the problems in a configuration, each attributed to one key. The worker has already
    /// checked the value types.
    ///
    /// Problems that involve no single key are reported by [`Self::task`]. The default
    /// implementation returns an empty list.
    fn problems(&self, _config: &Config) -> Vec<Problem> {
        Vec::new()
    }

    /// Returns the sink's settings that cannot work with the worker's. The default finds none.
    fn conflicts(&self, _config: &Config, _worker: WorkerOptions) -> Vec<Problem> {
        Vec::new()
    }

    /// Returns the sink's rules and masks, which the worker checks against the source's tables (rule
    /// U5). The default has none.
    fn rules(&self, _config: &Config) -> Option<RuleSettings> {
        None
    }

    /// Returns the way in which dead letters are replayed. By default they cannot be.
    fn replay(&self, _config: &Config) -> Replay {
        Replay::Unsupported("its target is neither a webhook nor a database")
    }

    /// Returns true if reading the tables again replaces any changes that the sink has missed. Retention
    /// spares the unconfirmed records of every other sink (rule R20).
    fn is_refillable(&self, config: &Config) -> bool {
        matches!(self.replay(config), Replay::Reread { removes_rows: true })
    }

    /// Sends a test request to the target. The default has no such request, and returns `None`.
    ///
    /// # Errors
    /// If the configuration is invalid. A failed request is not an error.
    async fn send_test(&self, _config: &Config) -> Result<Option<Attempt>, ConnectorError> {
        Ok(None)
    }

    /// Like [`Self::send_test`], but sends a row to the URL and in the form that a real one has.
    ///
    /// # Errors
    /// If the configuration is invalid, or the row cannot be encoded.
    async fn send_sample(
        &self,
        _config: &Config,
        _sample: &SampleRow,
    ) -> Result<Option<(Attempt, AttemptContent)>, ConnectorError> {
        Ok(None)
    }

    /// Returns the resources that the connector needs exclusively, such as an output file. The
    /// worker rejects a second connector with the same claim. The default claims nothing.
    fn claims(&self, _config: &Config) -> Vec<Claim> {
        Vec::new()
    }

    /// Returns true if the sink gives existing rows the default that a `ddl` record carries for a new
    /// column, so that it needs no snapshot of the table. The default is false.
    fn applies_defaults(&self, _config: &Config) -> bool {
        false
    }

    /// Returns true if NULL values must reach the sink as NULL, instead of being replaced with the
    /// field's default value.
    ///
    /// Converter and transform settings can override this. The default implementation returns
    /// false, as in Kafka Connect.
    fn keeps_nulls(&self) -> bool {
        false
    }

    /// Returns true if starting a task writes nothing to the target. The worker then starts one to
    /// check an edited configuration.
    fn starts_read_only(&self) -> bool {
        false
    }

    /// Lets the sink check an operator's change to the offsets of a stopped connector, before the
    /// worker applies it. An offset of `None` resets its partition.
    ///
    /// A sink that stores its own offsets updates them here. The default implementation accepts
    /// every change.
    ///
    /// # Errors
    /// If the change is rejected or the sink's own offsets cannot be updated. The worker then
    /// leaves the group's offsets unchanged.
    async fn alter_offsets(
        &self,
        _config: &Config,
        _wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<(), ConnectorError> {
        Ok(())
    }

    /// Creates a task without connecting. The worker calls it for every start and restart. It also
    /// calls it during validation, and then drops the task unstarted.
    ///
    /// # Errors
    /// If the settings contradict each other.
    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError>;
}

/// The result of [`SinkContext::source_barrier`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SourceBarrier {
    /// The records before this offset have the whole effect of every earlier schema change.
    pub offset: i64,
    /// The tables that have changed, and that the source does not read again by itself.
    pub stale_tables: Vec<String>,
    /// Whether the source delivers existing rows, in snapshots that replace all earlier ones.
    pub replaces_rows: bool,
}

/// The worker's services for a sink task. They may be called at any time and from any thread.
#[async_trait]
pub trait SinkContext: Send + Sync {
    /// Makes the worker continue reading an assigned partition at `offset`, before the next
    /// [`SinkTask::put`].
    ///
    /// A sink calls it to reread records that it lost, or to resume from an offset that it stored
    /// itself. The call does not commit the records before `offset`.
    fn rewind(&self, partition: &TopicPartition, offset: i64);

    /// Asks the worker to call [`SinkTask::pre_commit`] before the flush interval ends.
    fn request_commit(&self);

    /// Reports a record that the sink cannot deliver, and applies `errors.tolerance` to it.
    ///
    /// If the result is `Ok`, the sink continues without the record. The worker does not commit
    /// past the record until its dead letter, if any, is acknowledged.
    ///
    /// # Errors
    /// If bad records are not tolerated or the dead letter cannot be sent. [`SinkTask::put`] must
    /// return this error.
    async fn report(
        &self,
        record: &SinkRecord,
        error: ConnectorError,
    ) -> Result<(), ConnectorError>;

    /// Returns whether records passed to [`Self::report`] are written to a dead-letter topic.
    fn keeps_dead_letters(&self) -> bool;

    /// Adds a request to the task's latest attempts.
    fn note_attempt(&self, _attempt: Attempt, _content: AttemptContent) {}

    /// Returns the task's configuration with its secret references resolved again, for a connection
    /// that the task opens after its start. Returns `None` if they cannot be resolved now.
    async fn current_config(&self) -> Option<Config> {
        None
    }

    /// Returns a reader of other topics, such as schema topics.
    fn side_topics(&self) -> Option<&dyn SideTopics> {
        None
    }

    /// Returns the worker's knowledge for a sink that is about to remove rows of a copy.
    fn removal_evidence(&self) -> Option<&dyn RemovalEvidence> {
        None
    }

    /// Publishes records that report the results of the sink's writes, and waits until the log has
    /// acknowledged them. Missing topics are created.
    ///
    /// # Errors
    /// If the log did not acknowledge them all. Some may have been written.
    async fn publish(&self, receipts: &[Receipt]) -> Result<(), ConnectorError>;

    /// Waits until all bad records passed to [`Self::report`] have been written to the dead-letter
    /// topic.
    ///
    /// A sink that stores its own offsets must call this before it stores an offset past a bad
    /// record.
    ///
    /// # Errors
    /// If a dead letter cannot be written.
    async fn flush_reports(&self) -> Result<(), ConnectorError> {
        Ok(())
    }

    /// Returns the id that distinguishes a topic from an earlier one with the same name, or `None`
    /// if the topic does not exist.
    ///
    /// # Errors
    /// If the log is unreachable.
    async fn topic_id(&self, _topic: &str) -> Result<Option<String>, ConnectorError> {
        Ok(None)
    }

    /// Has the source connector that writes `topic` read the definitions of its tables. Returns
    /// `None` if the worker has no such connector, or if that connector reads no definitions.
    ///
    /// # Errors
    /// If the source cannot be queried.
    async fn source_definitions(
        &self,
        _topic: &str,
    ) -> Result<Option<Definitions>, ConnectorError> {
        Ok(None)
    }

    /// Has the source connector that writes `topic` check its tables, and waits until it has written
    /// the snapshots that they need. Returns `None` if the worker has no such connector.
    ///
    /// # Errors
    /// If that connector is not running.
    async fn source_barrier(&self, _topic: &str) -> Result<Option<SourceBarrier>, ConnectorError> {
        Ok(None)
    }

    /// Reads a stamp of each table from the database behind `topic`, by the table's name. The stamp
    /// changes with each migration that the source notices only later. Returns `None` if the worker
    /// has no such source.
    ///
    /// # Errors
    /// If the database does not answer.
    async fn table_stamps(
        &self,
        _topic: &str,
    ) -> Result<Option<BTreeMap<String, String>>, ConnectorError> {
        Ok(None)
    }

    /// Asks the source connector that writes `topic` to read a table again, for this sink only. The
    /// request is ignored unless [`SourceBarrier::replaces_rows`] holds and the table is idle.
    ///
    /// # Errors
    /// If the log is unreachable.
    async fn request_repair(&self, _topic: &str, _table: &str) -> Result<(), ConnectorError> {
        Ok(())
    }

    /// Returns false if the worker has a source that writes `topic`, and that source is not running.
    /// It does not contact the source's database.
    fn is_source_running(&self, _topic: &str) -> bool {
        true
    }

    /// Returns the timestamp of the partition's first record whose timestamp is `from` or later.
    ///
    /// # Errors
    /// If the log is unreachable.
    async fn record_time(
        &self,
        _partition: &TopicPartition,
        _from: i64,
    ) -> Result<Option<i64>, ConnectorError> {
        Ok(None)
    }

    /// Returns the offset of the oldest record that a partition still has.
    ///
    /// # Errors
    /// If the log is unreachable.
    async fn first_offset(&self, _partition: &TopicPartition) -> Result<i64, ConnectorError> {
        Ok(0)
    }

    /// Reads all table descriptions in a schema topic (rule R4). A missing topic has none.
    ///
    /// # Errors
    /// If the log is unreachable, or the topic has other records.
    async fn table_descriptions(
        &self,
        _topic: &str,
    ) -> Result<Vec<TableDescription>, ConnectorError> {
        Ok(Vec::new())
    }
}

/// One run of a sink writer.
///
/// The worker makes one call at a time. It calls `start` first, and `open` and `close` as
/// partitions are assigned and revoked. In between it calls `put` and `pre_commit`, for open
/// partitions only. A clean shutdown is `drain`, `pre_commit`, `close` and `stop`; after an error
/// from a call only `stop` follows. Calls should return within seconds, because a task that does
/// not end within the drain timeout and a short grace period is dropped without `stop`.
#[async_trait]
pub trait SinkTask: Send {
    /// Connects to the target system. No partition is open yet.
    ///
    /// # Errors
    /// If the target cannot be opened.
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<(), ConnectorError>;

    /// Returns true if the task keeps its own state in the ledger of [`RemovalEvidence::rebuild_store`],
    /// although it may follow no rebuilds. The worker asks before [`Self::start`]. The default is false.
    fn keeps_ledger(&self) -> bool {
        false
    }

    /// Announces newly assigned partitions and the offsets at which reading starts. A sink that
    /// stores its own offsets may call [`SinkContext::rewind`] here. The default does nothing.
    ///
    /// # Errors
    /// If the sink cannot handle the partitions. The run then ends.
    async fn open(&mut self, _partitions: &SinkOffsets) -> Result<(), ConnectorError> {
        Ok(())
    }

    /// Returns the place at which to start a partition. The worker calls this after [`Self::open`].
    /// A committed offset takes precedence, unless the sink has rewound the partition. A sink with
    /// an offset of its own must return `Earliest`.
    fn begin(&self, _partition: &TopicPartition) -> Begin {
        Begin::Earliest
    }

    /// Returns true if the sink decodes this record's bytes itself, from [`SinkRecord::original`].
    ///
    /// The worker then skips the converters, unless the connector has transforms. The converted
    /// key, value and headers stay empty. The default implementation returns false.
    fn reads_raw(&self, _record: &LogRecord) -> bool {
        false
    }

    /// Notifies the sink that the worker skipped a bad record. The call can come before earlier
    /// records have been passed to [`Self::put`]. The default implementation does nothing.
    fn skipped(&mut self, _record: &LogRecord) {}

    /// Notifies the sink that the transaction whose last record is `hw` has ended. The worker hid
    /// that record, because it precedes the snapshot from which its table starts.
    ///
    /// The sink has accepted all earlier records, and possibly later ones.
    fn passed_transaction(&mut self, _partition: &TopicPartition, _hw: &Hw) {}

    /// Notifies the sink that offset `from` of a partition is no longer in the log, so reading
    /// continues at offset `to`. The default implementation returns `Ok`.
    ///
    /// # Errors
    /// If the sink cannot continue without those records. The run then ends.
    fn moved(
        &mut self,
        _partition: &TopicPartition,
        _from: i64,
        _to: i64,
    ) -> Result<(), ConnectorError> {
        Ok(())
    }

    /// Offers records, in order within each partition. Returns how many the sink *accepted*,
    /// counted from the first. A full sink accepts fewer, and the worker offers the rest again
    /// after a pause.
    ///
    /// # Errors
    /// With [`crate::Retry::Backoff`] the sink must have accepted none of the records, and the
    /// worker offers them again until `errors.retry.timeout`. With [`crate::Retry::Never`] the task
    /// fails.
    async fn put(&mut self, records: &[SinkRecord]) -> Result<usize, ConnectorError>;

    /// Flushes what can be flushed quickly, and returns the offsets up to which records are
    /// *durable*.
    ///
    /// `accepted` holds the offset after the accepted records of each open partition. A partition
    /// that is omitted from the result, or exceeds `accepted`, keeps its previous offset. The
    /// worker calls this at each flush interval, on request and before `close`, unless everything
    /// is committed. It cancels the call and ends the run after half the consumer's
    /// `max.poll.interval.ms`.
    ///
    /// # Errors
    /// With [`crate::Retry::Backoff`] the worker asks again later. Otherwise the task fails.
    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets, ConnectorError>;

    /// Reports which records the target system has confirmed. `accepted` has, for each partition,
    /// the offset after the last record that [`Self::put`] took.
    ///
    /// The worker calls this before every poll, so it must not block. The default implementation
    /// returns `None`. Records then count as confirmed once [`Self::pre_commit`] returns their
    /// offsets.
    fn progress(&self, _accepted: &SinkOffsets) -> Option<SinkProgress> {
        None
    }

    /// Returns the current failure of the sink's background writes, if there is one. The default
    /// implementation returns `None`.
    ///
    /// The worker calls this after every poll, even one without records. If the failure ends the
    /// task, the worker shuts the task down cleanly first.
    fn trouble(&self) -> Option<SinkFailure> {
        None
    }

    /// Returns true if the worker must close the task's partitions and open them again at once, so that the
    /// sink can choose another offset. The worker asks before every poll. The default is false.
    fn needs_reopening(&self) -> bool {
        false
    }

    /// Tells the sink whether the connector is paused, so that it can pause its background writes.
    /// The worker calls this before every poll. The default does nothing.
    fn set_paused(&mut self, _paused: bool) {}

    /// Finishes or cancels the background writes for `partitions`, so that the final `pre_commit`
    /// covers everything written. It must return within seconds.
    ///
    /// It is not called for partitions that another consumer has already taken over. The default
    /// implementation does nothing.
    async fn drain(&mut self, _partitions: &[TopicPartition]) {}

    /// Announces that the partitions are no longer assigned. The sink must discard their records
    /// that are not durable, because the next owner reads them again. The default does nothing.
    async fn close(&mut self, _partitions: &[TopicPartition]) {}

    /// Closes the connection. It is also called after an error, including one from `start`.
    async fn stop(&mut self);

    /// Returns one sentence for the status: what the task is doing and whether it is making
    /// progress (rule U4). Must not block.
    fn activity(&self) -> String;

    /// Returns the numbers from the [`Self::activity`] status message as name-value pairs. The
    /// default implementation returns an empty list.
    fn facts(&self) -> Vec<Fact> {
        Vec::new()
    }
}
