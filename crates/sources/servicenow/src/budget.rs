//! Spreads the requests of comparisons over time, so that they leave the instance's rate limit to
//! the connectors.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

const HOUR: Duration = Duration::from_secs(3_600);

/// The size of a burst: the budget of this much time may be spent at once.
const BURST: Duration = Duration::from_secs(300);

/// The time until which the requests so far have used up the budget.
#[derive(Default)]
pub(crate) struct Budget(Mutex<Option<Instant>>);

impl Budget {
    /// Waits until one more request fits.
    pub(crate) async fn spend(&self, per_hour: u32) {
        let pause = {
            let mut spent = self.0.lock();
            let now = Instant::now();
            // Each request moves the time forward by its share of an hour.
            let until = spent.map_or(now, |until| until.max(now)) + HOUR / per_hour.max(1);
            spent.insert(until).duration_since(now).saturating_sub(BURST)
        };
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_wait_after_a_burst() {
        let budget = Budget::default();
        let start = Instant::now();
        let mut seconds = Vec::new();
        for _ in 0..5 {
            budget.spend(36).await;
            seconds.push(start.elapsed().as_secs());
        }
        assert_eq!(seconds, [0, 0, 0, 100, 200]);
    }
}
