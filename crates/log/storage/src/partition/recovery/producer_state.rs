//! Recovery of producer state from the newest valid snapshot and the batches after it. Lost
//! transaction indexes are rebuilt in the same scan.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::LogError;
use crate::disk::atomic_file;
use crate::disk::file_name::{self, FileKind};
use crate::partition::checkpoint::PartitionDir;
use crate::partition::recovery;
use crate::producer::end_marker::{EndMarker, MarkerKind};
use crate::producer::snapshot;
use crate::producer::state::Sequenced;
use crate::producer::state_manager::ProducerStateManager;
use crate::producer::unstable_transactions::{OpenTransaction, UnstableTransactions};
use crate::segment::Segment;
use crate::segment::end::LogPosition;
use crate::segment::scan::Step;
use crate::segment::transaction_index::Entry;

/// Rebuilds the state of the partition's producers as of the log end.
///
/// Also recreates missing producer snapshots and transaction indexes now, because that becomes
/// impossible once retention deletes the earlier segments.
pub(crate) fn load(
    partition_dir: &PartitionDir,
    segments: &[Arc<Segment>],
    log_end: i64,
    now_ms: i64,
) -> Result<ProducerStateManager, LogError> {
    let snapshots = valid_snapshots(partition_dir, segments, log_end)?;
    let unindexed = without_transaction_index(segments)?;

    // Every segment after the first should have a snapshot at its base offset.
    let mut later = segments.iter().skip(1).map(|segment| segment.base_offset);
    let first_without_snapshot = later.find(|base| !snapshots.contains(base));
    // Start from a snapshot that precedes everything that must be rebuilt.
    let latest_start = unindexed.first().map_or(log_end, |base| *base);
    let latest_start =
        first_without_snapshot.map_or(latest_start, |base| latest_start.min(base - 1));
    let first = segments.first().map_or(0, |segment| segment.base_offset);
    let from = snapshots.range(..=latest_start).next_back().copied().unwrap_or(first);

    let snapshot_state =
        if snapshots.contains(&from) { read_snapshot(partition_dir, from)? } else { None };
    let mut producers = snapshot_state.unwrap_or_default();
    for (number, segment) in segments.iter().enumerate() {
        let base = segment.base_offset;
        let end = segment.segment_end().next_offset;
        if base > from && !snapshots.contains(&base) {
            partition_dir.put_snapshot(&producers, base)?;
        }
        let aborted =
            if end > from { replay(segment, from, &mut producers, now_ms)? } else { Vec::new() };
        if unindexed.binary_search(&base).is_ok() {
            put_transaction_index(partition_dir, segment, &aborted, number + 1 < segments.len())?;
        }
    }
    Ok(producers)
}

/// Returns the base offsets of the segments whose transaction index is missing or invalid.
fn without_transaction_index(segments: &[Arc<Segment>]) -> Result<Vec<i64>, LogError> {
    let mut found = Vec::new();
    for segment in segments {
        let base = segment.base_offset;
        if !segment.transactions.is_whole(base, segment.segment_end().next_offset)? {
            found.push(base);
        }
    }
    Ok(found)
}

/// Writes a segment's rebuilt transaction index. For a closed segment, even an empty index is
/// written; otherwise the segment would be scanned again at every start.
fn put_transaction_index(
    partition_dir: &PartitionDir,
    segment: &Segment,
    aborted: &[Entry],
    closed: bool,
) -> Result<(), LogError> {
    if aborted.is_empty() && !closed {
        return segment.transactions.remove(partition_dir.fs.as_ref());
    }
    segment.transactions.rewrite(partition_dir.fs.as_ref(), aborted)
}

