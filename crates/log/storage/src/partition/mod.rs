//! A partition: appending, syncing, reading, rolling and truncating.
//!
//! This module uses `disk`, `topic`, `segment` and `producer`. Its submodules include `recovery`
//! and `archive`.
//!
//! Locks are always taken in this order: `cleaning`, `writer`, `sync`, `segments`, `epochs`,
//! `positions`, `unstable`, `fault`.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

pub(crate) mod append;
pub(crate) mod archive;
pub(crate) mod checkpoint;
pub(crate) mod flush;
pub(crate) mod leader_epochs;
mod lookup;
pub(crate) mod offset_spec;
mod positions;
mod read;
mod record_check;
pub(crate) mod recovery;
mod reopen;
mod roll;
pub(crate) mod slice;
mod transactions;
pub(crate) mod truncate;
pub(crate) mod watermarks;

use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;

use crate::disk::space::{PartitionUsage, Space};
use crate::producer::state_manager::ProducerStateManager;
use crate::producer::unstable_transactions::UnstableTransactions;
use crate::retry::Retry;
use crate::segment::Segment;
use crate::segment::end::LogPosition;
use crate::{Flush, LogError, PartitionState, TopicConfig, Watermarks};
use append::Appended;
use archive::Archive;
use checkpoint::PartitionDir;
use flush::{FlushQueue, FlushState};
use leader_epochs::LeaderEpochs;
use positions::Positions;
use recovery::progress::RecoveryOutcome;
use recovery::recovery_point::Written;
use recovery::{Recovered, ShutdownKind, recover};
use reopen::Reopening;

/// One partition of a topic. All methods are thread-safe. A method's documentation states whether
/// it blocks on disk I/O.
#[derive(Debug)]
pub struct Partition {
    pub(crate) partition_dir: PartitionDir,
    config: RwLock<Arc<TopicConfig>>,
    pub(crate) writer: Mutex<Writer>,
    /// The segments, oldest first. The last one is active. Empty until the partition is opened
    /// successfully.
    pub(crate) segments: RwLock<Vec<Arc<Segment>>>,
    /// Held while the partition is synced.
    pub(crate) sync: Mutex<()>,
    pub(crate) epochs: RwLock<LeaderEpochs>,
    positions: Mutex<Positions>,
    /// The transactions that hold back the last stable offset.
    pub(crate) unstable: Mutex<UnstableTransactions>,
    fault: Mutex<Option<LogError>>,
    pub(crate) disk_usage: PartitionUsage,
    /// The archive that receives closed segments before they are deleted.
    pub(crate) archive: Option<Arc<Archive>>,
    /// The topic's partition count.
    pub(crate) partition_count: usize,
    /// True while appends are rejected for lack of space.
    pub(crate) is_full: AtomicBool,
    /// The first offset that outlives the retention time, or `i64::MAX`.
    pub(crate) extended_from: AtomicI64,
    /// The first offset that retention spares, or `i64::MAX`.
    pub(crate) spared_from: AtomicI64,
    /// Held during compaction. Lock it before `writer`.
    pub(crate) cleaning: Mutex<()>,
    /// The offset up to which the partition is compacted, or -1 if unknown.
    pub(crate) cleaned_to: AtomicI64,
    /// Delay before a failed compaction pass is retried: one minute at first, growing to one hour.
    /// Such failures rarely clear quickly.
    pub(crate) uncleanable: Mutex<Retry<60_000, 3_600_000>>,
    /// The last time at which the periodic flush check found no unsynced records, in milliseconds
    /// since 1970.
    pub(crate) unsynced_since_ms: AtomicI64,
    watermarks: watch::Sender<Watermarks>,
    pub(crate) queue: Arc<FlushQueue>,
    pub(crate) flush_state: Mutex<FlushState>,
    pub(crate) me: Weak<Self>,
}

/// Partition state that is protected by the writer lock.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    pub(crate) producers: ProducerStateManager,
    pub(crate) retry: Reopening,
    /// Time of the active segment's first append, in milliseconds. `None` while the segment is
    /// empty.
    pub(crate) active_since_ms: Option<i64>,
    /// The synced offset last written to the recovery point file, and the time of that write.
    /// `None` if the file has not been written since recovery.
    pub(crate) recovery_point: Option<Written>,
}

