//! Crash recovery of a partition. Interrupted operations are completed, and a torn tail is
//! truncated.
//!
//! Every closed segment was synced with its indexes before the next one was created, so recovery
//! trusts those indexes. If they are missing, the segment is scanned, and a corrupt batch is an
//! error. After a crash, the last segment is scanned and truncated after its last valid batch. It
//! is never truncated below the recovery point, because synced data cannot be torn. All recovered
//! data is durable when recovery returns.
//!
//! Uses `disk`, `segment` and `producer` to rebuild the partition's state.

mod producer_state;
pub(crate) mod progress;
pub(crate) mod recovery_point;
mod segment;

use std::sync::Arc;

use crate::LogError;
use crate::disk::atomic_file::{self, UNFINISHED};
use crate::disk::file_name::{self, FileKind};
use crate::partition::checkpoint::PartitionDir;
use crate::partition::leader_epochs::LeaderEpochs;
use crate::producer::state_manager::ProducerStateManager;
use crate::producer::unstable_transactions::UnstableTransactions;
use crate::segment::Segment;
use crate::segment::end::LogPosition;
use segment::{Rebuilt, Tail, open_indexed, rebuild};

/// The way in which the partition was last stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ShutdownKind {
    /// A clean shutdown at this log end offset.
    Cleanly { log_end: i64 },
    /// A crash or power loss.
    Uncleanly,
    /// The partition was stopped before it finished truncating its data to this position.
    Cut(LogPosition),
}

/// A partition's state after recovery.
#[derive(Debug)]
pub(crate) struct Recovered {
    /// The segments, oldest first. The last one is active.
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) log_start: i64,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) producers: ProducerStateManager,
    pub(crate) unstable: UnstableTransactions,
    /// The offset up to which the partition is compacted, if known.
    pub(crate) cleaned_to: Option<i64>,
    /// True if the partition was closed cleanly.
    pub(crate) clean: bool,
    /// True if truncating the last segment also removed valid batches.
    pub(crate) batches_cut: bool,
}

/// Recovers a partition from its files. `interval` is `index.interval.bytes`.
pub(crate) fn recover(
    place: &PartitionDir,
    interval: u64,
    ended: ShutdownKind,
    now_ms: i64,
) -> Result<Recovered, LogError> {
    place.check_metadata()?;
    // Complete swaps first, so that the set of segments is unambiguous.
    place.end_swaps()?;
    let mut epochs = place.read_epochs()?;
    let ended = match ended {
        ShutdownKind::Cut(_) => ended,
        _ => place.noted_cut(epochs.current())?.map_or(ended, ShutdownKind::Cut),
    };
    let log_start = place.read_log_start()?;
    if let ShutdownKind::Cut(at) = ended {
        // Truncate before `clear`: a segment after the truncation point must not make its
        // predecessor look obsolete.
        place.cut(&bases(&list(place)?), at)?;
    }

    let bases = clear(place, log_start)?;
    let reading = ScanOptions { interval, holes_below: place.read_compaction_point()? };
    let Opened { segments, clean, batches_cut } = open_segments(place, &bases, reading, ended)?;
    let log_end = segments.last().map_or(0, |segment| segment.segment_end().next_offset);
    if log_end < log_start {
        return Err(LogError::damaged(
            &place.dir,
            format!("the log end offset {log_end} is before the log start offset {log_start}"),
        ));
    }

    if matches!(ended, ShutdownKind::Cut(_)) || epochs.passes(log_end) {
        epochs.begin(log_end);
        place.put_epochs(&epochs)?;
    }

    let producers = producer_state::load(place, &segments, log_end, now_ms)?;
    let unstable = producer_state::open_transactions(&segments, &producers, now_ms)?;
    let cleaned_to = place.settle_cleaned(log_end)?;
    place.forget_cut()?;
    site!("recovered.folder", place.sync_dir())?;
    Ok(Recovered {
        segments,
        log_start,
        epochs,
        producers,
        unstable,
        cleaned_to,
        clean,
        batches_cut,
    })
}

/// Removes unfinished files and segments below the log start. Returns the remaining base offsets.
fn clear(place: &PartitionDir, log_start: i64) -> Result<Vec<i64>, LogError> {
    let files = list(place)?;
    let mut bases = bases(&files);
    // As in retention, a segment is obsolete if the next one begins at or below the log start.
    let gone = bases.iter().skip(1).take_while(|base| **base <= log_start).count();
    if gone > 0 {
        // The log start may exist only in the page cache. It must be durable before segments are
        // removed.
        site!("found_start.folder", place.sync_dir())?;
    }

    bases.drain(..gone);
    match bases.first() {
        Some(first) if *first <= log_start => {}
        Some(first) => {
            let reason = format!(
                "the first segment starts at offset {first}, but the log start offset is {log_start}"
            );
            return Err(LogError::damaged(&place.dir, reason));
        }
        None => {
            return Err(LogError::damaged(&place.dir, "the partition has no segments".to_owned()));
        }
    }

    for (offset, kind) in files {
        if kind != FileKind::Snapshot && !bases.contains(&offset) {
            let path = file_name::path(&place.dir, offset, kind);
            atomic_file::remove_if_there(place.fs.as_ref(), &path)?;
        }
    }
    Ok(bases)
}

