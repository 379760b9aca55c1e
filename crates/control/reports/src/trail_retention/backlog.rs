//! Decides which readers fill the log, and which may be given up (rule R20). No I/O.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_storage::Usage;
use highwater_worker::Keep;

use crate::overview::crowding::Reader;

/// The time without progress after which a reader with a backlog counts as stalled.
const STALL_TIME: Duration = Duration::from_mins(5);

/// The records of one trail that one reader has not confirmed.
#[derive(Clone, Debug)]
pub(super) struct Backlog {
    pub(super) reader: Reader,
    pub(super) from: i64,
    pub(super) keep: Keep,
    /// An estimate of their size.
    pub(super) bytes: u64,
    pub(super) is_stalled: bool,
}

impl Backlog {
    /// Returns true if a stalled reader holds a quarter of the log's capacity, or half as much as is free.
    /// A reader that advances too slowly is reported as behind instead.
    pub(super) fn fills_log(&self, usage: &Usage) -> bool {
        let below_limit = usage.limit_bytes.map(|limit| limit.saturating_sub(usage.held_bytes));
        let on_volume = usage.volume.filter(|it| it.total > 0).map(|it| it.free);
        let Some(free) = below_limit.into_iter().chain(on_volume).min() else { return false };
        self.is_stalled && self.bytes >= (usage.held_bytes.saturating_add(free) / 4).min(free / 2)
    }

    /// Returns true if the records may be deleted once a source database is endangered.
    pub(super) fn may_be_given_up(&self, usage: &Usage) -> bool {
        match self.keep {
            Keep::Always => false,
            Keep::WithinBudget => self.is_stalled || self.bytes > usage.held_bytes / 4,
            // A copy that advances would only fall further behind by reading its tables again.
            Keep::Retention => self.is_stalled,
        }
    }
}

/// The offset of each reader that has a backlog, by trail and reader, and the time since which it is unchanged.
#[derive(Default)]
pub(super) struct Standstills(BTreeMap<(String, Reader), (i64, Instant)>);

impl Standstills {
    /// Notes a reader's offset, and returns true if it has not changed for [`STALL_TIME`]. `earlier` has the
    /// previous observations.
    pub(super) fn observe(
        &mut self,
        earlier: &Self,
        key: (String, Reader),
        offset: i64,
        now: Instant,
    ) -> bool {
        let unchanged = earlier.0.get(&key).filter(|(known, _)| *known == offset);
        let since = unchanged.map_or(now, |(_, since)| *since);
        self.0.insert(key, (offset, since));
        now.duration_since(since) >= STALL_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backlog(keep: Keep, bytes: u64, is_stalled: bool) -> Backlog {
        Backlog { reader: Reader::Sink("hook".to_owned()), from: 0, keep, bytes, is_stalled }
    }

    fn usage(held_bytes: u64) -> Usage {
        Usage { held_bytes, limit_bytes: Some(1000), volume: None, full: None }
    }

    #[test]
    fn a_stalled_reader_is_reported_long_before_the_log_is_full() {
        for (bytes, held, is_stalled, expected) in [
            (249, 249, true, false),
            (250, 250, true, true),
            (250, 250, false, false),
            (99, 800, true, false),
            (100, 800, true, true),
        ] {
            let backlog = backlog(Keep::WithinBudget, bytes, is_stalled);
            assert_eq!(backlog.fills_log(&usage(held)), expected, "{backlog:?} of {held}");
        }
    }

    #[test]
    fn only_a_reader_that_blocks_the_log_is_given_up_and_never_with_keep_always() {
        for (keep, expected) in [
            (Keep::Always, [false, false, false]),
            (Keep::WithinBudget, [false, true, true]),
            (Keep::Retention, [false, false, true]),
        ] {
            let current_slow_stalled =
                [backlog(keep, 10, false), backlog(keep, 900, false), backlog(keep, 900, true)];
            let given_up = current_slow_stalled.map(|it| it.may_be_given_up(&usage(1000)));
            assert_eq!(given_up, expected, "{keep:?}");
        }
    }

    #[test]
    fn any_progress_restarts_the_time_of_a_stall() {
        let key = ("shop".to_owned(), Reader::Sink("hook".to_owned()));
        let mut now = Instant::now();
        let mut known = Standstills::default();
        for (offset, expected) in [(5, false), (5, true), (6, false), (6, true)] {
            let earlier = std::mem::take(&mut known);
            assert_eq!(known.observe(&earlier, key.clone(), offset, now), expected);
            now += STALL_TIME;
        }
    }
}
