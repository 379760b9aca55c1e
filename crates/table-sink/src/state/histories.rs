//! Lists histories for the tests of sinks that store a state of their own.

use super::{CopyEvent, Defect};
use crate::event::Gap;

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
