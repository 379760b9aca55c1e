//! The archive, which receives copies of closed segments before retention or DeleteRecords removes
//! them.
//!
//! Each topic id has a folder with a manifest, which is replaced atomically after each copy. A
//! segment is copied soon after it is closed, and is not deleted until then.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

pub(crate) mod error;
pub(crate) mod manifest;
pub(crate) mod segment_copy;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::counters;
use crate::disk::atomic_file;
use crate::disk::data_dir::make_private_dir;
use crate::disk::fs::FileSystem;
use crate::partition::Partition;
use crate::segment::Segment;
use crate::{LogError, TopicConfig};
use error::CopyError;
use manifest::{PartitionManifest, TopicManifest};
use segment_copy::{CopyProgress, SegmentRange, make_folder};

/// Name of the file that records which cluster owns the archive.
pub(crate) const FILE: &str = "archive.json";

/// Name of the manifest file in a topic's folder.
pub(crate) const MANIFEST: &str = "manifest.json";

/// Name of the file in the data directory that records the archive's path. With it, the log reports
/// a missing archive instead of silently creating a new one.
const PATH_FILE: &str = "archive-begun";

/// Settings of the archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArchiveConfig {
    /// The archive's folder, which is created if necessary.
    pub dir: PathBuf,
    /// Whether topics that do not set `highwater.archive` are archived.
    pub by_default: bool,
}

/// The cluster that owns an archive.
#[derive(Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) cluster_id: String,
}

/// The archive of a log.
#[derive(Debug)]
pub(crate) struct Archive {
    fs: Arc<dyn FileSystem>,
    config: ArchiveConfig,
    cluster_id: String,
    data_dir: PathBuf,
    /// Locked while a segment is being archived, so that only one is copied at a time and none is
    /// copied twice.
    copying: Mutex<()>,
    pub(crate) progress: CopyProgress,
    state: Mutex<ArchiveState>,
}

#[derive(Debug, Default)]
struct ArchiveState {
    /// True once the archive folder is verified to belong to this cluster.
    opened: bool,
    topics: HashMap<Uuid, TopicManifest>,
    fault: Option<CopyError>,
}

impl Archive {
    pub(crate) fn new(
        fs: Arc<dyn FileSystem>,
        config: ArchiveConfig,
        cluster_id: String,
        data_dir: PathBuf,
    ) -> Self {
        let copying = Mutex::default();
        let progress = CopyProgress::default();
        let state = Mutex::default();
        Self { fs, config, cluster_id, data_dir, copying, progress, state }
    }

    /// Returns true if a topic with these settings is archived. Compacted topics never are.
    pub(crate) fn is_enabled_for(&self, config: &TopicConfig) -> bool {
        !config.cleanup.compact && config.archive.unwrap_or(self.config.by_default)
    }

    /// Returns the error of the last attempt to archive a segment, if that attempt failed.
    pub(crate) fn fault(&self) -> Option<CopyError> {
        self.state.lock().fault.clone()
    }

    /// Returns the offset after a partition's last archived record, or `None` if none is known.
    fn archived_to(&self, topic_id: Uuid, index: i32) -> Option<i64> {
        let state = self.state.lock();
        let partitions = &state.topics.get(&topic_id)?.partitions;
        let partition = partitions.get(usize::try_from(index).ok()?)?;
        partition.segments.last().map(|segment| segment.next_offset)
    }

    /// Returns the names of the topics whose archived segments have gaps.
    pub(crate) fn gaps(&self) -> Vec<String> {
        let state = self.state.lock();
        let has_gap =
            |partition: &PartitionManifest| partition.newest_run().len() < partition.segments.len();
        let with_gap = state.topics.values().filter(|topic| topic.partitions.iter().any(has_gap));
        with_gap.map(|topic| topic.topic.clone()).collect()
    }

    /// Copies a partition's closed segments into the archive, up to offset `end`. Skips segments
    /// that are already archived. Returns the number copied. Blocks on disk I/O.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the folder is not this cluster's archive. [`Archive::fault`]
    /// returns the error until an attempt succeeds.
    pub(crate) fn copy_closed_segments(
        &self,
        partition: &Partition,
        end: i64,
    ) -> Result<usize, CopyError> {
        let copied = self.open(partition.partition_dir.topic_id).and_then(|()| {
            let mut copied = 0;
            while self.copy_next_segment(partition, end)? {
                copied += 1;
            }
            Ok(copied)
        });
        let fault = copied.as_ref().err().cloned();
        if let Some(error) = &fault {
            self.report_failure(error);
        }
        self.state.lock().fault = fault;
        copied
    }

