//! Scans the folder of connector files, and reads those that have stopped changing.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use highwater_connector::MissingFeature;
use highwater_connector::files::{self, MAX_BYTES as MAX_FILE};

use super::declaration::{Declaration, Format};
use crate::config::WorkerConfig;
use crate::plan::Plan;
use crate::plugins::{Plugin, Plugins, listed};

/// Maximum number of connector files in the folder.
const MAX_FILES: usize = 10_000;

/// Minimum age of a file's last modification for the file to be read immediately. A newer file is
/// read only after a second scan finds it unchanged.
pub(crate) const SETTLED: Duration = Duration::from_secs(2);

/// File metadata that detects a change without reading the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stamp {
    inode: u64,
    size: u64,
    changed: Option<SystemTime>,
}

impl Stamp {
    fn of(found: &Metadata) -> Self {
        Self { inode: found.ino(), size: found.len(), changed: found.modified().ok() }
    }

    fn is_settled(&self) -> bool {
        let age = self.changed.and_then(|changed| changed.elapsed().ok());
        age.is_some_and(|age| age >= SETTLED)
    }
}

/// The state of one file in one scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum FileState {
    /// The file may still be being written. The next scan checks it again.
    Unsettled,
    /// The connector that the file defines, or the error in the file.
    Read(Result<Declaration, String>),
    /// The text of a pipeline file, which the server applies.
    Pipeline(String),
}

/// One scan of the folder: all connector files by name. Two consecutive scans are needed to tell
/// that a recently modified file has stopped changing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct FolderScan {
    pub(crate) files: BTreeMap<String, (Stamp, FileState)>,
}

impl FolderScan {
    /// Scans `folder`. `before` is the previous scan.
    ///
    /// # Errors
    /// The folder cannot be read, so nothing is known about its files.
    pub(crate) fn at(folder: &Path, before: &Self) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_text = name.to_str().is_some();
            let name = name.to_string_lossy().into_owned();
            let Some(format) = Format::of(&name) else { continue };
            if files.len() == MAX_FILES {
                return Err(io::Error::other(format!(
                    "the directory has more than {MAX_FILES} files"
                )));
            }

            // Follow symbolic links, which mounted volumes use.
            let stamp = match fs::metadata(entry.path()) {
                Ok(found) if found.is_file() && is_text => Stamp::of(&found),
                // The file was removed after the directory was listed.
                Err(_) if fs::symlink_metadata(entry.path()).is_err() => continue,
                unusable => {
                    // The entry still exists, so the connector that it last defined is kept.
                    let why = match unusable {
                        Ok(found) if found.is_file() => {
                            "the file name is not valid UTF-8".to_owned()
                        }
                        Ok(_) => "the path is not a regular file".to_owned(),
                        Err(error) => format!("the directory cannot be read: {error}"),
                    };
                    files.insert(name, (Stamp::default(), FileState::Read(Err(why))));
                    continue;
                }
            };
            let known = before.files.get(&name).filter(|(known, _)| *known == stamp);
            let found = match known {
                Some((_, FileState::Unsettled)) => read(format, &entry.path(), &name, stamp),
                Some((_, read)) => read.clone(),
                None if stamp.is_settled() => read(format, &entry.path(), &name, stamp),
                None => FileState::Unsettled,
            };
            files.insert(name, (stamp, found));
        }
        Ok(Self { files })
    }

    /// Returns true if no file waits for the next scan.
    pub(crate) fn is_settled(&self) -> bool {
        self.files.values().all(|(_, found)| *found != FileState::Unsettled)
    }

    /// Returns the names and texts of the pipeline files.
    pub(crate) fn pipelines(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.iter().filter_map(|(file, (_, found))| match found {
            FileState::Pipeline(text) => Some((file.as_str(), text.as_str())),
            _ => None,
        })
    }

    /// Returns the connectors that the files define, and the errors by file. If two files define
    /// the same connector, both are in error.
    pub(crate) fn wanted(&self) -> Wanted<'_> {
        let Wanted { mut connectors, mut errors } = Wanted::default();
        for (file, (_, found)) in &self.files {
            match found {
                FileState::Unsettled | FileState::Pipeline(_) => {}
                FileState::Read(Err(why)) => drop(errors.insert(file, why.clone())),
                FileState::Read(Ok(declaration)) => match connectors.entry(&declaration.name) {
                    Entry::Vacant(free) => drop(free.insert((file, declaration))),
                    Entry::Occupied(taken) => {
                        let (other, _) = *taken.get();
                        let twice = |file: &str| {
                            format!("connector {} is also defined in {file}", declaration.name)
                        };
                        errors.insert(other, twice(file));
                        errors.insert(file, twice(other));
                    }
                },
            }
        }
        connectors.retain(|_, (file, _)| !errors.contains_key(*file));
        Wanted { connectors, errors }
    }
}

