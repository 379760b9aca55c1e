//! Progress and results of recovery at startup.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

/// Counters that [`Log::open_observed`](crate::Log::open_observed) updates during recovery.
/// Afterwards they hold its results.
#[derive(Debug, Default)]
pub struct RecoveryProgress {
    partitions: AtomicUsize,
    opened: AtomicUsize,
    unclean: AtomicUsize,
    offline: AtomicUsize,
    cut: Mutex<Vec<String>>,
}

/// The outcome of recovering one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecoveryOutcome {
    /// The partition is intact. At most, an incomplete write at its end was removed.
    Whole,
    /// The partition was truncated, and valid batches after the corruption were removed.
    Cut,
    /// The partition could not be opened.
    Offline,
}

impl RecoveryProgress {
    /// Returns the number of partitions in the data directory, or 0 until that is known.
    pub fn partitions(&self) -> usize {
        self.partitions.load(Ordering::Relaxed)
    }

    /// Returns the number of partitions processed so far, including offline ones.
    pub fn opened(&self) -> usize {
        self.opened.load(Ordering::Relaxed)
    }

    /// Returns the number of processed partitions that were not closed cleanly, because of a crash,
    /// power loss or disk error.
    pub fn unclean(&self) -> usize {
        self.unclean.load(Ordering::Relaxed)
    }

    /// Returns the number of partitions that could not be opened.
    pub fn offline(&self) -> usize {
        self.offline.load(Ordering::Relaxed)
    }

    /// Returns the names of the partitions in which recovery truncated a corrupt batch and valid
    /// batches after it.
    ///
    /// The removed batches were not known to be synced. They were saved to a `.cut` file in the
    /// partition's folder.
    pub fn cut(&self) -> Vec<String> {
        self.cut.lock().clone()
    }

    pub(crate) fn begin(&self, partitions: usize) {
        self.partitions.store(partitions, Ordering::Relaxed);
    }

    pub(crate) fn record_outcome(&self, partition: String, clean: bool, found: RecoveryOutcome) {
        self.offline.fetch_add(usize::from(found == RecoveryOutcome::Offline), Ordering::Relaxed);
        if found == RecoveryOutcome::Cut {
            self.cut.lock().push(partition);
        }
        self.unclean.fetch_add(usize::from(!clean), Ordering::Relaxed);
        self.opened.fetch_add(1, Ordering::Relaxed);
    }
}
