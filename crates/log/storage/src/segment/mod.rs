//! A segment: one file of record batches and its indexes. Uses only `disk`.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

pub(crate) mod batch_reader;
pub(crate) mod end;
mod index_file;
pub(crate) mod offset_index;
pub(crate) mod scan;
pub(crate) mod time_index;
pub(crate) mod transaction_index;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use highwater_protocol::records::{Batch, BatchHeader, HEADER_SIZE};
use parking_lot::Mutex;

use crate::LogError;
use crate::disk::atomic_file::{self, with_suffix};
use crate::disk::file_name::{self, CLEANED, FileKind};
use crate::disk::fs::{File, FileSystem, OpenMode};
use end::SegmentEnd;
use offset_index::OffsetIndex;
use scan::{Depth, Scan};
use time_index::{MaxTimestampEntry, TimeIndex};
use transaction_index::{Entry, TransactionIndex};

/// Minimum number of bytes to preallocate for a segment file at a time. Larger segments preallocate
/// more, up to `MAX_PREALLOCATION`.
const MIN_PREALLOCATION: u64 = 64 * 1024;
const MAX_PREALLOCATION: u64 = 16 * 1024 * 1024;

/// A record batch that has its offsets assigned and is ready to be written to a segment.
#[derive(Clone, Debug)]
pub(crate) struct Stamped {
    pub(crate) header: BatchHeader,
    pub(crate) bytes: Bytes,
}

/// A segment's end and index sizes, saved so that a failed append can be rolled back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentRollbackPoint {
    pub(crate) segment_end: SegmentEnd,
    offsets: u64,
    times: u64,
    aborted: u64,
}

/// A log segment and its indexes. One thread at a time appends, and any thread may read up to the
/// segment's end.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: i64,
    path: PathBuf,
    log: Arc<dyn File>,
    pub(crate) offset_index: OffsetIndex,
    pub(crate) time_index: TimeIndex,
    pub(crate) transactions: TransactionIndex,
    segment_end: Mutex<SegmentEnd>,
    allocated: AtomicU64,
}

impl SegmentRollbackPoint {
    /// Returns the entry counts of the offset index and the time index.
    pub(crate) fn entries(&self) -> (u64, u64) {
        (self.offsets, self.times)
    }
}

