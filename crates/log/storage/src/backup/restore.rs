//! Restore of a backup, or of one topic from a backup or archive.
//!
//! Offsets, epochs and topic ids are preserved. All files are verified before any is installed. The
//! leader epoch is incremented (rule S2), so that a consumer positioned after the restored end
//! detects the truncation.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::path::Path;
use std::sync::Arc;

use uuid::Uuid;

use super::reader::{BackupKind, BackupReader};
use crate::backup::is_internal;
use crate::disk::atomic_file;
use crate::disk::data_dir::{self, RESTORING, make_private_dir};
use crate::disk::fs::{FileSystem, OpenMode};
use crate::log::LogInner;
use crate::partition::Partition;
use crate::partition::archive::error::CopyError;
use crate::partition::archive::manifest::{PartitionManifest, TopicManifest};
use crate::partition::archive::segment_copy::{CopyProgress, restore_segment};
use crate::partition::checkpoint::PartitionDir;
use crate::partition::leader_epochs::LeaderEpochs;
use crate::partition::recovery::ShutdownKind;
use crate::segment::Segment;
use crate::topic::catalog::{Catalog, Stage, Stored};
use crate::topic::check_name;
use crate::wall_clock::now_ms;
use crate::{EndMarker, Log, LogError, MarkerKind, TopicConfig, TopicInfo};

/// The result of a restore.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// Names of the restored topics.
    pub topics: Vec<String>,
    /// Total size of the restored segments, in bytes.
    pub bytes: u64,
    /// The id assigned to the restored topic if another topic already had its original id.
    /// Otherwise `None`.
    pub new_id: Option<Uuid>,
}

/// Restores a complete backup into an empty or missing data directory. The cluster id is preserved.
///
/// # Errors
/// See [`CopyError`]. [`Log::open`] rejects a partially restored directory.
pub fn restore(
    fs: Arc<dyn FileSystem>,
    from: &Path,
    data_dir: &Path,
    progress: &CopyProgress,
) -> Result<Restored, CopyError> {
    let backup = BackupReader::open(Arc::clone(&fs), from)?;
    let BackupKind::Backup { cluster_id, producer_ids } = &backup.kind else {
        return Err(CopyError::Foreign { path: from.to_owned(), wanted: "backup" });
    };

    check_target(fs.as_ref(), data_dir)?;
    backup.verify(&backup.topics, progress)?;
    make_private_dir(fs.as_ref(), data_dir)?;
    let marker = data_dir.join(RESTORING);
    fs.open(&marker, OpenMode::Create).map_err(LogError::io("create", &marker))?;
    let mut catalog = Catalog::open(Arc::clone(&fs), data_dir)?;
    let mut stored = Vec::with_capacity(backup.topics.len());
    for topic in &backup.topics {
        let partition_dir = |index| PartitionDir {
            fs: Arc::clone(&fs),
            dir: data_dir.join(format!("{}-{index}", topic.topic)),
            topic: topic.topic.clone(),
            index,
            topic_id: topic.topic_id,
        };
        restore_partitions(&backup, topic, partition_dir, progress)?;
        stored.push((topic.topic.clone(), ready_catalog_entry(topic, topic.topic_id)));
    }

    catalog.put_all(stored)?;
    data_dir::write_metadata(fs.as_ref(), data_dir, cluster_id, *producer_ids)?;
    atomic_file::remove_if_exists(fs.as_ref(), &marker)?;
    site!("restore.done", atomic_file::sync_parent(fs.as_ref(), &marker))?;
    Ok(restored(&backup.topics, None))
}

/// Checks that the data directory is missing or empty, ignoring `lost+found`.
fn check_target(fs: &dyn FileSystem, data_dir: &Path) -> Result<(), CopyError> {
    if !fs.exists(data_dir).map_err(LogError::io("open", data_dir))? {
        return Ok(());
    }
    let entries = fs.list(data_dir).map_err(LogError::io("list", data_dir))?;
    if entries.iter().all(|entry| entry.name == "lost+found") {
        return Ok(());
    }
    Err(CopyError::TargetNotEmpty { path: data_dir.to_owned() })
}

impl Log {
    /// Restores one topic, given by name or id, from a backup or archive. If `name` is set, the
    /// restored topic gets that name.
    ///
    /// The topic keeps its id unless this log already uses that id. The call blocks on disk I/O,
    /// possibly for a long time. The log remains available meanwhile.
    ///
    /// # Errors
    /// [`LogError::TopicExists`], [`CopyError::TopicInternal`], or another [`CopyError`]. The
    /// partially restored topic is removed.
    pub fn restore_topic(
        &self,
        from: &Path,
        topic: &str,
        name: Option<&str>,
        progress: &CopyProgress,
    ) -> Result<Restored, CopyError> {
        let backup = BackupReader::open(Arc::clone(&self.inner.directory.fs), from)?;
        let mut topic = backup.topic(topic)?;
        let original_id = topic.topic_id;
        let name = name.unwrap_or(&topic.topic).to_owned();
        check_name(&name)?;
        if [&topic.topic, &name].into_iter().any(|it| is_internal(it)) {
            return Err(CopyError::TopicInternal { topic: topic.topic, name });
        }
        self.inner.reserve(&name)?;
        let restored = self.inner.restore(&backup, &mut topic, &name, progress);
        self.inner.restoring.lock().remove(&name);
        let topic_id = restored?;
        topic.topic = name;
        Ok(self::restored(&[topic], Some(topic_id).filter(|id| *id != original_id)))
    }
}

