//! The topic catalog: `topics.json` in the data directory, and its change files.
//!
//! With few topics, each change rewrites `topics.json` (format 1). With many topics that would be
//! slow, so each change is written to a numbered file, `topics.N.json`. `topics.json` then has
//! format 2 and records the number of the first change file to apply. Older releases reject format
//! 2.
//!
//! The change files are merged into `topics.json` when there are as many of them as topics. They
//! are also merged at a clean shutdown, which restores format 1.
//!
//! A topic is marked unfinished while its folders are being created or removed, so that recovery
//! knows what to clean up.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::disk::atomic_file;
use crate::disk::data_dir::CATALOG;
use crate::disk::fs::FileSystem;
use crate::{LogError, Overrides, TopicConfig, TopicInfo};

/// Format version of a `topics.json` that contains the whole catalog.
const COMPLETE: u32 = 1;

/// Format version of a `topics.json` whose later changes may be in separate `topics.N.json` files.
const WITH_CHANGES: u32 = 2;

/// Maximum number of topics for which every change rewrites `topics.json`. A larger catalog writes
/// changes to separate files.
const SMALL_CATALOG_TOPICS: usize = 32;

/// The lifecycle state of a topic in the catalog.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    Ready,
    /// The topic's folders are being created or removed.
    Unfinished,
}

/// A topic's catalog entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Stored {
    pub(crate) id: Uuid,
    pub(crate) partitions: i32,
    pub(crate) stage: Stage,
    pub(crate) config: Overrides,
    /// The target partition count, while the folders of new partitions are being created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) growing_to: Option<i32>,
}

impl Stored {
    pub(crate) fn info(&self, name: &str) -> Result<TopicInfo, LogError> {
        Ok(TopicInfo {
            name: name.to_owned(),
            id: self.id,
            partitions: self.partitions,
            config: Arc::new(TopicConfig::parse(self.config.clone())?),
        })
    }
}

type Topics = BTreeMap<String, Stored>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Content {
    format: u32,
    /// The number N of the first change file (`topics.N.json`) to apply after loading
    /// `topics.json`. Absent if `topics.json` contains the whole catalog.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_change: Option<u64>,
    pub(crate) topics: Topics,
}

/// The content of a change file: the new state of one topic, or none if it was removed.
#[derive(Debug, Serialize, Deserialize)]
struct Change {
    name: String,
    topic: Option<Stored>,
}

impl Change {
    fn apply(self, topics: &mut Topics) {
        match self.topic {
            Some(topic) => topics.insert(self.name, topic),
            None => topics.remove(&self.name),
        };
    }
}

/// The persistent list of topics and their settings.
///
/// Each change writes a file and renames it into place. If the change fails before the rename, it
/// has no effect. If it fails after the rename, it takes effect, but a power loss may undo it.
#[derive(Debug)]
pub(crate) struct Catalog {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    topics: Topics,
    /// The number N of each catalog change file (`topics.N.json`) on disk, including obsolete
    /// files.
    files: BTreeSet<u64>,
    /// The number N for the next catalog change file (`topics.N.json`).
    next: u64,
    /// The number of the first change file to apply, as recorded in `topics.json`.
    first_change: Option<u64>,
    /// True if the files on disk may differ from `topics`. The next change must then rewrite
    /// `topics.json` instead of adding a change file.
    needs_rewrite: bool,
}

impl Catalog {
    /// Reads `topics.json` and applies its change files.
    ///
    /// # Errors
    /// An I/O error or [`LogError::Damaged`]. A missing `topics.json` counts as damage if partition
    /// folders exist, because they would be mistaken for leftovers.
    pub(crate) fn open(fs: Arc<dyn FileSystem>, dir: &Path) -> Result<Self, LogError> {
        let path = dir.join(CATALOG);
        let (mut topics, first_change) = match atomic_file::read(fs.as_ref(), &path)? {
            None => (empty_catalog(fs.as_ref(), dir, &path)?, None),
            Some(bytes) => parse(&path, &bytes).map(|it| (it.topics, it.first_change))?,
        };
        let entries = fs.list(dir).map_err(LogError::io("list", dir))?;
        let files: BTreeSet<_> = entries.iter().filter_map(|it| change_number(&it.name)).collect();
        // The next number follows the last file, and is at least `first_change`.
        let next = files.last().map(|last| last.saturating_add(1)).max(first_change).unwrap_or(0);
        for number in first_change.unwrap_or(next)..next {
            let path = change_path(&path, number);
            let bytes = atomic_file::read(fs.as_ref(), &path)?;
            let missing =
                || LogError::damaged(&path, "the file is missing, but later changes exist");
            decode::<Change>(&path, &bytes.ok_or_else(missing)?)?.apply(&mut topics);
        }
        Ok(Self { fs, path, topics, files, next, first_change, needs_rewrite: false })
    }

    pub(crate) fn topics(&self) -> &Topics {
        &self.topics
    }