/// Returns the segments' base offsets in ascending order.
fn bases(files: &[(i64, FileKind)]) -> Vec<i64> {
    let logs = files.iter().filter(|(_, kind)| *kind == FileKind::Log);
    let mut bases: Vec<i64> = logs.map(|(base, _)| *base).collect();
    bases.sort_unstable();
    bases
}

/// Lists the files that are named after an offset, and removes temporary files.
pub(crate) fn list(place: &PartitionDir) -> Result<Vec<(i64, FileKind)>, LogError> {
    let entries = place.fs.list(&place.dir).map_err(LogError::io("list", &place.dir))?;
    for entry in entries.iter().filter(|entry| entry.name.ends_with(UNFINISHED)) {
        atomic_file::remove_if_there(place.fs.as_ref(), &place.dir.join(&entry.name))?;
    }
    Ok(entries.iter().filter_map(|entry| file_name::parse(&entry.name)).collect())
}

/// Parameters for a full scan of a segment.
#[derive(Clone, Copy, Debug)]
struct ScanOptions {
    /// Bytes of record data between index entries (the topic's `index.interval.bytes`).
    interval: u64,
    /// The offset below which compaction may have removed batches. Gaps between batches are allowed
    /// only below it.
    holes_below: i64,
}

struct Opened {
    segments: Vec<Arc<Segment>>,
    clean: bool,
    batches_cut: bool,
}

fn open_segments(
    place: &PartitionDir,
    bases: &[i64],
    reading: ScanOptions,
    ended: ShutdownKind,
) -> Result<Opened, LogError> {
    let mut opened =
        Opened { segments: Vec::with_capacity(bases.len()), clean: true, batches_cut: false };
    for (number, &base) in bases.iter().enumerate() {
        let segment = match bases.get(number + 1) {
            Some(&next) => open_closed(place, base, next, reading)?,
            None => {
                let (active, clean) = open_active(place, base, reading, ended)?;
                (opened.clean, opened.batches_cut) = (clean, active.batches_cut);
                active.segment
            }
        };
        opened.segments.push(Arc::new(segment));
    }
    Ok(opened)
}

fn open_closed(
    place: &PartitionDir,
    base: i64,
    next: i64,
    reading: ScanOptions,
) -> Result<Segment, LogError> {
    let fs = place.fs.as_ref();
    let segment = match open_indexed(fs, &place.dir, base)? {
        Some(segment) => segment,
        None => {
            let path = file_name::path(&place.dir, base, FileKind::Log);
            tracing::warn!(path = %path.display(), "segment indexes are missing or invalid; rebuilding them");
            let segment = read(place, base, reading, Tail::Refuse)?.segment;
            segment.finish(fs)?;
            segment.transactions.forget();
            segment
        }
    };
    let segment_end = segment.segment_end();
    if segment_end.next_offset == next {
        return Ok(segment);
    }

    let end = segment_end.next_offset;
    Err(segment.damaged(
        segment_end.size,
        format!("the segment ends at offset {end}, but the next segment starts at {next}"),
    ))
}

fn read(
    place: &PartitionDir,
    base: i64,
    reading: ScanOptions,
    tail: Tail,
) -> Result<Rebuilt, LogError> {
    let ScanOptions { interval, holes_below } = reading;
    rebuild(place.fs.as_ref(), &place.dir, base, interval, holes_below, tail)
}

/// Opens a partition's last segment, scanning it if necessary. The returned boolean is true if the
/// segment was closed cleanly.
fn open_active(
    place: &PartitionDir,
    base: i64,
    reading: ScanOptions,
    ended: ShutdownKind,
) -> Result<(Rebuilt, bool), LogError> {
    let fs = place.fs.as_ref();
    if let ShutdownKind::Cleanly { log_end } = ended
        && let Some(segment) = open_indexed(fs, &place.dir, base)?
        && segment.segment_end().next_offset == log_end
    {
        return Ok((Rebuilt { segment, batches_cut: false }, true));
    }

    let tail = match ended {
        // A clean shutdown synced everything, so missing data cannot be a torn tail.
        ShutdownKind::Cleanly { .. } => Tail::Refuse,
        ShutdownKind::Uncleanly => Tail::CutFrom(place.read_recovery_point()?),
        ShutdownKind::Cut(at) => Tail::CutFrom(at.offset),
    };
    let rebuilt = read(place, base, reading, tail)?;
    let segment = &rebuilt.segment;
    match ended {
        ShutdownKind::Cleanly { log_end } if segment.segment_end().next_offset != log_end => {
            let segment_end = segment.segment_end();
            let end = segment_end.next_offset;
            Err(segment.damaged(
                segment_end.size,
                format!(
                    "the segment ends at offset {end}, but the partition was closed at {log_end}"
                ),
            ))
        }
        ShutdownKind::Cleanly { .. } => Ok((rebuilt, true)),
        ShutdownKind::Uncleanly | ShutdownKind::Cut(_) => Ok((rebuilt, false)),
    }
}
