//! Spill files for transactions that do not fit in memory. Each transaction has one, which is
//! removed on drop.
//!
//! The files are not durable state and are never fsynced, because a restart reads the redo again.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::TransactionKey;
use crate::transaction::meter::{Held, Meter};

/// File extension that identifies spill files in the directory.
const SUFFIX: &str = "spill";

/// The directory of the spill files, and the limit on their total size.
#[derive(Debug)]
pub(crate) struct SpillDirectory {
    path: PathBuf,
    max_bytes: u64,
    used: Meter,
    /// The number of files handed out so far, which makes each file name unique.
    file_count: u64,
}

/// An error while spilling to disk.
#[derive(Debug, Error)]
pub(crate) enum SpillError {
    /// The limit on the total size of spill files is reached.
    #[error("adding {wanted} bytes would use {} of {max} bytes", used + wanted)]
    Full {
        /// Current total size of all files, in bytes.
        used: u64,
        /// Number of bytes to be added.
        wanted: u64,
        /// The limit, in bytes.
        max: u64,
    },
    /// An I/O error, such as a full volume.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: String,
        /// The operating system's error.
        error: io::Error,
    },
}

impl SpillDirectory {
    /// Creates the directory if necessary, and removes spill files left by an earlier run.
    pub(crate) fn open(path: &Path, max_bytes: u64) -> Result<Self, SpillError> {
        let open = || {
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
            fs::read_dir(path)?.try_for_each(|file| remove_stale(&file?.path()))
        };
        open().map_err(|error| failed(path, error))?;
        Ok(Self { path: path.to_owned(), max_bytes, used: Meter::default(), file_count: 0 })
    }

    /// Returns a new spill file. It is created on disk by its first write.
    pub(crate) fn file(&mut self, key: TransactionKey) -> SpillFile {
        self.file_count += 1;
        let name = format!("{}-{}-{}.{SUFFIX}", key.container, key.xid, self.file_count);
        let path = self.path.join(name);
        SpillFile {
            path,
            max_bytes: self.max_bytes,
            used: self.used.clone(),
            held: self.used.holder(),
        }
    }

    pub(in crate::transaction) fn meter(&self) -> Meter {
        self.used.clone()
    }

    /// Returns the total size of all spill files, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.used.bytes()
    }
}

fn remove_stale(file: &Path) -> io::Result<()> {
    if file.extension().is_some_and(|suffix| suffix == SUFFIX) {
        fs::remove_file(file)
    } else {
        Ok(())
    }
}

fn failed(path: &Path, error: io::Error) -> SpillError {
    SpillError::Io { path: path.display().to_string(), error }
}

/// An append-only spill file. It is opened for each use, so that thousands of transactions hold no
/// file descriptors.
#[derive(Debug)]
pub(crate) struct SpillFile {
    path: PathBuf,
    max_bytes: u64,
    used: Meter,
    held: Held,
}

impl SpillFile {
    /// Returns the file's length in bytes.
    pub(crate) const fn len(&self) -> u64 {
        self.held.bytes()
    }

    /// Returns the file's path, for error messages.
    pub(crate) fn name(&self) -> String {
        self.path.display().to_string()
    }

    /// Appends bytes. After an error the length is unchanged, and the same bytes may be retried.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<(), SpillError> {
        let used = self.used.bytes();
        let wanted = bytes.len() as u64;
        if used.saturating_add(wanted) > self.max_bytes {
            return Err(SpillError::Full { used, wanted, max: self.max_bytes });
        }
        self.write(bytes).map_err(|error| failed(&self.path, error))?;
        self.held.set(self.len() + wanted);
        Ok(())
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let mut file = match self.len() {
            0 => {
                // Remove anything left by a failed write. The new file is readable only by its
                // owner, because it holds row data.
                drop(fs::remove_file(&self.path));
                OpenOptions::new().write(true).create_new(true).mode(0o600).open(&self.path)?
            }
            _ => OpenOptions::new().write(true).open(&self.path)?,
        };
        file.seek(SeekFrom::Start(self.len()))?;
        file.write_all(bytes)
    }

    /// Opens the file for reading from a byte offset.
    pub(crate) fn open(&self, offset: u64) -> io::Result<File> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(offset))?;
        Ok(file)
    }
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        if self.len() > 0 {
            // A file that cannot be removed now is removed at the next start.
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let files = fs::read_dir(directory).unwrap();
        let mut names: Vec<String> =
            files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn files_of_an_earlier_start_are_removed_and_others_are_not() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("made/here");
        fs::create_dir_all(&path).unwrap();
        fs::write(path.join("0-1.2.3-1.spill"), "stale").unwrap();
        fs::write(path.join("notes.txt"), "mine").unwrap();
        SpillDirectory::open(&path, 100).unwrap();
        assert_eq!(names(&path), ["notes.txt"]);
    }

    #[test]
    fn a_file_lives_as_long_as_it_is_held() {
        let temporary = tempfile::tempdir().unwrap();
        let mut directory = SpillDirectory::open(temporary.path(), 100).unwrap();
        let mut file = directory.file("3:5.12.614".parse().unwrap());
        assert!(names(temporary.path()).is_empty());
        file.append(b"one").unwrap();
        file.append(b" two").unwrap();
        assert_eq!(names(temporary.path()), ["3-5.12.614-1.spill"]);
        assert_eq!((file.len(), directory.bytes()), (7, 7));
        let mut read = String::new();
        file.open(4).unwrap().read_to_string(&mut read).unwrap();
        assert_eq!(read, "two");
        drop(file);
        assert!(names(temporary.path()).is_empty());
        assert_eq!(directory.bytes(), 0);
    }

    #[test]
    fn size_limit_applies_to_all_files_together() {
        let temporary = tempfile::tempdir().unwrap();
        let mut directory = SpillDirectory::open(temporary.path(), 10).unwrap();
        let mut one = directory.file("1.1.1".parse().unwrap());
        let mut other = directory.file("1.1.2".parse().unwrap());
        one.append(&[0; 6]).unwrap();
        other.append(&[0; 4]).unwrap();
        let full = one.append(&[0; 1]).unwrap_err();
        assert_eq!(full.to_string(), "adding 1 bytes would use 11 of 10 bytes");
        drop(other);
        one.append(&[0; 4]).unwrap();
    }
}
