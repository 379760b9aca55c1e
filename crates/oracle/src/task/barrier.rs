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
    /// The number of the newest barrier.
    requested: AtomicU64,
    /// The number of the newest barrier whose records the engine has sent to the task.
    passed: AtomicU64,
    /// The number of items that the engine has sent to the task.
    sent: AtomicU64,
    /// The value of `sent` when the engine passed the barrier.
    covered: AtomicU64,
}

impl BarrierCounters {
    pub(super) fn request(&self) {
        self.requested.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn count_sent(&self, items: usize) {
        self.sent.fetch_add(items as u64, Ordering::SeqCst);
    }

    /// Returns true if the newest barrier is complete once the task has returned this many items.
    pub(super) fn is_passed(&self, returned: u64) -> bool {
        self.passed.load(Ordering::SeqCst) == self.requested.load(Ordering::SeqCst)
            && self.covered.load(Ordering::SeqCst) <= returned
    }
}

/// The progress of the newest barrier, on the engine's thread.
pub(super) struct Barrier {
    counters: Arc<BarrierCounters>,
    /// The number of the barrier to which `end` belongs.
    number: u64,
    /// The database's SCN after the request, until the barrier is passed.
    end: Option<Scn>,
}

impl Barrier {
    pub(super) const fn new(counters: Arc<BarrierCounters>) -> Self {
        Self { counters, number: 0, end: None }
    }

    /// Returns the number of a barrier that was requested and has not begun.
    pub(super) fn waiting(&self) -> Option<u64> {
        Some(self.counters.requested.load(Ordering::SeqCst)).filter(|number| *number != self.number)
    }

    /// Begins a barrier. The engine must have handled all signals that precede its request.
    pub(super) fn begin<O: RecordOutput>(
        &mut self,
        number: u64,
        engine: &mut Engine<O>,
    ) -> Result<(), Stopped> {
        (self.number, self.end) = (number, Some(engine.redo_end()?));
        Ok(())
    }

    /// Completes the barrier if the engine has sent everything that it covers.
    pub(super) fn advance<O: RecordOutput>(&mut self, engine: &Engine<O>) {
        if self.end.take_if(|end| engine.has_delivered_before(*end)).is_some() {
            let counters = &self.counters;
            counters.covered.store(counters.sent.load(Ordering::SeqCst), Ordering::SeqCst);
            counters.passed.store(self.number, Ordering::SeqCst);
        }
    }
}
