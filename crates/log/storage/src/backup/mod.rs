//! Point-in-time backup and restore of a log's visible records. Backups have the same format as the
//! archive.
//!
//! All partitions are captured at the same moment, so a backup equals what a power loss at that
//! moment would have left. If a backup contains a stored offset, it also contains the records that
//! the offset covers. Internal topics are copied first.
//!
//! Segments from an earlier backup in the same folder are reused. The earlier backup stays valid
//! until the new one is complete.
//!
//! This module may use the `log` module and every module that `log` uses.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

mod reader;
pub(crate) mod restore;

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::disk::atomic_file;
use crate::disk::data_dir::make_private_dir;
use crate::disk::fs::{FileSystem, OpenMode};
use crate::log::{LogInner, Topic};
use crate::partition::Partition;
use crate::partition::archive::check_empty;
use crate::partition::archive::error::CopyError;
use crate::partition::archive::manifest::{PartitionManifest, SegmentManifest, TopicManifest};
use crate::partition::archive::segment_copy::{
    CopyProgress, SegmentRange, has_all_files, make_folder,
};
use crate::segment::Segment;
use crate::wall_clock::now_ms;
use crate::{Log, LogError, TopicInfo, Watermarks};

/// Name of the manifest file of a complete backup.
pub(crate) const FILE: &str = "backup.json";

/// Name of a marker file in the backup folder. The file exists until the first backup into that
/// folder is complete.
pub(crate) const UNFINISHED: &str = "backup-unfinished";

const LOCK: &str = ".lock";

/// The manifest of a complete backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct BackupManifest {
    pub(crate) cluster_id: String,
    /// Time of the backup, in milliseconds since 1970.
    pub(crate) made_at_ms: i64,
    /// The lowest producer id that has never been allocated.
    pub(crate) producer_ids: i64,
    pub(crate) topics: Vec<TopicManifest>,
}

/// Statistics of a completed backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupSummary {
    /// Number of topics in the backup.
    pub topics: usize,
    /// Number of partitions in the backup.
    pub partitions: usize,
    /// Total size of the backup's files, in bytes.
    pub bytes: u64,
    /// Bytes copied by this run. The rest was reused from the previous backup.
    pub copied: u64,
    /// Time of the backup, in milliseconds since 1970.
    pub made_at_ms: i64,
}

/// A topic and the watermarks of its partitions at the time of the backup.
struct TopicSnapshot {
    topic: TopicInfo,
    partitions: Vec<(Arc<Partition>, Watermarks)>,
}

/// The backup plan for one partition: the segment ranges to copy, and the manifest to write for the
/// partition.
struct PartitionBackupPlan {
    ranges: Vec<SegmentRange>,
    manifest: PartitionManifest,
}

impl Log {
    /// Copies all visible records into `dir`, creating it if necessary. Blocks on disk I/O,
    /// possibly for a long time.
    ///
    /// # Errors
    /// See [`CopyError`]. An earlier backup in the folder remains intact.
    pub fn backup(&self, dir: &Path, progress: &CopyProgress) -> Result<BackupSummary, CopyError> {
        self.inner.check_open()?;
        let fs = Arc::clone(&self.inner.directory.fs);
        let target = BackupTarget::open(fs, dir, self.cluster_id())?;
        let made_at_ms = now_ms();
        let producer_ids = self.inner.producer_ids.lock().end;
        let plans = target.plan(self.inner.snapshot_topics(), progress)?;
        let mut topics = Vec::with_capacity(plans.len());
        let mut copied = 0;
        for (snapshot, plans) in plans {
            let cluster_id = self.cluster_id().to_owned();
            let topic = target.copy(cluster_id, &snapshot, plans, &mut copied, progress)?;
            topics.push(topic);
        }

        let summary = BackupSummary {
            topics: topics.len(),
            partitions: topics.iter().map(|topic| topic.partitions.len()).sum(),
            bytes: topics.iter().map(TopicManifest::bytes).sum(),
            copied,
            made_at_ms,
        };
        let cluster_id = self.cluster_id().to_owned();
        target.finish(&BackupManifest { cluster_id, made_at_ms, producer_ids, topics })?;
        Ok(summary)
    }
}

