//! The dead-letter topic, which receives records that a sink cannot handle and rows that a source
//! cannot deliver.
//!
//! A sink's letter always has its cause in a header. The headers of Kafka Connect's dead letter
//! queue (KIP-298) are optional.

use std::borrow::Cow;
use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_connector::text::show_row_data;
use highwater_connector::{ConnectorError, LogRecord, TopicPartition};
use highwater_kafka_client::{ErrorCode, NewTopic, OutgoingRecord, Writer};

use crate::config::{DEAD_LETTER_REPLICAS, DeadLetterSettings, ProducerSettings, Stage};
use crate::dead_letters::{CAUSE_HEADER, CONTEXT_PREFIX, Origin, Queue, StoredCause};
use crate::storage::{Cluster, OffsetTopics, log_error, topics};

/// Number of bytes reserved for the error headers that are added when a record is written to the
/// dead-letter topic.
pub(crate) const LETTER_HEADERS: usize = 64 << 10;

/// The number of newest letters that a retry or a restart does not write again.
const MAX_REMEMBERED_LETTERS: u16 = 10_000;

/// The longest wait for the resolved letters. A source's open transaction in the offsets topic
/// hides them, and must not keep a sink from starting.
const RECALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The cause of a dead letter, and the task that produced it.
pub(crate) struct Cause<'a> {
    pub(crate) connector: &'a str,
    pub(crate) task: u32,
    pub(crate) stage: Stage,
    /// The class of the sink, converter or transform that failed.
    pub(crate) class: &'a str,
    pub(crate) error: &'a ConnectorError,
}

/// Writes dead letters and tracks their acknowledgements.
pub(crate) struct DeadLetters {
    settings: DeadLetterSettings,
    /// Whether the topic was created when this writer was opened.
    pub(crate) is_topic_new: bool,
    writer: Box<dyn Writer>,
    /// Unacknowledged letters in send order: the sequence number, and the original partition and
    /// offset.
    in_flight: VecDeque<(u64, TopicPartition, i64)>,
    /// The origins of the newest letters.
    written: HashSet<Origin>,
    /// The same origins, oldest first.
    written_order: VecDeque<Origin>,
}

impl DeadLetters {
    /// Opens a writer for the dead-letter topic. Creates the topic with one partition if it does
    /// not exist.
    pub(crate) async fn open(
        settings: DeadLetterSettings,
        cluster: &Cluster,
        mut sending: ProducerSettings,
    ) -> Result<Self, ConnectorError> {
        sending.max_record_bytes = sending.max_record_bytes.saturating_add(LETTER_HEADERS);
        let replication = settings.replication;
        let topic = NewTopic { replication, ..NewTopic::of_one(&settings.topic) };
        let is_topic_new =
            topics::create_configured(&cluster.admin, &topic, DEAD_LETTER_REPLICAS).await?;
        let writer = cluster.writer(sending, None).map_err(|error| log_error(&error))?;
        let (in_flight, written, written_order) = Default::default();
        Ok(Self { settings, is_topic_new, writer, in_flight, written, written_order })
    }

    /// Reads the newest pending letters that earlier runs of a sink wrote.
    pub(crate) async fn recall(
        &mut self,
        cluster: &Cluster,
        offsets: &OffsetTopics,
        connector: &str,
    ) -> Result<(), ConnectorError> {
        let topic = &self.settings.topic;
        let read = async {
            let opened = Queue::open(cluster, offsets, connector, topic);
            let Ok(queue) = tokio::time::timeout(RECALL_TIMEOUT, opened).await else {
                tracing::warn!(
                    topic,
                    "earlier dead letters were not read in time, so they may be repeated"
                );
                return Ok(Vec::new());
            };
            queue?.newest_origins(MAX_REMEMBERED_LETTERS).await
        };
        let origins = match read.await {
            // A user who may only write the topic can still run the sink.
            Err(error) if error.is(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                tracing::warn!(topic, %error, "dead letters cannot be read, so they are not counted and may be repeated");
                return Ok(());
            }
            read => read.map_err(|error| log_error(&error))?,
        };
        origins.into_iter().for_each(|origin| self.remember(origin));
        Ok(())
    }

    /// Returns true if one of the newest letters is for this record.
    pub(crate) fn has(&self, record: &LogRecord) -> bool {
        self.written.contains(&Origin::of(record))
    }

    fn remember(&mut self, origin: Origin) {
        self.written.insert(origin.clone());
        self.written_order.push_back(origin);
        if self.written_order.len() > MAX_REMEMBERED_LETTERS.into()
            && let Some(oldest) = self.written_order.pop_front()
        {
            self.written.remove(&oldest);
        }
    }

    /// Sends a dead letter. Waits only while too many are in flight.
    pub(crate) async fn send(
        &mut self,
        record: &LogRecord,
        cause: &Cause<'_>,
    ) -> Result<(), ConnectorError> {
        let letter = letter(&self.settings, record, cause);
        let sequence = self.writer.send(letter).await.map_err(|error| log_error(&error))?;
        self.in_flight.push_back((sequence, record.from.clone(), record.offset));
        self.remember(Origin::of(record));
        Ok(())
    }