    /// Counts an archiving failure in the metrics, and logs it unless it is the same as the
    /// previous failure.
    fn report_failure(&self, error: &CopyError) {
        counters::archive_failed();
        let before = self.state.lock().fault.as_ref().map(ToString::to_string);
        if before != Some(error.to_string()) {
            let dir = self.config.dir.display();
            tracing::error!(code = error.code(), %error, %dir, "archiving is failing; expired segments are retained until they are archived");
        }
    }

    /// Archives the next eligible segment. Returns false if there is none.
    fn copy_next_segment(&self, partition: &Partition, end: i64) -> Result<bool, CopyError> {
        let _copying = self.copying.lock();
        let partition_dir = &partition.partition_dir;
        let from = self.archived_to(partition_dir.topic_id, partition_dir.index).unwrap_or(0);
        let Some(segment) = first_closed_segment(partition, from, end) else { return Ok(false) };
        let Some(range) = SegmentRange::whole(&segment)? else { return Ok(false) };
        let topic = TopicManifest::folder(&self.config.dir, partition_dir.topic_id);
        let folder = topic.join(partition_dir.index.to_string());
        for dir in [&topic, &folder] {
            make_folder(self.fs.as_ref(), dir)?;
            site!("archive.folder", atomic_file::sync_parent(self.fs.as_ref(), dir))?;
        }

        let copy = range.copy(self.fs.as_ref(), &partition_dir.dir, &folder, &self.progress)?;
        let bytes = copy.bytes();
        let mut manifest = self.manifest_of(partition);
        let index = usize::try_from(partition_dir.index).unwrap_or(0);
        if let Some(entry) = manifest.partitions.get_mut(index) {
            entry.next_offset = copy.next_offset;
            let epochs = partition.epochs.read().below(copy.next_offset);
            entry.epochs = merge_epochs(&entry.epochs, &epochs);
            entry.segments.push(copy);
        }

        manifest::write(self.fs.as_ref(), &topic.join(MANIFEST), &manifest)?;
        self.state.lock().topics.insert(partition_dir.topic_id, manifest);
        counters::archived(bytes);
        Ok(true)
    }

    /// Returns a copy of the topic's manifest, with its current settings and partition count.
    fn manifest_of(&self, partition: &Partition) -> TopicManifest {
        let partition_dir = &partition.partition_dir;
        let known = self.state.lock().topics.get(&partition_dir.topic_id).cloned();
        let mut manifest = known.unwrap_or_else(|| TopicManifest {
            cluster_id: self.cluster_id.clone(),
            topic: partition_dir.topic.clone(),
            topic_id: partition_dir.topic_id,
            config: partition.config().overrides().clone(),
            partitions: Vec::new(),
        });
        manifest.config = partition.config().overrides().clone();
        let empty = PartitionManifest { epochs: vec![(0, 0)], ..Default::default() };
        manifest.partitions.resize(partition.partition_count.max(manifest.partitions.len()), empty);
        manifest
    }

    /// Verifies the archive's ownership and loads the topic's manifest.
    fn open(&self, topic_id: Uuid) -> Result<(), CopyError> {
        let opened = self.state.lock().opened;
        if !opened {
            self.claim()?;
            self.state.lock().opened = true;
        }
        if self.state.lock().topics.contains_key(&topic_id) {
            return Ok(());
        }
        let path = TopicManifest::folder(&self.config.dir, topic_id).join(MANIFEST);
        if let Some(manifest) = manifest::read::<TopicManifest>(self.fs.as_ref(), &path)? {
            manifest.check(&path)?;
            self.state.lock().topics.insert(topic_id, manifest);
        }
        Ok(())
    }

    /// Checks that the archive folder belongs to this cluster, or initializes it if it is new.
    fn claim(&self) -> Result<(), CopyError> {
        let fs = self.fs.as_ref();
        let dir = &self.config.dir;
        let path = dir.join(FILE);
        let begun = self.data_dir.join(PATH_FILE);
        let ours = &self.cluster_id;
        if let Some(Owner { cluster_id }) = manifest::read(fs, &path)? {
            if cluster_id == *ours {
                return Ok(());
            }
            let found = cluster_id;
            let ours = ours.clone();
            return Err(CopyError::OtherCluster { path: dir.clone(), found, ours });
        }

        // The owner file is missing. If this log has used the folder before, the archive is lost.
        let name = dir.to_string_lossy().into_owned();
        if atomic_file::read_text(fs, &begun)?.is_some_and(|text| text.trim_end() == name) {
            return Err(CopyError::ArchiveGone { path: dir.clone(), file: path });
        }

        make_private_dir(fs, dir)?;
        check_empty(fs, dir, "archive")?;
        manifest::write(fs, &path, &Owner { cluster_id: ours.clone() })?;
        Ok(atomic_file::replace(fs, &begun, format!("{name}\n").as_bytes())?)
    }
}

