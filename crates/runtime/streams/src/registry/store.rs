//! Stores stream resources in a compacted topic. The key is the stream's name and the value is its
//! configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::rules::fields::Problem;
use highwater_kafka_client::{Bootstrap, Fetched, KafkaError, NewTopic, ReadRecord};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Stream;
use crate::api_error::ApiError;
use crate::error::StreamsError;
use crate::resource::Resource;
use crate::source::kafka_log::KafkaLog;
use crate::source::log::{Log, TopicPartition};

/// Format version of a stream definition in the state topic.
const VERSION: u8 = 1;

#[derive(Serialize, Deserialize)]
struct Stored {
    v: u8,
    stream: Value,
    #[serde(flatten)]
    creation: Creation,
}

/// The properties that a stream gets when it is created, and keeps while it reads the same topic.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Creation {
    /// Whether the source already hid a part of the trail. The stream then never starts a consumer
    /// there (rule R12).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) skips_hidden_history: bool,
    /// Whether tokens identify the end of their snapshots even if release 0.3.0 wrote it. An older
    /// stream must keep the tokens that it has issued (rule S1).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) fingerprints_snapshots: bool,
    /// The late columns (added or renamed after their table was first described) that the rules
    /// tested when they were written, or `None` if unknown. New rules replace them, because they also
    /// invalidate the consumers' tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) late_columns: Option<BTreeSet<String>>,
}

/// A stored stream that this release cannot read. Requests for it are rejected; other streams are
/// not affected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Unreadable {
    pub(crate) stream: String,
    /// The name of the topic that stores the stream definitions.
    pub(crate) topic: String,
    pub(crate) offset: i64,
    /// The parse error.
    pub(crate) detail: String,
}

impl Unreadable {
    /// Returns the error for requests that name this stream.
    pub(crate) fn error(&self) -> ApiError {
        let Self { stream, topic, offset, detail } = self;
        ApiError::conflict(
            "stream_unreadable",
            format!(
                "the definition of stream {stream} in topic {topic} at offset {offset} cannot be read: {detail}"
            ),
            format!(
                "start the release that wrote the definition, or delete the stream with `highwater stream \
                 delete {stream}` and recreate it"
            ),
        )
        .keeping("the stored stream, unchanged, and everything in the log")
    }
}

/// The streams loaded from the state topic.
#[derive(Default)]
pub(crate) struct Restored {
    pub(crate) streams: Vec<Arc<Stream>>,
    pub(crate) unreadable: Vec<Unreadable>,
}

/// Creates the state topic if it is missing, and loads its streams.
pub(crate) async fn restore(log: &dyn Log, topic: &str) -> Result<Restored, StreamsError> {
    let failed = |source| StreamsError::State { topic: topic.to_owned(), source };
    log.create_topic(&state_topic(topic)).await.map_err(failed)?;
    read(log, topic).await.map_err(failed)
}

/// Creates the topic for the definitions of streams, unless it exists.
///
/// # Errors
/// The cluster rejects the request or is unreachable.
pub async fn create_state_topic(bootstrap: &Bootstrap, topic: &str) -> Result<(), KafkaError> {
    KafkaLog::new(bootstrap).create_topic(&state_topic(topic)).await.map(drop)
}

fn state_topic(name: &str) -> NewTopic {
    NewTopic {
        // The whole topic is read at startup. Small segments let compaction keep it small.
        configs: [
            ("cleanup.policy".to_owned(), "compact".to_owned()),
            ("segment.bytes".to_owned(), "16777216".to_owned()),
            ("segment.ms".to_owned(), "86400000".to_owned()),
        ]
        .into(),
        ..NewTopic::of_one(name)
    }
}

/// Loads the streams from the state topic.
pub(crate) async fn read(log: &dyn Log, topic: &str) -> Result<Restored, KafkaError> {
    let newest = read_newest(log, topic).await?;
    let mut restored = Restored::default();
    for (name, record) in &newest {
        match parse_stream(name, record) {
            Ok(stream) => restored.streams.push(stream),
            Err(detail) => restored.unreadable.push(unreadable(topic, name, record, detail)),
        }
    }
    Ok(restored)
}

fn unreadable(topic: &str, name: &str, record: &ReadRecord, detail: String) -> Unreadable {
    tracing::error!(
        stream = name,
        topic,
        offset = record.offset,
        detail,
        "cannot read a stored stream definition"
    );
    let stream = name.to_owned();
    let topic = topic.to_owned();
    Unreadable { stream, topic, offset: record.offset, detail }
}

/// Returns the newest record of each stream that has not been deleted.
async fn read_newest(
    log: &dyn Log,
    topic: &str,
) -> Result<BTreeMap<String, ReadRecord>, KafkaError> {
    const FETCH_BYTES: u32 = 1 << 20;
    let at = TopicPartition::first(topic);
    let end = log.end_offset(&at).await?;
    let mut next = log.start_offset(&at).await?;
    let mut newest = BTreeMap::new();
    while next < end {
        let Fetched { records, next_offset, watermarks } =
            log.fetch(&at, next, FETCH_BYTES).await?;
        if next_offset <= next && watermarks.last_stable >= end {
            // Compaction has left nothing from here to the end.
            break;
        }

        if next_offset <= next {
            return Err(KafkaError::Malformed {
                what: format!("topic {topic} at offset {next}"),
                detail: format!(
                    "no records can be read at this offset, although the log ends at {end}"
                ),
            });
        }

        next = next_offset;
        for record in records {
            let name = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
            match record.value {
                Some(_) => drop(newest.insert(name.into_owned(), record)),
                None => drop(newest.remove(name.as_ref())),
            }
        }
    }
    Ok(newest)
}

pub(crate) fn parse_stream(name: &str, record: &ReadRecord) -> Result<Arc<Stream>, String> {
    let value = record.value.as_deref().unwrap_or_default();
    let stored: Stored = serde_json::from_slice(value).map_err(|error| error.to_string())?;
    if stored.v > VERSION {
        return Err(format!(
            "the definition has version {}, but this release reads only up to version {VERSION}",
            stored.v
        ));
    }
    let resource =
        Resource::parse(&stored.stream).map_err(|problems| Problem::summary(&problems))?;
    Ok(Stream::new(name, resource, stored.creation))
}

/// Stores a stream, and returns once it is durable.
pub(crate) async fn store(log: &dyn Log, topic: &str, stream: &Stream) -> Result<(), KafkaError> {
    let Stream { name, resource, creation, .. } = stream;
    let stored = Stored { v: VERSION, stream: resource.to_json(), creation: creation.clone() };
    // A JSON value always serialises.
    log.put(topic, name, Some(serde_json::to_vec(&stored).unwrap_or_default())).await
}

/// Deletes a stream, and returns once the deletion is durable.
pub(crate) async fn remove(log: &dyn Log, topic: &str, name: &str) -> Result<(), KafkaError> {
    log.put(topic, name, None).await
}
