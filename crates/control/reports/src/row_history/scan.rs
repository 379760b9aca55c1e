//! Reads one bounded piece of a topic into a timeline.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use highwater_cdc::decode::{ChangeEvent, DecodeError, DedupState, hw_header};
use highwater_connector::Hw;
use highwater_kafka_client::{ErrorCode, KafkaError, OffsetSpec, ReadRecord, Reader};
use highwater_pipeline_traits::error::{CommandError, Exit};

use super::cursor::{Cursor, MAX_VALUE_SOURCES, PartitionCursor, Retained};
use super::entry::RecordPlace;
use super::timeline::Timeline;

/// Time after which a request stops reading and returns a continuation.
const TIME_BUDGET: Duration = Duration::from_secs(1);

/// Size of the names and values after which a request stops reading.
const MAX_ENTRY_BYTES: usize = 1 << 20;

/// Bytes that are fetched at a time, over all partitions.
const FETCH_BYTES: u32 = 1 << 20;

/// The limits that a request can choose.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScanLimits {
    pub(super) entries: usize,
    pub(super) records: u64,
}

/// A fetched record. `hw` is parsed only if there are partitions to merge.
struct BufferedRecord {
    record: ReadRecord,
    hw: Option<Hw>,
}

impl BufferedRecord {
    /// Orders the records of two partitions by their source position, if that is comparable, and
    /// otherwise by their append time.
    fn precedes(&self, other: &Self) -> bool {
        // Positions are comparable within one generation and lane. Snapshot rows have no lane, so their positions
        // only decide between equal append times.
        match (&self.hw, &other.hw) {
            (Some(ours), Some(theirs))
                if ours.generation == theirs.generation
                    && ours.lane == theirs.lane
                    && (ours.lane.is_some() || self.record.timestamp == other.record.timestamp) =>
            {
                (&ours.position, ours.index, ours.part)
                    < (&theirs.position, theirs.index, theirs.part)
            }
            _ => self.record.timestamp < other.record.timestamp,
        }
    }
}

/// The fetched records of one partition that the timeline has yet to see.
#[derive(Default)]
struct PartitionBuffer {
    records: VecDeque<BufferedRecord>,
    /// The offset at which to fetch when `records` is empty.
    next_fetch: i64,
}

fn decode(record: &ReadRecord) -> Result<ChangeEvent<'_>, DecodeError> {
    let ReadRecord { offset, key, value, headers, .. } = record;
    ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
}

pub(super) struct Scan<'a> {
    pub(super) reader: &'a Reader,
    pub(super) topic: &'a str,
}

