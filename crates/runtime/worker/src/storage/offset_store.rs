//! Stores source offsets in the format of Kafka Connect's `offset.storage.topic`.
//!
//! The key is `["NAME",{partition}]` and the value is `{offset}`. A tombstone resets the offset.
//!
//! Highwater tasks add the headers `hw.tail` and `hw.generation`. Records written by Kafka Connect
//! or by a manual edit do not have these headers.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_connector::{
    GENERATION_HEADER, GenerationMark, SourceOffset, SourcePartition, TAIL_HEADER, Tail,
};
use highwater_kafka_client::{KafkaError, OutgoingRecord, ReadRecord};
use tokio::sync::Mutex;

use super::clients::Cluster;
use super::replay::Replay;

/// Header that holds an operator's reason for changing an offset.
const REASON_HEADER: &str = "hw.reason";

/// The newest offset record of a source partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoredOffset {
    pub(crate) partition: SourcePartition,
    /// The source offset. `None` if the offset was reset, or if the task has not stored its first
    /// offset yet.
    pub(crate) offset: Option<SourceOffset>,
    pub(crate) mark: Option<GenerationMark>,
    pub(crate) tail: Tail,
    /// The last change that was not made by a task, if the topic still contains it.
    pub(crate) last_change: Option<LastChange>,
    /// The error if the record cannot be read. A damaged record must not be treated as a reset.
    pub(crate) damage: Option<String>,
}

/// A change of an offset by an operator, or by another program.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LastChange {
    /// The record's timestamp, in milliseconds since the Unix epoch.
    pub(crate) at_ms: i64,
    /// The reason given for the change. Empty if there was none.
    pub(crate) reason: String,
}

/// An offsets topic and its cached contents.
pub(crate) struct OffsetStore {
    topic: String,
    cache: Mutex<OffsetCache>,
}

struct OffsetCache {
    replay: Replay,
    entries: Entries,
}

/// Stored offsets by connector name and canonical partition text.
pub(crate) type Entries = BTreeMap<(String, String), StoredOffset>;

impl OffsetStore {
    pub(crate) async fn open(cluster: &Cluster, topic: &str) -> Result<Self, KafkaError> {
        let replay = Replay::open(&cluster.reader, &cluster.admin, topic).await?;
        let cache = Mutex::new(OffsetCache { replay, entries: Entries::new() });
        Ok(Self { topic: topic.to_owned(), cache })
    }

    pub(crate) fn topic(&self) -> &str {
        &self.topic
    }

    /// Catches up with the topic, and returns the newest record of one source partition.
    pub(crate) async fn find(
        &self,
        connector: &str,
        partition: &SourcePartition,
    ) -> Result<Option<StoredOffset>, KafkaError> {
        let mut cache = self.cache.lock().await;
        cache.catch_up().await?;
        Ok(cache.entries.get(&(connector.to_owned(), canonical(partition))).cloned())
    }

    /// Returns the newest record of one source partition that precedes every open transaction.
    pub(crate) async fn find_stable(
        &self,
        connector: &str,
        partition: &SourcePartition,
    ) -> Result<Option<StoredOffset>, KafkaError> {
        let OffsetCache { replay, entries } = &mut *self.cache.lock().await;
        replay.read_stable(&mut |record| apply(entries, &record)).await?;
        Ok(entries.get(&(connector.to_owned(), canonical(partition))).cloned())
    }

    /// Returns the newest record of each of a connector's partitions that precedes every open
    /// transaction.
    pub(crate) async fn all_stable(
        &self,
        connector: &str,
    ) -> Result<Vec<StoredOffset>, KafkaError> {
        let OffsetCache { replay, entries } = &mut *self.cache.lock().await;
        replay.read_stable(&mut |record| apply(entries, &record)).await?;
        let own = entries.iter().filter(|((name, _), _)| name == connector);
        Ok(own.map(|(_, stored)| stored.clone()).collect())
    }

    /// Catches up with the topic, and returns the newest record of each of a connector's
    /// partitions.
    pub(crate) async fn all(&self, connector: &str) -> Result<Vec<StoredOffset>, KafkaError> {
        let mut cache = self.cache.lock().await;
        cache.catch_up().await?;
        let entries = cache.entries.iter().filter(|((name, _), _)| name == connector);
        Ok(entries.map(|(_, stored)| stored.clone()).collect())
    }
}

