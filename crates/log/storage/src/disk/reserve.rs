//! Reserved disk space, so that an operator can still delete topics and lower retention on a full
//! disk.
//!
//! Both operations must write before they free any space. The reserve has two halves. Each half is
//! an empty file with preallocated blocks, plus several files that reserve inodes.
//!
//! An operation that finds the disk full releases one or both halves and is retried. The reserve is
//! then allocated again. Until it is complete, ordinary appends are rejected, because they would
//! use up the released space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::atomic_file;
use super::fs::{FileSystem, OpenMode};
use crate::LogError;

const FILES: [&str; 2] = ["disk-reserve.1", "disk-reserve.2"];

/// Number of empty files that reserve inodes in each half of the disk reserve. A new segment needs
/// five inodes before retention frees any.
const SPARE_INODES: u64 = 8;

/// Number of bytes that the disk reserve allocates at a time. Small steps let it claim the
/// available space even if the full amount is not free.
pub(crate) const STEP: u64 = 64 << 10;

/// Limits the disk reserve to 1/32 of the volume's size.
const VOLUME_DIVISOR: u64 = 32;

/// The reason for using the reserve, which decides how much of it is available.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// An administrative operation that frees no disk space. It may use half of the reserved space.
    Control,
    /// An operation that frees space. It may use the whole reserve.
    Cleanup,
}

/// Disk space set aside in a data directory, so that topics can be deleted and retention can be
/// lowered on a full disk.
#[derive(Debug)]
pub(crate) struct Reserve {
    fs: Arc<dyn FileSystem>,
    pub(crate) dir: PathBuf,
    /// Size of each of the two reserve files, in bytes; 0 if there is no reserve.
    file_bytes: u64,
    state: Mutex<ReserveState>,
    is_short: AtomicBool,
}

#[derive(Debug, Default)]
struct ReserveState {
    /// Bytes allocated in each of the reserve files.
    allocated: [u64; 2],
    /// Number of operations that are using released space.
    loans: usize,
}

/// A guard that keeps reserved disk space released for an operation. The reserve is refilled when
/// the last guard is dropped.
pub(crate) struct Loan<'a>(&'a Reserve);

impl Reserve {
    /// Creates the handle for a disk reserve of at most `bytes`. No space is allocated until
    /// [`Self::refill`] is called.
    pub(crate) fn new(fs: Arc<dyn FileSystem>, dir: &Path, bytes: u64) -> Self {
        let volume = fs.volume(dir).filter(|volume| volume.total > 0);
        let bytes = volume.map_or(bytes, |volume| bytes.min(volume.total / VOLUME_DIVISOR));
        let file_bytes = (bytes / 2).next_multiple_of(STEP);
        let (state, is_short) = Default::default();
        Self { fs, dir: dir.to_owned(), file_bytes, state, is_short }
    }

    /// Returns true if the disk reserve is incomplete, because an operation is using part of it or
    /// the space could not be allocated.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// Returns true if the volume has less free space or fewer free inodes than the reserve holds.
    pub(crate) fn is_volume_low(&self) -> bool {
        let volume = self.fs.volume(&self.dir).filter(|_| self.file_bytes > 0);
        volume.is_some_and(|volume| {
            volume.total > 0 && volume.free < 2 * self.file_bytes
                || volume.free_inodes.is_some_and(|free| free < 2 * SPARE_INODES)
        })
    }

    /// Runs `operation`. If it fails because the disk is full, releases reserved disk space and
    /// runs it again.
    pub(crate) fn retry_with_reserve<T>(
        &self,
        purpose: Purpose,
        mut operation: impl FnMut() -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        match operation() {
            Err(LogError::NoSpace { .. }) if self.file_bytes > 0 => {
                let _loan = self.lend(purpose);
                operation()
            }
            result => result,
        }
    }

    /// Releases half or all of the reserve to the file system, depending on `purpose`, until the
    /// returned guard is dropped.
    pub(crate) fn lend(&self, purpose: Purpose) -> Loan<'_> {
        let files = match purpose {
            Purpose::Control => 1,
            Purpose::Cleanup => 2,
        };
        let mut state = self.state.lock();
        state.loans += 1;
        self.is_short.store(true, Ordering::Relaxed);
        for (name, allocated) in FILES.iter().zip(&mut state.allocated).take(files) {
            let path = self.dir.join(name);
            for file in spares(&path).chain([path.clone()]) {
                // If the file stays, the operation reports the full disk.
                let _ = atomic_file::remove_if_exists(self.fs.as_ref(), &file);
            }
            *allocated = 0;
        }
        Loan(self)
    }

    /// Allocates the missing part of the disk reserve, as far as free space allows. Does nothing
    /// while an operation is using the released space.
    pub(crate) fn refill(&self) {
        let mut state = self.state.lock();
        if state.loans > 0 {
            return;
        }

        // The half that only cleanup may use is filled first.
        for (name, allocated) in FILES.iter().zip(&mut state.allocated).rev() {
            let path = self.dir.join(name);
            match self.grow(&path, allocated).map_err(LogError::io("allocate", &path)) {
                Ok(()) | Err(LogError::NoSpace { .. }) => {}
                // Only a lack of space is a reason to reject appends.
                Err(error) => {
                    tracing::warn!(%error, "the disk reserve is not available");
                    *allocated = self.file_bytes;
                }
            }
        }
        let is_short = state.allocated.iter().any(|allocated| *allocated < self.file_bytes);
        self.is_short.store(is_short, Ordering::Relaxed);
    }

    fn grow(&self, path: &Path, allocated: &mut u64) -> io::Result<()> {
        if *allocated >= self.file_bytes {
            return Ok(());
        }

        for spare in spares(path) {
            if !self.fs.exists(&spare)? {
                self.fs.open(&spare, OpenMode::Create)?;
            }
        }

        // `Create` would give up the blocks of an existing file.
        let mode = if self.fs.exists(path)? { OpenMode::Write } else { OpenMode::Create };
        let file = self.fs.open(path, mode)?;
        while *allocated < self.file_bytes {
            file.allocate(*allocated, STEP)?;
            *allocated += STEP;
        }
        Ok(())
    }
}

/// Returns the paths of the empty files that reserve inodes alongside the reserve file at `path`.
fn spares(path: &Path) -> impl Iterator<Item = PathBuf> {
    (0..SPARE_INODES).map(move |number| atomic_file::with_suffix(path, &format!(".{number}")))
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.0.state.lock().loans -= 1;
        self.0.refill();
    }
}