/// Rejects a folder that has unrelated content.
pub(crate) fn check_empty(
    fs: &dyn FileSystem,
    dir: &Path,
    wanted: &'static str,
) -> Result<(), CopyError> {
    let entries = fs.list(dir).map_err(LogError::io("list", dir))?;
    // Ignore a volume's `lost+found`, and Highwater's lock and temporary files.
    let is_ignored = |name: &str| name == "lost+found" || name == ".lock" || name.ends_with(".tmp");
    if entries.iter().all(|entry| is_ignored(&entry.name)) {
        return Ok(());
    }
    Err(CopyError::Foreign { path: dir.to_owned(), wanted })
}

/// Returns the first closed segment that begins at or above `from` and ends at or below `end`.
fn first_closed_segment(partition: &Partition, from: i64, end: i64) -> Option<Arc<Segment>> {
    let segments = partition.segments.read();
    let closed = segments.split_last()?.1;
    let is_in_range = |segment: &&Arc<Segment>| {
        segment.base_offset >= from && segment.segment_end().next_offset <= end
    };
    closed.iter().find(is_in_range).cloned()
}

/// Merges the leader epochs in the archive with the partition's current ones. The partition forgets
/// where old epochs started once their records are deleted.
fn merge_epochs(archived: &[(i32, i64)], current: &[(i32, i64)]) -> Vec<(i32, i64)> {
    let mut epochs: BTreeMap<i32, i64> = current.iter().copied().collect();
    for (epoch, start) in archived {
        epochs
            .entry(*epoch)
            .and_modify(|current| *current = (*current).min(*start))
            .or_insert(*start);
    }
    let mut rising: Vec<(i32, i64)> = Vec::new();
    for (epoch, start) in epochs {
        // An epoch without records is replaced by the next one.
        while rising.last().is_some_and(|(_, before)| *before >= start) {
            rising.pop();
        }
        rising.push((epoch, start));
    }
    rising
}

impl Partition {
    /// Returns the first offset that must not be deleted because it is not yet archived. `None` if
    /// the topic is not archived.
    pub(crate) fn archive_bound(&self, config: &TopicConfig) -> Option<i64> {
        let Some(archive) = &self.archive else {
            // A topic that requires archiving keeps all records while no archive is configured.
            let wanted = config.archive == Some(true) && !config.cleanup.compact;
            return wanted.then_some(0);
        };
        let to = || {
            archive.archived_to(self.partition_dir.topic_id, self.partition_dir.index).unwrap_or(0)
        };
        archive.is_enabled_for(config).then(to)
    }

    /// Archives the segments that a deletion below `offset` would remove.
    pub(crate) fn archive_below(&self, offset: i64) -> Result<(), LogError> {
        let config = self.config();
        let Some(bound) = self.archive_bound(&config) else { return Ok(()) };
        let needs_archiving = |segment: &Arc<Segment>| {
            let next = segment.segment_end().next_offset;
            next <= offset && next > bound
        };
        let has_unarchived = |segments: &[Arc<Segment>]| {
            segments.split_last().is_some_and(|(_, closed)| closed.iter().any(needs_archiving))
        };
        if !has_unarchived(&self.segments.read()) {
            return Ok(());
        }

        let blocked_error = |reason: String| LogError::ArchiveWaits {
            partition: self.partition_dir.name(),
            reason,
        };
        let Some(archive) = &self.archive else {
            return Err(blocked_error("archive.dir is not set".to_owned()));
        };
        archive
            .copy_closed_segments(self, offset)
            .map(|_| ())
            .map_err(|error| blocked_error(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_keeps_epochs_that_the_log_has_dropped() {
        assert_eq!(merge_epochs(&[(0, 0)], &[(0, 0), (1, 9)]), [(0, 0), (1, 9)]);
        assert_eq!(merge_epochs(&[(0, 0), (1, 9)], &[(1, 20), (2, 30)]), [(0, 0), (1, 9), (2, 30)]);
        assert_eq!(merge_epochs(&[(0, 0)], &[(3, 0)]), [(3, 0)]);
    }
}
