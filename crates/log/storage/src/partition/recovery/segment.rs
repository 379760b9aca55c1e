//! Opening a stored segment from its indexes, or by a full scan if they cannot be trusted.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::path::Path;

use highwater_protocol::records::BatchHeader;
use tracing::warn;

use crate::LogError;
use crate::disk::atomic_file;
use crate::disk::file_name::{self, FileKind};
use crate::disk::fs::{File, FileSystem, OpenMode};
use crate::disk::sync_on_open::{copy_from, sync_or_copy};
use crate::segment::Segment;
use crate::segment::end::{IndexPoint, SegmentEnd};
use crate::segment::scan::{Depth, Scan, Step};
use crate::segment::{offset_index, time_index};

/// The handling of an invalid batch during a segment scan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Tail {
    /// Truncate the segment at an invalid batch at or above this offset, because a power loss may
    /// have interrupted its write.
    ///
    /// An invalid batch below this offset was synced, so it is reported as corruption.
    CutFrom(i64),
    /// Report any invalid batch as corruption, because the whole segment was synced.
    Refuse,
}

/// A segment that was scanned and reindexed.
#[derive(Debug)]
pub(crate) struct Rebuilt {
    pub(crate) segment: Segment,
    /// True if truncation also removed valid batches.
    pub(crate) has_cut_batches: bool,
}

/// Opens a segment using its existing indexes. Only the batch headers after the last index entry
/// are read. Returns `None` if the indexes are missing or do not match the data.
pub(crate) fn open_indexed(
    fs: &dyn FileSystem,
    dir: &Path,
    base_offset: i64,
) -> Result<Option<Segment>, LogError> {
    for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
        let path = file_name::path(dir, base_offset, kind);
        if !fs.exists(&path).map_err(LogError::io("open", &path))? {
            return Ok(None);
        }
    }
    let Some(segment) = Segment::indexed(fs, dir, base_offset, SegmentEnd::new(base_offset))?
    else {
        return Ok(None);
    };
    let segment_end = end_from_indexes(&segment)?;
    Ok(segment_end.map(|segment_end| {
        segment.set_end(segment_end);
        segment
    }))
}

/// Computes the segment's end from the indexes and the headers after their last entry. Returns
/// `None` if they are inconsistent.
fn end_from_indexes(segment: &Segment) -> Result<Option<SegmentEnd>, LogError> {
    let len = segment.file().len().map_err(LogError::io("read", segment.path()))?;
    let mut segment_end = SegmentEnd::new(segment.base_offset);
    if let Some((last_offset, position)) = segment.offset_index.last()? {
        // No valid entry points to the first batch, so position 0 indicates a zeroed sector.
        if position == 0 || !ends_at(segment, position, len, last_offset) {
            return Ok(None);
        }
        segment_end.size = position;
        segment_end.indexed_to = position;
    }

    match segment.time_index.last()? {
        Some(greatest) => segment_end.greatest = greatest,
        // Either the index was lost or no record has a timestamp. Only a scan can decide.
        None if segment_end.size > 0 => return Ok(None),
        None => {}
    }

    let mut scan =
        Scan::new(segment.path(), segment.file().as_ref(), Depth::Headers, segment_end.size, len);
    loop {
        match scan.step()? {
            Step::Batch { header, .. } => {
                // The maximum interval means that no index entries are produced.
                segment_end.advance(&header, u64::MAX);
            }
            Step::End => break,
            Step::Broken { .. } => return Ok(None),
        }
    }
    Ok((segment_end.greatest.last_offset <= segment_end.next_offset).then_some(segment_end))
}

/// Returns true if a batch starts at `position` and has this last offset.
fn ends_at(segment: &Segment, position: u64, len: u64, last_offset: i64) -> bool {
    position < len
        && segment.header_at(position).is_ok_and(|header| header.last_offset() == last_offset)
}

/// Scans a segment, verifies every batch and rewrites the segment's indexes.
///
/// Gaps in the offsets are allowed below `gaps_below`. The files are synced, but the caller must
/// sync the folder.
pub(crate) fn rebuild(
    fs: &dyn FileSystem,
    dir: &Path,
    base_offset: i64,
    interval: u64,
    gaps_below: i64,
    tail: Tail,
) -> Result<Rebuilt, LogError> {
    let path = file_name::path(dir, base_offset, FileKind::Log);
    let file = fs.open(&path, OpenMode::Write).map_err(LogError::io("open", &path))?;
    let len = file.len().map_err(LogError::io("read", &path))?;
    let mut scan = Scan::new(&path, file.as_ref(), Depth::Checksums, 0, len);
    let found = scan_valid_batches(&mut scan, base_offset, interval, gaps_below)?;
    found.check(&path, tail)?;
    let mut has_cut_batches = false;
    if let Some((position, reason)) = &found.broken {
        has_cut_batches = scan.has_valid_batch(position + 1, found.segment_end.next_offset)?;
        if has_cut_batches {
            let aside = file_name::path(dir, base_offset, FileKind::Cut);
            save_truncated_bytes(fs, &path, file.as_ref(), *position, &aside)?;
            let bytes = len - position;
            let offset = found.segment_end.next_offset;
            warn!(path = %path.display(), position, bytes, offset, reason, kept = %aside.display(), "truncated a corrupt batch after the recovery point and the valid batches that followed it; a copy was saved");
        } else {
            warn!(path = %path.display(), position, len, reason, "truncated an incomplete write at the end of a segment");
        }
        site!("torn.cut", file.set_len(*position)).map_err(LogError::io("truncate", &path))?;
    }

    sync_or_copy(fs, &path, file.as_ref())?;
    write_indexes(fs, dir, base_offset, &found)?;
    let segment = Segment::indexed(fs, dir, base_offset, found.segment_end)?
        .ok_or_else(|| LogError::damaged(&path, "the segment indexes could not be rebuilt"))?;
    // The transaction index may refer to truncated batches.
    segment.transactions.forget();
    Ok(Rebuilt { segment, has_cut_batches })
}

