//! The `range` assignor. It matches Kafka's Java client, so both clients can share a group.

use std::collections::{BTreeMap, BTreeSet};

/// Protocol name of the assignor.
pub(super) const RANGE: &str = "range";

/// A group member and its subscribed topics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Subscriber {
    pub(super) member_id: String,
    pub(super) instance_id: Option<String>,
    pub(super) topics: BTreeSet<String>,
}

impl Subscriber {
    /// Returns the sort key: static members first, by instance id, then dynamic members by member
    /// id.
    fn sort_key(&self) -> (bool, &str) {
        (self.instance_id.is_none(), self.instance_id.as_deref().unwrap_or(&self.member_id))
    }
}

/// The partitions assigned to one member, by topic.
pub(super) type Share = BTreeMap<String, Vec<i32>>;

/// Assigns each topic's partitions in contiguous ranges of nearly equal length. If they do not
/// divide evenly, the first members get one more. `counts` holds the partition count of each
/// existing topic.
pub(super) fn range(
    mut members: Vec<Subscriber>,
    counts: &BTreeMap<String, i32>,
) -> BTreeMap<String, Share> {
    members.sort_by(|one, other| one.sort_key().cmp(&other.sort_key()));
    let mut shares: BTreeMap<String, Share> =
        members.iter().map(|member| (member.member_id.clone(), Share::new())).collect();
    for (topic, count) in counts {
        let subscribers: Vec<_> =
            members.iter().filter(|member| member.topics.contains(topic)).collect();
        for (member, run) in subscribers.iter().zip(partition_ranges(*count, subscribers.len())) {
            if let Some(share) = shares.get_mut(&member.member_id).filter(|_| !run.is_empty()) {
                share.insert(topic.clone(), run.collect());
            }
        }
    }
    shares
}

/// Splits `0..count` into one contiguous range per member.
fn partition_ranges(count: i32, members: usize) -> impl Iterator<Item = std::ops::Range<i32>> {
    // Clamping is harmless: there are never more than `i32::MAX` partitions.
    let members = i32::try_from(members).unwrap_or(i32::MAX).max(1);
    let per_member = count.max(0) / members;
    let remainder = count.max(0) % members;
    (0..members).map(move |index| {
        let start = per_member * index + index.min(remainder);
        start..start + per_member + i32::from(index < remainder)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn member(id: &str, instance: Option<&str>, topics: &[&str]) -> Subscriber {
        Subscriber {
            member_id: id.to_owned(),
            instance_id: instance.map(str::to_owned),
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        }
    }

    fn counts(pairs: &[(&str, i32)]) -> BTreeMap<String, i32> {
        pairs.iter().map(|(topic, count)| ((*topic).to_owned(), *count)).collect()
    }

    /// Uses the example from the documentation of Java's `RangeAssignor`: two members, and two
    /// topics with three partitions each.
    #[test]
    fn first_members_get_the_extra_partition_of_each_topic() {
        let members = vec![member("c1", None, &["t0", "t1"]), member("c0", None, &["t0", "t1"])];
        let shares = range(members, &counts(&[("t0", 3), ("t1", 3)]));
        assert_eq!(shares["c0"]["t0"], [0, 1]);
        assert_eq!(shares["c0"]["t1"], [0, 1]);
        assert_eq!((&shares["c1"]["t0"], &shares["c1"]["t1"]), (&vec![2], &vec![2]));
    }

    #[test]
    fn static_members_sort_first_by_instance_id() {
        let members = vec![
            member("a", None, &["t"]),
            member("z", Some("one"), &["t"]),
            member("b", Some("two"), &["t"]),
        ];
        let shares = range(members, &counts(&[("t", 4)]));
        assert_eq!(shares["z"]["t"], [0, 1]);
        assert_eq!((&shares["b"]["t"], &shares["a"]["t"]), (&vec![2], &vec![3]));
    }

    #[test]
    fn missing_topic_and_surplus_member_get_no_assignment() {
        let members = vec![member("a", None, &["t", "gone"]), member("b", None, &["t"])];
        let shares = range(members, &counts(&[("t", 1)]));
        assert_eq!(shares["a"].len(), 1);
        assert!(shares["b"].is_empty());
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn each_subscribed_partition_is_assigned_exactly_once(
            wants in proptest::collection::vec(proptest::collection::btree_set(0..4_u8, 0..4), 1..8),
            sizes in proptest::collection::vec(0..20_i32, 4),
        ) {
            let members: Vec<_> = (0..).zip(&wants).map(|(index, topics)| Subscriber {
                member_id: format!("m{index}"),
                instance_id: None,
                topics: topics.iter().map(|topic| format!("t{topic}")).collect(),
            }).collect();
            let counts: BTreeMap<_, _> =
                (0..).zip(&sizes).map(|(topic, count)| (format!("t{topic}"), *count)).collect();
            let shares = range(members.clone(), &counts);
            for (topic, count) in &counts {
                let mut read: Vec<i32> = shares.values().filter_map(|share| share.get(topic)).flatten().copied().collect();
                read.sort_unstable();
                let wanted = members.iter().any(|member| member.topics.contains(topic));
                let all: Vec<i32> = if wanted { (0..*count).collect() } else { Vec::new() };
                prop_assert_eq!(read, all);
                for member in &members {
                    prop_assert!(member.topics.contains(topic) || !shares[&member.member_id].contains_key(topic));
                }
            }
        }
    }
}
