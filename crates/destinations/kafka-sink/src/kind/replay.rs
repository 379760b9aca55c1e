//! Reads the rows that a topic has if it is replayed by key.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use highwater_connect_data::Role;
use highwater_connector::{ColumnStates, STATES_HEADER};
use highwater_kafka_client::ReadRecord;
use serde::Deserialize;
use serde_json::Value;
use twox_hash::XxHash3_128;

use crate::author::{AuthorLookup, RecordAuthor};
use crate::cluster::{RemoteTopic, TargetCluster};
use crate::encode::plain_json;
use crate::error::{CODES, Result, invalid_setting};
use crate::settings::KafkaSinkSettings;
use crate::state::{TopicColumn, TopicContent};

pub(super) type ReplayedRow = BTreeMap<String, Value>;

#[derive(Deserialize)]
struct AfterImage {
    after: Option<ReplayedRow>,
}

#[derive(Deserialize)]
struct SimpleRow {
    row: Option<ReplayedRow>,
}

#[derive(Deserialize)]
struct SchemaPayload {
    payload: AfterImage,
}

/// The problems that the replays of a topic have found.
#[derive(Default)]
pub(super) struct ReplayFindings {
    /// Rows of another sink. They are left out, because a repair would remove them (rule R15).
    pub(super) is_shared: AtomicBool,
    /// Rows that lack an unchanged value.
    pub(super) has_partial_rows: AtomicBool,
}

/// Passes the latest row of each key to `take`.
pub(super) async fn replay(
    settings: &KafkaSinkSettings,
    trail: &str,
    topic: &RemoteTopic,
    content: &TopicContent,
    findings: &ReplayFindings,
    mut take: impl FnMut(ReplayedRow),
) -> Result<()> {
    let cluster = TargetCluster::new(settings);
    let mut lookup = AuthorLookup::new(cluster.clone(), settings, trail);
    let avro = settings.avro(Role::Value).map_err(invalid_setting)?;
    let json = plain_json()?;
    let hash = |record: &ReadRecord| {
        XxHash3_128::oneshot(record.key.as_deref().unwrap_or_default()).to_le_bytes()
    };

    for (partition, mut unread) in (0..).zip(cluster.extents(topic).await?) {
        // The first pass keeps only a hash and an offset of each key in memory.
        let mut latest = HashMap::new();
        let note = |record: ReadRecord| {
            match record.value {
                Some(_) => latest.insert(hash(&record), record.offset),
                None => latest.remove(&hash(&record)),
            };
            ControlFlow::Continue(())
        };
        let _ = cluster.read(&topic.name, partition, unread.clone(), note).await?;

        while !unread.is_empty() {
            let mut records = cluster.next_records(&topic.name, partition, &mut unread).await?;
            records.retain(|record| latest.get(&hash(record)) == Some(&record.offset));
            for record in records {
                if let RecordAuthor::OtherSink(_) = lookup.author_of(&record).await? {
                    findings.is_shared.store(true, Ordering::Relaxed);
                    continue;
                }
                if lacks_unchanged_value(&record) {
                    findings.has_partial_rows.store(true, Ordering::Relaxed);
                }

                let ReadRecord { offset, mut value, .. } = record;
                let unreadable = |cause: String| {
                    CODES.interrupted(format!(
                        "offset {offset} of {}-{partition} cannot be read: {cause}",
                        topic.name
                    ))
                };
                if let Some(avro) = &avro {
                    let read = avro.to_connect(value.as_deref()).await;
                    let converted =
                        read.and_then(|it| json.from_connect(it.schema.as_ref(), &it.value));
                    value = converted.map_err(|error| unreadable(error.to_string()))?;
                }

                // The parser's message would quote a value.
                let row = parse_row(&value.unwrap_or_default(), content);
                take(
                    row.ok_or_else(|| unreadable("it has no row in the sink's format".to_owned()))?,
                );
            }
        }
    }
    Ok(())
}

fn lacks_unchanged_value(record: &ReadRecord) -> bool {
    let states = record.header(STATES_HEADER).and_then(|it| ColumnStates::decode(it).ok());
    states.is_some_and(|it| !it.unchanged.is_empty())
}

fn parse_row(json: &Bytes, content: &TopicContent) -> Option<ReplayedRow> {
    if content.has_value_schema {
        serde_json::from_slice::<SchemaPayload>(json).ok()?.payload.after
    } else if content.is_simple {
        serde_json::from_slice::<SimpleRow>(json).ok()?.row
    } else if content.is_envelope {
        serde_json::from_slice::<AfterImage>(json).ok()?.after
    } else {
        serde_json::from_slice(json).ok()
    }
}

/// Returns a column's value as the text to compare. An undecodable value is returned unchanged, so
/// that it shows up as a difference.
pub(super) fn compared_text(row: &ReplayedRow, column: &TopicColumn) -> Option<String> {
    let text = match column.fields.iter().find_map(|field| row.get(field))? {
        Value::Null => return None,
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    Some(column.encoding.decode(&text).unwrap_or(text))
}