impl LogInner {
    /// Captures the watermarks of all topics at one moment, internal topics first.
    fn snapshot_topics(&self) -> Vec<TopicSnapshot> {
        let mut topics: Vec<Topic> = self.topics.read().values().cloned().collect();
        topics.sort_by_key(|topic| (!is_internal(&topic.info.name), topic.info.name.clone()));
        let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
        // Lock all positions at once, so that no record becomes visible during the capture.
        let guards: Vec<_> = partitions().map(|partition| partition.lock_positions()).collect();
        let mut positions: Vec<Watermarks> =
            guards.iter().map(|positions| positions.watermarks()).collect();
        drop(guards);

        // `positions` is one flat list. Each topic takes its partitions' entries from the front.
        let snapshot_topic = |topic: Topic| {
            let rest = positions.split_off(topic.partitions.len());
            let watermarks = std::mem::replace(&mut positions, rest);
            TopicSnapshot {
                topic: topic.info,
                partitions: topic.partitions.into_iter().zip(watermarks).collect(),
            }
        };
        topics.into_iter().map(snapshot_topic).collect()
    }
}

/// Returns true for internal topics, which store positions that refer to records in other topics.
fn is_internal(topic: &str) -> bool {
    topic.starts_with("highwater.") || topic.starts_with("__")
}

/// A backup's destination folder, locked until this value is dropped.
struct BackupTarget {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    /// Segments of the previous backup, by topic id and partition.
    previous_segments: HashMap<(Uuid, usize), Vec<SegmentManifest>>,
    _lock: Box<dyn crate::disk::fs::Lock>,
}