/// Durably saves the bytes that recovery is about to truncate from a segment to a `.cut` file.
/// Replaces the segment's earlier `.cut` file, if any.
fn save_truncated_bytes(
    fs: &dyn FileSystem,
    path: &Path,
    file: &dyn File,
    position: u64,
    aside: &Path,
) -> Result<(), LogError> {
    copy_from(fs, path, file, position, aside)?;
    site!("aside.folder", atomic_file::sync_parent(fs, aside))
}

/// The result of reading a segment up to its end or its first invalid batch.
struct SegmentScan {
    segment_end: SegmentEnd,
    points: Vec<IndexPoint>,
    /// The position of the first invalid batch, and the reason.
    broken: Option<(u64, String)>,
}

impl SegmentScan {
    /// Fails if the segment's valid batches end before the offset up to which it is known to have
    /// been synced.
    fn check(&self, path: &Path, tail: Tail) -> Result<(), LogError> {
        let end = self.segment_end.next_offset;
        let reason = match (&self.broken, tail) {
            (Some((_, reason)), Tail::Refuse) => reason.clone(),
            (Some((_, reason)), Tail::CutFrom(synced)) if end < synced => {
                format!("{reason}, at offset {end}, but the partition was synced up to {synced}")
            }
            (None, Tail::CutFrom(synced)) if end < synced => {
                format!(
                    "the segment ends at offset {end}, but the partition was synced up to {synced}"
                )
            }
            _ => return Ok(()),
        };
        Err(LogError::Damaged { path: path.to_owned(), position: self.segment_end.size, reason })
    }
}

fn scan_valid_batches(
    scan: &mut Scan<'_>,
    base_offset: i64,
    interval: u64,
    gaps_below: i64,
) -> Result<SegmentScan, LogError> {
    let mut found =
        SegmentScan { segment_end: SegmentEnd::new(base_offset), points: Vec::new(), broken: None };
    loop {
        match scan.step()? {
            Step::Batch { header, position }
                if !follows(&header, &found.segment_end, gaps_below) =>
            {
                let due = found.segment_end.next_offset;
                let reason =
                    format!("found offset {} where {due} was expected", header.base_offset);
                found.broken = Some((position, reason));
            }
            Step::Batch { header, .. } => {
                found.points.extend(found.segment_end.advance(&header, interval));
                continue;
            }
            Step::End => {}
            Step::Broken { position, reason } => found.broken = Some((position, reason)),
        }
        return Ok(found);
    }
}

/// Returns true if the batch has the expected offset, or follows a gap that compaction may have
/// left.
fn follows(header: &BatchHeader, segment_end: &SegmentEnd, gaps_below: i64) -> bool {
    let due = segment_end.next_offset;
    header.base_offset == due || (due < header.base_offset && header.base_offset < gaps_below)
}

fn write_indexes(
    fs: &dyn FileSystem,
    dir: &Path,
    base_offset: i64,
    found: &SegmentScan,
) -> Result<(), LogError> {
    let points = &found.points;
    let mut offsets = Vec::with_capacity(points.len() * 8);
    let mut times = Vec::with_capacity((points.len() + 1) * 12);
    let mut newest = -1;
    for point in points {
        offsets.extend(offset_index::encode(base_offset, point.last_offset, point.position));
    }

    // Write the final entry as for a finished segment. A power loss may restore the next segment,
    // whose removal is not yet durable.
    let end = std::iter::once(found.segment_end.greatest);
    for greatest in points.iter().map(|point| point.greatest).chain(end) {
        if greatest.timestamp > newest {
            newest = greatest.timestamp;
            times.extend(time_index::encode(base_offset, greatest));
        }
    }
    atomic_file::put(fs, &file_name::path(dir, base_offset, FileKind::OffsetIndex), &offsets)?;
    atomic_file::put(fs, &file_name::path(dir, base_offset, FileKind::TimeIndex), &times)
}