impl Partition {
    /// Creates a partition that is offline until [`Partition::open`] succeeds.
    pub(crate) fn new(
        partition_dir: PartitionDir,
        config: Arc<TopicConfig>,
        queue: Arc<FlushQueue>,
        space: Arc<Space>,
        archive: Option<Arc<Archive>>,
        partition_count: usize,
    ) -> Arc<Self> {
        Arc::new_cyclic(|me| Self {
            partition_dir,
            config: RwLock::new(config),
            writer: Mutex::default(),
            segments: RwLock::default(),
            sync: Mutex::default(),
            epochs: RwLock::new(LeaderEpochs::new()),
            positions: Mutex::new(Positions::offline()),
            unstable: Mutex::default(),
            fault: Mutex::default(),
            disk_usage: PartitionUsage::new(space),
            archive,
            partition_count,
            is_full: AtomicBool::new(false),
            extended_from: AtomicI64::new(i64::MAX),
            spared_from: AtomicI64::new(i64::MAX),
            cleaning: Mutex::default(),
            cleaned_to: AtomicI64::new(-1),
            uncleanable: Mutex::default(),
            unsynced_since_ms: AtomicI64::new(i64::MAX),
            watermarks: watch::Sender::new(Positions::offline().watermarks()),
            queue,
            flush_state: Mutex::default(),
            me: me.clone(),
        })
    }

    /// Creates the folder and files of a new partition.
    pub(crate) fn create(partition_dir: &PartitionDir) -> Result<(), LogError> {
        partition_dir
            .fs
            .create_dir(&partition_dir.dir)
            .map_err(LogError::io("create", &partition_dir.dir))?;
        partition_dir.put_metadata()?;
        partition_dir.put_epochs(&LeaderEpochs::new())?;
        Segment::create(partition_dir.fs.as_ref(), &partition_dir.dir, 0)?;
        site!("partition_made.folder", partition_dir.sync_dir())
    }

    /// Recovers and opens the partition. On error, the partition stays offline and records the
    /// cause.
    pub(crate) fn open(&self, shutdown: ShutdownKind, now_ms: i64) -> RecoveryOutcome {
        let mut writer = self.writer.lock();
        let opened = self.recover(shutdown, now_ms).and_then(|mut recovered| {
            let has_cut_batches = recovered.has_cut_batches;
            // Visible records may have been lost, so their offsets must be reused under a new
            // epoch.
            if !recovered.clean && self.config().flush != Flush::Durable {
                recovered.epochs.begin(end_of(&recovered.segments).offset);
                self.partition_dir.put_epochs(&recovered.epochs)?;
                site!("unclean_epoch.folder", self.partition_dir.sync_dir())?;
            }
            self.install(&mut writer, &mut self.segments.write(), recovered, now_ms)?;
            Ok(if has_cut_batches { RecoveryOutcome::Cut } else { RecoveryOutcome::Whole })
        });
        opened.unwrap_or_else(|error| {
            tracing::error!(
                partition = self.partition_dir.name(),
                code = error.code(),
                %error,
                "a partition is offline"
            );
            writer.retry.failed(now_ms);
            self.stop(PartitionState::Offline, error);
            RecoveryOutcome::Offline
        })
    }

    pub(crate) fn recover(
        &self,
        shutdown: ShutdownKind,
        now_ms: i64,
    ) -> Result<Recovered, LogError> {
        recover(&self.partition_dir, self.config().index_interval_bytes, shutdown, now_ms)
    }

