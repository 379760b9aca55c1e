//! Copying segments out of and into a log, and verifying the copies.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use base16ct::lower::encode_string as hex;
use highwater_protocol::records::BatchHeader;
use sha2::{Digest, Sha256};

use super::error::CopyError;
use super::manifest::{FileManifest, SegmentManifest};
use crate::LogError;
use crate::disk::atomic_file;
use crate::disk::file_name::{self, FileKind};
use crate::disk::fs::{File, FileSystem, OpenMode};
use crate::segment::Segment;

/// Bytes copied at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// Progress counters and the cancellation flag of a backup, restore or archive copy.
#[derive(Debug, Default)]
pub struct CopyProgress {
    done: AtomicU64,
    total: AtomicU64,
    stopped: AtomicBool,
}

impl CopyProgress {
    /// Returns the number of bytes processed so far.
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// Returns the total number of bytes to process, or 0 until that is known.
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Requests cancellation. The operation then fails with [`CopyError::Stopped`].
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    pub(crate) fn add_to_total(&self, bytes: u64) {
        self.total.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Adds `bytes` to the progress, whether they were copied or skipped. Fails if the operation
    /// was cancelled.
    pub(crate) fn advance(&self, bytes: u64) -> Result<(), CopyError> {
        self.done.fetch_add(bytes, Ordering::Relaxed);
        if self.stopped.load(Ordering::Relaxed) { Err(CopyError::Stopped) } else { Ok(()) }
    }
}

/// The part of a segment to copy.
#[derive(Debug)]
pub(crate) struct SegmentRange {
    segment: Arc<Segment>,
    /// Number of data bytes to copy.
    pub(crate) bytes: u64,
    pub(crate) next_offset: i64,
    /// The range's fingerprint; see [`SegmentManifest::mark`].
    mark: u32,
    /// True for a closed segment, whose indexes are also copied. An active segment's indexes are
    /// rebuilt after a restore.
    is_closed: bool,
}

impl SegmentRange {
    /// Selects all of a closed segment. Returns `None` if it is empty.
    pub(crate) fn whole(segment: &Arc<Segment>) -> Result<Option<Self>, LogError> {
        let indexed = segment.offset_index.last()?.map_or(0, |(_, position)| position);
        Self::of(segment, indexed, segment.segment_end().size, true)
    }

    /// Selects the active segment's batches below offset `end`. Returns `None` if there are none.
    pub(crate) fn below(segment: &Arc<Segment>, end: i64) -> Result<Option<Self>, LogError> {
        let segment_end = segment.segment_end();
        let bytes = match segment.find(end)? {
            Some((_, position)) => position.min(segment_end.size),
            None => segment_end.size,
        };
        let indexed = segment.offset_index.position_before(end - 1)?;
        Self::of(segment, indexed, bytes, false)
    }

    /// Selects the first `bytes` bytes of a segment for copying. The search for the last batch in
    /// that range starts at byte position `from`, which must be the start of a batch.
    fn of(
        segment: &Arc<Segment>,
        from: u64,
        bytes: u64,
        is_closed: bool,
    ) -> Result<Option<Self>, LogError> {
        let Some(last) = last_below(segment, from, bytes)? else { return Ok(None) };

        // The fingerprint covers the last batch's CRC and leader epoch, and the size of the range.
        let mut fingerprint_input = [0; 16];
        let parts = [last.crc.to_be_bytes(), last.partition_leader_epoch.to_be_bytes()];
        fingerprint_input[..8].copy_from_slice(&parts.concat());
        fingerprint_input[8..].copy_from_slice(&bytes.to_be_bytes());
        let segment = Arc::clone(segment);
        let next_offset = last.next_offset();
        Ok(Some(Self {
            segment,
            bytes,
            next_offset,
            mark: crc_fast::crc32_iscsi(&fingerprint_input),
            is_closed,
        }))
    }

    pub(crate) fn base_offset(&self) -> i64 {
        self.segment.base_offset
    }

