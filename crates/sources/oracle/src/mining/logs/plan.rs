//! The logs and SCN range of one mining step.

use crate::session::{Dictionary, MiningStart, RedoLog};
use crate::{Cursor, Scn};

use super::inventory::Inventory;

/// The logs and SCN range of one LogMiner query (a mining step).
///
/// In each redo thread, the step stops at the first row whose SCN is at or above `until`. All rows
/// after that row are left for the next step, even if their SCN is lower. Each thread is therefore
/// read in log order, and no row is skipped.
///
/// To find that first row, the query must also return rows above `until`. Every log that extends
/// beyond `until` is therefore mined up to its own end SCN.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// Exclusive end of this mining step, and the first SCN of the next.
    pub until: Scn,
    /// Exclusive end of the range requested from LogMiner. [`Scn::MAX`] if a log is still being
    /// written.
    pub mined_until: Scn,
    /// First SCN of the range requested from LogMiner.
    pub start: Scn,
    /// The logs that cover the range.
    pub logs: Vec<RedoLog>,
}

impl Plan {
    /// Plans the mining step from the cursor up to `until`. The redo of all threads must be
    /// complete up to `until`, as reported by the inventory's `settled` method.
    pub fn new(inventory: &Inventory, cursor: &Cursor, until: Scn) -> Self {
        let spans = |log: &&RedoLog| log.first < until && until < log.next;
        let mined_until =
            rule!("late.log_end", inventory.logs().filter(spans).map(|log| log.next).max() => None)
                .unwrap_or(until);
        let begins_before = |log: &&RedoLog| log.first < mined_until;
        let logs: Vec<_> = inventory.logs().filter(begins_before).cloned().collect();
        let start = start(&logs, cursor);
        Self { until, mined_until, start, logs }
    }

    /// Returns the parameters for starting LogMiner. If `is_range_mode` is true, no logs are
    /// passed, and LogMiner finds them from the SCN range.
    pub(crate) fn mining_start(&self, is_range_mode: bool) -> MiningStart {
        let end = match self.mined_until {
            Scn::MAX => Scn::MAX,
            until => until.previous(),
        };
        let logs = if is_range_mode { Vec::new() } else { self.logs.clone() };
        MiningStart { logs, start: self.start, end, dictionary: Dictionary::Online }
    }
}

/// Returns the SCN at which LogMiner starts: the beginning of the oldest log. No row in a log has
/// an SCN below the log's first, because Oracle flushes its private redo buffers (strands) at the
/// log switch at the latest.
fn start(logs: &[RedoLog], cursor: &Cursor) -> Scn {
    let first = logs.iter().map(|log| log.first).min();
    rule!("late.log_start", first.map_or(cursor.scn, |first| first.min(cursor.scn)) => cursor.scn)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Marks;
    use crate::session::LogPlace;
    use crate::{RedoAddress, RedoThread};
    use std::collections::BTreeMap;

    fn log(thread: u32, sequence: u64, first: u64, next: u64) -> RedoLog {
        RedoLog {
            thread: RedoThread(thread),
            sequence,
            first: Scn(first),
            next: if next == 0 { Scn::MAX } else { Scn(next) },
            name: String::new(),
            place: LogPlace::Online,
            begins_dictionary: false,
            ends_dictionary: false,
        }
    }

    fn inventory(logs: &[RedoLog], horizon: Scn) -> Inventory {
        let mut threads: BTreeMap<RedoThread, Vec<RedoLog>> = BTreeMap::new();
        logs.iter().for_each(|log| threads.entry(log.thread).or_default().push(log.clone()));
        Inventory { threads, horizon }
    }

    fn marked(scn: u64) -> Cursor {
        let marks = Marks::AnyThread(RedoAddress::start_of_log(1));
        Cursor { scn: Scn(scn), marks }
    }

    #[test]
    fn step_ending_with_a_log_mines_nothing_beyond_it() {
        let inventory = inventory(&[log(1, 1, 10, 20), log(1, 2, 20, 0)], Scn::MAX);
        let plan = Plan::new(&inventory, &marked(15), Scn(20));
        assert_eq!((plan.mined_until, plan.start, plan.logs.len()), (Scn(20), Scn(10), 1));
        assert_eq!(plan.mining_start(false).end, Scn(19));
    }

    #[test]
    fn log_extending_past_the_step_widens_the_range_for_all_threads() {
        let logs = [log(1, 1, 10, 20), log(1, 2, 20, 30), log(1, 3, 30, 40), log(2, 7, 5, 35)];
        let plan = Plan::new(&inventory(&logs, Scn(35)), &marked(15), Scn(20));
        assert_eq!((plan.mined_until, plan.start), (Scn(35), Scn(5)));
        let sequences: Vec<_> = plan.logs.iter().map(|log| log.sequence).collect();
        assert_eq!(sequences, [1, 2, 3, 7]);
    }

    #[test]
    fn current_log_is_mined_without_an_end_scn() {
        let plan = Plan::new(&inventory(&[log(1, 1, 10, 0)], Scn::MAX), &marked(15), Scn(20));
        assert_eq!(plan.mining_start(false).end, Scn::MAX);
        assert!(plan.mining_start(true).logs.is_empty());
    }

    #[test]
    fn start_from_an_scn_also_begins_at_the_start_of_its_log() {
        let cursor = Cursor { scn: Scn(15), marks: Marks::None };
        let plan = Plan::new(&inventory(&[log(1, 1, 10, 0)], Scn::MAX), &cursor, Scn(20));
        assert_eq!(plan.start, Scn(10));
    }
}
