//! The clients of the target cluster, and bounded reads of its topics.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use highwater_connector::ConnectorError;
use highwater_kafka_client::{
    Admin, ErrorCode, KafkaError, NewTopic, OffsetSpec, ReadRecord, Reader, ReaderSettings,
    TransactionSettings, Writer, WriterSettings,
};
use tokio::time::{Instant, sleep};

use crate::error::{CODES, Result, cluster_error, unusable_topic};
use crate::settings::{CLEANUP_POLICY, KafkaSinkSettings};

pub(crate) const MAX_MESSAGE_BYTES: &str = "max.message.bytes";

/// The largest record, whatever its topic allows. Brokers accept requests of 100 MiB by default.
const MAX_RECORD_BYTES: usize = 64 << 20;
const MIN_COMPACTION_LAG: &str = "min.compaction.lag.ms";

const IN_FLIGHT_BYTES: usize = 8 << 20;
const FETCH_BYTES: u32 = 1 << 20;

/// The time after which an outage becomes an error, which the status shows and the worker retries.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_RETRY_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The properties of a topic that decide how it is written.
#[derive(Clone, Debug)]
pub(crate) struct RemoteTopic {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) partitions: i32,
    pub(crate) is_compacted: bool,
    /// Whether retention deletes old records.
    pub(crate) expires: bool,
    /// Whether compaction is delayed, so that consumers get every change.
    has_compaction_lag: bool,
    pub(crate) max_record_bytes: usize,
}

impl RemoteTopic {
    /// Returns true if consumers can rely only on the last record of each key.
    pub(crate) const fn keeps_only_latest(&self) -> bool {
        self.is_compacted && !self.has_compaction_lag
    }

    /// Fails if the topic rejects the records of `table`, which has no key.
    pub(crate) fn admit_keyless(&self, table: &str) -> Result<()> {
        if !self.is_compacted {
            return Ok(());
        }
        let what = format!("table {table} has no key, but its topic {} is compacted", self.name);
        Err(unusable_topic(what, "set the topic's cleanup.policy to delete, or exclude the table"))
    }
}

/// Returns the warning about a compacted topic that gets events.
pub(crate) fn compaction_warning(topic: &str) -> String {
    format!(
        "topic {topic} is compacted, so a consumer that falls behind misses events, and none gets a \
         truncate; set its {CLEANUP_POLICY} to delete"
    )
}

pub(crate) fn max_record_bytes(config: &BTreeMap<String, String>) -> usize {
    let stated = config.get(MAX_MESSAGE_BYTES).and_then(|it| it.parse().ok());
    MAX_RECORD_BYTES.min(stated.unwrap_or(MAX_RECORD_BYTES))
}

/// The rights that the next use of a topic needs.
#[derive(Clone, Copy)]
pub(crate) enum TopicRights {
    Write,
    ReadAndWrite,
}

fn missing_right(topic: &str) -> ConnectorError {
    let what = format!("the login lacks a right to topic {topic}");
    let remedy = "grant Read and Write on the topic".into();
    ConnectorError { remedy, ..CODES.interrupted(what) }
}

/// Returns true if the cluster refuses one topic, and may still accept the others.
fn is_about_topic(error: &KafkaError) -> bool {
    let codes = [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::POLICY_VIOLATION];
    codes.into_iter().any(|code| error.is(code))
}

#[derive(Clone)]
pub(crate) struct TargetCluster {
    pub(crate) admin: Admin,
    reader: Reader,
}

impl TargetCluster {
    pub(crate) fn new(settings: &KafkaSinkSettings) -> Self {
        let timeouts =
            ReaderSettings { retry_for: REQUEST_RETRY_TIME, ..ReaderSettings::default() };
        let reader =
            Reader::restricted(&settings.bootstrap, timeouts, settings.caller.broker_filter());
        Self { admin: Admin::new(reader.clone()), reader }
    }

    pub(crate) async fn log_in(&self) -> Result<()> {
        self.admin.cluster_id().await.map(drop).map_err(cluster_error)
    }

    /// Opens a writer. A transactional one fences the previous writer of the state topic.
    pub(crate) async fn open_writer(
        settings: &KafkaSinkSettings,
        state_topic: &str,
    ) -> Result<Box<dyn Writer>> {
        // Otherwise each retry would send its records again, and fail only at their commit.
        if !Self::new(settings).admin.may_write(state_topic).await.map_err(cluster_error)? {
            return Err(missing_right(state_topic));
        }

        let transactions = |timeout| TransactionSettings { id: state_topic.to_owned(), timeout };
        let options = WriterSettings {
            max_in_flight_bytes: IN_FLIGHT_BYTES,
            max_request_bytes: MAX_RECORD_BYTES,
            delivery_timeout: DELIVERY_TIMEOUT,
            compression: settings.compression,
            transactions: settings.transaction_timeout.map(transactions),
            ..WriterSettings::new(&settings.bootstrap)
        };

        let mut writer =
            highwater_kafka_client::restricted_writer(&options, settings.caller.broker_filter());
        writer.begin().await.map_err(cluster_error)?;
        Ok(writer)
    }

