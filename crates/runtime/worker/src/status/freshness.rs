//! Derives the time up to which each destination has every change. No I/O.
//!
//! A barrier that began at some time, and passed at some offsets of the source's topics, proves that
//! a sink at those offsets has every change that was committed before that time.

use std::collections::{BTreeMap, VecDeque};

use highwater_connector::{Fact, TopicPartition};
use jiff::Timestamp;

/// The number of marks at which a timeline is thinned out, by dropping every second mark.
const MAX_MARKS: usize = 2048;

/// The total number of offsets at which a timeline is thinned out, if it has [`MIN_MARKS`] marks.
const MAX_OFFSETS: usize = 65_536;
const MIN_MARKS: usize = 8;

pub(crate) type PartitionOffsets = BTreeMap<TopicPartition, i64>;

/// A passed barrier: its start time, and the end offsets of the source's topics when it passed.
#[derive(Debug)]
struct BarrierMark {
    time: Timestamp,
    ends: PartitionOffsets,
}

/// The passed barriers of one source, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Timeline(VecDeque<BarrierMark>);

impl Timeline {
    /// Notes that the records before `ends` have every change that was committed before `time`.
    pub(crate) fn add(&mut self, time: Timestamp, ends: PartitionOffsets) {
        match self.0.back() {
            // No record was written, so the new mark replaces the last one.
            Some(last) if last.ends == ends => drop(self.0.pop_back()),
            // A topic was recreated, so its earlier offsets mean nothing.
            Some(last)
                if ends.iter().any(|(partition, end)| last.ends.get(partition) > Some(end)) =>
            {
                self.0.clear()
            }
            _ => {}
        }
        if self.0.len() >= (MAX_OFFSETS / ends.len().max(1)).clamp(MIN_MARKS, MAX_MARKS) {
            self.0 = self.0.drain(..).step_by(2).collect();
        }
        self.0.push_back(BarrierMark { time, ends });
    }

    /// Returns the time up to which a reader has every change. `offsets` has each partition that it
    /// reads. A mark that lacks one of them proves nothing.
    pub(crate) fn complete_until(&self, offsets: &PartitionOffsets) -> Option<Timestamp> {
        let is_passed = |mark: &&BarrierMark| {
            offsets.iter().all(|(partition, offset)| {
                mark.ends.get(partition).is_some_and(|end| end <= offset)
            })
        };
        self.0.iter().rev().find(is_passed).filter(|_| !offsets.is_empty()).map(|mark| mark.time)
    }

    /// Drops the marks before the newest one whose time is at or before `time`.
    pub(crate) fn forget_before(&mut self, time: Timestamp) {
        while self.0.get(1).is_some_and(|next| next.time <= time) {
            self.0.pop_front();
        }
    }
}

/// The measurements of one source or sink. Each is `None` while it is unknown or does not apply.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Freshness {
    /// The time up to which a sink's target has every change.
    pub(crate) complete_until: Option<Timestamp>,
    /// The time up to which a source has written every change, or a sink has confirmed them. Unlike
    /// `complete_until`, it says nothing about the changes from before the connector's start.
    pub(crate) delivered_until: Option<Timestamp>,
    /// The time from which a source's staleness counts.
    pub(crate) source_stale_since: Option<Timestamp>,
    /// The time from which a sink's staleness counts.
    pub(crate) stale_since: Option<Timestamp>,
    /// The time at which a sink's oldest unconfirmed record passes the retention time.
    pub(crate) expires_at: Option<Timestamp>,
    /// The unconfirmed offsets of a sink that retention has deleted.
    pub(crate) lost_records: Option<i64>,
    /// The time since which a source has neither delivered a record nor answered a barrier.
    pub(crate) silent_since: Option<Timestamp>,
    /// The earliest time at which a source's database may purge unread changes.
    pub(crate) purged_at: Option<Timestamp>,
    pub(crate) retained_bytes: Option<u64>,
    pub(crate) retained_limit_bytes: Option<u64>,
}

impl Freshness {
    /// Adds the measurements of another source of the same sink.
    pub(crate) fn merge(&mut self, other: &Self) {
        let earliest = |own: Option<Timestamp>, other| own.into_iter().chain(other).min();
        // `None` is the least value, so one source without a proof withholds the time.
        self.complete_until = self.complete_until.min(other.complete_until);
        self.delivered_until = self.delivered_until.min(other.delivered_until);
        self.stale_since = earliest(self.stale_since, other.stale_since);
        self.expires_at = earliest(self.expires_at, other.expires_at);
        self.lost_records =
            self.lost_records.into_iter().chain(other.lost_records).reduce(i64::saturating_add);
    }

    /// Returns the named values for the connector's status.
    pub(crate) fn facts(&self) -> Vec<Fact> {
        let time = |name, time: Option<Timestamp>| Some((name, format!("{:.0}", time?)));
        let lost = self.lost_records.filter(|count| *count > 0);
        let lost = lost.map(|count| ("records_lost", count.to_string()));
        [
            time("complete_until", self.complete_until),
            time("delivered_until", self.delivered_until),
            time("silent_since", self.silent_since),
            lost,
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

/// The latest measurements, by connector.
pub(crate) type FreshnessBook = BTreeMap<String, Freshness>;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn offsets(all: &[i64]) -> PartitionOffsets {
        (0..).zip(all).map(|(index, offset)| (TopicPartition::new("t", index), *offset)).collect()
    }

    #[test]
    fn a_reader_of_several_partitions_must_pass_a_mark_in_each() {
        let mut timeline = Timeline::default();
        timeline.add(at(1), offsets(&[5, 0]));
        timeline.add(at(2), offsets(&[5, 7]));
        let until = |read: &[i64]| timeline.complete_until(&offsets(read));
        assert_eq!([until(&[9, 6]), until(&[5, 7]), until(&[5])], [1, 2, 2].map(at).map(Some));
        assert_eq!([until(&[4, 9]), until(&[9, 9, 9]), until(&[])], [None; 3]);
    }

    #[test]
    fn a_reader_is_as_fresh_as_the_last_mark_that_it_has_passed() {
        let mut timeline = Timeline::default();
        for (second, offset) in [(1, 5), (2, 9), (3, 9), (4, 20)] {
            timeline.add(at(second), offsets(&[offset]));
        }
        let times =
            |timeline: &Timeline| [4, 5, 19, 20].map(|it| timeline.complete_until(&offsets(&[it])));
        assert_eq!(times(&timeline), [None, Some(at(1)), Some(at(3)), Some(at(4))]);
        timeline.forget_before(at(3));
        assert_eq!(times(&timeline), [None, None, Some(at(3)), Some(at(4))]);
        timeline.add(at(5), offsets(&[5]));
        assert_eq!(timeline.0.len(), 1, "the trail was recreated");
    }

    #[test]
    fn a_long_outage_keeps_the_oldest_mark_in_bounded_memory() {
        let mut timeline = Timeline::default();
        (1..10_000).for_each(|number| timeline.add(at(number), offsets(&[number])));
        assert!(timeline.0.len() <= MAX_MARKS);
        assert_eq!(timeline.complete_until(&offsets(&[1])), Some(at(1)));
    }

    #[test]
    fn a_sink_of_several_trails_is_as_fresh_as_the_worst() {
        let of = |until: Option<i64>| Freshness {
            complete_until: until.map(at),
            ..Freshness::default()
        };
        for (other, merged) in [(Some(3), Some(3)), (Some(9), Some(5)), (None, None)] {
            let mut own = of(Some(5));
            own.merge(&of(other));
            assert_eq!(own, of(merged));
        }
    }
}