impl LogInner {
    /// Reserves the topic name, so that it cannot be created during the restore.
    fn reserve(&self, name: &str) -> Result<(), CopyError> {
        let catalog = self.catalog.lock();
        self.check_open()?;
        let exists = catalog.topics().contains_key(name);
        if exists || !self.restoring.lock().insert(name.to_owned()) {
            return Err(LogError::TopicExists { name: name.to_owned() }.into());
        }
        Ok(())
    }

    fn restore(
        &self,
        backup: &BackupReader,
        topic: &mut TopicManifest,
        name: &str,
        progress: &CopyProgress,
    ) -> Result<Uuid, CopyError> {
        let config = Arc::new(TopicConfig::parse(topic.config.clone())?);
        backup.verify(std::slice::from_ref(topic), progress)?;
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let id = self.free_id(topic.topic_id);
        let info = TopicInfo { name: name.to_owned(), id, partitions, config };

        // Register the topic as unfinished first, so that a restart removes a partial restore.
        let mut stored = ready_catalog_entry(topic, id);
        stored.stage = Stage::Unfinished;
        {
            let mut catalog = self.catalog.lock();
            self.check_open()?;
            self.check_no_folders(&info, 0..info.partitions)?;
            catalog.put(name, stored.clone())?;
        }

        // Copy without the catalog lock, which would block other topic changes.
        let put = restore_partitions(
            backup,
            topic,
            |index| self.partition_dir(name, id, index),
            progress,
        )
        .and_then(|()| Ok(site!("restored.topic", self.sync_dir())?));
        let mut catalog = self.catalog.lock();
        let installed = put.and_then(|()| {
            self.check_open()?;
            stored.stage = Stage::Ready;
            Ok(catalog.put(name, stored.clone())?)
        });
        if let Err(error) = installed {
            // If the cleanup fails, the next start retries it.
            let _ = catalog.abandon(name).and_then(|()| self.discard(&mut catalog, name, &stored));
            return Err(error);
        }

        let topic = self.topic(info);
        for partition in &topic.partitions {
            partition.open(ShutdownKind::Uncleanly, now_ms());
            partition.abort_open_transactions();
        }

        self.topics.write().insert(name.to_owned(), topic);
        drop(catalog);
        self.skip_used_producer_ids();
        Ok(id)
    }

    /// Returns `id` if no topic has that id, and otherwise a new random id. Clients could not
    /// distinguish two topics with the same id.
    fn free_id(&self, id: Uuid) -> Uuid {
        let taken = self.topics.read().values().any(|topic| topic.info.id == id);
        if taken { Uuid::new_v4() } else { id }
    }
}

impl Partition {
    /// Aborts the open transactions of an individually restored topic. The coordinator no longer
    /// knows them, so they would block `read_committed` consumers forever.
    fn abort_open_transactions(&self) {
        for state in self.producer_states() {
            if state.transaction_start.is_none() {
                continue;
            }
            let marker = EndMarker {
                producer_id: state.producer_id,
                producer_epoch: state.producer_epoch,
                kind: MarkerKind::Abort,
                coordinator_epoch: state.coordinator_epoch.max(0),
            };
            let aborted = self.append_marker(marker, now_ms()).and_then(|_| self.flush());
            if let Err(error) = aborted {
                let partition = self.partition_dir.name();
                let producer = state.producer_id;
                tracing::warn!(partition, producer, %error, "an open transaction of a restored topic could not be aborted");
            }
        }
    }
}

fn ready_catalog_entry(topic: &TopicManifest, id: Uuid) -> Stored {
    Stored {
        id,
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        stage: Stage::Ready,
        config: topic.config.clone(),
        growing_to: None,
    }
}

fn restored(topics: &[TopicManifest], new_id: Option<Uuid>) -> Restored {
    Restored {
        topics: topics.iter().map(|topic| topic.topic.clone()).collect(),
        bytes: topics.iter().map(TopicManifest::bytes).sum(),
        new_id,
    }
}

fn restore_partitions(
    backup: &BackupReader,
    topic: &TopicManifest,
    partition_dir: impl Fn(i32) -> PartitionDir,
    progress: &CopyProgress,
) -> Result<(), CopyError> {
    for (index, partition) in topic.partitions.iter().enumerate() {
        let partition_dir = partition_dir(i32::try_from(index).unwrap_or(i32::MAX));
        let from = topic.partition_folder(&backup.dir, index);
        restore_partition(partition, &from, &partition_dir, progress)?;
    }
    Ok(())
}

/// Restores a partition's folder and starts a new leader epoch.
fn restore_partition(
    partition: &PartitionManifest,
    from: &Path,
    partition_dir: &PartitionDir,
    progress: &CopyProgress,
) -> Result<(), CopyError> {
    let fs = partition_dir.fs.as_ref();
    fs.create_dir(&partition_dir.dir).map_err(LogError::io("create", &partition_dir.dir))?;
    for copy in &partition.segments {
        restore_segment(fs, copy, from, &partition_dir.dir, progress)?;
    }

    if partition.segments.is_empty() {
        Segment::create(fs, &partition_dir.dir, partition.next_offset)?;
    }

    let mut epochs = LeaderEpochs::from_entries(partition.epochs.clone())
        .map_err(|reason| CopyError::damaged(from, reason))?;
    epochs.truncate_from_start(partition.log_start);
    epochs.begin(partition.next_offset);
    partition_dir.put_epochs(&epochs)?;
    if partition.log_start > 0 {
        partition_dir.put_log_start(partition.log_start)?;
    }
    if partition.compacted_to > 0 {
        partition_dir.raise_compaction_point(partition.compacted_to)?;
    }

    // The data was verified, so it has no torn tail. If recovery finds less, it must report damage
    // and not truncate.
    partition_dir.put_recovery_point(partition.next_offset)?;
    partition_dir.put_metadata()?;
    Ok(site!("restored.partition", partition_dir.sync_dir())?)
}
