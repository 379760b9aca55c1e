//! The stored set of dead letters that were replayed or dismissed. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::LetterId;

const VERSION: u8 = 1;

/// The resolved letters of one connector in one dead-letter topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Resolved {
    v: u8,
    /// The id of the dead-letter topic, because a recreated topic reuses offsets.
    pub(crate) topic_id: String,
    /// For each partition, the start and the exclusive end of each range of offsets.
    ranges: BTreeMap<i32, BTreeMap<i64, i64>>,
    /// The tables that a replay has read whole, to remove rows from the target.
    pub(crate) swept_tables: BTreeSet<String>,
}

impl Resolved {
    /// The limit that keeps the stored record below a broker's default size limit.
    pub(crate) const MAX_RANGES: usize = 10_000;

    /// Parses the stored form. If it does not apply to this topic, all letters are pending.
    pub(super) fn decode(stored: Option<&str>, topic_id: String) -> Self {
        let stored = stored.and_then(|json| serde_json::from_str::<Self>(json).ok());
        let stored = stored.filter(|stored| stored.v == VERSION && stored.topic_id == topic_id);
        let (ranges, swept_tables) = Default::default();
        stored.unwrap_or(Self { v: VERSION, topic_id, ranges, swept_tables })
    }

    pub(super) fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub(super) fn is_full(&self) -> bool {
        self.ranges.values().map(BTreeMap::len).sum::<usize>() > Self::MAX_RANGES
    }

    /// Returns the first offset at or after `id` that is not resolved.
    pub(super) fn next_pending(&self, LetterId { partition, offset }: LetterId) -> i64 {
        let range = self.ranges.get(&partition).and_then(|all| all.range(..=offset).next_back());
        range.map_or(offset, |(_, end)| offset.max(*end))
    }

    /// Adds a range of offsets, and merges it with the ranges that it overlaps or touches.
    pub(super) fn add(&mut self, partition: i32, mut offsets: Range<i64>) {
        let ranges = self.ranges.entry(partition).or_default();
        while let Some((&start, &end)) = ranges.range(..=offsets.end).next_back()
            && end >= offsets.start
        {
            ranges.remove(&start);
            offsets = start.min(offsets.start)..end.max(offsets.end);
        }
        ranges.insert(offsets.start, offsets.end);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_stored_form_is_fixed_and_applies_to_one_topic() {
        let stored = r#"{"v":1,"topic_id":"a","ranges":{"0":{"0":3}},"swept_tables":["s.t"]}"#;
        let [same, recreated] = ["a", "b"].map(|id| Resolved::decode(Some(stored), id.to_owned()));
        assert_eq!(same.encode(), stored);
        assert_eq!(same.next_pending(LetterId::default()), 3);
        assert_eq!(recreated.next_pending(LetterId::default()), 0);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(300))]

        #[test]
        fn ranges_equal_a_set(added in prop::collection::vec((0..40_i64, 0..6_i64), 0..15)) {
            let (mut resolved, mut set) = (Resolved::decode(None, String::new()), BTreeSet::new());
            for (start, length) in added {
                resolved.add(0, start..start + length);
                set.extend(start..start + length);
            }
            for offset in 0..50 {
                let next = resolved.next_pending(LetterId { partition: 0, offset });
                prop_assert_eq!(Some(next), (offset..99).find(|next| !set.contains(next)));
            }
        }
    }
}