    /// Makes the state that recovery produced the partition's current state. All recovered records
    /// are synced, so they are visible immediately.
    fn install(
        &self,
        writer: &mut Writer,
        segments: &mut Vec<Arc<Segment>>,
        recovered: Recovered,
        now_ms: i64,
    ) -> Result<(), LogError> {
        writer.active_since_ms = estimate_first_append_ms(recovered.segments.last(), now_ms)?;
        writer.producers = recovered.producers;
        writer.retry = Reopening::default();
        writer.recovery_point = None;
        self.set_cleaned_to(recovered.cleaned_to);
        let end = end_of(&recovered.segments);
        let epoch = recovered.epochs.current();
        *self.epochs.write() = recovered.epochs;
        *self.fault.lock() = None;
        self.change(|positions| {
            *self.unstable.lock() = recovered.unstable;
            *positions = Positions::all_at(end, recovered.log_start, epoch);
        });
        self.disk_usage.set(size_of(&recovered.segments));
        *segments = recovered.segments;
        Ok(())
    }

    /// Returns the error that stopped the partition, if an fsync failed or the partition could not
    /// be opened.
    pub fn fault(&self) -> Option<LogError> {
        self.fault.lock().clone()
    }

    /// Returns a receiver that is notified when the partition's watermarks change. It is not
    /// notified if only the log end offset changes.
    pub fn watermarks(&self) -> watch::Receiver<Watermarks> {
        self.watermarks.subscribe()
    }

    /// Returns the current watermarks.
    pub fn watermarks_now(&self) -> Watermarks {
        *self.watermarks.borrow()
    }

    /// Returns the topic's current settings.
    pub fn config(&self) -> Arc<TopicConfig> {
        Arc::clone(&self.config.read())
    }

    pub(crate) fn set_config(&self, config: Arc<TopicConfig>) {
        *self.config.write() = config;
        // Recompute the watermarks, because the flush policy may have changed.
        self.change(|_| {});
    }

    /// Waits until an append is visible: after its fsync with `flush=durable`, and immediately
    /// otherwise.
    ///
    /// # Errors
    /// [`LogError::Poisoned`] if a failed fsync lost the append. The records must be resent.
    pub async fn durable(&self, appended: &Appended) -> Result<(), LogError> {
        let mut watermarks = self.watermarks();
        loop {
            let now = *watermarks.borrow_and_update();
            if self.is_visible(appended, &now)? {
                return Ok(());
            }
            // The sender lives as long as `self`.
            if watermarks.changed().await.is_err() {
                return Err(LogError::Closed);
            }
        }
    }

    fn is_visible(&self, appended: &Appended, now: &Watermarks) -> Result<bool, LogError> {
        let is_below_watermark = now.high_watermark > appended.last_offset;
        if now.leader_epoch != appended.leader_epoch {
            // The partition was truncated since the append. The records survive only if their epoch
            // ended after them.
            let has_survived = self.epoch_end(appended.leader_epoch).1 > appended.last_offset;
            return if is_below_watermark && has_survived {
                Ok(true)
            } else {
                Err(self.poisoned("the partition was truncated"))
            };
        }
        if is_below_watermark {
            return Ok(true);
        }
        self.check_usable().map(|()| false)
    }

    /// Checks that the leader epoch that a client sent is the partition's current one. A value of
    /// -1 skips the check.
    ///
    /// # Errors
    /// [`LogError::FencedLeaderEpoch`] or [`LogError::UnknownLeaderEpoch`].
    pub fn check_leader_epoch(&self, asked: i32) -> Result<(), LogError> {
        let current = self.watermarks_now().leader_epoch;
        match asked {
            -1 => Ok(()),
            _ if asked < current => Err(LogError::FencedLeaderEpoch { asked, current }),
            _ if asked > current => Err(LogError::UnknownLeaderEpoch { asked, current }),
            _ => Ok(()),
        }
    }

    /// Answers an OffsetForLeaderEpoch request.
    ///
    /// Returns the greatest leader epoch at or below `epoch`, and the offset after its last record.
    /// Returns (-1, -1) if the epoch is unknown.
    pub fn epoch_end(&self, epoch: i32) -> (i32, i64) {
        let epochs = self.epochs.read();
        let log_end = self.positions().log_end.offset;
        epochs.end(epoch, log_end)
    }

    /// Returns the total size of the segments, in bytes.
    pub fn size(&self) -> u64 {
        size_of(&self.segments.read())
    }