    /// Builds the record to write to the dead-letter topic for a failed source record. Unlike a
    /// sink's record, a source record has no Kafka partition or offset yet.
    pub(crate) fn letter_of(
        &self,
        mut record: OutgoingRecord,
        cause: &Cause<'_>,
    ) -> OutgoingRecord {
        if self.settings.headers {
            record
                .headers
                .extend(context_headers(vec![("topic", record.topic.to_string())], cause));
        }
        OutgoingRecord { topic: self.settings.topic.as_str().into(), partition: None, ..record }
    }

    /// Sends one letter and waits for its acknowledgement.
    pub(crate) async fn write(&mut self, letter: OutgoingRecord) -> Result<(), ConnectorError> {
        self.writer.send(letter).await.map_err(|error| log_error(&error))?;
        self.settle().await.map(drop)
    }

    /// Returns the original partitions and offsets of the letters acknowledged since the last call.
    pub(crate) fn collect(&mut self) -> Result<Vec<(TopicPartition, i64)>, ConnectorError> {
        let acknowledged = self.writer.acknowledged().map_err(|error| log_error(&error))?;
        let Some(last) = acknowledged.last().map(|last| last.sequence) else {
            return Ok(Vec::new());
        };
        let count = self.in_flight.iter().take_while(|(sequence, ..)| *sequence <= last).count();
        Ok(self
            .in_flight
            .drain(..count)
            .map(|(_, partition, offset)| (partition, offset))
            .collect())
    }

    /// Waits until all letters are acknowledged, and returns their original partitions and offsets.
    pub(crate) async fn settle(&mut self) -> Result<Vec<(TopicPartition, i64)>, ConnectorError> {
        self.writer.commit().await.map_err(|error| log_error(&error))?;
        self.collect()
    }
}

fn letter(settings: &DeadLetterSettings, record: &LogRecord, cause: &Cause<'_>) -> OutgoingRecord {
    let own = record.headers.iter().map(|(name, value)| (name.clone().into(), value.clone()));
    let mut headers: Vec<(Cow<'static, str>, Bytes)> = own.collect();
    if settings.headers {
        let origin = vec![
            ("topic", record.from.topic.to_string()),
            ("partition", record.from.partition.to_string()),
            ("offset", record.offset.to_string()),
        ];
        headers.extend(context_headers(origin, cause));
    }

    let what = show_row_data(&cause.error.what);
    let stored = StoredCause::new(cause.connector, cause.error.code, &what, Origin::of(record));
    headers.push((CAUSE_HEADER.into(), stored.encode()));
    OutgoingRecord {
        topic: settings.topic.as_str().into(),
        partition: None,
        key: record.key.clone(),
        value: record.value.clone(),
        headers,
    }
}

/// Returns the `__connect.errors.*` headers that describe why a record failed. All values are text,
/// including numbers.
fn context_headers(
    origin: Vec<(&'static str, String)>,
    cause: &Cause<'_>,
) -> impl Iterator<Item = (Cow<'static, str>, Bytes)> {
    let Cause { connector, task, stage, class, error } = cause;
    let entries = [
        ("connector.name", (*connector).to_owned()),
        ("task.id", task.to_string()),
        ("stage", stage.name().to_owned()),
        ("class.name", (*class).to_owned()),
        ("exception.class.name", error.code.to_owned()),
        ("exception.message", show_row_data(&error.what)),
        ("exception.stacktrace", show_row_data(&error.to_string())),
    ];
    origin
        .into_iter()
        .chain(entries)
        .map(|(name, value)| (format!("{CONTEXT_PREFIX}{name}").into(), value.into()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_connector::ErrorKind;

    use super::*;

    #[test]
    fn dead_letter_is_the_original_record_plus_context_headers() {
        let record = LogRecord {
            from: TopicPartition::new("orders", 2),
            offset: 17,
            timestamp: 5,
            key: Some("k".into()),
            value: None,
            headers: vec![("trace".to_owned(), "t".into())],
        };
        let error = ConnectorError::stop("X_1", ErrorKind::Data, "it is odd", "mend it");
        let cause = Cause {
            connector: "c",
            task: 3,
            stage: Stage::ValueConverter,
            class: "Json",
            error: &error,
        };
        let mut settings =
            DeadLetterSettings { topic: "dead".to_owned(), replication: -1, headers: false };
        let plain = letter(&settings, &record, &cause);
        assert_eq!((&*plain.topic, plain.key, plain.value), ("dead", Some("k".into()), None));
        let stored = StoredCause::new("c", "X_1", "it is odd", Origin::of(&record)).encode();
        assert_eq!(plain.headers, [("trace".into(), "t".into()), (CAUSE_HEADER.into(), stored)]);
        settings.headers = true;
        let told: BTreeMap<_, _> = letter(&settings, &record, &cause).headers.into_iter().collect();
        for (name, value) in [
            ("trace", "t"),
            ("__connect.errors.topic", "orders"),
            ("__connect.errors.partition", "2"),
            ("__connect.errors.offset", "17"),
            ("__connect.errors.connector.name", "c"),
            ("__connect.errors.task.id", "3"),
            ("__connect.errors.stage", "VALUE_CONVERTER"),
            ("__connect.errors.class.name", "Json"),
            ("__connect.errors.exception.class.name", "X_1"),
            ("__connect.errors.exception.message", "it is odd"),
        ] {
            assert_eq!(told[name], value, "{name}");
        }
        assert_eq!(told.len(), 12);
    }
}
