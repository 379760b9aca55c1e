//! The [`FileSystem`] trait and its operating-system implementation.
//!
//! All of the log's I/O uses this trait, so that tests can substitute a model that loses unsynced
//! data (rule L4).
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::fmt::Debug;
use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{FallocateFlags, FlockOperation, fallocate, flock};

/// The access mode for opening a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// Opens an existing file read-only.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Creates a file, or truncates an existing one.
    Create,
}

/// A directory entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The name, without the folder.
    pub name: String,
    /// True for a folder.
    pub is_dir: bool,
}

/// The size and free space of a file system volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Volume {
    /// Total size, in bytes.
    pub total: u64,
    /// Bytes available to this process.
    pub free: u64,
    /// Files that can still be created, if the file system has a fixed number of inodes.
    pub free_inodes: Option<u64>,
}

/// An exclusive file lock, released on drop.
pub trait Lock: Send + Sync + Debug {}

/// An open file. Positions and lengths are in bytes.
pub trait File: Send + Sync + Debug {
    /// Writes all of `data` at `position`, extending the file where needed.
    fn write_at(&self, data: &[u8], position: u64) -> io::Result<()>;
    /// Reads at `position` and returns the byte count. A short read occurs only at the end of the
    /// file.
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize>;
    /// Preallocates `len` bytes at `position` without changing the file's length, so that a full
    /// disk is detected before a write begins.
    fn allocate(&self, position: u64, len: u64) -> io::Result<()>;
    /// Syncs the file, so that its content and length survive a power loss.
    fn sync_data(&self) -> io::Result<()>;
    /// Returns the file's length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Truncates the file to `len` and releases preallocated space after it.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Returns the file descriptor, if there is one, for zero-copy sends.
    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
    /// Returns true if the file's length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// A file system. A creation, rename or removal is durable only after the containing folder is
/// synced.
pub trait FileSystem: Send + Sync + Debug {
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Creates a folder whose parent exists.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates a folder whose parent exists. Only the owner can access the folder, if the system
    /// supports permissions.
    fn create_private_dir(&self, path: &Path) -> io::Result<()> {
        self.create_dir(path)
    }
    /// Closes an existing folder to everyone but its owner, if the system supports permissions.
    fn restrict_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Syncs a folder, so that the creations, renames and removals of files in it survive a power
    /// loss.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Renames a file, replacing any existing file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty folder.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Lists a folder's entries in unspecified order.
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>>;
    /// Takes an exclusive lock and writes the process id into the lock file. The lock is released
    /// when the process exits. Fails with [`io::ErrorKind::WouldBlock`] if another process holds
    /// it.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;
    /// Returns true if a process holds the lock. Needs only read access, and does not keep the
    /// lock.
    fn is_locked(&self, path: &Path) -> io::Result<bool>;
    /// Returns true if a file or folder exists at `path`.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Returns the space of the volume that contains a folder, if known.
    fn volume(&self, _path: &Path) -> Option<Volume> {
        None
    }
}

/// The operating system's file system.
#[derive(Clone, Copy, Default, Debug)]
pub struct RealFileSystem;

impl FileSystem for RealFileSystem {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::Create => {
                // The log and its backups have connector passwords, and the folder may be open.
                options.write(true).create(true).truncate(true).mode(0o600);
            }
        }
        Ok(Arc::new(RealFile(options.open(path)?)))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }

    fn create_private_dir(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(0o700).create(path)
    }

    fn restrict_dir(&self, path: &Path) -> io::Result<()> {
        fs::set_permissions(path, fs::Permissions::from_mode(0o700))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let dir = fs::File::open(path)?;
        site!("real.folder", dir.sync_all())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        fs::read_dir(path)?
            .map(|entry| {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                Ok(Entry { name, is_dir: entry.file_type()?.is_dir() })
            })
            .collect()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        lock_exclusively(&file)?;
        // Pad to the maximum width, so that a longer previous process id is fully overwritten.
        file.write_all_at(format!("{:<10}\n", std::process::id()).as_bytes(), 0)?;
        Ok(Box::new(RealLock(file)))
    }

    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        let file = fs::File::open(path)?;
        match flock(&file, FlockOperation::NonBlockingLockShared) {
            Ok(()) => Ok(false),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn volume(&self, path: &Path) -> Option<Volume> {
        let volume = rustix::fs::statvfs(path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
        let free_inodes = (volume.f_files > 0).then_some(volume.f_favail);
        Some(Volume { total: bytes(volume.f_blocks), free: bytes(volume.f_bavail), free_inodes })
    }
}

/// Locks a file exclusively. Retries once, because [`FileSystem::is_locked`] briefly takes a shared
/// lock.
fn lock_exclusively(file: &fs::File) -> io::Result<()> {
    const RETRY_DELAY: Duration = Duration::from_millis(100);
    let lock = || flock(file, FlockOperation::NonBlockingLockExclusive);
    lock().or_else(|_| {
        std::thread::sleep(RETRY_DELAY);
        lock()
    })?;
    Ok(())
}

/// A flock(2) lock. It is released when the last descriptor closes, so a killed process never
/// leaves a stale lock.
#[derive(Debug)]
struct RealLock(#[allow(dead_code, reason = "held, never read")] fs::File);

impl Lock for RealLock {}

#[derive(Debug)]
struct RealFile(fs::File);

impl File for RealFile {
    fn write_at(&self, data: &[u8], position: u64) -> io::Result<()> {
        self.0.write_all_at(data, position)
    }

    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let mut done = 0;
        while let Some(rest) = into.get_mut(done..).filter(|rest| !rest.is_empty()) {
            match self.0.read_at(rest, position + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn allocate(&self, position: u64, len: u64) -> io::Result<()> {
        match fallocate(&self.0, FallocateFlags::KEEP_SIZE, position, len) {
            // NFS and some FUSE file systems cannot preallocate. There the write detects a full
            // disk, and the append rolls back.
            Err(rustix::io::Errno::OPNOTSUPP) => Ok(()),
            other => Ok(other?),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        site!("real.data", self.0.sync_data())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        site!("real.cut", self.0.set_len(len))
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }
}
