//! The data directory: its lock, cluster id, format version and clean-shutdown marker.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

use super::atomic_file::{self, UNFINISHED};
use super::fs::{FileSystem, Lock};
use crate::LogError;

const LOCK: &str = ".lock";
const META: &str = "meta.properties";
const CLEAN: &str = "clean-shutdown.json";
pub(crate) const CATALOG: &str = "topics.json";
const PRODUCER_IDS: &str = "producer-ids";

/// Name of the marker file that exists while a backup is being restored.
pub(crate) const RESTORING: &str = "restore-unfinished";

/// The version of the data directory format that this program writes.
const FORMAT: u32 = 1;

/// A data directory, locked until this value is dropped.
#[derive(Debug)]
pub(crate) struct DataDir {
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) dir: PathBuf,
    pub(crate) cluster_id: String,
    _lock: Box<dyn Lock>,
}

impl DataDir {
    /// Locks and opens the directory, creating it if necessary.
    pub(crate) fn open(fs: Arc<dyn FileSystem>, dir: &Path) -> Result<Self, LogError> {
        make_dirs(fs.as_ref(), dir)?;
        let lock = fs.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => locked_error(fs.as_ref(), dir),
            _ => LogError::io("lock", dir)(error),
        })?;
        check_restored(fs.as_ref(), dir)?;
        let cluster_id = cluster_id(fs.as_ref(), &dir.join(META))?;
        remove_unfinished(fs.as_ref(), dir)?;
        Ok(Self { fs, dir: dir.to_owned(), cluster_id, _lock: lock })
    }

    /// Writes the clean-shutdown marker with the log end offset of each partition.
    pub(crate) fn mark_clean(&self, log_ends: &BTreeMap<String, i64>) -> Result<(), LogError> {
        let path = self.dir.join(CLEAN);
        let bytes = serde_json::to_vec(log_ends).unwrap_or_default();
        atomic_file::replace(self.fs.as_ref(), &path, &bytes)
    }

    /// Removes the clean-shutdown marker file, so that a later crash is detected. Returns the log
    /// end offset that the file lists for each partition, or an empty map after a crash.
    pub(crate) fn take_clean_mark(&self) -> Result<BTreeMap<String, i64>, LogError> {
        let path = self.dir.join(CLEAN);
        let bytes = atomic_file::read(self.fs.as_ref(), &path)?;
        atomic_file::remove_if_exists(self.fs.as_ref(), &path)?;
        site!("clean_mark.folder", atomic_file::sync_parent(self.fs.as_ref(), &path))?;
        // An unreadable marker is ignored, so recovery scans the data.
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default())
    }

    /// Returns the lowest producer id that has never been allocated, or 0 in a new directory.
    pub(crate) fn read_producer_ids(&self) -> Result<i64, LogError> {
        let path = self.dir.join(PRODUCER_IDS);
        let Some(text) = atomic_file::read_text(self.fs.as_ref(), &path)? else { return Ok(0) };
        text.trim()
            .parse()
            .map_err(|_| LogError::damaged(&path, "the file does not contain a number"))
    }

    pub(crate) fn write_producer_ids(&self, next: i64) -> Result<(), LogError> {
        let path = self.dir.join(PRODUCER_IDS);
        atomic_file::replace(self.fs.as_ref(), &path, format!("{next}\n").as_bytes())
    }
}

/// The state of a data directory, determined without locking it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occupancy {
    /// The directory contains no log yet. Opening the log creates one.
    Missing,
    /// The directory has a supported format and is not locked.
    Free,
    /// Another process holds the lock.
    InUse,
}

/// Inspects a data directory without changing it.
///
/// # Errors
/// [`LogError::OtherVersion`] or an I/O error.
pub fn look(fs: &dyn FileSystem, dir: &Path) -> Result<Occupancy, LogError> {
    let exists = |path: &Path| fs.exists(path).map_err(LogError::io("open", path));
    let meta = dir.join(META);
    let lock = dir.join(LOCK);
    check_restored(fs, dir)?;
    if !exists(&meta)? {
        return Ok(Occupancy::Missing);
    }
    if let Some(text) = atomic_file::read_text(fs, &meta)? {
        parse_meta(&meta, &text)?;
    }
    if !exists(&lock)? {
        return Ok(Occupancy::Free);
    }
    let locked = fs.is_locked(&lock).map_err(LogError::io("open", &lock))?;
    Ok(if locked { Occupancy::InUse } else { Occupancy::Free })
}

/// Rejects a directory that contains an incomplete restore.
fn check_restored(fs: &dyn FileSystem, dir: &Path) -> Result<(), LogError> {
    if fs.exists(&dir.join(RESTORING)).map_err(LogError::io("open", dir))? {
        return Err(LogError::RestoreUnfinished { path: dir.to_owned() });
    }
    Ok(())
}