impl BackupTarget {
    fn open(fs: Arc<dyn FileSystem>, dir: &Path, cluster_id: &str) -> Result<Self, CopyError> {
        make_private_dir(fs.as_ref(), dir)?;
        let lock = fs.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => CopyError::Busy { path: dir.to_owned() },
            _ => LogError::io("lock", dir)(error).into(),
        })?;
        let mut previous_segments = HashMap::new();
        match crate::partition::archive::manifest::read::<BackupManifest>(
            fs.as_ref(),
            &dir.join(FILE),
        )? {
            Some(backup) if backup.cluster_id != cluster_id => {
                let found = backup.cluster_id;
                let ours = cluster_id.to_owned();
                return Err(CopyError::OtherCluster { path: dir.to_owned(), found, ours });
            }
            Some(backup) => {
                for topic in backup.topics {
                    topic.check(&dir.join(FILE))?;
                    let partitions = topic.partitions.into_iter().enumerate();
                    previous_segments.extend(
                        partitions.map(|(index, kept)| ((topic.topic_id, index), kept.segments)),
                    );
                }
            }
            None => begin_first_backup(fs.as_ref(), dir)?,
        }
        // The folder holds only this backup. Its mode also covers the files of earlier releases. It
        // cannot be changed on another user's volume, where the modes of the files must do.
        drop(fs.restrict_dir(dir));
        Ok(Self { fs, dir: dir.to_owned(), previous_segments, _lock: lock })
    }

    /// Decides which segments of each topic to back up, and adds their size to the total of the
    /// progress counter.
    fn plan(
        &self,
        snapshots: Vec<TopicSnapshot>,
        progress: &CopyProgress,
    ) -> Result<Vec<(TopicSnapshot, Vec<PartitionBackupPlan>)>, CopyError> {
        let mut plans = Vec::with_capacity(snapshots.len());
        for snapshot in snapshots {
            let planned: Vec<PartitionBackupPlan> = snapshot
                .partitions
                .iter()
                .map(|(partition, now)| PartitionBackupPlan::of(partition, now))
                .collect::<Result<_, _>>()?;
            let ranges = planned.iter().flat_map(|plan| &plan.ranges);
            progress.add_to_total(ranges.map(|range| range.bytes).sum());
            plans.push((snapshot, planned));
        }
        Ok(plans)
    }

    /// Copies one topic's segments, reusing those of the previous backup. Returns the topic's
    /// manifest, and adds the bytes that were actually copied to `copied`.
    fn copy(
        &self,
        cluster_id: String,
        snapshot: &TopicSnapshot,
        plans: Vec<PartitionBackupPlan>,
        copied: &mut u64,
        progress: &CopyProgress,
    ) -> Result<TopicManifest, CopyError> {
        let TopicInfo { name, id, config, .. } = &snapshot.topic;
        let mut topic = TopicManifest {
            cluster_id,
            topic: name.clone(),
            topic_id: *id,
            config: config.overrides().clone(),
            partitions: Vec::with_capacity(plans.len()),
        };
        let folder = TopicManifest::folder(&self.dir, *id);
        make_folder(self.fs.as_ref(), &folder)?;
        for (index, plan) in plans.into_iter().enumerate() {
            let into = topic.partition_folder(&self.dir, index);
            make_folder(self.fs.as_ref(), &into)?;
            let mut partition = plan.manifest;
            let partition_dir =
                snapshot.partitions.get(index).map(|(partition, _)| &partition.partition_dir);
            let from =
                partition_dir.map_or_else(PathBuf::new, |partition_dir| partition_dir.dir.clone());
            for range in plan.ranges {
                let segment = match self.reusable_copy(*id, index, &range, &into)? {
                    Some(previous) => {
                        progress.advance(range.bytes)?;
                        previous
                    }
                    None => {
                        let new_copy = range.copy(self.fs.as_ref(), &from, &into, progress)?;
                        *copied += new_copy.files.iter().map(|file| file.bytes).sum::<u64>();
                        new_copy
                    }
                };
                partition.segments.push(segment);
            }
            topic.partitions.push(partition);
        }
        site!("backup.topic", self.fs.sync_dir(&folder)).map_err(LogError::io("sync", &folder))?;
        Ok(topic)
    }

    /// Returns the previous backup's copy of a segment, if all of its files still exist.
    fn reusable_copy(
        &self,
        id: Uuid,
        index: usize,
        range: &SegmentRange,
        folder: &Path,
    ) -> Result<Option<SegmentManifest>, CopyError> {
        let previous = self.previous_segments.get(&(id, index)).into_iter().flatten();
        let Some(previous) = previous.into_iter().find(|previous| range.is_described_by(previous))
        else {
            return Ok(None);
        };
        let whole = has_all_files(self.fs.as_ref(), previous, folder)?;
        Ok(whole.then(|| previous.clone()))
    }

    /// Commits the backup by writing its manifest, then removes copies that the manifest does not
    /// list.
    fn finish(&self, backup: &BackupManifest) -> Result<(), CopyError> {
        let fs = self.fs.as_ref();
        site!("backup.folder", fs.sync_dir(&self.dir)).map_err(LogError::io("sync", &self.dir))?;
        crate::partition::archive::manifest::write(fs, &self.dir.join(FILE), backup)?;
        atomic_file::remove_if_exists(fs, &self.dir.join(UNFINISHED))?;
        if let Err(error) = self.remove_unlisted(backup) {
            tracing::warn!(dir = %self.dir.display(), %error, "could not remove files left by older backups");
        }
        Ok(())
    }

    /// Removes the copies that `backup` does not list.
    fn remove_unlisted(&self, backup: &BackupManifest) -> Result<(), LogError> {
        let mut listed = BTreeSet::new();
        for topic in &backup.topics {
            listed.insert(TopicManifest::folder(&self.dir, topic.topic_id));
            for (index, partition) in topic.partitions.iter().enumerate() {
                let folder = topic.partition_folder(&self.dir, index);
                listed.extend(partition.segments.iter().map(|copy| folder.join(copy.folder())));
                listed.insert(folder);
            }
        }
        self.remove_unlisted_below(&self.dir, 0, &listed)
    }

    /// Recursively removes the backup's topic, partition and segment folders that are not listed in
    /// `listed`. Other kinds of files and folders are left alone.
    fn remove_unlisted_below(
        &self,
        dir: &Path,
        depth: usize,
        listed: &BTreeSet<PathBuf>,
    ) -> Result<(), LogError> {
        let fs = self.fs.as_ref();
        for entry in fs.list(dir).map_err(LogError::io("list", dir))? {
            let path = dir.join(&entry.name);
            // The entries are topic folders at depth 0, partition folders at 1, segment folders at 2,
            // and a segment's files at 3. A listed segment folder is not entered.
            let is_backup_entry = match depth {
                0 => entry.is_dir && Uuid::parse_str(&entry.name).is_ok(),
                1 | 2 => entry.is_dir,
                _ => !entry.is_dir,
            };
            let is_listed = listed.contains(&path);
            if !is_backup_entry || (depth == 2 && is_listed) {
                continue;
            }

            if entry.is_dir {
                self.remove_unlisted_below(&path, depth + 1, listed)?;
                if !is_listed {
                    fs.remove_dir(&path).map_err(LogError::io("remove", &path))?;
                }
            } else {
                atomic_file::remove_if_exists(fs, &path)?;
            }
        }
        Ok(())
    }
}

