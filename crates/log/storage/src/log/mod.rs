//! The log: a data directory with its topics and background threads. Uses every folder but `backup`.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

mod add_partitions;
mod archiver;
mod break_holds;
pub(crate) mod cleaner;
mod scheduler;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use uuid::Uuid;

use crate::background::{Background, Stop};
use crate::disk::data_dir::DataDir;
use crate::disk::reserve::{Purpose, Reserve};
use crate::disk::space::{Space, Usage};
use crate::partition::Partition;
use crate::partition::archive::{Archive, ArchiveConfig};
use crate::partition::checkpoint::PartitionDir;
use crate::partition::flush::FlushQueue;
use crate::partition::recovery::ShutdownKind;
use crate::partition::recovery::progress::RecoveryProgress;
use crate::topic::catalog::{Catalog, Stage, Stored};
use crate::topic::hold;
use crate::topic::{MAX_PARTITIONS, check_name};
use crate::wall_clock::now_ms;
use crate::{
    CopyError, FileSystem, LogError, Overrides, PartitionState, TopicConfig, TopicInfo, Volume,
};
use cleaner::CompactionConfig;

/// Number of producer ids reserved on disk at a time. A crash skips the unused ones.
const PRODUCER_ID_BLOCK: i64 = 1000;

/// Producer ids at or above this value are too high to have been allocated by the log, so a client
/// must have invented them.
const MAX_PLAUSIBLE_PRODUCER_ID: i64 = i64::MAX / 2;

/// Settings of a [`Log`].
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// Number of threads that sync partitions. With 0, nothing is synced until [`Partition::flush`]
    /// is called.
    pub flush_threads: usize,
    /// Interval between background checks that reopen failed partitions and close segments that
    /// have reached their age limit. With `None`, the checks run only in [`Log::housekeep`].
    pub housekeeping: Option<Duration>,
    /// Interval between syncs of topics with `highwater.flush=interval`. Applies only if
    /// [`Self::housekeeping`] is set.
    pub flush_interval: Duration,
    /// Interval between retention runs. Applies only if [`Self::housekeeping`] is set.
    pub retention_interval: Duration,
    /// Limit on the total size of all partitions, in bytes. Appends that exceed it are rejected
    /// until space is freed. `None` means no limit.
    pub total_max_bytes: Option<u64>,
    /// Bytes that are set aside so that topics can be deleted and retention can run on a full disk.
    /// At most 1/32 of the volume is taken. With 0 there is no reserve.
    pub reserve_bytes: u64,
    /// The archive that receives closed segments before retention deletes them. `None` disables
    /// archiving.
    pub archive: Option<ArchiveConfig>,
    /// Settings of the compaction thread.
    pub compaction: CompactionConfig,
    /// Idle time after which a producer without an open transaction expires (Kafka's
    /// `producer.id.expiration.ms`). Checked at startup and when retention runs.
    pub producer_id_expiration: Duration,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            flush_threads: 4,
            housekeeping: Some(Duration::from_millis(100)),
            flush_interval: Duration::from_secs(1),
            retention_interval: Duration::from_secs(300),
            total_max_bytes: None,
            reserve_bytes: 0,
            archive: None,
            compaction: CompactionConfig::default(),
            producer_id_expiration: Duration::from_secs(24 * 60 * 60),
        }
    }
}

/// The log of one data directory. Clones share the log, and the directory is unlocked when the last
/// clone is dropped.
#[derive(Clone, Debug)]
pub struct Log {
    pub(crate) inner: Arc<LogInner>,
}

/// The state that all clones of a [`Log`] share.
#[derive(Debug)]
pub(crate) struct LogInner {
    pub(crate) directory: DataDir,
    opening: Arc<RecoveryProgress>,
    pub(crate) config: LogConfig,
    /// The topic catalog. Its lock is held throughout a topic change, which serializes such
    /// changes.
    pub(crate) catalog: Mutex<Catalog>,
    pub(crate) topics: RwLock<BTreeMap<String, Topic>>,
    pub(crate) producer_ids: Mutex<ProducerIds>,
    /// Names of topics that are being restored.
    pub(crate) restoring: Mutex<BTreeSet<String>>,
    pub(crate) archive: Option<Arc<Archive>>,
    queue: Arc<FlushQueue>,
    pub(crate) space: Arc<Space>,
    background: Background,
    closed: Mutex<bool>,
}

