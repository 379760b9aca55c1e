//! Indexes the snapshots in the part of a trail that a sink's target has not confirmed.
//!
//! Each record is read at most once, and only while somebody asks. A sink that has caught up costs
//! nothing, however long its trail is.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use highwater_cdc::baseline::is_baseline;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::direct;
use highwater_cdc::schema::SchemaAction;
use highwater_kafka_client::{ErrorCode, KafkaError, OffsetSpec, ReadRecord};
use highwater_pipeline_traits::cluster::Cluster;
use highwater_worker::TrailPosition;

const FETCH_BYTES: u32 = 1 << 20;

/// Maximum time for which one request reads the trail. The next request continues.
const READ_BUDGET: Duration = Duration::from_secs(1);

/// The number of snapshot rows that are counted together.
const BATCH_ROWS: u64 = 1_000;

/// The part of one table's snapshot that the target has not confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct PendingCopy {
    /// The number of rows. It can be too high by less than [`BATCH_ROWS`].
    pub(super) rows: u64,
    /// Whether the sink has reached the snapshot's first record.
    pub(super) is_reached: bool,
}

/// The snapshots that a target has not confirmed.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    pub(super) tables: BTreeMap<String, PendingCopy>,
    /// The reason why other tables may have such a snapshot too.
    pub(super) doubt: Option<&'static str>,
}

/// Up to [`BATCH_ROWS`] consecutive snapshot rows of one table.
#[derive(Debug)]
struct RowBatch {
    last_offset: i64,
    rows: u64,
}

#[derive(Debug, Default)]
struct TableBacklog {
    /// The offset at which the snapshot begins, or 0 if that is before the indexed part.
    begin: i64,
    /// The offset of the last record that the table's copy needs.
    last: i64,
    batches: VecDeque<RowBatch>,
}

/// The index of the records from `confirmed` up to `next`.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    topic_id: Option<String>,
    baselines_until: i64,
    confirmed: i64,
    next: i64,
    tables: BTreeMap<String, TableBacklog>,
}