impl Segment {
    /// Creates an empty segment, replacing any files with its names. It is durable after the folder
    /// is synced.
    pub(crate) fn create(
        fs: &dyn FileSystem,
        dir: &Path,
        base_offset: i64,
    ) -> Result<Self, LogError> {
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::Log] {
            atomic_file::put(fs, &file_name::path(dir, base_offset, kind), &[])?;
        }
        let aborted = file_name::path(dir, base_offset, FileKind::TransactionIndex);
        atomic_file::remove_if_exists(fs, &aborted)?;
        Self::indexed(fs, dir, base_offset, SegmentEnd::new(base_offset))?
            .ok_or_else(|| not_empty(dir))
    }

    /// Creates an empty `.cleaned` segment for compaction. Nothing in it is durable before
    /// [`Segment::finish`].
    pub(crate) fn create_cleaned(
        fs: &dyn FileSystem,
        dir: &Path,
        base_offset: i64,
    ) -> Result<Self, LogError> {
        let path = |kind| with_suffix(&file_name::path(dir, base_offset, kind), CLEANED);
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::Log] {
            let path = path(kind);
            fs.open(&path, OpenMode::Create).map_err(LogError::io("create", &path))?;
        }
        atomic_file::remove_if_exists(fs, &path(FileKind::TransactionIndex))?;
        let made = Self::open_files(fs, path, base_offset, SegmentEnd::new(base_offset))?;
        made.ok_or_else(|| not_empty(dir))
    }

    /// Opens a segment's data and index files. Returns `None` if the offset or time index has an
    /// invalid length.
    pub(crate) fn indexed(
        fs: &dyn FileSystem,
        dir: &Path,
        base_offset: i64,
        segment_end: SegmentEnd,
    ) -> Result<Option<Self>, LogError> {
        Self::open_files(
            fs,
            |kind| file_name::path(dir, base_offset, kind),
            base_offset,
            segment_end,
        )
    }

    fn open_files(
        fs: &dyn FileSystem,
        path: impl Fn(FileKind) -> PathBuf,
        base_offset: i64,
        segment_end: SegmentEnd,
    ) -> Result<Option<Self>, LogError> {
        let log_path = path(FileKind::Log);
        let log = fs.open(&log_path, OpenMode::Write).map_err(LogError::io("open", &log_path))?;
        let offset_index = OffsetIndex::open(fs, &path(FileKind::OffsetIndex), base_offset)?;
        let time_index = TimeIndex::open(fs, &path(FileKind::TimeIndex), base_offset)?;
        let transactions = TransactionIndex::open(fs, &path(FileKind::TransactionIndex))?;
        let (Some(offset_index), Some(time_index)) = (offset_index, time_index) else {
            return Ok(None);
        };

        Ok(Some(Self {
            base_offset,
            path: log_path,
            log,
            offset_index,
            time_index,
            transactions,
            segment_end: Mutex::new(segment_end),
            allocated: AtomicU64::new(segment_end.size),
        }))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn file(&self) -> &Arc<dyn File> {
        &self.log
    }

    pub(crate) fn segment_end(&self) -> SegmentEnd {
        *self.segment_end.lock()
    }

    pub(crate) fn set_end(&self, segment_end: SegmentEnd) {
        *self.segment_end.lock() = segment_end;
    }

    /// Preallocates space for an append, so that a full disk is detected before anything is
    /// written.
    pub(crate) fn reserve(&self, bytes: u64, batches: u64) -> Result<(), LogError> {
        self.offset_index.file().reserve(batches)?;
        // The extra entry is for the maximum timestamp, which is written when the segment is
        // closed.
        self.time_index.file().reserve(batches + 1)?;
        let size = self.segment_end().size;
        let allocated = self.allocated.load(Ordering::Relaxed);
        if size + bytes <= allocated {
            return Ok(());
        }

        let extend = |more| {
            let extended = self.log.allocate(allocated, more);
            extended.map(|()| more).map_err(LogError::io("extend", &self.path))
        };
        let needed = size + bytes - allocated;
        let more = match extend(needed.max(size.clamp(MIN_PREALLOCATION, MAX_PREALLOCATION))) {
            // The append may fit even if the full preallocation step does not.
            Err(LogError::NoSpace { .. }) => extend(needed.max(MIN_PREALLOCATION)),
            extended => extended,
        }?;
        self.allocated.store(allocated + more, Ordering::Relaxed);
        Ok(())
    }

    /// Appends batches and their index entries. After an error, the caller must call
    /// [`Segment::undo_to`].
    pub(crate) fn append(&self, batches: &[Stamped], interval: u64) -> Result<(), LogError> {
        let mut segment_end = self.segment_end();
        for batch in batches {
            self.log
                .write_at(&batch.bytes, segment_end.size)
                .map_err(LogError::io("write", &self.path))?;
            if let Some(point) = segment_end.advance(&batch.header, interval) {
                self.offset_index.push(point.last_offset, point.position)?;
                self.time_index.push(point.greatest)?;
            }
        }
        self.set_end(segment_end);
        Ok(())
    }

    /// Appends a transaction's abort marker to the segment, and adds the transaction to the
    /// segment's index of aborted transactions.
    pub(crate) fn append_aborting(
        &self,
        batches: &[Stamped],
        interval: u64,
        entry: Entry,
    ) -> Result<(), LogError> {
        self.append(batches, interval)?;
        self.transactions.push(entry)
    }

    /// Returns the current state, for [`Segment::undo_to`].
    pub(crate) fn state(&self) -> SegmentRollbackPoint {
        SegmentRollbackPoint {
            segment_end: self.segment_end(),
            offsets: self.offset_index.file().count(),
            times: self.time_index.file().count(),
            aborted: self.transactions.count(),
        }
    }

    /// Rolls back a failed append.
    pub(crate) fn undo_to(&self, state: SegmentRollbackPoint) -> Result<(), LogError> {
        self.set_end(state.segment_end);
        self.trim_log()?;
        self.offset_index.file().undo_to(state.offsets)?;
        self.time_index.file().undo_to(state.times)?;
        self.transactions.undo_to(state.aborted)
    }

    fn trim_log(&self) -> Result<(), LogError> {
        let size = self.segment_end().size;
        site!("segment.cut", self.log.set_len(size))
            .map_err(LogError::io("truncate", &self.path))?;
        self.allocated.store(size, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn sync(&self) -> Result<(), LogError> {
        site!("segment.data", self.log.sync_data()).map_err(LogError::io("sync", &self.path))
    }

    /// Writes the last time index entry, releases preallocated space and syncs all files.
    /// Afterwards, recovery can trust the indexes without reading the data.
    pub(crate) fn finish(&self, fs: &dyn FileSystem) -> Result<(), LogError> {
        self.time_index.push(self.segment_end().greatest)?;
        self.transactions.create_if_missing(fs)?;
        self.trim_log()?;
        self.offset_index.file().trim()?;
        self.time_index.file().trim()?;
        self.transactions.trim()?;
        site!("finish.data", self.sync())?;
        site!("finish.offset_index", self.offset_index.file().sync())?;
        site!("finish.time_index", self.time_index.file().sync())?;
        site!("finish.transaction_index", self.transactions.sync())
    }

    /// Returns a scan of the batch headers from `position` on.
    pub(crate) fn headers(&self, position: u64) -> Scan<'_> {
        Scan::new(&self.path, self.log.as_ref(), Depth::Headers, position, self.segment_end().size)
    }

    /// Reads the header of the batch at `position`.
    pub(crate) fn header_at(&self, position: u64) -> Result<BatchHeader, LogError> {
        let mut bytes = [0; HEADER_SIZE];
        let read =
            self.log.read_at(&mut bytes, position).map_err(LogError::io("read", &self.path))?;
        BatchHeader::parse(bytes.get(..read).unwrap_or_default())
            .map_err(|error| self.damaged(position, error.to_string()))
    }

    /// Returns the first batch that contains or follows `offset`, and its position. Returns `None`
    /// after the last batch.
    pub(crate) fn find(&self, offset: i64) -> Result<Option<(BatchHeader, u64)>, LogError> {
        let position = self.offset_index.position_before(offset)?;
        self.find_from(position, |header| header.last_offset() >= offset)
    }

    /// Returns the first batch from `position` on that satisfies `wanted`, and its position.
    pub(crate) fn find_from(
        &self,
        mut position: u64,
        wanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Option<(BatchHeader, u64)>, LogError> {
        let end = self.segment_end().size;
        while position < end {
            let header = self.header_at(position)?;
            if wanted(&header) {
                return Ok(Some((header, position)));
            }
            position += header.size() as u64;
        }
        Ok(None)
    }

    /// Reads the batch at `position`.
    pub(crate) fn batch_at(&self, header: &BatchHeader, position: u64) -> Result<Batch, LogError> {
        let bytes = self.read(position, header.size() as u64)?;
        Batch::parse(&bytes).map_err(|error| self.damaged(position, error.to_string()))
    }

    /// Reads exactly `len` bytes at `position`. The range must be within the segment.
    pub(crate) fn read(&self, position: u64, len: u64) -> Result<Bytes, LogError> {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        let mut bytes = vec![0; len];
        let read =
            self.log.read_at(&mut bytes, position).map_err(LogError::io("read", &self.path))?;
        if read < len {
            return Err(self.damaged(
                position + read as u64,
                "the segment file ends before its last batch".to_owned(),
            ));
        }
        Ok(bytes.into())
    }

    /// Returns the first batch with the maximum timestamp, and its position. Returns `None` for an
    /// empty segment.
    pub(crate) fn find_max_timestamp_batch(&self) -> Result<Option<(BatchHeader, u64)>, LogError> {
        let MaxTimestampEntry { timestamp, last_offset, position } = self.segment_end().greatest;
        let from = match position {
            Some(position) => position,
            None => self.offset_index.position_before(last_offset)?,
        };
        let found = self.find_from(from, |header| header.max_timestamp == timestamp)?;
        if let Some((_, position)) = found {
            // Cache the position, unless an append has raised the maximum meanwhile.
            let mut segment_end = self.segment_end.lock();
            if segment_end.greatest.timestamp == timestamp {
                segment_end.greatest.position = Some(position);
            }
        }
        Ok(found)
    }

    pub(crate) fn damaged(&self, position: u64, reason: String) -> LogError {
        LogError::Damaged { path: self.path.clone(), position, reason }
    }
}

fn not_empty(dir: &Path) -> LogError {
    LogError::damaged(dir, "the indexes of a new segment are not empty")
}