/// Applies a segment's batches from offset `from` to the producer state. Returns the entries for
/// its transaction index.
fn replay(
    segment: &Segment,
    from: i64,
    producers: &mut ProducerStateManager,
    now_ms: i64,
) -> Result<Vec<Entry>, LogError> {
    let mut aborted = Vec::new();
    let Some((_, position)) = segment.find(from.max(segment.base_offset))? else {
        return Ok(aborted);
    };

    let mut scan = segment.headers(position);
    loop {
        match scan.step()? {
            Step::Batch { header, position } if header.is_control() => {
                let batch = segment.batch_at(&header, position)?;
                let Some(marker) = EndMarker::parse(&batch) else { continue };
                let offset = header.base_offset;
                let ended = producers.ended_by(&marker, offset);
                let abort = ended.filter(|ended| ended.kind == MarkerKind::Abort);
                aborted.extend(abort.map(|ended| ended.entry));
                producers.end(&marker, offset, header.max_timestamp, now_ms);
            }
            Step::Batch { header, .. } => {
                if let Some(batch) = Sequenced::of(&header) {
                    producers.record(batch, now_ms);
                }
            }
            Step::End => return Ok(aborted),
            Step::Broken { position, reason } => return Err(segment.damaged(position, reason)),
        }
    }
}

/// Returns the offsets of the valid producer snapshots. Deletes any snapshot whose offset is
/// neither a segment's base offset nor the log end offset.
fn valid_snapshots(
    partition_dir: &PartitionDir,
    segments: &[Arc<Segment>],
    log_end: i64,
) -> Result<BTreeSet<i64>, LogError> {
    let mut valid = BTreeSet::new();
    for (offset, kind) in recovery::list(partition_dir)? {
        if kind != FileKind::Snapshot {
            continue;
        }
        let is_segment_base = segments.iter().any(|segment| segment.base_offset == offset);
        if offset > log_end || !(is_segment_base || offset == log_end) {
            let path = file_name::path(&partition_dir.dir, offset, kind);
            atomic_file::remove_if_exists(partition_dir.fs.as_ref(), &path)?;
        } else if read_snapshot(partition_dir, offset)?.is_some() {
            valid.insert(offset);
        }
    }
    Ok(valid)
}

fn read_snapshot(
    partition_dir: &PartitionDir,
    offset: i64,
) -> Result<Option<ProducerStateManager>, LogError> {
    let path = file_name::path(&partition_dir.dir, offset, FileKind::Snapshot);
    let content = atomic_file::read(partition_dir.fs.as_ref(), &path)?;
    Ok(content.as_deref().and_then(snapshot::decode))
}

/// Finds the first batch of each transaction that is still open after recovery. Ended transactions
/// need no tracking, because all recovered records are visible.
pub(crate) fn open_transactions(
    segments: &[Arc<Segment>],
    producers: &ProducerStateManager,
    now_ms: i64,
) -> Result<UnstableTransactions, LogError> {
    let mut unstable = UnstableTransactions::default();
    for (first_offset, producer_id, producer) in producers.open() {
        let (first, since_ms) =
            locate_first_batch(segments, first_offset, producer.seen_ms.min(now_ms))?;
        let producer_epoch = producer.epoch;
        let transaction = OpenTransaction { producer_id, producer_epoch, first_offset, since_ms };
        unstable.begin(transaction, first);
    }
    Ok(unstable)
}

/// Finds the first batch of the open transaction that starts at `offset`. Returns the batch's
/// position and its estimated append time.
///
/// The estimate is `seen_ms` if the batch was deleted or has no timestamp.
fn locate_first_batch(
    segments: &[Arc<Segment>],
    offset: i64,
    seen_ms: i64,
) -> Result<(LogPosition, i64), LogError> {
    let after = segments.partition_point(|segment| segment.base_offset <= offset);
    let holder = after.checked_sub(1).and_then(|at| segments.get(at));
    let Some(segment) = holder else { return Ok((LogPosition::start(offset), seen_ms)) };
    let segment_base = segment.base_offset;
    Ok(match segment.find(offset)? {
        Some((header, position)) => {
            let time = header.max_timestamp;
            let since = if time < 0 { seen_ms } else { time.min(seen_ms) };
            (LogPosition { offset, segment: segment_base, position }, since)
        }
        None => (
            LogPosition { offset, segment: segment_base, position: segment.segment_end().size },
            seen_ms,
        ),
    })
}