    /// Returns the highest producer id in the partition's producer state.
    pub(crate) fn greatest_producer(&self) -> Option<i64> {
        self.writer.lock().producers.greatest_id()
    }

    pub(crate) fn positions(&self) -> Positions {
        *self.positions.lock()
    }

    /// Locks the partition's log end and watermarks so that they cannot change.
    ///
    /// Only a backup locks several partitions at once. It takes no other lock meanwhile, which
    /// avoids deadlocks.
    pub(crate) fn lock_positions(&self) -> MutexGuard<'_, Positions> {
        self.positions.lock()
    }

    /// Applies `change` to the positions, recomputes the watermarks and notifies subscribers.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Positions)) {
        let flush = self.config().flush;
        let mut positions = self.positions.lock();
        change(&mut positions);
        positions.advance_high_watermark(flush);
        let unstable = self.unstable.lock().release_visible(positions.high_watermark.offset);
        positions.update_last_stable(unstable);
        let now = positions.watermarks();
        self.watermarks.send_if_modified(|published| {
            // Store the new value, but wake no subscriber if only the log end has moved.
            let is_unchanged = Watermarks { log_end: now.log_end, ..*published } == now;
            *published = now;
            !is_unchanged
        });
    }

    /// Stops the partition, so that later calls fail with `error`. Returns the positions at which
    /// it stopped.
    pub(crate) fn stop(&self, state: PartitionState, error: LogError) -> Positions {
        let mut fault = self.fault.lock();
        // A closed or deleted partition keeps its error and state.
        let is_gone = matches!(*fault, Some(LogError::Closed | LogError::UnknownPartition { .. }));
        if !is_gone {
            *fault = Some(error);
        }

        drop(fault);
        if state == PartitionState::Gone {
            self.disk_usage.set(0);
        }

        let mut stopped = None;
        self.change(|positions| {
            if !is_gone {
                positions.state = state;
            }
            stopped = Some(*positions);
        });
        stopped.unwrap_or_else(|| self.positions())
    }

    /// Checks that the partition accepts writes.
    pub(crate) fn check_usable(&self) -> Result<(), LogError> {
        match &*self.fault.lock() {
            None => Ok(()),
            Some(
                error @ (LogError::Poisoned { .. }
                | LogError::Closed
                | LogError::UnknownPartition { .. }),
            ) => Err(error.clone()),
            Some(error) => Err(LogError::Offline {
                partition: self.partition_dir.name(),
                reason: format!("{}: {error}", error.code()),
            }),
        }
    }

    /// Checks that the partition can be read. After a failed fsync, the records that were already
    /// visible remain readable.
    pub(crate) fn check_readable(&self) -> Result<(), LogError> {
        match self.check_usable() {
            Err(LogError::Poisoned { .. }) => Ok(()),
            other => other,
        }
    }

    fn poisoned(&self, reason: &str) -> LogError {
        LogError::Poisoned { partition: self.partition_dir.name(), reason: reason.to_owned() }
    }

    pub(crate) fn active(&self) -> Result<Arc<Segment>, LogError> {
        self.segments.read().last().cloned().ok_or(LogError::Closed)
    }
}

fn size_of(segments: &[Arc<Segment>]) -> u64 {
    segments.iter().map(|segment| segment.segment_end().size).sum()
}

/// Returns the position after the last record.
fn end_of(segments: &[Arc<Segment>]) -> LogPosition {
    segments.last().map_or(LogPosition::start(0), |segment| {
        let segment_end = segment.segment_end();
        LogPosition {
            offset: segment_end.next_offset,
            segment: segment.base_offset,
            position: segment_end.size,
        }
    })
}

/// Estimates when the first record was appended to the active segment, from the timestamp of its
/// first batch. Used after recovery.
fn estimate_first_append_ms(
    active: Option<&Arc<Segment>>,
    now_ms: i64,
) -> Result<Option<i64>, LogError> {
    match active.filter(|segment| segment.segment_end().size > 0) {
        None => Ok(None),
        Some(segment) => {
            let time = segment.header_at(0)?.max_timestamp;
            Ok(Some(if time < 0 { now_ms } else { time.min(now_ms) }))
        }
    }
}
