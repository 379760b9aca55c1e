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
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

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
    pub(crate) has_cut_batches: bool,
}

/// Recovers a partition from its files. `interval` is `index.interval.bytes`.
pub(crate) fn recover(
    partition_dir: &PartitionDir,
    interval: u64,
    shutdown: ShutdownKind,
    now_ms: i64,
) -> Result<Recovered, LogError> {
    partition_dir.check_metadata()?;
    // Complete swaps first, so that the set of segments is unambiguous.
    partition_dir.end_swaps()?;
    let mut epochs = partition_dir.read_epochs()?;
    // A truncation that was recorded before the stop must still be completed.
    let shutdown = match shutdown {
        ShutdownKind::Cut(_) => shutdown,
        _ => {
            partition_dir.pending_truncation(epochs.current())?.map_or(shutdown, ShutdownKind::Cut)
        }
    };
    let log_start = partition_dir.read_log_start()?;
    if let ShutdownKind::Cut(at) = shutdown {
        // Truncate before `remove_obsolete_files`: a segment after the truncation point must not make its
        // predecessor look obsolete.
        partition_dir.truncate_to(&bases(&list(partition_dir)?), at)?;
    }

    let bases = remove_obsolete_files(partition_dir, log_start)?;
    let options = ScanOptions { interval, gaps_below: partition_dir.read_compaction_point()? };
    let OpenedSegments { segments, clean, has_cut_batches } =
        open_segments(partition_dir, &bases, options, shutdown)?;
    let log_end = segments.last().map_or(0, |segment| segment.segment_end().next_offset);
    if log_end < log_start {
        return Err(LogError::damaged(
            &partition_dir.dir,
            format!("the log end offset {log_end} is before the log start offset {log_start}"),
        ));
    }

    // Records were removed, so their offsets must be reused under a new epoch.
    if matches!(shutdown, ShutdownKind::Cut(_)) || epochs.starts_after(log_end) {
        epochs.begin(log_end);
        partition_dir.put_epochs(&epochs)?;
    }

    let producers = producer_state::load(partition_dir, &segments, log_end, now_ms)?;
    let unstable = producer_state::open_transactions(&segments, &producers, now_ms)?;
    let cleaned_to = partition_dir.clamp_compaction_offsets(log_end)?;
    partition_dir.remove_truncation_markers()?;
    site!("recovered.folder", partition_dir.sync_dir())?;
    Ok(Recovered {
        segments,
        log_start,
        epochs,
        producers,
        unstable,
        cleaned_to,
        clean,
        has_cut_batches,
    })
}

/// Removes unfinished files and segments below the log start. Returns the remaining base offsets.
fn remove_obsolete_files(
    partition_dir: &PartitionDir,
    log_start: i64,
) -> Result<Vec<i64>, LogError> {
    let files = list(partition_dir)?;
    let mut bases = bases(&files);
    // As in retention, a segment is obsolete if the next one begins at or below the log start.
    let obsolete = bases.iter().skip(1).take_while(|base| **base <= log_start).count();
    if obsolete > 0 {
        // The log start may exist only in the page cache. It must be durable before segments are
        // removed.
        site!("found_start.folder", partition_dir.sync_dir())?;
    }

    bases.drain(..obsolete);
    match bases.first() {
        Some(first) if *first <= log_start => {}
        Some(first) => {
            let reason = format!(
                "the first segment starts at offset {first}, but the log start offset is {log_start}"
            );
            return Err(LogError::damaged(&partition_dir.dir, reason));
        }
        None => {
            return Err(LogError::damaged(
                &partition_dir.dir,
                "the partition has no segments".to_owned(),
            ));
        }
    }

    for (offset, kind) in files {
        if kind != FileKind::Snapshot && !bases.contains(&offset) {
            let path = file_name::path(&partition_dir.dir, offset, kind);
            atomic_file::remove_if_exists(partition_dir.fs.as_ref(), &path)?;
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
pub(crate) fn list(partition_dir: &PartitionDir) -> Result<Vec<(i64, FileKind)>, LogError> {
    let entries = partition_dir
        .fs
        .list(&partition_dir.dir)
        .map_err(LogError::io("list", &partition_dir.dir))?;
    for entry in entries.iter().filter(|entry| entry.name.ends_with(UNFINISHED)) {
        atomic_file::remove_if_exists(
            partition_dir.fs.as_ref(),
            &partition_dir.dir.join(&entry.name),
        )?;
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
    gaps_below: i64,
}

struct OpenedSegments {
    segments: Vec<Arc<Segment>>,
    clean: bool,
    has_cut_batches: bool,
}

fn open_segments(
    partition_dir: &PartitionDir,
    bases: &[i64],
    options: ScanOptions,
    shutdown: ShutdownKind,
) -> Result<OpenedSegments, LogError> {
    let mut opened = OpenedSegments {
        segments: Vec::with_capacity(bases.len()),
        clean: true,
        has_cut_batches: false,
    };
    for (number, &base) in bases.iter().enumerate() {
        let segment = match bases.get(number + 1) {
            Some(&next) => open_closed(partition_dir, base, next, options)?,
            None => {
                let (active, clean) = open_active(partition_dir, base, options, shutdown)?;
                (opened.clean, opened.has_cut_batches) = (clean, active.has_cut_batches);
                active.segment
            }
        };
        opened.segments.push(Arc::new(segment));
    }
    Ok(opened)
}

fn open_closed(
    partition_dir: &PartitionDir,
    base: i64,
    next: i64,
    options: ScanOptions,
) -> Result<Segment, LogError> {
    let fs = partition_dir.fs.as_ref();
    let segment = match open_indexed(fs, &partition_dir.dir, base)? {
        Some(segment) => segment,
        None => {
            let path = file_name::path(&partition_dir.dir, base, FileKind::Log);
            tracing::warn!(path = %path.display(), "segment indexes are missing or invalid; rebuilding them");
            let segment = scan_and_rebuild(partition_dir, base, options, Tail::Refuse)?.segment;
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

fn scan_and_rebuild(
    partition_dir: &PartitionDir,
    base: i64,
    options: ScanOptions,
    tail: Tail,
) -> Result<Rebuilt, LogError> {
    let ScanOptions { interval, gaps_below } = options;
    rebuild(partition_dir.fs.as_ref(), &partition_dir.dir, base, interval, gaps_below, tail)
}

/// Opens a partition's last segment, scanning it if necessary. The returned boolean is true if the
/// segment was closed cleanly.
fn open_active(
    partition_dir: &PartitionDir,
    base: i64,
    options: ScanOptions,
    shutdown: ShutdownKind,
) -> Result<(Rebuilt, bool), LogError> {
    let fs = partition_dir.fs.as_ref();
    if let ShutdownKind::Cleanly { log_end } = shutdown
        && let Some(segment) = open_indexed(fs, &partition_dir.dir, base)?
        && segment.segment_end().next_offset == log_end
    {
        return Ok((Rebuilt { segment, has_cut_batches: false }, true));
    }

    let tail = match shutdown {
        // A clean shutdown synced everything, so missing data cannot be a torn tail.
        ShutdownKind::Cleanly { .. } => Tail::Refuse,
        ShutdownKind::Uncleanly => Tail::CutFrom(partition_dir.read_recovery_point()?),
        ShutdownKind::Cut(at) => Tail::CutFrom(at.offset),
    };
    let rebuilt = scan_and_rebuild(partition_dir, base, options, tail)?;
    let segment = &rebuilt.segment;
    match shutdown {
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
