//! Lists sequences of events for tests. A sink that stores its own form of `CopyState` applies each
//! sequence to both, and compares the outcomes.

use highwater_cdc::batch::Gap;

use super::{CopyEvent, Defect};

const MAX_LENGTH: usize = 6;

/// Returns every sequence of up to six events whose outcome must be the same in all sinks.
pub fn short_histories() -> Vec<Vec<CopyEvent>> {
    let events = [
        CopyEvent::SnapshotBegan,
        CopyEvent::SnapshotEnded(None),
        CopyEvent::Gap(Gap::SkippedChange),
        CopyEvent::Damaged(Defect::UnloggedCascade),
        CopyEvent::RowNotFound,
        CopyEvent::PositionChanged,
    ];

    // This is a breadth-first search, with `all` as its queue. It is sorted by length, so the first
    // sequence of full length ends the loop.
    let mut all = vec![Vec::new()];
    let mut next = 0;
    while all[next].len() < MAX_LENGTH {
        for event in &events {
            let mut longer = all[next].clone();
            longer.push(event.clone());
            all.push(longer);
        }
        next += 1;
    }
    all
}
