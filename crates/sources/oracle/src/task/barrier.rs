//! Passes barriers between the task and the engine's thread. A barrier is a request to deliver every
//! change that has been committed so far.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::Scn;
use crate::engine::output::RecordOutput;
use crate::engine::{Engine, Stopped};

/// The counters that the task and the engine's thread share.
#[derive(Debug, Default)]
pub(super) struct BarrierCounters {
    /// The sequence number of the newest barrier.
    requested: AtomicU64,
    /// The number of the newest barrier whose records the engine has sent to the task.
    passed: AtomicU64,
    /// The number of items that the engine has sent to the task.
    sent: AtomicU64,
    /// The number of items that the engine had sent to the task when it completed the last barrier.
    covered: AtomicU64,
}

impl BarrierCounters {
    pub(super) fn request(&self) {
        self.requested.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn count_sent(&self, items: usize) {
        self.sent.fetch_add(items as u64, Ordering::SeqCst);
    }

    /// Returns true if the task has delivered all changes that were committed before the newest
    /// barrier request. `returned` is the number of items that the task has returned to the worker.
    pub(super) fn is_passed(&self, returned: u64) -> bool {
        self.passed.load(Ordering::SeqCst) == self.requested.load(Ordering::SeqCst)
            && self.covered.load(Ordering::SeqCst) <= returned
    }
}

/// The engine thread's state for the newest barrier.
pub(super) struct Barrier {
    counters: Arc<BarrierCounters>,
    /// The number of the barrier to which `end` belongs.
    number: u64,
    /// The SCN before which all commits must be delivered to complete the current barrier request.
    /// `None` if no request is in progress.
    end: Option<Scn>,
}

impl Barrier {
    pub(super) const fn new(counters: Arc<BarrierCounters>) -> Self {
        Self { counters, number: 0, end: None }
    }

    /// Returns the sequence number of a new barrier that the engine has not started on yet.
    pub(super) fn waiting(&self) -> Option<u64> {
        Some(self.counters.requested.load(Ordering::SeqCst)).filter(|number| *number != self.number)
    }

    /// Starts a barrier by reading the SCN up to which commits must be delivered. The engine must
    /// first handle all signals that were sent before the barrier was requested.
    pub(super) fn begin<O: RecordOutput>(
        &mut self,
        number: u64,
        engine: &mut Engine<O>,
    ) -> Result<(), Stopped> {
        (self.number, self.end) = (number, Some(engine.redo_end()?));
        Ok(())
    }

    /// Returns true if a barrier waits for redo that has not been mined.
    pub(super) fn needs_redo<O: RecordOutput>(&self, engine: &Engine<O>) -> bool {
        self.end.is_some_and(|end| engine.progress().mined_to < end)
    }

    /// Marks the current barrier request as complete if the engine has sent all changes that were
    /// committed before the request.
    pub(super) fn advance<O: RecordOutput>(&mut self, engine: &Engine<O>) {
        if self.end.take_if(|end| engine.has_delivered_before(*end)).is_some() {
            let counters = &self.counters;
            counters.covered.store(counters.sent.load(Ordering::SeqCst), Ordering::SeqCst);
            counters.passed.store(self.number, Ordering::SeqCst);
        }
    }
}
