//! Syncs files when they are opened for recovery. After a process crash, their content may exist
//! only in the page cache.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::path::Path;

use super::atomic_file::{self, UNFINISHED, with_suffix};
use super::fs::{File, FileSystem, OpenMode};
use crate::LogError;

/// Suffix of a marker file that records that the fsync of another file failed. The marker is not
/// synced, because it is needed only until a reboot clears the page cache.
const UNSYNCED_SUFFIX: &str = "-unsynced";

/// Bytes copied at a time.
const PIECE: u64 = 1 << 20;

/// Syncs a file. If the fsync fails, or failed on an earlier attempt, copies the content to a new
/// file instead.
///
/// After a failed fsync, the kernel may mark the pages clean without writing them, so a second
/// fsync could falsely succeed.
pub(crate) fn sync_or_copy(
    fs: &dyn FileSystem,
    path: &Path,
    file: &dyn File,
) -> Result<(), LogError> {
    let marker = with_suffix(path, UNSYNCED_SUFFIX);
    if !fs.exists(&marker).map_err(LogError::io("open", &marker))? {
        if site!("settle.data", file.sync_data()).is_ok() {
            return Ok(());
        }
        fs.open(&marker, OpenMode::Create).map_err(LogError::io("create", &marker))?;
    }
    tracing::warn!(path = %path.display(), "sync failed; copying the file");
    copy_from(fs, path, file, 0, path)?;
    atomic_file::remove_if_exists(fs, &marker)
}

/// Copies the file's content from `position` onward to `to`, which may be the file itself. The new
/// name is durable after the folder is synced.
pub(crate) fn copy_from(
    fs: &dyn FileSystem,
    path: &Path,
    file: &dyn File,
    position: u64,
    to: &Path,
) -> Result<(), LogError> {
    let unfinished = with_suffix(to, UNFINISHED);
    let copy =
        fs.open(&unfinished, OpenMode::Create).map_err(LogError::io("create", &unfinished))?;
    let mut piece = vec![0; usize::try_from(PIECE).unwrap_or(0)];
    let mut copied = 0;
    loop {
        let read =
            file.read_at(&mut piece, position + copied).map_err(LogError::io("read", path))?;
        if read == 0 {
            break;
        }
        let bytes = piece.get(..read).unwrap_or_default();
        copy.write_at(bytes, copied).map_err(LogError::io("write", &unfinished))?;
        copied += read as u64;
    }
    site!("settle.copy", copy.sync_data()).map_err(LogError::io("sync", &unfinished))?;
    fs.rename(&unfinished, to).map_err(LogError::io("rename", &unfinished))
}