impl Scan<'_> {
    async fn offset(&self, partition: i32, spec: OffsetSpec) -> Result<Option<i64>, KafkaError> {
        let listed = self.reader.list_offset(self.topic, partition, spec).await?;
        Ok(listed.map(|listed| listed.offset))
    }

    pub(super) async fn retained(&self, partitions: i32) -> Result<Vec<Retained>, KafkaError> {
        let mut all = Vec::new();
        for partition in 0..partitions {
            let start = self.offset(partition, OffsetSpec::Earliest).await?.unwrap_or(0);
            let end = self.offset(partition, OffsetSpec::Latest).await?.unwrap_or(0).max(start);
            all.push(Retained { start, end });
        }
        Ok(all)
    }

    /// Starts a search at the oldest record, or at the first one appended at or after `since_ms`.
    pub(super) async fn begin(
        &self,
        search: String,
        retained: &[Retained],
        since_ms: Option<i64>,
    ) -> Result<Cursor, KafkaError> {
        let mut partitions = Vec::new();
        for (partition, &Retained { start, end }) in (0..).zip(retained) {
            let found = match since_ms {
                Some(time) => self.offset(partition, OffsetSpec::Timestamp(time)).await?,
                None => Some(start),
            };
            let from = found.unwrap_or(end).clamp(start, end);
            let seen = DedupState::default();
            partitions.push(PartitionCursor { start, from, next: from, end, seen });
        }
        Ok(Cursor { search, partitions, ..Cursor::default() })
    }

    /// Continues a search until it ends or reaches a limit, and updates `cursor`.
    pub(super) async fn advance(
        &self,
        cursor: &mut Cursor,
        timeline: &mut Timeline<'_>,
        retained: &[Retained],
        limits: ScanLimits,
    ) -> Result<(), CommandError> {
        self.restore_values(&cursor.value_sources, timeline).await?;
        // Retention may have deleted records since the previous request.
        for ((partition, progress), bounds) in (0..).zip(&mut cursor.partitions).zip(retained) {
            let start = bounds.start.min(progress.end);
            if progress.next < start {
                timeline.report_retention_gap(partition, progress.next, start);
                progress.next = start;
            }
        }
        self.read(cursor, timeline, limits).await?;
        let mut sources = timeline.value_sources();
        cursor.value_sources = sources.split_off(sources.len().saturating_sub(MAX_VALUE_SOURCES));
        cursor.row = timeline.state.clone();
        Ok(())
    }

    /// Restores the row's values from the records that the previous request took them from.
    async fn restore_values(
        &self,
        sources: &[RecordPlace],
        timeline: &mut Timeline<'_>,
    ) -> Result<(), KafkaError> {
        for &place in sources {
            // A fetch returns at least one whole batch.
            let records =
                match self.reader.fetch(self.topic, place.partition, place.offset, 1).await {
                    Err(error) if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) => Vec::new(),
                    fetched => fetched?.records,
                };
            let record = records.iter().find(|record| record.offset == place.offset);
            match record.map(decode) {
                Some(Ok(event)) => timeline.restore_values(place, &event),
                // The deleted record may have replaced the values of older ones.
                _ => timeline.forget_values(),
            }
        }
        Ok(())
    }

    /// Passes records to the timeline until a limit is reached. It merges all partitions, because a TRUNCATE is in the
    /// first one whatever the row's key is.
    async fn read(
        &self,
        cursor: &mut Cursor,
        timeline: &mut Timeline<'_>,
        limits: ScanLimits,
    ) -> Result<(), CommandError> {
        let began = Instant::now();
        let mut buffers: Vec<_> =
            cursor.partitions.iter().map(|_| PartitionBuffer::default()).collect();
        let count = u32::try_from(buffers.len()).unwrap_or(u32::MAX).max(1);
        for _ in 0..limits.records {
            // The earliest record is known only when every unfinished partition has a fetched one.
            for (index, buffer) in buffers.iter_mut().enumerate() {
                let progress = &mut cursor.partitions[index];
                while buffer.records.is_empty() && progress.next < progress.end {
                    let has_fetched = self.fill(index as i32, progress, buffer, count).await?;
                    if !has_fetched || (buffer.records.is_empty() && began.elapsed() >= TIME_BUDGET)
                    {
                        return Ok(());
                    }
                }
            }

            let Some(index) = earliest(&buffers) else { break };
            let buffer = &mut buffers[index];
            let progress = &mut cursor.partitions[index];
            let Some(BufferedRecord { record, .. }) = buffer.records.pop_front() else { break };
            progress.next =
                if buffer.records.is_empty() { buffer.next_fetch } else { record.offset + 1 };
            let place = RecordPlace { partition: index as i32, offset: record.offset };
            match decode(&record) {
                Ok(event) if progress.seen.is_duplicate(&event.hw) => {}
                Ok(event) => {
                    progress.seen.advance(&event.hw);
                    timeline.observe(place, &event);
                }
                Err(_) => timeline.count_unreadable(),
            }

            let time = record.timestamp;
            cursor.first_ms = Some(cursor.first_ms.map_or(time, |first| first.min(time)));
            cursor.last_ms = cursor.last_ms.max(Some(time));
            let is_full =
                timeline.entries.len() >= limits.entries || timeline.size >= MAX_ENTRY_BYTES;
            if is_full || began.elapsed() >= TIME_BUDGET {
                break;
            }
        }
        Ok(())
    }

    /// Fetches a partition's next records. Returns false if retention has just deleted them, which
    /// the next request reports.
    async fn fill(
        &self,
        partition: i32,
        progress: &mut PartitionCursor,
        buffer: &mut PartitionBuffer,
        partitions: u32,
    ) -> Result<bool, CommandError> {
        let topic = self.topic;
        let next = progress.next;
        let end = progress.end;
        let fetched =
            match self.reader.fetch(topic, partition, next, FETCH_BYTES / partitions).await {
                Err(error) if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                    let start = self.offset(partition, OffsetSpec::Earliest).await?;
                    return if start > Some(next) { Ok(false) } else { Err(error.into()) };
                }
                fetched => fetched?,
            };
        buffer.next_fetch = match fetched.next_offset > next {
            true => fetched.next_offset.min(end),
            // Compaction has left nothing from here to the end.
            false if fetched.watermarks.last_stable >= end => end,
            false => {
                let what = format!("{topic}-{partition} cannot be read after offset {next} yet");
                return Err(CommandError::unchanged(Exit::Failed, "KAFKA_FAILED", what)
                    .remedy("check the broker's log, then retry"));
            }
        };
        let buffer_record = |record: ReadRecord| {
            let hw = if partitions > 1 { hw_header(&record.headers) } else { None };
            BufferedRecord { record, hw }
        };
        let records = fetched.records.into_iter().filter(|record| record.offset < end);
        buffer.records = records.map(buffer_record).collect();
        if buffer.records.is_empty() {
            progress.next = buffer.next_fetch;
        }
        Ok(true)
    }
}

/// Returns the index of the partition whose next record comes first.
fn earliest(buffers: &[PartitionBuffer]) -> Option<usize> {
    let heads = buffers.iter().enumerate();
    let heads = heads.filter_map(|(index, buffer)| Some((index, buffer.records.front()?)));
    let first = heads.reduce(|(index, head), (other_index, other)| match other.precedes(head) {
        true => (other_index, other),
        false => (index, head),
    });
    first.map(|(index, _)| index)
}
