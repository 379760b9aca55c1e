//! Atomic replacement of small files. A crash leaves either the old or the new content.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::io;
use std::path::{Path, PathBuf};

use super::fs::{FileSystem, OpenMode};
use crate::LogError;

/// Suffix of a file that is still being written. Such files are never read, and are removed at
/// startup.
pub(crate) const UNFINISHED: &str = ".tmp";

/// Atomically and durably replaces the file at `path` with `content`.
pub(crate) fn replace(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> Result<(), LogError> {
    put(fs, path, content)?;
    site!("file.folder", sync_parent(fs, path))
}

/// Atomically replaces the file at `path` with `content`. The change is durable only after the
/// caller syncs the folder.
pub(crate) fn put(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> Result<(), LogError> {
    let unfinished = with_suffix(path, UNFINISHED);
    let written = write_new(fs, &unfinished, content)
        .and_then(|()| fs.rename(&unfinished, path).map_err(LogError::io("rename", &unfinished)));
    if written.is_err() {
        // A leftover file is harmless: it is removed at startup or overwritten.
        let _ = fs.remove(&unfinished);
    }
    written
}

fn write_new(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> Result<(), LogError> {
    let file = fs.open(path, OpenMode::Create).map_err(LogError::io("create", path))?;
    file.write_at(content, 0).map_err(LogError::io("write", path))?;
    site!("file.data", file.sync_data()).map_err(LogError::io("sync", path))
}

/// Returns `path` with `ending` appended to its file name.
pub(crate) fn with_suffix(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    PathBuf::from(name)
}

/// Syncs the folder that contains `path`.
pub(crate) fn sync_parent(fs: &dyn FileSystem, path: &Path) -> Result<(), LogError> {
    let Some(dir) = path.parent() else { return Ok(()) };
    // The parent of a bare file name is the working directory.
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    site!("parent.folder", fs.sync_dir(dir)).map_err(LogError::io("sync", dir))
}

/// Reads a whole file. Returns `None` if it does not exist.
pub(crate) fn read(fs: &dyn FileSystem, path: &Path) -> Result<Option<Vec<u8>>, LogError> {
    let file = match fs.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.map_err(LogError::io("open", path))?,
    };
    let len = file.len().map_err(LogError::io("read", path))?;
    let mut content = vec![0; usize::try_from(len).unwrap_or(usize::MAX)];
    let count = file.read_at(&mut content, 0).map_err(LogError::io("read", path))?;
    content.truncate(count);
    Ok(Some(content))
}

/// Reads a whole file as UTF-8. Returns `None` if it does not exist.
pub(crate) fn read_text(fs: &dyn FileSystem, path: &Path) -> Result<Option<String>, LogError> {
    let Some(content) = read(fs, path)? else { return Ok(None) };
    let text = String::from_utf8(content).map_err(|error| LogError::Damaged {
        path: path.to_owned(),
        position: error.utf8_error().valid_up_to() as u64,
        reason: "the file is not valid UTF-8 text".to_owned(),
    })?;
    Ok(Some(text))
}

/// Removes a file if it exists.
pub(crate) fn remove_if_exists(fs: &dyn FileSystem, path: &Path) -> Result<(), LogError> {
    match fs.remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.map_err(LogError::io("remove", path)),
    }
}