impl OffsetCache {
    async fn catch_up(&mut self) -> Result<(), KafkaError> {
        let Self { replay, entries } = self;
        replay.catch_up(&mut |record| apply(entries, &record)).await
    }
}

pub(crate) fn apply(entries: &mut Entries, record: &ReadRecord) {
    let key = record.key.as_deref().and_then(|key| serde_json::from_slice(key).ok());
    let Some((connector, partition)) = key else { return };
    let partition: SourcePartition = partition;
    let header = |name| record.header(name).map(Bytes::as_ref);
    let entry_key = (connector, canonical(&partition));
    // A task's record always has a generation, so a record without one is an external change.
    let last_change = match header(GENERATION_HEADER) {
        None => Some(LastChange {
            at_ms: record.timestamp,
            reason: String::from_utf8_lossy(header(REASON_HEADER).unwrap_or_default()).into_owned(),
        }),
        Some(_) => entries.get(&entry_key).and_then(|stored| stored.last_change.clone()),
    };
    let mut damage = None;
    let offset: Option<SourceOffset> =
        value_or_damage(record.value.as_deref().map(serde_json::from_slice), &mut damage);
    let tail = value_or_damage(header(TAIL_HEADER).map(Tail::decode), &mut damage);
    let stored = StoredOffset {
        offset: offset.filter(|offset| !offset.0.is_empty()),
        mark: header(GENERATION_HEADER).and_then(GenerationMark::decode),
        tail: tail.unwrap_or_default(),
        damage: damage.map(|why| format!("record {} of the topic: {why}", record.offset)),
        last_change,
        partition,
    };
    entries.insert(entry_key, stored);
}

/// Returns the parsed value. Stores a parse error in `damage`.
fn value_or_damage<T, E: ToString>(
    read: Option<Result<T, E>>,
    damage: &mut Option<String>,
) -> Option<T> {
    read?.map_err(|error| *damage = Some(error.to_string())).ok()
}

/// Returns a partition as JSON text with sorted keys.
fn canonical(partition: &SourcePartition) -> String {
    let sorted: BTreeMap<_, _> = partition.0.iter().collect();
    serde_json::to_string(&sorted).unwrap_or_default()
}

/// Returns the key of a source partition's offset records.
pub(crate) fn key(connector: &str, partition: &SourcePartition) -> Bytes {
    serde_json::json!([connector, partition.0]).to_string().into_bytes().into()
}

/// Builds the record with which a running task stores its source offset.
///
/// A task must store its generation id before it writes any data record with that id, even if it
/// has no offset yet. In that case the offset record's value is an empty map.
pub(crate) fn task_record(
    topic: &str,
    key: &Bytes,
    offset: &SourceOffset,
    tail: &Tail,
    mark: &GenerationMark,
) -> OutgoingRecord {
    OutgoingRecord {
        topic: topic.into(),
        partition: None,
        key: Some(key.clone()),
        value: Some(offset.to_string().into_bytes().into()),
        headers: vec![
            (TAIL_HEADER.into(), tail.encode().into()),
            (GENERATION_HEADER.into(), mark.encode().into()),
        ],
    }
}