    pub(crate) async fn describe(&self, name: &str) -> Result<Option<RemoteTopic>> {
        let Some(topic) = self.admin.describe_topic(name).await.map_err(cluster_error)? else {
            return Ok(None);
        };
        let config = self.admin.topic_config(name).await.map_err(cluster_error)?;
        let policy = config.get(CLEANUP_POLICY).map_or("delete", String::as_str);

        Ok(Some(RemoteTopic {
            name: topic.name,
            id: topic.id.to_string(),
            partitions: topic.partitions,
            is_compacted: policy.contains("compact"),
            expires: policy.contains("delete"),
            has_compaction_lag: config.get(MIN_COMPACTION_LAG).is_some_and(|lag| lag != "0"),
            max_record_bytes: max_record_bytes(&config),
        }))
    }

    /// Returns the error with which the cluster would refuse to create or use a topic. Changes nothing.
    pub(crate) async fn refusal(
        &self,
        topic: &NewTopic,
        rights: TopicRights,
    ) -> Result<Option<ConnectorError>> {
        match self.has_rights(topic, rights).await {
            Ok(true) => Ok(None),
            Ok(false) => Ok(Some(missing_right(&topic.name))),
            Err(error) if is_about_topic(&error) => Ok(Some(cluster_error(error))),
            Err(error) => Err(cluster_error(error)),
        }
    }

    async fn has_rights(&self, topic: &NewTopic, rights: TopicRights) -> Result<bool, KafkaError> {
        if self.admin.describe_topic(&topic.name).await?.is_none() {
            return self.admin.validate_topic(topic).await.map(|_| true);
        }
        self.admin.topic_config(&topic.name).await?;
        match rights {
            TopicRights::Write => self.admin.may_write(&topic.name).await,
            TopicRights::ReadAndWrite => self.admin.may_read_and_write(&topic.name).await,
        }
    }

    /// Creates a topic unless it exists. Checking first avoids the need for the Create permission.
    pub(crate) async fn ensure(&self, topic: &NewTopic) -> Result<RemoteTopic> {
        if let Some(existing) = self.describe(&topic.name).await? {
            return Ok(existing);
        }

        self.admin.create_topic(topic).await.map_err(cluster_error)?;
        let created = self.describe(&topic.name).await?;
        created
            .ok_or_else(|| CODES.interrupted(format!("the new topic {} is not ready", topic.name)))
    }

    /// Like [`Self::ensure`], for the state topic, which can do without its segment size.
    pub(crate) async fn ensure_state(&self, topic: &NewTopic) -> Result<RemoteTopic> {
        if let Some(existing) = self.describe(&topic.name).await? {
            return Ok(existing);
        }

        self.admin.create_own_topic(topic).await.map_err(cluster_error)?;
        self.ensure(topic).await
    }

    /// Returns the offset range of each partition, including open transactions.
    pub(crate) async fn extents(&self, topic: &RemoteTopic) -> Result<Vec<Range<i64>>> {
        let mut extents = Vec::new();
        for partition in 0..topic.partitions {
            let stable = self.reader.list_offset(&topic.name, partition, OffsetSpec::Latest).await;
            let stable = stable.map_err(cluster_error)?.map_or(0, |listed| listed.offset);
            let fetched = self.reader.fetch(&topic.name, partition, stable, 1).await;
            let marks = fetched.map_err(cluster_error)?.watermarks;
            extents.push(marks.log_start.max(0)..marks.high_watermark.max(stable));
        }
        Ok(extents)
    }

    /// Returns the next committed records of `unread`, and removes their offsets from it.
    ///
    /// It waits for open transactions, because Kafka confirms a commit before its records are readable.
    pub(crate) async fn next_records(
        &self,
        topic: &str,
        partition: i32,
        unread: &mut Range<i64>,
    ) -> Result<Vec<ReadRecord>> {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        while Instant::now() < deadline {
            let fetched = self.reader.fetch(topic, partition, unread.start, FETCH_BYTES).await;
            let mut fetched = fetched.map_err(cluster_error)?;
            if fetched.next_offset > unread.start {
                fetched.records.retain(|record| unread.contains(&record.offset));
                unread.start = fetched.next_offset;
                return Ok(fetched.records);
            }

            // Compaction has removed all remaining records of the range.
            if fetched.watermarks.last_stable >= unread.end {
                unread.start = unread.end;
                return Ok(Vec::new());
            }
            sleep(POLL_INTERVAL).await;
        }

        let mut error =
            CODES.interrupted(format!("an open transaction blocks the reading of topic {topic}"));
        error.remedy = "wait until its producer or its timeout ends the transaction".into();
        Err(error)
    }

    /// Passes the committed records at these offsets to `take`, until it breaks.
    pub(crate) async fn read(
        &self,
        topic: &str,
        partition: i32,
        mut offsets: Range<i64>,
        mut take: impl FnMut(ReadRecord) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>> {
        while !offsets.is_empty() {
            let records = self.next_records(topic, partition, &mut offsets).await?;
            if records.into_iter().try_for_each(&mut take).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Reads partition 0 up to its first open transaction, and returns the next offset.
    pub(crate) async fn read_stable(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(ReadRecord) + Send),
    ) -> Result<i64> {
        self.reader.read_all(topic, 0, take).await.map_err(cluster_error)
    }

    /// Returns true if a topic has no committed record.
    pub(crate) async fn is_empty(&self, topic: &RemoteTopic) -> Result<bool> {
        for (partition, extent) in (0..).zip(self.extents(topic).await?) {
            if self
                .read(&topic.name, partition, extent, |_| ControlFlow::Break(()))
                .await?
                .is_break()
            {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
