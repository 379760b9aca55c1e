//! Randomized tests of the log on a simulated file system that loses unsynced data (rule L4).
//!
//! Each test case, called a history, is a random sequence of operations, kills, power losses, full
//! disks and failed syncs. The log is compared with a model of its expected state.
//!
//! `HW_CASES` sets the number of histories, `HW_SEED` selects different ones, and `HW_HISTORY` runs
//! a single one.

// suite: processes=2 timeout=3600

mod catalog;
mod client;
mod compacted;
mod copies;
mod dice;
mod entry;
mod faults;
mod fs;
mod growth;
mod life;
mod naive;
mod node;
mod partition;
mod reserve;
mod swaps;
mod syncs;
mod transactions;
mod world;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// Returns the number of the single random test history that `HW_HISTORY` selects, if it is set.
fn selected() -> Option<u64> {
    highwater_testkit::number("HW_HISTORY")
}

/// Returns the seeds of the random test histories to run.
fn histories(count: u32) -> Range<u64> {
    let first = highwater_testkit::seed().wrapping_sub(1) << 32;
    selected().map_or(first..first + u64::from(count), |one| one..one + 1)
}

fn history(seed: u64) {
    let steps = 50 + seed % 200;
    world::World::new(seed).run(steps);
}

#[test]
fn no_history_loses_visible_records() {
    let histories = histories(highwater_testkit::cases(highwater_testkit::sample(400)));
    let next = AtomicU64::new(histories.start);
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= histories.end {
                        return;
                    }
                    if catch_unwind(AssertUnwindSafe(|| history(seed))).is_err() {
                        failed.lock().unwrap().push(seed);
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "run one alone with HW_HISTORY={failed:?}");
}