#[derive(Clone, Debug)]
pub(crate) struct Topic {
    pub(crate) info: TopicInfo,
    pub(crate) partitions: Vec<Arc<Partition>>,
}

#[derive(Debug)]
pub(crate) struct ProducerIds {
    next: i64,
    /// The end (exclusive) of the block of producer ids that has been reserved on disk.
    pub(crate) end: i64,
}

impl Log {
    /// Opens a data directory, creating it if necessary, and runs crash recovery. The directory
    /// stays locked until the log is dropped.
    ///
    /// # Errors
    /// [`LogError::Locked`], [`LogError::OtherVersion`] or an I/O error. A partition that cannot be
    /// opened does not fail this call. It goes offline and reports the cause.
    pub fn open(fs: Arc<dyn FileSystem>, dir: &Path, config: LogConfig) -> Result<Self, LogError> {
        Self::open_observed(fs, dir, config, Arc::default())
    }

    /// Like [`Log::open`], but reports recovery progress in `opening`.
    ///
    /// # Errors
    /// See [`Log::open`].
    pub fn open_observed(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        config: LogConfig,
        opening: Arc<RecoveryProgress>,
    ) -> Result<Self, LogError> {
        let directory = DataDir::open(fs, dir)?;
        let catalog = Catalog::open(Arc::clone(&directory.fs), dir)?;
        let first_unused_id = directory.read_producer_ids()?;
        let log_ends = directory.take_clean_mark()?;
        let reserve = Reserve::new(Arc::clone(&directory.fs), dir, config.reserve_bytes);
        let space = Arc::new(Space::new(config.total_max_bytes, reserve));
        let archive = config.archive.clone().map(|archive| {
            let fs = Arc::clone(&directory.fs);
            let cluster_id = directory.cluster_id.clone();
            Arc::new(Archive::new(fs, archive, cluster_id, dir.to_owned()))
        });
        let inner = LogInner {
            directory,
            opening,
            config,
            catalog: Mutex::new(catalog),
            topics: RwLock::default(),
            producer_ids: Mutex::new(ProducerIds { next: first_unused_id, end: first_unused_id }),
            restoring: Mutex::default(),
            archive,
            queue: Arc::default(),
            space,
            background: Background::default(),
            closed: Mutex::new(false),
        };
        let log = Self { inner: Arc::new(inner) };
        log.inner.queue.start(&log.inner.background, log.inner.config.flush_threads)?;
        let reserve = &log.inner.space.reserve;
        // Recovery rewrites indexes and snapshots, and retention skips a partition that is offline.
        let loan = reserve.is_volume_low().then(|| reserve.lend(Purpose::Cleanup));
        log.open_topics(&log_ends)?;
        drop(loan);
        reserve.refill();
        log.inner.skip_used_producer_ids();
        log.inner.expire_producers(now_ms());
        log.inner.start_threads()?;
        Ok(log)
    }

    fn open_topics(&self, log_ends: &BTreeMap<String, i64>) -> Result<(), LogError> {
        let mut catalog = self.inner.catalog.lock();
        let topics = catalog.topics().clone();
        let ready = topics.values().filter(|stored| stored.stage == Stage::Ready);
        let partitions = ready.map(|stored| usize::try_from(stored.partitions).unwrap_or(0)).sum();
        self.inner.opening.begin(partitions);
        for (name, mut stored) in topics {
            match stored.stage {
                // If the cleanup fails, the topic stays unfinished and invisible.
                Stage::Unfinished => {
                    if let Err(error) = self.inner.discard(&mut catalog, &name, &stored) {
                        tracing::warn!(topic = name, %error, "could not remove the leftover files of a topic");
                    }
                }
                Stage::Ready => {
                    if let Err(error) =
                        self.inner.remove_unfinished_partitions(&mut catalog, &name, &mut stored)
                    {
                        tracing::warn!(topic = name, %error, "could not remove the leftover files of new partitions");
                    }
                    let topic = self.inner.topic(stored.info(&name)?);
                    for partition in &topic.partitions {
                        let log_end = log_ends.get(&partition.partition_dir.name());
                        let ended = log_end.map_or(ShutdownKind::Uncleanly, |&log_end| {
                            ShutdownKind::Cleanly { log_end }
                        });
                        let outcome = partition.open(ended, now_ms());
                        let name = partition.partition_dir.name();
                        self.inner.opening.record_outcome(name, log_end.is_some(), outcome);
                    }
                    self.inner.topics.write().insert(name, topic);
                }
            }
        }
        Ok(())
    }

