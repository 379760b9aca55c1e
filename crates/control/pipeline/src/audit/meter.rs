//! Measures the time that counts against the audit's budget.

use std::time::{Duration, Instant};

/// The time for which a step keeps the databases busy.
pub(super) struct BusyMeter {
    began: Instant,
    idle: Duration,
    /// The estimated work that the step causes on other connections.
    pub(super) charged: Duration,
}

impl BusyMeter {
    pub(super) fn start() -> Self {
        Self { began: Instant::now(), idle: Duration::ZERO, charged: Duration::ZERO }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    pub(super) fn busy(&self) -> Duration {
        self.elapsed().saturating_sub(self.idle) + self.charged
    }

    /// Awaits work that does not use the databases.
    pub(super) async fn wait<T>(&mut self, work: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let result = work.await;
        self.idle += began.elapsed();
        result
    }
}