impl Backlog {
    /// Reads the records that are new since the last call. The call can be cancelled.
    pub(super) async fn update(
        &mut self,
        Cluster { admin, reader, .. }: &Cluster,
        trail: &str,
        position: &TrailPosition,
    ) -> Result<Unconfirmed, KafkaError> {
        let Some(confirmed) = position.confirmed else { return Ok(Unconfirmed::default()) };
        let topic_id = admin.describe_topic(trail).await?.map(|topic| topic.id.to_string());
        let end = reader.list_offset(trail, 0, OffsetSpec::Latest).await?;
        let end = end.map_or(0, |listed| listed.offset);
        let baselines_until = position.baselines_until;
        // The index is rebuilt if the topic or the sink's baselines have changed, or an offset has moved back.
        if topic_id != self.topic_id
            || baselines_until != self.baselines_until
            || confirmed < self.confirmed
            || end < self.next
        {
            *self = Self { topic_id, baselines_until, ..Self::default() };
        }

        if confirmed > end {
            return Ok(self.unconfirmed(Some("The sink's position is after the end of the trail.")));
        }

        self.confirm(confirmed);
        let began = Instant::now();
        while self.next < end {
            if began.elapsed() >= READ_BUDGET {
                return Ok(self.unconfirmed(Some("The sink's backlog is still being examined.")));
            }
            let fetched = match reader.fetch(trail, 0, self.next, FETCH_BYTES).await {
                Err(error) if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                    let lost = "Retention has deleted records that the target has not confirmed.";
                    return Ok(self.unconfirmed(Some(lost)));
                }
                fetched => fetched?,
            };
            fetched.records.iter().for_each(|record| self.observe(record));
            self.next = self.next.max(fetched.next_offset);
        }
        Ok(self.unconfirmed(None))
    }

    /// Forgets the records before `confirmed`.
    fn confirm(&mut self, confirmed: i64) {
        (self.confirmed, self.next) = (confirmed, self.next.max(confirmed));
        self.tables.retain(|_, table| {
            table.batches.retain(|batch| batch.last_offset >= confirmed);
            table.last >= confirmed
        });
    }

    fn observe(&mut self, ReadRecord { offset, key, value, headers, .. }: &ReadRecord) {
        // A baseline is a snapshot for a new reader. Those from `baselines_until` on were read for other consumers.
        if *offset < self.next || is_baseline(headers) && *offset >= self.baselines_until {
            return;
        }
        let Ok(event) = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
        else {
            return;
        };
        if event.operation == Operation::Ddl {
            if let Ok(Some(change)) = event.schema_change() {
                change
                    .actions
                    .iter()
                    .for_each(|action| self.add_schema_change(*offset, &change.table, action));
            }
        } else if let Some(table) = event.qualified_table() {
            // One record stands for all rows of a direct copy, which other sinks may have finished.
            let is_direct = headers.iter().any(|(name, _)| name == direct::HEADER);
            let operation = if is_direct { Operation::SnapshotEnd } else { event.operation };
            self.add(*offset, table, operation);
        }
    }

    fn add(&mut self, offset: i64, table: &str, operation: Operation) {
        use Operation::{SnapshotBegin, SnapshotEnd, SnapshotRow};
        if !matches!(operation, SnapshotBegin | SnapshotRow | SnapshotEnd) {
            return;
        }
        let table = self.tables.entry(table.to_owned()).or_default();
        table.last = offset;
        match (operation, table.batches.back_mut()) {
            (SnapshotBegin, _) => (table.begin, table.batches) = (offset, VecDeque::new()),
            (SnapshotRow, Some(batch)) if batch.rows < BATCH_ROWS => {
                *batch = RowBatch { last_offset: offset, rows: batch.rows + 1 };
            }
            (SnapshotRow, _) => table.batches.push_back(RowBatch { last_offset: offset, rows: 1 }),
            _ => {}
        }
    }

    /// Notes a schema change that gives a table its name. The target has no copy of that name until
    /// it confirms the change.
    fn add_schema_change(&mut self, offset: i64, table: &str, action: &SchemaAction) {
        let earlier = match action {
            SchemaAction::TableRenamed { from } => self.tables.remove(from),
            SchemaAction::TableCreated | SchemaAction::TableReplaced { .. } => None,
            _ => return,
        };
        let new = || TableBacklog { begin: offset, ..TableBacklog::default() };
        match earlier {
            Some(earlier) => {
                self.tables.insert(table.to_owned(), TableBacklog { last: offset, ..earlier });
            }
            None => self.tables.entry(table.to_owned()).or_insert_with(new).last = offset,
        }
    }

    fn unconfirmed(&self, doubt: Option<&'static str>) -> Unconfirmed {
        let pending = |(name, table): (&String, &TableBacklog)| {
            let rows = table.batches.iter().map(|batch| batch.rows).sum();
            (name.clone(), PendingCopy { rows, is_reached: table.begin <= self.confirmed })
        };
        Unconfirmed { tables: self.tables.iter().map(pending).collect(), doubt }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(backlog: &Backlog, table: &str) -> Option<PendingCopy> {
        backlog.unconfirmed(None).tables.get(table).copied()
    }

    /// Indexes a snapshot whose marks are at the offsets 10 and 2,511.
    fn snapshot() -> Backlog {
        let mut backlog = Backlog::default();
        backlog.add(10, "s.a", Operation::SnapshotBegin);
        (11..2_511).for_each(|offset| backlog.add(offset, "s.a", Operation::SnapshotRow));
        backlog.add(2_511, "s.a", Operation::SnapshotEnd);
        backlog.add(2_512, "s.a", Operation::Update);
        backlog
    }

    #[test]
    fn a_snapshot_is_pending_until_its_end_mark_is_confirmed() {
        let mut backlog = snapshot();
        assert_eq!(pending(&backlog, "s.a"), Some(PendingCopy { rows: 2_500, is_reached: false }));
        backlog.confirm(1_011);
        assert_eq!(pending(&backlog, "s.a"), Some(PendingCopy { rows: 1_500, is_reached: true }));
        backlog.confirm(2_511);
        assert_eq!(pending(&backlog, "s.a"), Some(PendingCopy { rows: 0, is_reached: true }));
        backlog.confirm(2_512);
        assert_eq!(pending(&backlog, "s.a"), None);
    }

    #[test]
    fn a_renamed_table_keeps_its_pending_rows() {
        let mut backlog = snapshot();
        backlog.add_schema_change(
            3_000,
            "s.b",
            &SchemaAction::TableRenamed { from: "s.a".to_owned() },
        );
        assert_eq!(pending(&backlog, "s.a"), None);
        assert_eq!(pending(&backlog, "s.b").unwrap().rows, 2_500);
        backlog.confirm(3_000);
        assert!(pending(&backlog, "s.b").is_some());
    }
}