    /// Returns the results of the recovery that ran when the log was opened.
    pub fn opening(&self) -> &RecoveryProgress {
        &self.inner.opening
    }

    /// Returns the 22-character cluster id, which was generated at the first start.
    pub fn cluster_id(&self) -> &str {
        &self.inner.directory.cluster_id
    }

    /// Returns the path of the data directory.
    pub fn dir(&self) -> &Path {
        &self.inner.directory.dir
    }

    /// Returns the size and free space of the data directory's volume, if known.
    pub fn volume(&self) -> Option<Volume> {
        self.inner.directory.fs.volume(self.dir())
    }

    /// Returns the log's size, its size limit, the volume's free space, and whether the log is
    /// full. Makes one `statvfs` call.
    pub fn usage(&self) -> Usage {
        self.inner.space.usage(self.volume(), now_ms())
    }

    /// Durably creates a topic.
    ///
    /// # Errors
    /// [`LogError::TopicExists`], [`LogError::InvalidTopic`], [`LogError::InvalidPartitions`] or an
    /// I/O error.
    pub fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        config: TopicConfig,
    ) -> Result<TopicInfo, LogError> {
        check_name(name)?;
        // Every new partition has log start offset 0.
        let log_starts = vec![0; usize::try_from(partitions.clamp(0, MAX_PARTITIONS)).unwrap_or(0)];
        hold::check_new(&config, &TopicConfig::default(), &log_starts)?;
        self.inner.check_archive(&config)?;
        config.check_new(&TopicConfig::default())?;
        if !(1..=MAX_PARTITIONS).contains(&partitions) {
            return Err(LogError::InvalidPartitions { asked: partitions, most: MAX_PARTITIONS });
        }

        let mut catalog = self.inner.catalog.lock();
        self.inner.check_open()?;
        if self.inner.restoring.lock().contains(name) {
            return Err(LogError::TopicExists { name: name.to_owned() });
        }

        match catalog.topics().get(name).cloned() {
            // An earlier creation or deletion of this topic was interrupted.
            Some(leftover) if leftover.stage == Stage::Unfinished => {
                catalog.abandon(name)?;
                self.inner.discard(&mut catalog, name, &leftover)?;
            }
            Some(_) => return Err(LogError::TopicExists { name: name.to_owned() }),
            None => {}
        }

        let info = TopicInfo {
            name: name.to_owned(),
            id: Uuid::new_v4(),
            partitions,
            config: config.into(),
        };
        let topic = self.inner.make_topic(&mut catalog, info)?;
        let info = topic.info.clone();
        self.inner.topics.write().insert(name.to_owned(), topic);
        Ok(info)
    }

    /// Deletes a topic and its records. After an I/O error, the topic is either unchanged or
    /// deleted, as [`Log::topic`] shows. The next start removes any leftover files.
    ///
    /// # Errors
    /// [`LogError::UnknownPartition`], [`LogError::Held`] if a retention hold is active, or an I/O
    /// error.
    pub fn delete_topic(&self, name: &str) -> Result<(), LogError> {
        let mut catalog = self.inner.catalog.lock();
        self.inner.check_open()?;
        let mut stored = self.inner.stored(&catalog, name)?;
        self.inner.check_not_held(name)?;
        stored.stage = Stage::Unfinished;
        let marked = self.inner.cleanup(|| catalog.put(name, stored.clone()));
        // A failed write may still have taken effect. The topic remains only if it is still ready.
        if self.inner.stored(&catalog, name).is_ok() {
            return marked;
        }

        let removed = self.inner.topics.write().remove(name);
        // The partitions are dropped here, because an open file keeps its blocks.
        for partition in removed.into_iter().flat_map(|topic| topic.partitions) {
            partition.stop(PartitionState::Gone, unknown(&partition.partition_dir.name()));
            // Wait for writers and compaction to finish creating files in the folder.
            drop(partition.writer.lock());
            drop(partition.cleaning.lock());
        }
        marked?;
        self.inner.discard(&mut catalog, name, &stored)
    }

    /// Replaces a topic's settings.
    ///
    /// # Errors
    /// [`LogError::UnknownPartition`], [`LogError::InvalidConfig`] or an I/O error.
    pub fn set_config(&self, name: &str, overrides: Overrides) -> Result<TopicInfo, LogError> {
        let config = Arc::new(TopicConfig::parse(overrides)?);
        let mut catalog = self.inner.catalog.lock();
        self.inner.check_open()?;
        self.inner.check_holds(name, &config)?;
        self.inner.put_config(&mut catalog, name, &config)
    }

    /// Atomically replaces a topic's settings with the result of applying `change` to the current
    /// ones.
    ///
    /// # Errors
    /// The error of `change`, or any error of [`Log::set_config`].
    pub fn change_config<E: From<LogError>>(
        &self,
        name: &str,
        change: impl FnOnce(&TopicConfig) -> Result<Overrides, E>,
    ) -> Result<TopicInfo, E> {
        let mut catalog = self.inner.catalog.lock();
        self.inner.check_open()?;
        let topic = self.topic(name).ok_or_else(|| unknown(name))?;
        let config = Arc::new(TopicConfig::parse(change(&topic.config)?)?);
        self.inner.check_holds(name, &config)?;
        Ok(self.inner.put_config(&mut catalog, name, &config)?)
    }

    /// Validates settings like [`Log::set_config`], without applying them.
    ///
    /// # Errors
    /// See [`Log::set_config`].
    pub fn check_config(&self, name: &str, overrides: Overrides) -> Result<(), LogError> {
        self.inner.check_holds(name, &TopicConfig::parse(overrides)?)
    }

    /// Returns all topics, sorted by name.
    pub fn topics(&self) -> Vec<TopicInfo> {
        self.inner.topics.read().values().map(|topic| topic.info.clone()).collect()
    }

    /// Returns the topic with this name.
    pub fn topic(&self, name: &str) -> Option<TopicInfo> {
        self.inner.topics.read().get(name).map(|topic| topic.info.clone())
    }

    /// Returns the topic with this id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<TopicInfo> {
        self.find_topic(|topic| topic.id == id)
    }

    /// Returns the first topic, in name order, that matches `wanted`.
    pub fn find_topic(&self, wanted: impl Fn(&TopicInfo) -> bool) -> Option<TopicInfo> {
        let topics = self.inner.topics.read();
        topics.values().map(|topic| &topic.info).find(|info| wanted(info)).cloned()
    }

    /// Returns a partition, even if it is offline.
    pub fn partition(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        let topics = self.inner.topics.read();
        topics.get(topic)?.partitions.get(usize::try_from(index).ok()?).cloned()
    }

    /// Allocates a producer id that is unique even across crashes.
    ///
    /// # Errors
    /// An I/O error.
    pub fn next_producer_id(&self) -> Result<i64, LogError> {
        let mut ids = self.inner.producer_ids.lock();
        self.inner.check_open()?;
        if ids.next == ids.end {
            let end = ids.end + PRODUCER_ID_BLOCK;
            let LogInner { space, directory, .. } = &*self.inner;
            space
                .reserve
                .retry_with_reserve(Purpose::Control, || directory.write_producer_ids(end))?;
            ids.end = end;
        }
        ids.next += 1;
        Ok(ids.next - 1)
    }

    /// Reopens failed partitions whose backoff has elapsed, and rolls segments that have reached
    /// their age limit.
    pub fn housekeep(&self, now_ms: i64) {
        self.inner.housekeep(now_ms);
    }

    /// Deletes the segments that exceed their topic's retention time or size. Returns the number of
    /// deleted segments.
    pub fn run_retention(&self, now_ms: i64) -> usize {
        self.inner.run_retention(now_ms)
    }

    /// Frees disk space as the log does when it is full. Returns the number of deleted segments.
    ///
    /// Runs retention first. If that frees nothing, overrides the retention holds that keep the
    /// most data (rule L7).
    pub fn make_room(&self, now_ms: i64) -> usize {
        self.inner.make_room(now_ms)
    }

    /// Archives all closed segments that are not yet archived, as the archiver thread does. Returns
    /// their number.
    pub fn archive_closed(&self) -> usize {
        self.inner.archive_closed()
    }

    /// Returns the archive's current error, if it is failing.
    pub fn archive_fault(&self) -> Option<CopyError> {
        self.inner.archive.as_ref().and_then(|archive| archive.fault())
    }

    /// Returns the names of the topics whose archived segments have gaps.
    pub fn archive_gaps(&self) -> Vec<String> {
        self.inner.archive.as_ref().map_or_else(Vec::new, |archive| archive.gaps())
    }

    /// Compacts the partitions that need compaction. Returns the number of compaction passes.
    pub fn run_compaction(&self, now_ms: i64) -> usize {
        self.inner.run_compaction(now_ms)
    }

    /// Returns the total size limit in bytes, if there is one.
    pub fn limit_bytes(&self) -> Option<u64> {
        self.inner.space.most()
    }

    /// Replaces the total size limit that [`LogConfig::total_max_bytes`] set.
    pub fn limit_to(&self, most: Option<u64>) {
        self.inner.space.set_limit(most);
    }

    /// Returns the total size of all partitions in bytes, as counted against `total_max_bytes`.
    pub fn held_bytes(&self) -> u64 {
        self.inner.space.held()
    }

    /// Syncs all partitions and writes the clean-shutdown marker. Later operations on the log fail.
    ///
    /// # Errors
    /// An I/O error. The next start then runs crash recovery.
    pub fn close(&self) -> Result<(), LogError> {
        let mut catalog = self.inner.catalog.lock();
        let mut closed = self.inner.closed.lock();
        if *closed {
            return Ok(());
        }

        *closed = true;
        drop(closed);
        self.inner.stop_threads();
        let mut log_ends = BTreeMap::new();
        for partition in self.inner.partitions() {
            // A failed partition is left out of the marker, so the next start recovers it.
            if let Some(log_end) = partition.close() {
                log_ends.insert(partition.partition_dir.name(), log_end);
            }
        }

        let reserve = &self.inner.space.reserve;
        if let Err(error) = reserve.retry_with_reserve(Purpose::Control, || catalog.merge()) {
            tracing::warn!(%error, "the topic catalog keeps its change files");
        }
        reserve.retry_with_reserve(Purpose::Control, || self.inner.directory.mark_clean(&log_ends))
    }
}