    /// Returns true if the manifest entry `copy` describes this segment range: the offsets,
    /// fingerprint and size are equal.
    pub(crate) fn is_described_by(&self, copy: &SegmentManifest) -> bool {
        let ours = (self.base_offset(), self.next_offset, self.mark, self.bytes);
        ours == (copy.base_offset, copy.next_offset, copy.mark, copy.bytes())
    }

    /// Durably copies this segment range from the partition's folder `from` to the backup or
    /// archive folder `into`.
    pub(crate) fn copy(
        &self,
        fs: &dyn FileSystem,
        from: &Path,
        into: &Path,
        progress: &CopyProgress,
    ) -> Result<SegmentManifest, CopyError> {
        let mut copy = SegmentManifest {
            base_offset: self.base_offset(),
            next_offset: self.next_offset,
            mark: self.mark,
            files: Vec::new(),
        };
        let folder = into.join(copy.folder());
        make_folder(fs, &folder)?;
        let to = |kind| file_name::path(&folder, copy.base_offset, kind);
        let log = self.segment.file().as_ref();
        let sha256 =
            copy_file(fs, self.segment.path(), log, self.bytes, &to(FileKind::Log), progress)?;
        let mut files = vec![(FileKind::Log, self.bytes, sha256)];
        for (kind, content) in self.small_files(fs, from)? {
            atomic_file::put(fs, &to(kind), &content)?;
            files.push((kind, content.len() as u64, hex(&Sha256::digest(&content))));
        }

        copy.files = files
            .into_iter()
            .map(|(kind, bytes, sha256)| FileManifest {
                ending: file_name::ending(kind).to_owned(),
                bytes,
                sha256,
            })
            .collect();
        site!("copied.segment", fs.sync_dir(&folder)).map_err(LogError::io("sync", &folder))?;
        site!("copied.partition", fs.sync_dir(into)).map_err(LogError::io("sync", into))?;
        Ok(copy)
    }

