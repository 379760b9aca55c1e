//! Decides when LogMiner is started again after it has reached the end of the redo (rule R8).

use std::time::{Duration, Instant};

/// The pause between two steps on a database whose captured tables do not change.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// A pause that doubles with each step that finds nothing.
pub(super) struct MiningPace {
    shortest: Duration,
    pause: Duration,
    due: Instant,
}

impl MiningPace {
    pub(super) const fn new(shortest: Duration, now: Instant) -> Self {
        Self { shortest, pause: shortest, due: now }
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.due
    }

    /// Notes a step that has ended at `now`.
    pub(super) fn note_step(&mut self, has_found_changes: bool, now: Instant) {
        self.pause = if has_found_changes { self.shortest } else { IDLE_PAUSE.min(self.pause * 2) };
        self.due = now + self.pause;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_to_a_second_until_a_change_is_found() {
        let now = Instant::now();
        let mut pace = MiningPace::new(Duration::from_millis(100), now);

        let pauses = [false, false, false, false, false, true].map(|has_found_changes| {
            pace.note_step(has_found_changes, now);
            (0..2_000).find(|ms| pace.is_due(now + Duration::from_millis(*ms))).unwrap()
        });
        assert_eq!(pauses, [200, 400, 800, 1_000, 1_000, 100]);
    }
}