/// Prepares a folder for its first backup: checks that it has no unrelated content, then creates
/// the `backup-unfinished` marker file.
fn begin_first_backup(fs: &dyn FileSystem, dir: &Path) -> Result<(), CopyError> {
    let marker = dir.join(UNFINISHED);
    if fs.exists(&marker).map_err(LogError::io("open", &marker))? {
        return Ok(());
    }
    if fs.exists(&dir.join(crate::partition::archive::FILE)).map_err(LogError::io("open", dir))? {
        return Err(CopyError::Foreign { path: dir.to_owned(), wanted: "backup" });
    }
    check_empty(fs, dir, "backup")?;
    fs.open(&marker, OpenMode::Create).map_err(LogError::io("create", &marker))?;
    Ok(site!("backup.begun", fs.sync_dir(dir)).map_err(LogError::io("sync", dir))?)
}

impl PartitionBackupPlan {
    fn of(partition: &Partition, now: &Watermarks) -> Result<Self, CopyError> {
        partition.check_readable()?;
        let segments = partition.segments.read().clone();
        let end = now.high_watermark;
        let mut ranges = Vec::new();
        for (number, segment) in segments.iter().enumerate() {
            let next = segments.get(number + 1).map(|next| next.base_offset);
            ranges.extend(select_range(segment, next, end)?);
        }

        let first = ranges.first().map(SegmentRange::base_offset);
        let log_start = first.map_or(end, |first| first.max(now.log_start));
        let next_offset = ranges.last().map_or(end, |last| last.next_offset);
        let manifest = PartitionManifest {
            log_start,
            next_offset,
            compacted_to: partition.partition_dir.read_compaction_point()?.min(next_offset),
            epochs: partition.epochs.read().up_to(next_offset),
            segments: Vec::new(),
        };
        Ok(Self { ranges, manifest })
    }
}

/// Selects the batches of a segment that lie below offset `end`, for copying into the backup.
/// `next` is the base offset of the following segment.
fn select_range(
    segment: &Arc<Segment>,
    next: Option<i64>,
    end: i64,
) -> Result<Option<SegmentRange>, LogError> {
    match next {
        _ if segment.base_offset >= end => Ok(None),
        Some(next) if next <= end => SegmentRange::whole(segment),
        _ => SegmentRange::below(segment, end),
    }
}