    /// Reads the segment's indexes and snapshot, where they exist. Indexes are read through the
    /// open segment, because compaction may have replaced the files at those paths.
    fn small_files(
        &self,
        fs: &dyn FileSystem,
        from: &Path,
    ) -> Result<Vec<(FileKind, Vec<u8>)>, LogError> {
        let mut files = Vec::new();
        if self.is_closed {
            files.push((FileKind::OffsetIndex, self.segment.offset_index.file().content()?));
            files.push((FileKind::TimeIndex, self.segment.time_index.file().content()?));
        }
        for kind in file_name::OPTIONAL_KINDS {
            let path = file_name::path(from, self.base_offset(), kind);
            let wanted = self.is_closed || kind == FileKind::Snapshot;
            if let Some(content) = atomic_file::read(fs, &path)?.filter(|_| wanted) {
                files.push((kind, content));
            }
        }
        Ok(files)
    }
}

/// Returns the header of the last batch that ends at or before the byte position `end`.
fn last_below(
    segment: &Segment,
    mut position: u64,
    end: u64,
) -> Result<Option<BatchHeader>, LogError> {
    let mut last = None;
    while position < end {
        let header = segment.header_at(position)?;
        position += header.size() as u64;
        if position <= end {
            last = Some(header);
        }
    }
    Ok(last)
}

/// Verifies the size and checksum of every file of a backed-up or archived segment.
pub(crate) fn verify(
    fs: &dyn FileSystem,
    copy: &SegmentManifest,
    partition: &Path,
    progress: &CopyProgress,
) -> Result<(), CopyError> {
    let folder = partition.join(copy.folder());
    for (file, path) in copy.paths(&folder) {
        let found = open(fs, &path, file)?;
        let mut sum = Sha256::new();
        each_piece(&path, found.as_ref(), file.bytes, progress, |piece, _| {
            sum.update(piece);
            Ok(())
        })?;
        check_sum(&path, file, &hex(&sum.finalize()))?;
    }
    Ok(())
}

/// Returns true if every file of a backed-up or archived segment exists and has the expected size.
/// The content is not read.
pub(crate) fn has_all_files(
    fs: &dyn FileSystem,
    copy: &SegmentManifest,
    partition: &Path,
) -> Result<bool, CopyError> {
    let folder = partition.join(copy.folder());
    for (file, path) in copy.paths(&folder) {
        match open(fs, &path, file) {
            Ok(_) => {}
            Err(CopyError::Damaged { .. }) => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Copies a backed-up or archived segment into the partition folder `into`, and verifies its
/// checksums. The new files are durable after the folder is synced.
pub(crate) fn restore_segment(
    fs: &dyn FileSystem,
    copy: &SegmentManifest,
    partition: &Path,
    into: &Path,
    progress: &CopyProgress,
) -> Result<(), CopyError> {
    let folder = partition.join(copy.folder());
    for ((file, path), (_, to)) in copy.paths(&folder).zip(copy.paths(into)) {
        let found = open(fs, &path, file)?;
        let sha256 = copy_file(fs, &path, found.as_ref(), file.bytes, &to, progress)?;
        check_sum(&path, file, &sha256)?;
    }
    Ok(())
}

fn open(fs: &dyn FileSystem, path: &Path, file: &FileManifest) -> Result<Arc<dyn File>, CopyError> {
    let found = match fs.open(path, OpenMode::Read) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return Err(CopyError::damaged(path, "the file is missing".to_owned()));
        }
        other => other.map_err(LogError::io("open", path))?,
    };
    let bytes = found.len().map_err(LogError::io("read", path))?;
    if bytes == file.bytes {
        return Ok(found);
    }
    Err(CopyError::damaged(
        path,
        format!("the file has {bytes} bytes, but {} were expected", file.bytes),
    ))
}

fn check_sum(path: &Path, file: &FileManifest, found: &str) -> Result<(), CopyError> {
    if found == file.sha256 {
        return Ok(());
    }
    Err(CopyError::damaged(path, "checksum mismatch".to_owned()))
}

/// Copies the first `bytes` bytes of a file, syncs the copy and returns its SHA-256.
fn copy_file(
    fs: &dyn FileSystem,
    path: &Path,
    from: &dyn File,
    bytes: u64,
    to: &Path,
    progress: &CopyProgress,
) -> Result<String, CopyError> {
    let copy = fs.open(to, OpenMode::Create).map_err(LogError::io("create", to))?;
    let mut sum = Sha256::new();
    each_piece(path, from, bytes, progress, |piece, position| {
        sum.update(piece);
        copy.write_at(piece, position).map_err(LogError::io("write", to))
    })?;
    site!("copied.data", copy.sync_data()).map_err(LogError::io("sync", to))?;
    Ok(hex(&sum.finalize()))
}

/// Passes the first `bytes` bytes of a file to `visit`, in chunks.
fn each_piece(
    path: &Path,
    file: &dyn File,
    bytes: u64,
    progress: &CopyProgress,
    mut visit: impl FnMut(&[u8], u64) -> Result<(), LogError>,
) -> Result<(), CopyError> {
    let mut piece = vec![0; CHUNK_BYTES];
    let mut position = 0;
    while position < bytes {
        let wanted = usize::try_from(bytes - position).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        let piece = piece.get_mut(..wanted).unwrap_or_default();
        let read = file.read_at(piece, position).map_err(LogError::io("read", path))?;
        if read < wanted {
            return Err(CopyError::damaged(
                path,
                "the file was truncated while it was being read".to_owned(),
            ));
        }
        visit(piece, position)?;
        position += read as u64;
        progress.advance(read as u64)?;
    }
    Ok(())
}

/// Creates a folder if it does not exist.
pub(crate) fn make_folder(fs: &dyn FileSystem, folder: &Path) -> Result<(), LogError> {
    if fs.exists(folder).map_err(LogError::io("open", folder))? {
        return Ok(());
    }
    fs.create_dir(folder).map_err(LogError::io("create", folder))
}