impl LogInner {
    pub(crate) fn check_open(&self) -> Result<(), LogError> {
        if *self.closed.lock() { Err(LogError::Closed) } else { Ok(()) }
    }

    /// Runs `step`, which is part of an operation that frees space. If the disk is full, retries it
    /// with the reserved disk space released.
    fn cleanup(&self, step: impl FnMut() -> Result<(), LogError>) -> Result<(), LogError> {
        self.space.reserve.retry_with_reserve(Purpose::Cleanup, step)
    }

    pub(crate) fn partitions(&self) -> Vec<Arc<Partition>> {
        self.topics.read().values().flat_map(|topic| topic.partitions.clone()).collect()
    }

    pub(crate) fn stored(&self, catalog: &Catalog, name: &str) -> Result<Stored, LogError> {
        let stored = catalog.topics().get(name).filter(|stored| stored.stage == Stage::Ready);
        stored.cloned().ok_or_else(|| unknown(name))
    }

    fn check_archive(&self, config: &TopicConfig) -> Result<(), LogError> {
        if self.archive.is_some() || config.archive != Some(true) {
            return Ok(());
        }
        let name = "highwater.archive".to_owned();
        let value = "true".to_owned();
        let reason = "the server has no archive; set archive.dir".to_owned();
        Err(LogError::InvalidConfig { name, value, reason })
    }