    /// Adds or replaces a topic.
    pub(crate) fn put(&mut self, name: &str, topic: Stored) -> Result<(), LogError> {
        self.store(Change { name: name.to_owned(), topic: Some(topic) })
    }

    /// Adds several topics atomically.
    pub(crate) fn put_all(&mut self, added: Vec<(String, Stored)>) -> Result<(), LogError> {
        let mut topics = self.topics.clone();
        topics.extend(added);
        self.replace(topics, None)
    }

    /// Marks a topic as unfinished, so that recovery removes its folders. The in-memory state
    /// changes even if the write fails.
    pub(crate) fn abandon(&mut self, name: &str) -> Result<(), LogError> {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.stage = Stage::Unfinished;
        }
        let topic = self.topics.get(name).cloned();
        let stored = self.store(Change { name: name.to_owned(), topic });
        self.needs_rewrite |= stored.is_err();
        stored
    }

    pub(crate) fn remove(&mut self, name: &str) -> Result<(), LogError> {
        self.store(Change { name: name.to_owned(), topic: None })
    }

    /// Merges the change files into `topics.json`, in the format that every release can read.
    pub(crate) fn merge(&mut self) -> Result<(), LogError> {
        match self.first_change {
            Some(_) => self.replace(self.topics.clone(), None),
            None => Ok(()),
        }
    }

    fn store(&mut self, change: Change) -> Result<(), LogError> {
        let count = self.topics.len();
        let pending = self.first_change.map(|first| self.next - first);
        // Rewrite `topics.json` unless the catalog is large, the file already allows change files,
        // and there are fewer of those than topics.
        if count <= SMALL_CATALOG_TOPICS
            || self.needs_rewrite
            || pending.is_none_or(|it| it >= count as u64)
        {
            let mut topics = self.topics.clone();
            change.apply(&mut topics);
            return self.replace(topics, (count > SMALL_CATALOG_TOPICS).then_some(self.next));
        }
        self.write(&change_path(&self.path, self.next), &change)?;
        self.files.insert(self.next);
        self.next += 1;
        change.apply(&mut self.topics);
        self.sync_folder()
    }

    fn replace(&mut self, topics: Topics, first_change: Option<u64>) -> Result<(), LogError> {
        let format = if first_change.is_some() { WITH_CHANGES } else { COMPLETE };
        let content = Content { format, first_change, topics };
        self.write(&self.path, &content)?;
        // Recovery after a process crash would see the new file, even if the folder sync below
        // fails.
        (self.topics, self.first_change) = (content.topics, first_change);
        self.sync_folder()?;
        for number in std::mem::take(&mut self.files) {
            // A file that stays is ignored, because its number is never used again.
            let _ = self.fs.remove(&change_path(&self.path, number));
        }
        Ok(())
    }

    fn write(&self, path: &Path, content: &impl Serialize) -> Result<(), LogError> {
        let bytes = serde_json::to_vec_pretty(content)
            .map_err(|error| LogError::damaged(path, error.to_string()))?;
        atomic_file::put(self.fs.as_ref(), path, &bytes)
    }

    fn sync_folder(&mut self) -> Result<(), LogError> {
        let synced =
            site!("catalog.folder", atomic_file::sync_parent(self.fs.as_ref(), &self.path));
        self.needs_rewrite = synced.is_err();
        synced
    }
}

fn change_path(list: &Path, number: u64) -> PathBuf {
    list.with_file_name(format!("topics.{number}.json"))
}

fn change_number(name: &str) -> Option<u64> {
    name.strip_prefix("topics.")?.strip_suffix(".json")?.parse().ok()
}

/// Returns an empty catalog, after checking that the directory has no partition folders.
fn empty_catalog(
    fs: &dyn FileSystem,
    dir: &Path,
    path: &Path,
) -> Result<BTreeMap<String, Stored>, LogError> {
    let entries = fs.list(dir).map_err(LogError::io("list", dir))?;
    match entries.into_iter().find(|entry| entry.is_dir && is_partition(&entry.name)) {
        None => Ok(BTreeMap::new()),
        Some(found) => {
            Err(LogError::damaged(path, format!("the file is missing, but {} exists", found.name)))
        }
    }
}

/// Returns true for a name of the form `TOPIC-NUMBER`.
fn is_partition(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

fn decode<T: DeserializeOwned>(path: &Path, bytes: &[u8]) -> Result<T, LogError> {
    serde_json::from_slice(bytes).map_err(|error| LogError::damaged(path, error.to_string()))
}

pub(crate) fn parse(path: &Path, bytes: &[u8]) -> Result<Content, LogError> {
    let content: Content = decode(path, bytes)?;
    match (content.format, content.first_change) {
        (COMPLETE, None) | (WITH_CHANGES, Some(_)) => Ok(content),
        (COMPLETE | WITH_CHANGES, _) => {
            Err(LogError::damaged(path, "first_change does not fit the format"))
        }
        (found, _) => Err(LogError::OtherVersion {
            path: path.to_owned(),
            found: found.to_string(),
            known: WITH_CHANGES,
        }),
    }
}
