//! Reader of backup and archive folders.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use crate::LogError;
use crate::backup::{self, BackupManifest};
use crate::disk::fs::FileSystem;
use crate::partition::archive::error::CopyError;
use crate::partition::archive::manifest::{self, TopicManifest};
use crate::partition::archive::segment_copy::{CopyProgress, verify};
use crate::partition::archive::{self, MANIFEST, Owner};

/// An opened folder that contains a complete backup or an archive.
#[derive(Debug)]
pub(crate) struct BackupReader {
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) dir: PathBuf,
    pub(crate) kind: BackupKind,
    pub(crate) topics: Vec<TopicManifest>,
}

/// The kind of folder that a reader has opened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum BackupKind {
    /// A backup: a point-in-time copy of all topics.
    Backup { cluster_id: String, producer_ids: i64 },
    /// An archive: copies of closed segments, made before retention deletes them.
    Archive,
}

impl BackupReader {
    pub(crate) fn open(fs: Arc<dyn FileSystem>, dir: &Path) -> Result<Self, CopyError> {
        let exists = |name: &str| {
            let path = dir.join(name);
            fs.exists(&path).map_err(LogError::io("open", &path))
        };
        let path = dir.join(backup::FILE);
        if let Some(backup) = manifest::read::<BackupManifest>(fs.as_ref(), &path)? {
            let BackupManifest { cluster_id, producer_ids, topics, .. } = backup;
            let kind = BackupKind::Backup { cluster_id, producer_ids };
            return Self { fs, dir: dir.to_owned(), kind, topics }.checked(&path);
        }
        if exists(backup::UNFINISHED)? {
            return Err(CopyError::Unfinished { path: dir.to_owned() });
        }

        let path = dir.join(archive::FILE);
        if manifest::read::<Owner>(fs.as_ref(), &path)?.is_none() {
            return Err(CopyError::Missing { path: dir.to_owned() });
        }
        let topics = read_archive_manifests(fs.as_ref(), dir)?;
        Self { fs, dir: dir.to_owned(), kind: BackupKind::Archive, topics }.checked(&path)
    }

    fn checked(self, path: &Path) -> Result<Self, CopyError> {
        for topic in &self.topics {
            topic.check(path)?;
        }
        Ok(self)
    }

    /// Finds a topic's manifest by topic name or id. In an archive, the segments may have gaps in
    /// their offsets; only the segments after the last gap are returned.
    pub(crate) fn topic(&self, asked: &str) -> Result<TopicManifest, CopyError> {
        let is_requested =
            |topic: &&TopicManifest| topic.topic == asked || topic.topic_id.to_string() == asked;
        let found: Vec<&TopicManifest> = self.topics.iter().filter(is_requested).collect();
        match found.as_slice() {
            [] => Err(CopyError::TopicMissing { path: self.dir.clone(), topic: asked.to_owned() }),
            [topic] if self.kind == BackupKind::Archive => Ok(after_last_gap(topic)),
            [topic] => Ok((*topic).clone()),
            several => {
                let ids: Vec<Uuid> = several.iter().map(|topic| topic.topic_id).collect();
                let path = self.dir.clone();
                let topic = asked.to_owned();
                Err(CopyError::TopicAmbiguous { path, topic, ids })
            }
        }
    }

    /// Reads every file of `topics` and verifies it against the manifest.
    pub(super) fn verify(
        &self,
        topics: &[TopicManifest],
        progress: &CopyProgress,
    ) -> Result<(), CopyError> {
        // Each file is read twice: now, and again when it is restored.
        progress.add_to_total(topics.iter().map(TopicManifest::bytes).sum::<u64>() * 2);
        for topic in topics {
            for (index, partition) in topic.partitions.iter().enumerate() {
                let folder = topic.partition_folder(&self.dir, index);
                for copy in &partition.segments {
                    verify(self.fs.as_ref(), copy, &folder, progress)?;
                }
            }
        }
        Ok(())
    }
}

fn read_archive_manifests(
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<Vec<TopicManifest>, CopyError> {
    let mut topics = Vec::new();
    for entry in fs.list(dir).map_err(LogError::io("list", dir))? {
        if let Ok(id) = Uuid::parse_str(&entry.name) {
            let path = TopicManifest::folder(dir, id).join(MANIFEST);
            topics.extend(manifest::read::<TopicManifest>(fs, &path)?);
        }
    }
    Ok(topics)
}

fn after_last_gap(topic: &TopicManifest) -> TopicManifest {
    let mut topic = topic.clone();
    for partition in &mut topic.partitions {
        let run = partition.newest_run().to_vec();
        let first = run.first().map_or(partition.next_offset, |first| first.base_offset);
        partition.log_start = partition.log_start.max(first);
        partition.segments = run;
    }
    topic
}
