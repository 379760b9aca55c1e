//! Counts each table's changes in the newest part of a trail. Each record is read at most once.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::events::outbox::message::TrailMessage;
use highwater_cdc::schema::SchemaAction;
use highwater_kafka_client::{KafkaError, OffsetSpec, ReadRecord};
use highwater_pipeline_traits::cluster::Cluster;

const FETCH_BYTES: u32 = 1 << 19;

/// Maximum time for which one request reads the trail. The next request continues.
const READ_BUDGET: Duration = Duration::from_millis(200);

/// The number of existing records with which a count begins.
const LOOKBACK_RECORDS: i64 = 100_000;

/// The number of uncounted records above which a new count begins.
const MAX_BACKLOG_RECORDS: i64 = 500_000;

#[derive(Clone, Copy, Default)]
pub(super) struct ChangeCounts {
    pub(super) inserts: u64,
    pub(super) updates: u64,
    pub(super) deletes: u64,
    pub(super) changed_at: Option<i64>,
}

/// The counts of an unbroken range of records, which ends before `next`. Times are Unix milliseconds.
#[derive(Default)]
pub(super) struct TrailCounts {
    topic_id: String,
    next: i64,
    /// The trail's end offset at the last update.
    end: i64,
    /// The times of the first and the last counted record.
    first_at: Option<i64>,
    last_at: Option<i64>,
    tables: HashMap<String, ChangeCounts>,
}

impl TrailCounts {
    /// Returns a table's counts, or `None` if no record has been counted, because zero would then be a guess.
    pub(super) fn of(&self, table: &str) -> Option<ChangeCounts> {
        self.first_at?;
        Some(self.tables.get(table).copied().unwrap_or_default())
    }

    pub(super) const fn since(&self) -> Option<i64> {
        self.first_at
    }

    /// Returns the time of the last counted record, if the trail has later ones.
    pub(super) const fn until(&self) -> Option<i64> {
        if self.next < self.end { self.last_at } else { None }
    }

    /// Reads the records that are new since the last call. The call can be cancelled.
    pub(super) async fn update(
        &mut self,
        Cluster { admin, reader, .. }: &Cluster,
        trail: &str,
    ) -> Result<(), KafkaError> {
        let Some(topic) = admin.describe_topic(trail).await? else {
            *self = Self::default();
            return Ok(());
        };
        let start = reader.list_offset(trail, 0, OffsetSpec::Earliest).await?;
        let end = reader.list_offset(trail, 0, OffsetSpec::Latest).await?;
        let [start, end] = [start, end].map(|listed| listed.map_or(0, |it| it.offset));
        self.restart_after_gap(topic.id.to_string(), start, end);

        let began = Instant::now();
        while self.next < end && began.elapsed() < READ_BUDGET {
            let fetched = reader.fetch(trail, 0, self.next, FETCH_BYTES).await?;
            fetched.records.iter().for_each(|record| self.observe(record));
            self.next = self.next.max(fetched.next_offset);
        }
        Ok(())
    }

    /// Begins a new count unless this one can reach the trail's end without a gap.
    fn restart_after_gap(&mut self, topic_id: String, start: i64, end: i64) {
        let reachable = start.max(end - MAX_BACKLOG_RECORDS)..=end;
        if topic_id != self.topic_id || !reachable.contains(&self.next) {
            *self = Self { topic_id, next: start.max(end - LOOKBACK_RECORDS), ..Self::default() };
        }
        self.end = end;
    }

    /// Counts one record. A record that is not a change event is ignored.
    fn observe(&mut self, ReadRecord { offset, timestamp, key, value, headers, .. }: &ReadRecord) {
        let Ok(event) = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
        else {
            return;
        };

        if event.operation == Operation::Ddl
            && let Ok(Some(change)) = event.schema_change()
        {
            change.actions.iter().for_each(|action| self.apply_rename(&change.table, action));
        } else if let Some(table) = event.qualified_table()
            && TrailMessage::of(headers).is_none()
        {
            self.add(table, event.operation, *timestamp);
        }
    }

    fn add(&mut self, table: &str, operation: Operation, at: i64) {
        self.first_at.get_or_insert(at);
        self.last_at = Some(at);

        let counts = self.tables.entry(table.to_owned()).or_default();
        match operation {
            Operation::Insert => counts.inserts += 1,
            Operation::Update => counts.updates += 1,
            Operation::Delete => counts.deletes += 1,
            Operation::Truncate => {}
            _ => return,
        }
        counts.changed_at = Some(at);
    }

    /// Moves the counts of a renamed table to its new name.
    fn apply_rename(&mut self, table: &str, action: &SchemaAction) {
        if let SchemaAction::TableRenamed { from } = action {
            let counts = self.tables.remove(from).unwrap_or_default();
            self.tables.insert(table.to_owned(), counts);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted() -> TrailCounts {
        let mut counts = TrailCounts { topic_id: "t".to_owned(), next: 50, ..Default::default() };
        counts.add("s.a", Operation::Insert, 1);
        counts.add("s.a", Operation::SnapshotRow, 2);
        counts
    }

    #[test]
    fn changes_follow_a_rename_and_exclude_snapshot_rows() {
        let mut counts = counted();
        counts.apply_rename("s.b", &SchemaAction::TableRenamed { from: "s.a".to_owned() });

        assert_eq!(counts.of("s.a").unwrap().inserts, 0);
        assert_eq!(counts.of("s.b").unwrap().inserts, 1);
        assert_eq!(counts.of("s.b").unwrap().changed_at, Some(1));
    }

    #[test]
    fn a_count_never_spans_a_gap() {
        for (topic, start, end, next) in [
            ("t", 10, 90, 50),
            ("t", 60, 90, 60),
            ("t", 10, 40, 10),
            ("t", 10, 900_000, 800_000),
            ("recreated", 0, 90, 0),
        ] {
            let mut counts = counted();
            counts.restart_after_gap(topic.to_owned(), start, end);

            assert_eq!(counts.next, next);
            assert_eq!(counts.of("s.a").is_some(), next == 50);
        }
    }
}