/// Reads all files of a folder once, and validates their keys as far as is possible without a log.
/// Returns the errors by file name. They name the `missing` features.
///
/// # Errors
/// The folder cannot be read.
pub fn check_connector_files(
    missing: Vec<MissingFeature>,
    folder: &Path,
    plugins: Vec<Plugin>,
    worker: &WorkerConfig,
) -> io::Result<BTreeMap<String, String>> {
    // Scan twice, because a recently modified file is read only at the second scan.
    let scan = FolderScan::at(folder, &FolderScan::at(folder, &FolderScan::default())?)?;
    let plugins = Plugins::new(plugins, missing);
    let wanted = scan.wanted();
    let refused = wanted.connectors.into_iter().filter_map(|(name, (file, declaration))| {
        let problems = Plan::of(name, &declaration.properties, &[], &plugins, worker).err()?;
        Some((file, listed(&problems)))
    });
    let errors = wanted.errors.into_iter().chain(refused);
    Ok(errors.map(|(file, why)| (file.to_owned(), why)).collect())
}

/// The connectors that a folder's files define, and the files in error.
#[derive(Default)]
pub(crate) struct Wanted<'a> {
    /// The file name and definition, by connector name.
    pub(crate) connectors: BTreeMap<&'a str, (&'a str, &'a Declaration)>,
    /// Error messages by file name.
    pub(crate) errors: BTreeMap<&'a str, String>,
}

fn read(format: Format, path: &Path, name: &str, stamp: Stamp) -> FileState {
    let text = match text(path, stamp) {
        Ok(Some(text)) => text,
        Ok(None) => return FileState::Unsettled,
        Err(error) => return FileState::Read(Err(error.to_string())),
    };
    let read = format.parse(&text, name.rsplit_once('.').map_or(name, |(stem, _)| stem));
    if read.is_err() && format.is_pipeline(&text) {
        return FileState::Pipeline(text);
    }
    // A file that an earlier release ran must keep running (rule U5).
    for ambiguity in read.iter().flat_map(|declaration| &declaration.ambiguities) {
        tracing::warn!(file = name, "{ambiguity}");
    }
    FileState::Read(read)
}

/// Reads a file's text. Returns `None` if the file changes while it is read.
fn text(path: &Path, stamp: Stamp) -> io::Result<Option<String>> {
    let mut file = File::open(path)?;
    if Stamp::of(&file.metadata()?) != stamp {
        return Ok(None);
    }
    if stamp.size > MAX_FILE {
        return Err(io::Error::other(format!("the file is larger than {MAX_FILE} bytes")));
    }
    let mut bytes = Vec::new();
    (&mut file).take(MAX_FILE + 1).read_to_end(&mut bytes)?;
    if Stamp::of(&file.metadata()?) != stamp || bytes.len() as u64 != stamp.size {
        return Ok(None);
    }
    files::decode(&bytes).map(Some).map_err(io::Error::other)
}

#[cfg(test)]
mod tests;