/// Builds the offset record for a change made by an operator.
///
/// The record omits the `hw.tail` and `hw.generation` headers, so the task creates a new generation
/// id when it next starts. Consumers then do not drop replayed events as duplicates.
pub(crate) fn edited_record(
    topic: &str,
    key: &Bytes,
    offset: Option<&SourceOffset>,
    reason: &str,
) -> OutgoingRecord {
    let reason =
        (!reason.is_empty()).then(|| (REASON_HEADER.into(), Bytes::from(reason.to_owned())));
    OutgoingRecord {
        topic: topic.into(),
        partition: None,
        key: Some(key.clone()),
        value: offset.map(|offset| offset.to_string().into_bytes().into()),
        headers: reason.into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::{Generation, TailEntry};
    use serde_json::json;

    use super::*;

    fn partition() -> SourcePartition {
        serde_json::from_value(json!({ "server": "shop" })).unwrap()
    }

    fn offset() -> SourceOffset {
        serde_json::from_value(json!({ "lsn": 42, "snapshot": true })).unwrap()
    }

    fn read(record: OutgoingRecord) -> ReadRecord {
        ReadRecord {
            offset: 0,
            timestamp: 0,
            leader_epoch: 0,
            key: record.key,
            value: record.value,
            headers: record
                .headers
                .into_iter()
                .map(|(name, value)| (name.into_owned(), value))
                .collect(),
        }
    }

    fn find(entries: &Entries) -> StoredOffset {
        entries[&("a".to_owned(), canonical(&partition()))].clone()
    }

    #[test]
    fn the_key_is_kafka_connects() {
        assert_eq!(key("a", &partition()), br#"["a",{"server":"shop"}]"#.as_slice());
    }

    #[test]
    fn task_record_round_trips() {
        let mark =
            GenerationMark { generation: Generation::from_bits(7), fingerprint: "f".to_owned() };
        let tail = Tail(vec![TailEntry {
            topic: "shop".to_owned(),
            partition: 0,
            offset: 4,
            id: "i".to_owned(),
        }]);
        let mut entries = Entries::new();
        let key = key("a", &partition());
        apply(&mut entries, &read(task_record("o", &key, &offset(), &tail, &mark)));
        let stored = find(&entries);
        assert_eq!((stored.offset, stored.mark, stored.tail), (Some(offset()), Some(mark), tail));
    }

    #[test]
    fn edited_record_has_a_reason_but_no_generation_or_tail() {
        let record = edited_record("o", &key("a", &partition()), Some(&offset()), "moved back");
        assert_eq!(record.headers, [(REASON_HEADER.into(), Bytes::from("moved back"))]);
        let mut entries = Entries::new();
        apply(&mut entries, &read(record));
        let stored = find(&entries);
        assert_eq!((stored.offset, stored.mark), (Some(offset()), None));
        assert_eq!(stored.tail, Tail::default());
        assert_eq!(stored.last_change.unwrap().reason, "moved back");
    }

    #[test]
    fn last_change_survives_later_task_records() {
        let key = key("a", &partition());
        let mark =
            GenerationMark { generation: Generation::from_bits(7), fingerprint: "f".to_owned() };
        let mut entries = Entries::new();
        let task = || task_record("o", &key, &offset(), &Tail::default(), &mark);
        apply(&mut entries, &read(task()));
        assert_eq!(find(&entries).last_change, None);
        apply(&mut entries, &read(edited_record("o", &key, Some(&offset()), "moved back")));
        apply(&mut entries, &read(task()));
        assert_eq!(find(&entries).last_change.unwrap().reason, "moved back");
    }

    #[test]
    fn tombstone_and_empty_map_mean_no_offset() {
        let mut entries = Entries::new();
        let key = key("a", &partition());
        apply(&mut entries, &read(edited_record("o", &key, Some(&offset()), "")));
        apply(&mut entries, &read(edited_record("o", &key, None, "")));
        assert_eq!(find(&entries).offset, None);
        let empty = SourceOffset::default();
        apply(&mut entries, &read(edited_record("o", &key, Some(&empty), "")));
        assert_eq!(find(&entries).offset, None);
    }

    #[test]
    fn unreadable_record_is_damage_and_not_a_reset() {
        let key = key("a", &partition());
        let mut entries = Entries::new();
        let mut record = read(edited_record("o", &key, None, ""));
        for value in ["garbage", "[]", "5", "\"x\"", ""] {
            record.value = Some(value.into());
            apply(&mut entries, &record);
            assert!(find(&entries).damage.is_some(), "{value}");
        }

        record.value = Some("{\"lsn\":42}".into());
        record.headers = vec![(TAIL_HEADER.to_owned(), "garbage".into())];
        apply(&mut entries, &record);
        assert!(find(&entries).damage.is_some());
        record.headers.clear();
        apply(&mut entries, &record);
        assert_eq!(find(&entries).damage, None);
        record.value = None;
        apply(&mut entries, &record);
        assert_eq!((find(&entries).offset, find(&entries).damage), (None, None));
    }

    #[test]
    fn the_order_of_partition_keys_does_not_matter() {
        let one = serde_json::from_str(r#"{"a":1,"b":"x"}"#).unwrap();
        let other = serde_json::from_str(r#"{"b":"x","a":1}"#).unwrap();
        assert_eq!(canonical(&one), canonical(&other));
    }
}