    fn check_holds(&self, name: &str, config: &TopicConfig) -> Result<(), LogError> {
        self.check_archive(config)?;
        let topics = self.topics.read();
        let topic = topics.get(name).ok_or_else(|| unknown(name))?;
        config.check_new(&topic.info.config)?;
        let start = |partition: &Arc<Partition>| partition.watermarks_now().log_start;
        let log_starts: Vec<i64> = topic.partitions.iter().map(start).collect();
        hold::check_new(config, &topic.info.config, &log_starts)
    }

    /// Rejects the deletion of a topic whose records are protected by a retention hold (rule L7).
    fn check_not_held(&self, name: &str) -> Result<(), LogError> {
        let topics = self.topics.read();
        let partitions = topics.get(name).into_iter().flat_map(|topic| &topic.partitions);
        let mut held = partitions.map(|partition| partition.check_held(i64::MAX));
        held.find(Result::is_err).unwrap_or(Ok(()))
    }

    pub(crate) fn put_config(
        &self,
        catalog: &mut Catalog,
        name: &str,
        config: &Arc<TopicConfig>,
    ) -> Result<TopicInfo, LogError> {
        let mut stored = self.stored(catalog, name)?;
        stored.config = config.overrides().clone();
        self.cleanup(|| catalog.put(name, stored.clone()))?;
        let mut topics = self.topics.write();
        let topic = topics.get_mut(name).ok_or_else(|| unknown(name))?;
        topic.info.config = Arc::clone(config);
        for partition in &topic.partitions {
            partition.set_config(Arc::clone(config));
        }
        Ok(topic.info.clone())
    }

