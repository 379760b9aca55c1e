//! Decides which of a group's offsets have expired (KIP-211). Performs no I/O.

use super::{CommittedOffset, Offsets};
use crate::clock::Now;
use crate::group::classic::{Group, GroupState};

/// The start of an offset's retention period.
enum RetentionStart {
    /// The time at which the group became empty.
    Moment(i64),
    /// The time of the offset's commit.
    Commit,
}

/// Returns the topic and partition of each expired offset.
pub(crate) fn expired(
    group: &Group,
    offsets: &Offsets,
    retention_ms: i64,
    now: Now,
) -> Vec<(String, i32)> {
    let Some(start) = retention_start(group) else { return Vec::new() };
    let mut expired = Vec::new();
    for (topic, partitions) in offsets.topics().filter(|(topic, _)| !group.is_subscribed(topic)) {
        for (partition, offset) in partitions {
            if has_expired(&start, offset, retention_ms, now)
                && !offsets.has_pending(topic, *partition)
            {
                expired.push((topic.clone(), *partition));
            }
        }
    }
    expired
}

/// Returns the event from which the retention period of the group's offsets is measured.
///
/// Returns `None` if no offset may expire now, for example because the group is rebalancing or its
/// subscriptions are unknown.
fn retention_start(group: &Group) -> Option<RetentionStart> {
    match group.state {
        // No member has ever joined, so the group only stores offsets.
        _ if group.protocol_type.is_none() => Some(RetentionStart::Commit),
        GroupState::Empty => {
            Some(group.since_ms.map_or(RetentionStart::Commit, RetentionStart::Moment))
        }
        GroupState::Stable if group.subscribed.is_some() => Some(RetentionStart::Commit),
        _ => None,
    }
}

fn has_expired(
    start: &RetentionStart,
    offset: &CommittedOffset,
    retention_ms: i64,
    now: Now,
) -> bool {
    let until = match (offset.expire_ms, start) {
        (Some(expire_ms), _) => expire_ms,
        (None, RetentionStart::Moment(moment)) => moment.saturating_add(retention_ms),
        (None, RetentionStart::Commit) => offset.commit_ms.saturating_add(retention_ms),
    };
    now.wall_ms >= until
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETENTION: i64 = 100;

    fn at(wall_ms: i64) -> Now {
        Now { tick_ms: 0, wall_ms }
    }

    fn offsets(commit_ms: i64, expire_ms: Option<i64>) -> Offsets {
        let metadata = String::new();
        let committed = CommittedOffset {
            offset: 1,
            leader_epoch: -1,
            metadata,
            commit_ms,
            expire_ms,
            record_offset: 1,
        };
        let mut offsets = Offsets::default();
        offsets.put("t", 0, committed);
        offsets
    }

    /// Returns the earliest time at which the offset expires.
    fn goes_at(group: &Group, offsets: &Offsets) -> Option<i64> {
        (0..400).find(|wall_ms| !expired(group, offsets, RETENTION, at(*wall_ms)).is_empty())
    }

    fn group(state: GroupState, subscribed: Option<&[&str]>) -> Group {
        let mut group = Group::new(at(50));
        group.protocol_type = Some("consumer".to_owned());
        group.move_to(state, at(200));
        group.subscribed = subscribed.map(|topics| topics.iter().map(|&t| t.to_owned()).collect());
        group
    }

    #[test]
    fn offset_of_a_group_that_never_had_members_expires_from_its_commit() {
        assert_eq!(goes_at(&Group::new(at(50)), &offsets(30, None)), Some(130));
    }

    #[test]
    fn offset_of_an_empty_group_expires_from_when_it_became_empty() {
        assert_eq!(goes_at(&group(GroupState::Empty, Some(&[])), &offsets(30, None)), Some(300));
    }

    #[test]
    fn active_group_expires_only_offsets_of_unsubscribed_topics() {
        let other = group(GroupState::Stable, Some(&["u"]));
        assert_eq!(goes_at(&other, &offsets(30, None)), Some(130));
        assert_eq!(goes_at(&group(GroupState::Stable, Some(&["t"])), &offsets(30, None)), None);
        assert_eq!(goes_at(&group(GroupState::Stable, None), &offsets(30, None)), None);
        let rebalancing = group(GroupState::PreparingRebalance, Some(&["u"]));
        assert_eq!(goes_at(&rebalancing, &offsets(30, None)), None);
    }

    #[test]
    fn client_supplied_expiry_time_takes_precedence() {
        let empty = group(GroupState::Empty, Some(&[]));
        assert_eq!(goes_at(&empty, &offsets(30, Some(77))), Some(77));
    }

    #[test]
    fn offset_with_a_pending_transactional_commit_does_not_expire() {
        let mut offsets = offsets(30, None);
        let pending = offsets.get("t", 0).cloned();
        if let Some(pending) = pending {
            offsets.put_pending(7, "t", 0, pending);
        }
        assert_eq!(goes_at(&Group::new(at(50)), &offsets), None);
    }
}
