//! Durable operations on local files.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use highwater_connector::AllowedPaths;

use super::{Depth, MAX_READ_BYTES, too_large};
use crate::error::{Error, Result};

const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The file in which the holder of the lock prepares an atomic write. A crash leaves at most one.
const STAGING_FILE: &str = ".staged";

/// An allowed file or folder, which need not exist.
pub(super) struct LocalFile {
    allowed: Arc<AllowedPaths>,
    path: PathBuf,
}

impl LocalFile {
    pub(super) fn resolve(allowed: &Arc<AllowedPaths>, path: &Path) -> Result<Self> {
        let path = allowed.resolve(path).map_err(error)?;
        Ok(Self { allowed: Arc::clone(allowed), path })
    }

    fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub(super) fn open(&self) -> Result<File> {
        self.allowed.open(&self.path, File::options().read(true)).map_err(error)
    }

    pub(super) fn read(&self) -> Result<Bytes> {
        let mut file = self.open()?;
        if file.metadata()?.len() > MAX_READ_BYTES as u64 {
            return Err(too_large());
        }
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        Ok(content.into())
    }

    pub(super) fn create(&self) -> io::Result<File> {
        create_folder(self.folder())?;
        self.allowed.open(&self.path, File::options().write(true).create_new(true))
    }

    pub(super) fn sync_folder(&self) -> io::Result<()> {
        File::open(self.folder())?.sync_all()
    }

    fn stage(&self, content: &[u8]) -> io::Result<PathBuf> {
        let staged =
            Self { allowed: Arc::clone(&self.allowed), path: self.folder().join(STAGING_FILE) };
        // A leftover may be a hard link to a published file, so it must not be overwritten.
        let _ = staged.delete();
        let mut file = staged.create()?;
        file.write_all(content)?;
        file.sync_all()?;
        Ok(staged.path)
    }

    pub(super) fn replace(&self, content: &[u8]) -> io::Result<()> {
        fs::rename(self.stage(content)?, &self.path)?;
        self.sync_folder()
    }

    /// Creates the file atomically, or returns false if it exists. Uses a hard link, because a rename
    /// would overwrite an existing file.
    pub(super) fn publish(&self, content: &[u8]) -> io::Result<bool> {
        let staged = self.stage(content)?;
        let linked = fs::hard_link(&staged, &self.path);
        fs::remove_file(staged)?;
        match linked {
            Ok(()) => self.sync_folder().map(|()| true),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            Err(error) => {
                Err(io::Error::new(error.kind(), format!("cannot create a hard link: {error}")))
            }
        }
    }

    pub(super) fn lock(&self) -> io::Result<File> {
        create_folder(self.folder())?;
        let file = self.allowed.open(&self.path, File::options().append(true).create(true))?;
        let started = Instant::now();
        while started.elapsed() < LOCK_TIMEOUT {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_POLL_INTERVAL),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Err(io::Error::other(format!("another writer has held the lock for {LOCK_TIMEOUT:?}")))
    }

    pub(super) fn delete(&self) -> io::Result<()> {
        fs::remove_file(&self.path)
    }

    pub(super) fn files(&self, depth: Depth) -> io::Result<Vec<(String, SystemTime)>> {
        let mut files = Vec::new();
        let mut prefixes = vec![String::new()];
        while let Some(prefix) = prefixes.pop() {
            let entries = match fs::read_dir(self.path.join(&prefix)) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for entry in entries {
                let entry = entry?;
                let Ok(name) = entry.file_name().into_string() else { continue };
                // This does not follow links, so the listing stays in the allowed folder.
                match entry.metadata() {
                    Ok(file) if !file.is_dir() => {
                        files.push((format!("{prefix}{name}"), file.modified()?))
                    }
                    Ok(_) if depth == Depth::Tree => prefixes.push(format!("{prefix}{name}/")),
                    Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(files)
    }
}

/// Creates a folder and its parents durably.
fn create_folder(folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    create_folder(parent)?;
    match fs::create_dir(folder) {
        Err(error) if !folder.is_dir() => Err(error),
        _ => File::open(parent)?.sync_all(),
    }
}

pub(super) fn error(error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound => Error::NotFound("the file does not exist".to_owned()),
        ErrorKind::PermissionDenied
        | ErrorKind::ReadOnlyFilesystem
        | ErrorKind::NotADirectory
        | ErrorKind::InvalidFilename
        | ErrorKind::InvalidInput
        | ErrorKind::Unsupported => Error::Rejected(error.to_string()),
        _ => error.into(),
    }
}