    pub(crate) fn partition_dir(&self, topic: &str, topic_id: Uuid, index: i32) -> PartitionDir {
        PartitionDir {
            fs: Arc::clone(&self.directory.fs),
            dir: self.directory.dir.join(format!("{topic}-{index}")),
            topic: topic.to_owned(),
            index,
            topic_id,
        }
    }

    /// Builds a topic and its partitions without opening them.
    pub(crate) fn topic(&self, info: TopicInfo) -> Topic {
        let partitions = (0..info.partitions).map(|index| self.partition(&info, index)).collect();
        Topic { info, partitions }
    }

    pub(crate) fn partition(&self, info: &TopicInfo, index: i32) -> Arc<Partition> {
        let partition_dir = self.partition_dir(&info.name, info.id, index);
        let queue = Arc::clone(&self.queue);
        let space = Arc::clone(&self.space);
        let partition_count = usize::try_from(info.partitions).unwrap_or(0);
        let config = Arc::clone(&info.config);
        let archive = self.archive.clone();
        Partition::new(partition_dir, config, queue, space, archive, partition_count)
    }

    fn make_topic(&self, catalog: &mut Catalog, info: TopicInfo) -> Result<Topic, LogError> {
        self.check_no_folders(&info, 0..info.partitions)?;
        let mut stored = Stored {
            id: info.id,
            partitions: info.partitions,
            stage: Stage::Unfinished,
            config: info.config.overrides().clone(),
            growing_to: None,
        };
        catalog.put(&info.name, stored.clone())?;
        let topic = self.topic(info);
        let made = self.make_folders(&topic).and_then(|()| {
            stored.stage = Stage::Ready;
            catalog.put(&topic.info.name, stored.clone())
        });
        if let Err(error) = made {
            // If the cleanup fails, the next attempt or start retries it.
            let _ = self
                .cleanup(|| catalog.abandon(&topic.info.name))
                .and_then(|()| self.discard(catalog, &topic.info.name, &stored));
            return Err(error);
        }
        topic.partitions.iter().for_each(|partition| open_new_partition(partition));
        Ok(topic)
    }

    /// Checks that none of the partition folders exists. An existing folder belongs to a topic
    /// missing from the catalog, and the cleanup after a failed creation would delete it.
    pub(crate) fn check_no_folders(
        &self,
        info: &TopicInfo,
        partitions: Range<i32>,
    ) -> Result<(), LogError> {
        for index in partitions {
            let dir = self.partition_dir(&info.name, info.id, index).dir;
            if self.directory.fs.exists(&dir).map_err(LogError::io("open", &dir))? {
                let reason = "the directory exists but is not in the topic catalog";
                return Err(LogError::damaged(&dir, reason));
            }
        }
        Ok(())
    }