/// Writes the metadata files of a restored directory whose topics are already in place.
pub(crate) fn write_metadata(
    fs: &dyn FileSystem,
    dir: &Path,
    cluster_id: &str,
    producer_ids: i64,
) -> Result<(), LogError> {
    let ids = format!("{producer_ids}\n");
    atomic_file::replace(fs, &dir.join(PRODUCER_IDS), ids.as_bytes())?;
    atomic_file::replace(fs, &dir.join(META), meta(cluster_id).as_bytes())
}

fn meta(cluster_id: &str) -> String {
    format!("highwater.format={FORMAT}\ncluster.id={cluster_id}\n")
}

/// Builds the error for a locked directory, with the process id from the lock file.
fn locked_error(fs: &dyn FileSystem, dir: &Path) -> LogError {
    let holder = atomic_file::read_text(fs, &dir.join(LOCK));
    let process = holder.ok().flatten().and_then(|text| text.trim().parse().ok());
    LogError::Locked { path: dir.to_owned(), process }
}

fn make_dirs(fs: &dyn FileSystem, dir: &Path) -> Result<(), LogError> {
    if dir.as_os_str().is_empty() || fs.exists(dir).map_err(LogError::io("open", dir))? {
        return Ok(());
    }
    if let Some(parent) = dir.parent() {
        make_dirs(fs, parent)?;
    }
    fs.create_dir(dir).map_err(LogError::io("create", dir))?;
    site!("directory.parent", atomic_file::sync_parent(fs, dir))
}

/// Creates a folder that only its owner can access, because the log contains connector passwords.
/// Parents get default permissions, and an existing folder is left unchanged.
pub(crate) fn make_private_dir(fs: &dyn FileSystem, dir: &Path) -> Result<(), LogError> {
    if fs.exists(dir).map_err(LogError::io("open", dir))? {
        return Ok(());
    }
    if let Some(parent) = dir.parent() {
        make_dirs(fs, parent)?;
    }
    fs.create_private_dir(dir).map_err(LogError::io("create", dir))?;
    site!("private.parent", atomic_file::sync_parent(fs, dir))
}

/// Reads the cluster id, or generates and stores one in a new directory.
fn cluster_id(fs: &dyn FileSystem, path: &Path) -> Result<String, LogError> {
    if let Some(text) = atomic_file::read_text(fs, path)? {
        return parse_meta(path, &text);
    }
    check_new(fs, path)?;
    let cluster_id = kafka_uuid(Uuid::new_v4());
    atomic_file::replace(fs, path, meta(&cluster_id).as_bytes())?;
    // Another process may have just created the folder without syncing its parent.
    if let Some(dir) = path.parent() {
        site!("new_directory.parent", atomic_file::sync_parent(fs, dir))?;
    }
    Ok(cluster_id)
}

/// Checks that a directory without `meta.properties` is really new, and has none of the log's other
/// metadata files.
///
/// If it has any, `meta.properties` was lost. Generating a new cluster id would then make clients
/// treat the log as a different cluster.
fn check_new(fs: &dyn FileSystem, path: &Path) -> Result<(), LogError> {
    let dir = path.parent().unwrap_or(path);
    let entries = fs.list(dir).map_err(LogError::io("list", dir))?;
    let is_metadata_file = |name: &str| name == CATALOG || name == PRODUCER_IDS || name == CLEAN;
    match entries.into_iter().find(|entry| is_metadata_file(&entry.name)) {
        None => Ok(()),
        Some(found) => {
            Err(LogError::damaged(path, format!("the file is missing, but {} exists", found.name)))
        }
    }
}

fn parse_meta(path: &Path, text: &str) -> Result<String, LogError> {
    if text.trim().is_empty() {
        return Err(LogError::damaged(path, "the file is empty"));
    }

    let value = |name: &str| {
        text.lines().filter_map(|line| line.split_once('=')).find(|(known, _)| *known == name)
    };
    let format = value("highwater.format")
        .map_or("unknown (written by another program)", |(_, format)| format);
    match value("cluster.id") {
        Some((_, cluster_id)) if format == FORMAT.to_string() => Ok(cluster_id.to_owned()),
        _ => Err(LogError::OtherVersion {
            path: path.to_owned(),
            found: format.to_owned(),
            known: FORMAT,
        }),
    }
}

fn remove_unfinished(fs: &dyn FileSystem, dir: &Path) -> Result<(), LogError> {
    for entry in fs.list(dir).map_err(LogError::io("list", dir))? {
        if !entry.is_dir && entry.name.ends_with(UNFINISHED) {
            atomic_file::remove_if_exists(fs, &dir.join(entry.name))?;
        }
    }
    Ok(())
}

/// Formats an id as Kafka does, in 22 characters of URL-safe base64.
pub(crate) fn kafka_uuid(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id.as_bytes())
}
