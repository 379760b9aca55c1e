//! Stores checkpoints in files.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use super::{Checkpoint, Scope, Store, failed};
use crate::Error;

/// A checkpoint store that keeps each checkpoint in a file named `CONSUMER@STREAM.pos`. A lock file
/// keeps other consumers from using the checkpoint until the store is dropped.
#[derive(Debug)]
pub struct FileStore {
    folder: PathBuf,
    locks: Vec<File>,
}

impl FileStore {
    /// Returns a store in `folder`, which is created on first use.
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into(), locks: Vec::new() }
    }

    fn path(&self, scope: &Scope) -> PathBuf {
        self.folder.join(format!("{scope}.pos"))
    }
}

impl Store for FileStore {
    async fn enrol(&mut self, scope: &Scope) -> Result<(), Error> {
        std::fs::create_dir_all(&self.folder).map_err(failed)?;
        let lock = File::create(self.path(scope).with_extension("lock")).map_err(failed)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Error::CheckpointTaken(scope.clone()),
            TryLockError::Error(error) => failed(error),
        })?;
        self.locks.push(lock);
        Ok(())
    }

    async fn load(&mut self, scope: &Scope) -> Result<String, Error> {
        match tokio::fs::read_to_string(self.path(scope)).await {
            // No save leaves an empty file, and treating one as a first run could skip changes.
            Ok(text) if text.trim().is_empty() => {
                Err(Error::Store(format!("{scope}.pos is empty").into()))
            }
            Ok(text) => Ok(text.trim().to_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            Err(error) => Err(failed(error)),
        }
    }

    async fn save(&mut self, checkpoint: &Checkpoint) -> Result<(), Error> {
        checkpoint
            .ensure_sole_writer(self.load(&checkpoint.scope).await? == checkpoint.previous)?;
        let path = self.path(&checkpoint.scope);
        let pos = checkpoint.pos.clone();
        let saved = tokio::task::spawn_blocking(move || replace(&path, &pos));
        saved.await.map_err(failed)?.map_err(failed)
    }
}

/// Replaces the file atomically, so that a crash leaves either the old position or the new one.
fn replace(path: &Path, pos: &str) -> io::Result<()> {
    let fresh = path.with_extension("new");
    let mut file = File::create(&fresh)?;
    writeln!(file, "{pos}")?;
    file.sync_all()?;
    std::fs::rename(fresh, path)?;
    File::open(path.with_file_name("."))?.sync_all()
}