    fn make_folders(&self, topic: &Topic) -> Result<(), LogError> {
        for partition in &topic.partitions {
            Partition::create(&partition.partition_dir)?;
        }
        site!("topic_made.folder", self.sync_dir())
    }

    /// Removes the files of a partly created or partly deleted topic, and then its catalog entry.
    ///
    /// The topic must already be durably marked as unfinished in the catalog. At startup, the
    /// folder sync that removes the clean-shutdown marker ensures this.
    pub(crate) fn discard(
        &self,
        catalog: &mut Catalog,
        name: &str,
        stored: &Stored,
    ) -> Result<(), LogError> {
        for index in 0..stored.growing_to.unwrap_or(stored.partitions) {
            remove_folder(
                self.directory.fs.as_ref(),
                &self.partition_dir(name, stored.id, index).dir,
            )?;
        }
        site!("topic_removed.folder", self.sync_dir())?;
        self.cleanup(|| catalog.remove(name))
    }

    pub(crate) fn sync_dir(&self) -> Result<(), LogError> {
        let dir = &self.directory.dir;
        site!("directory.folder", self.directory.fs.sync_dir(dir))
            .map_err(LogError::io("sync", dir))
    }

    /// Raises the next producer id above all ids found in the partitions. A reused id would make a
    /// new producer's batches look like duplicates. This is needed only if the directory was copied
    /// inconsistently.
    pub(crate) fn skip_used_producer_ids(&self) {
        let partitions = self.partitions();
        let known = partitions.iter().filter_map(|partition| partition.greatest_producer());
        let mut ids = self.producer_ids.lock();
        if let Some(known) =
            known.filter(|id| (ids.next..MAX_PLAUSIBLE_PRODUCER_ID).contains(id)).max()
        {
            tracing::warn!(
                known,
                next = ids.next,
                "the next producer id was too low and has been raised"
            );
            (ids.next, ids.end) = (known + 1, known + 1);
        }
    }

    /// Starts the housekeeper, archiver and compaction threads, if housekeeping is enabled.
    fn start_threads(self: &Arc<Self>) -> Result<(), LogError> {
        let Some(every) = self.config.housekeeping else { return Ok(()) };
        self.start_thread("log-housekeeper", move |log, stop| scheduler::run(log, stop, every))?;
        if self.archive.is_some() {
            self.start_thread("log-archiver", archiver::run)?;
        }
        let config = self.config.compaction.clone();
        self.start_thread("log-cleaner", move |log, stop| cleaner::run(log, stop, &config))
    }

    fn start_thread(
        self: &Arc<Self>,
        name: &str,
        work: impl FnOnce(&Weak<Self>, &Stop) + Send + 'static,
    ) -> Result<(), LogError> {
        let log = Arc::downgrade(self);
        self.background.start(name, move |stop| work(&log, stop))
    }

    fn stop_threads(&self) {
        self.queue.stop();
        if let Some(archive) = &self.archive {
            archive.stop();
        }
        self.background.end();
    }
}

impl Drop for LogInner {
    /// Stops the log without a clean-shutdown marker, which only [`Log::close`] writes.
    fn drop(&mut self) {
        self.stop_threads();
        for partition in self.partitions() {
            partition.stop(PartitionState::Gone, LogError::Closed);
        }
    }
}

/// Opens a newly created partition.
fn open_new_partition(partition: &Partition) {
    partition.open(ShutdownKind::Cleanly { log_end: 0 }, now_ms());
}

fn remove_folder(fs: &dyn FileSystem, dir: &Path) -> Result<(), LogError> {
    if !fs.exists(dir).map_err(LogError::io("open", dir))? {
        return Ok(());
    }
    for entry in fs.list(dir).map_err(LogError::io("list", dir))? {
        let path = dir.join(entry.name);
        fs.remove(&path).map_err(LogError::io("remove", &path))?;
    }
    fs.remove_dir(dir).map_err(LogError::io("remove", dir))
}

pub(crate) fn unknown(name: &str) -> LogError {
    LogError::UnknownPartition { name: name.to_owned() }
}
