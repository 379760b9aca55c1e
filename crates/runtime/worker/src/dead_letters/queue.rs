//! One sink's view of its dead-letter topic, which it may share with other connectors.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_connector::{SourceOffset, SourcePartition};
use highwater_kafka_client::{KafkaError, OffsetSpec, OutgoingRecord};

use super::resolved::Resolved;
use super::{Letter, LetterId, Origin};
use crate::storage::{Cluster, OffsetTopics, offset_store};

const FETCH_BYTES: u32 = 1 << 20;

/// The only field of the offset record that stores [`Resolved`].
const FIELD: &str = "resolved";

/// A connector's dead letters as of one moment.
pub(crate) struct Queue<'a> {
    cluster: &'a Cluster,
    offsets: &'a OffsetTopics,
    pub(crate) connector: String,
    pub(crate) topic: String,
    /// The retained offsets of each partition. Empty if the topic does not exist.
    partitions: BTreeMap<i32, Range<i64>>,
    pub(crate) resolved: Resolved,
}

/// The number of pending letters, with what is needed to count only newer letters the next time.
#[derive(Clone)]
pub(crate) struct Counts {
    pub(crate) pending: u64,
    resolved: Resolved,
    partitions: BTreeMap<i32, Range<i64>>,
}

/// Returns the fictitious connector under which the offsets topic stores the resolved letters, as
/// it does the history of offset moves.
fn owner(connector: &str) -> String {
    format!("{connector}\thighwater-dead-letters")
}

impl<'a> Queue<'a> {
    pub(crate) const MAX_RANGES: usize = Resolved::MAX_RANGES;

    pub(crate) async fn open(
        cluster: &'a Cluster,
        offsets: &'a OffsetTopics,
        connector: &str,
        topic: &str,
    ) -> Result<Self, KafkaError> {
        let described = cluster.admin.describe_topic(topic).await?;
        let id = described.as_ref().map(|topic| topic.id.to_string()).unwrap_or_default();
        let all = offsets.all(None, &owner(connector)).await?;
        let stored =
            all.iter().find(|stored| stored.partition == SourcePartition::of("topic", topic));
        let stored = stored.and_then(|stored| stored.offset.as_ref()?.text(FIELD));
        let mut resolved = Resolved::decode(stored, id);
        let mut partitions = BTreeMap::new();
        let count = described.and_then(|topic| usize::try_from(topic.partitions).ok());
        for partition in (0..).take(count.unwrap_or(0)) {
            let start = cluster.reader.list_offset(topic, partition, OffsetSpec::Earliest).await?;
            let end = cluster.reader.list_offset(topic, partition, OffsetSpec::Latest).await?;
            let [start, end] = [start, end].map(|listed| listed.map_or(0, |listed| listed.offset));
            // This merges the ranges that retention has passed, and makes `count` start over.
            resolved.add(partition, 0..start);
            partitions.insert(partition, start..end);
        }

        let connector = connector.to_owned();
        let topic = topic.to_owned();
        Ok(Self { cluster, offsets, connector, topic, partitions, resolved })
    }

    /// Passes the connector's letters at and after `from` to `visit`, until it returns false.
    pub(crate) async fn scan(
        &self,
        from: LetterId,
        with_resolved: bool,
        visit: &mut (dyn FnMut(Letter) -> bool + Send),
    ) -> Result<(), KafkaError> {
        for (&partition, _) in self.partitions.range(from.partition..) {
            let from = from.max(LetterId { partition, offset: 0 });
            if !self.scan_partition(from, with_resolved, visit).await? {
                break;
            }
        }
        Ok(())
    }

    /// Passes one partition's letters to `visit`, and skips the resolved ones unless `with_resolved` is
    /// set. Returns false if `visit` ended the scan.
    async fn scan_partition(
        &self,
        LetterId { partition, offset }: LetterId,
        with_resolved: bool,
        visit: &mut (dyn FnMut(Letter) -> bool + Send),
    ) -> Result<bool, KafkaError> {
        let Range { start, end } = self.partitions.get(&partition).cloned().unwrap_or_default();
        let next_pending = |offset| self.resolved.next_pending(LetterId { partition, offset });
        let next_wanted = |offset| if with_resolved { offset } else { next_pending(offset) };
        let mut next = next_wanted(offset.max(start));
        let mut span_start = next;
        while next < end {
            let fetched =
                self.cluster.reader.fetch(&self.topic, partition, next, FETCH_BYTES).await?;
            for record in fetched.records {
                let offset = record.offset;
                let letter = Letter::read(partition, record);
                // A letter without a cause may belong to any connector that uses the topic.
                let is_own =
                    letter.cause.as_ref().is_none_or(|cause| cause.connector == self.connector);
                if is_own && (next..end).contains(&offset) && next_wanted(offset) == offset {
                    let is_resolved = next_pending(offset) != offset;
                    if !visit(Letter { span_start, is_resolved, ..letter }) {
                        return Ok(false);
                    }
                    span_start = offset + 1;
                }
            }

            if fetched.next_offset <= next {
                break;
            }
            next = next_wanted(fetched.next_offset);
        }
        Ok(true)
    }

    /// Counts the pending letters. Reads only those after `earlier`, if it is still valid.
    pub(crate) async fn count(&self, earlier: Option<Counts>) -> Result<Counts, KafkaError> {
        let earlier = earlier.filter(|earlier| earlier.resolved == self.resolved);
        let mut pending = earlier.as_ref().map_or(0, |earlier| earlier.pending);
        let mut add = |_| {
            pending += 1;
            true
        };
        for &partition in self.partitions.keys() {
            let counted = earlier.as_ref().and_then(|earlier| earlier.partitions.get(&partition));
            let offset = counted.map_or(0, |counted| counted.end);
            self.scan_partition(LetterId { partition, offset }, false, &mut add).await?;
        }
        Ok(Counts { pending, resolved: self.resolved.clone(), partitions: self.partitions.clone() })
    }

    /// Returns the origins of the pending letters among the last `count` records of each partition.
    pub(crate) async fn newest_origins(&self, count: u16) -> Result<Vec<Origin>, KafkaError> {
        let mut origins = Vec::new();
        let mut add = |letter: Letter| {
            origins.extend(letter.cause.map(|cause| cause.origin));
            true
        };
        for (&partition, retained) in &self.partitions {
            let offset = retained.end - i64::from(count);
            self.scan_partition(LetterId { partition, offset }, false, &mut add).await?;
        }
        Ok(origins)
    }

    pub(crate) fn resolve(&mut self, id: LetterId, span_start: i64) {
        self.resolved.add(id.partition, span_start..id.next().offset);
    }

    /// Returns the record that stores the resolved letters, or `None` if they are too scattered.
    pub(crate) fn resolved_record(&self) -> Option<OutgoingRecord> {
        let key =
            offset_store::key(&owner(&self.connector), &SourcePartition::of("topic", &self.topic));
        let mut value = SourceOffset::default();
        value.set(FIELD, self.resolved.encode());
        let record =
            offset_store::edited_record(self.offsets.write_topic(None), &key, Some(&value), "");
        (!self.resolved.is_full()).then_some(record)
    }
}
