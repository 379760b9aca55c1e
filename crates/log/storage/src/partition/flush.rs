//! Group commit (rule L2). A partition's writers share its fsync, and a bounded thread pool syncs
//! different partitions in parallel.
//!
//! An append requests a sync and returns. All appends made during one sync of a partition wait
//! together for the next one.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

use crate::background::Background;
use crate::counters;
use crate::partition::Partition;
use crate::{LogError, PartitionState};

/// The queue of partitions that are waiting for a sync. Each appears at most once.
#[derive(Debug, Default)]
pub(crate) struct FlushQueue {
    waiting: Mutex<QueuedPartitions>,
    wake: Condvar,
}

#[derive(Debug, Default)]
struct QueuedPartitions {
    partitions: VecDeque<Arc<Partition>>,
    /// True while the flush threads are running. While it is false, sync requests are not queued.
    has_threads: bool,
}

/// A partition's state in the flush pool.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum FlushState {
    /// No sync is requested.
    #[default]
    Idle,
    /// The partition is queued.
    Waiting,
    /// A sync is in progress.
    Running,
    /// A sync is in progress, and another one has been requested.
    RunningAgain,
}

impl FlushQueue {
    /// Starts the threads of the pool.
    pub(crate) fn start(
        self: &Arc<Self>,
        background: &Background,
        threads: usize,
    ) -> Result<(), LogError> {
        self.waiting.lock().has_threads = threads > 0;
        (0..threads).try_for_each(|number| {
            let queue = Arc::clone(self);
            background.start(&format!("log-flush-{number}"), move |_| queue.run())
        })
    }

    /// Stops the threads after their current sync.
    pub(crate) fn stop(&self) {
        let mut waiting = self.waiting.lock();
        waiting.has_threads = false;
        waiting.partitions.clear();
        self.wake.notify_all();
    }

    fn push(&self, partition: Arc<Partition>) {
        let mut waiting = self.waiting.lock();
        if waiting.has_threads {
            waiting.partitions.push_back(partition);
            self.wake.notify_one();
        }
    }

    fn run(&self) {
        while let Some(partition) = self.next() {
            partition.run_queued_flush();
        }
    }

    fn next(&self) -> Option<Arc<Partition>> {
        let mut waiting = self.waiting.lock();
        loop {
            if !waiting.has_threads {
                return None;
            }
            if let Some(partition) = waiting.partitions.pop_front() {
                return Some(partition);
            }
            self.wake.wait(&mut waiting);
        }
    }
}

impl Partition {
    /// Asks the flush thread pool to sync this partition.
    pub(crate) fn request_flush(&self) {
        let mut flush_state = self.flush_state.lock();
        match *flush_state {
            FlushState::Idle => {
                if let Some(me) = self.me.upgrade() {
                    *flush_state = FlushState::Waiting;
                    self.queue.push(me);
                }
            }
            FlushState::Running => *flush_state = FlushState::RunningAgain,
            FlushState::Waiting | FlushState::RunningAgain => {}
        }
    }

    /// Returns the number of records that are not yet synced.
    pub(crate) fn unsynced(&self) -> i64 {
        let positions = self.positions();
        positions.log_end.offset - positions.synced.offset
    }

    fn run_queued_flush(self: Arc<Self>) {
        *self.flush_state.lock() = FlushState::Running;
        // A failed sync has already poisoned the partition and notified the waiters.
        let _ = self.flush();

        // An append during the sync may not be covered by it, so the partition is queued again.
        let mut flush_state = self.flush_state.lock();
        let again = *flush_state == FlushState::RunningAgain;
        *flush_state = if again { FlushState::Waiting } else { FlushState::Idle };
        drop(flush_state);
        if again {
            let queue = Arc::clone(&self.queue);
            queue.push(self);
        }
    }

    /// Syncs all records appended so far. Blocks on disk I/O.
    ///
    /// # Errors
    /// [`LogError::Poisoned`] if the fsync fails.
    pub fn flush(&self) -> Result<(), LogError> {
        // Serialize syncs. A failure must poison the partition before the next sync can report
        // success for the lost data.
        let _sync = self.sync.lock();
        self.check_usable()?;

        // The sync covers only the records that were written before it starts.
        let (active, before_sync) = {
            let segments = self.segments.read();
            (segments.last().cloned(), self.positions())
        };
        let Some(active) = active else { return Ok(()) };
        if before_sync.is_synced() {
            return Ok(());
        }

        // Segments before the active one were synced when they were closed.
        let began = Instant::now();
        site!("flush.data", active.sync()).map_err(|error| self.poison(&error))?;
        counters::synced(began.elapsed());
        self.change(|positions| positions.mark_synced(&before_sync));
        Ok(())
    }

    /// Marks the partition as failed after an fsync error, so that it rejects appends until it is
    /// reopened.
    ///
    /// The fsync is never retried, because the kernel may have discarded the data and would then
    /// report success.
    pub(crate) fn poison(&self, error: &LogError) -> LogError {
        let poisoned = self.poisoned(&error.cause());
        tracing::error!(
            partition = self.partition_dir.name(),
            %error,
            "a partition stopped after a storage error and will be reopened"
        );
        let positions = self.stop(PartitionState::Poisoned, poisoned.clone());
        if let Err(error) =
            self.partition_dir.record_pending_truncation(positions.synced, positions.leader_epoch)
        {
            tracing::warn!(partition = self.partition_dir.name(), %error, "could not record a pending truncation");
        }
        poisoned
    }
}
