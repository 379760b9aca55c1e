//! Tests that the group state machine behaves like Apache Kafka's coordinator in specific
//! scenarios.

use super::*;
use crate::group::classic::GroupState;

/// Joins to obtain a member id, then joins again with it.
fn join_twice(stage: &mut Stage, request: JoinGroupRequest) -> (String, Ticket) {
    let ticket = stage.join(request.clone());
    let refused = stage.answer(ticket).expect("an answer at once");
    assert_eq!(refused.error_code, ErrorCode::MEMBER_ID_REQUIRED);
    let ticket = stage.join(JoinGroupRequest { member_id: refused.member_id.clone(), ..request });
    (refused.member_id, ticket)
}

/// Builds a stable group of two members. Returns the leader's and the follower's ids.
fn two(stage: &mut Stage) -> (String, String) {
    let (leader, ticket) = join_twice(stage, consumer("", &["range"]));
    assert_eq!(stage.answer(ticket).map(|joined| joined.generation_id), Some(1));
    let (follower, ticket) = join_twice(stage, consumer("", &["range"]));
    assert_eq!(stage.answer(ticket), None, "the leader has to join again first");
    let again = stage.join(consumer(&leader, &["range"]));
    let joined = stage.answer(again).expect("all are there");
    assert_eq!((joined.leader.as_str(), joined.members.len()), (leader.as_str(), 2));
    let joined = stage.answer(ticket).expect("all are there");
    assert_eq!((joined.leader.as_str(), joined.members.len()), (leader.as_str(), 0));
    stabilise(stage, &leader, &[&follower]);
    (leader, follower)
}

/// Sends SyncGroup for all members and checks their assignments.
fn stabilise(stage: &mut Stage, leader: &str, followers: &[&str]) {
    let generation = stage.group.generation;
    let everybody: Vec<&str> = followers.iter().copied().chain([leader]).collect();
    let assigned: Vec<_> = everybody.iter().map(|id| (*id, *id)).collect();
    let waiting: Vec<_> =
        followers.iter().map(|id| (*id, stage.sync(sync(generation, id, &[])))).collect();
    let leading = stage.sync(sync(generation, leader, &assigned));
    assert_eq!(stage.assignment(leading), None, "not before it is safe");
    stage.write_all();
    for (id, ticket) in waiting.into_iter().chain([(leader, leading)]) {
        let synced = stage.assignment(ticket).expect("an assignment");
        assert_eq!((synced.error_code, &synced.assignment[..]), (ErrorCode::NONE, id.as_bytes()));
    }
    assert_eq!(stage.group.state, GroupState::Stable);
}

#[test]
fn two_members_form_a_stable_group() {
    let mut stage = Stage::new();
    let (leader, follower) = two(&mut stage);
    assert_eq!(stage.heartbeat(2, &leader), ErrorCode::NONE);
    assert_eq!(stage.heartbeat(1, &follower), ErrorCode::ILLEGAL_GENERATION);
    assert_eq!(stage.heartbeat(2, "other"), ErrorCode::UNKNOWN_MEMBER_ID);
    assert!(stage.group.is_subscribed("t") && !stage.group.is_subscribed("u"));
}

/// Before JoinGroup version 4, a new member is admitted at its first request, without first
/// fetching a member id.
#[test]
fn old_client_joins_without_member_id_required() {
    let mut stage = Stage::new();
    let ticket = stage.join_at(3, consumer("", &["range"]));
    let joined = stage.answer(ticket).expect("alone");
    assert_eq!((joined.error_code, joined.generation_id), (ErrorCode::NONE, 1));
}

#[test]
fn expired_session_removes_the_member_and_starts_a_rebalance() {
    let mut stage = Stage::new();
    let (leader, follower) = two(&mut stage);
    stage.pass(i64::from(SESSION_MS) - 1);
    assert_eq!(stage.heartbeat(2, &follower), ErrorCode::NONE);
    stage.pass(1);
    assert_eq!(stage.heartbeat(2, &leader), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(stage.heartbeat(2, &follower), ErrorCode::REBALANCE_IN_PROGRESS);
    let ticket = stage.join(consumer(&follower, &["range"]));
    let joined = stage.answer(ticket).expect("alone");
    assert_eq!((joined.generation_id, joined.leader.as_str()), (3, follower.as_str()));
}

#[test]
fn member_that_misses_the_rebalance_timeout_is_removed() {
    let mut stage = Stage::new();
    let (leader, follower) = two(&mut stage);
    let ticket = stage.join(consumer(&leader, &["range", "other"]));
    for _ in 0..20 {
        assert_eq!(stage.answer(ticket), None);
        stage.pass(3_000);
        // The follower sends heartbeats but does not rejoin.
        stage.heartbeat(2, &follower);
    }
    let joined = stage.answer(ticket).expect("the rebalance time-out is over");
    assert_eq!((joined.generation_id, joined.members.len()), (3, 1));
    assert_eq!(stage.heartbeat(2, &follower), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn member_that_does_not_sync_in_time_is_removed() {
    let mut stage = Stage::new();
    let (leader, follower) = two(&mut stage);
    let one = stage.join(consumer(&leader, &["range"]));
    let other = stage.join(consumer(&follower, &["range"]));
    assert!(stage.answer(one).is_some() && stage.answer(other).is_some());
    let waiting = stage.sync(sync(3, &leader, &[(&leader, "all")]));
    stage.write_all();
    assert_eq!(stage.assignment(waiting).map(|synced| synced.assignment), Some("all".into()));
    for _ in 0..20 {
        stage.pass(3_000);
        stage.heartbeat(3, &leader);
        stage.heartbeat(3, &follower);
    }
    assert_eq!(stage.heartbeat(3, &follower), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(stage.heartbeat(3, &leader), ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn rejoining_leader_starts_a_rebalance_but_a_follower_does_not() {
    let mut stage = Stage::new();
    let (leader, follower) = two(&mut stage);
    let ticket = stage.join(consumer(&follower, &["range"]));
    let joined = stage.answer(ticket).expect("the generation there is");
    assert_eq!((joined.generation_id, joined.members.len()), (2, 0));
    assert_eq!(stage.group.state, GroupState::Stable);
    stage.join(consumer(&leader, &["range"]));
    assert_eq!(stage.group.state, GroupState::PreparingRebalance);
}

#[test]
fn chosen_protocol_is_supported_by_all_and_preferred_by_most() {
    let mut stage = Stage::new();
    let (first, ticket) = join_twice(&mut stage, consumer("", &["a", "b", "c"]));
    assert_eq!(stage.answer(ticket).and_then(|joined| joined.protocol_name), Some("a".to_owned()));
    let (second, _) = join_twice(&mut stage, consumer("", &["c", "b"]));
    let (_, ticket) = join_twice(&mut stage, consumer("", &["c", "b", "d"]));
    stage.join(consumer(&first, &["a", "b", "c"]));
    assert_eq!(stage.answer(ticket).and_then(|joined| joined.protocol_name), Some("c".to_owned()));
    let stranger = stage.join(consumer("", &["d"]));
    let refused = stage.answer(stranger).expect("at once");
    assert_eq!(refused.error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    let other_kind =
        JoinGroupRequest { protocol_type: "connect".to_owned(), ..consumer("", &["b"]) };
    let refused = stage.join(other_kind);
    let refused = stage.answer(refused).expect("at once");
    assert_eq!(refused.error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    let wrong = stage
        .sync(SyncGroupRequest { protocol_name: Some("a".to_owned()), ..sync(2, &second, &[]) });
    let refused = stage.assignment(wrong).expect("at once");
    assert_eq!(refused.error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
}

#[test]
fn unused_member_id_delays_a_rebalance_for_one_session_timeout() {
    let mut stage = Stage::new();
    let (leader, follower) = two(&mut stage);
    let ticket = stage.join(consumer("", &["range"]));
    assert_eq!(
        stage.answer(ticket).map(|refused| refused.error_code),
        Some(ErrorCode::MEMBER_ID_REQUIRED)
    );
    let one = stage.join(consumer(&leader, &["range"]));
    let other = stage.join(consumer(&follower, &["range"]));
    stage.pass(i64::from(SESSION_MS) - 1);
    assert_eq!((stage.answer(one), stage.answer(other)), (None, None));
    stage.pass(1);
    assert!(stage.answer(one).is_some() && stage.answer(other).is_some());
}

#[test]
fn group_becomes_empty_when_its_last_member_leaves() {
    let mut stage = Stage::new();
    let (leader, follower) = two(&mut stage);
    let left = stage.leave(&[(&leader, None), ("nobody", None)]);
    let codes: Vec<_> = left.iter().map(|member| member.error_code).collect();
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::UNKNOWN_MEMBER_ID]);
    assert_eq!(stage.heartbeat(2, &follower), ErrorCode::REBALANCE_IN_PROGRESS);
    stage.leave(&[(&follower, None)]);
    assert_eq!((stage.group.state, stage.group.generation), (GroupState::Empty, 3));
    stage.write_all();
    stage.restart();
    assert_eq!((stage.group.state, stage.group.generation), (GroupState::Empty, 3));
    let (_, ticket) = join_twice(&mut stage, consumer("", &["other"]));
    assert_eq!(stage.answer(ticket).map(|joined| joined.generation_id), Some(4));
}

#[test]
fn a_commit_needs_its_generation_or_an_empty_group() {
    let mut stage = Stage::new();
    let check = |stage: &Stage, generation, member_id: &str| {
        stage.group.check_commit(generation, member_id, None, false)
    };
    assert_eq!(check(&stage, -1, ""), Ok(()));
    let (leader, follower) = two(&mut stage);
    assert_eq!(check(&stage, 2, &leader), Ok(()));
    assert_eq!(check(&stage, 1, &leader), Err(ErrorCode::ILLEGAL_GENERATION));
    assert_eq!(check(&stage, -1, ""), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(stage.group.check_commit(-1, "", None, true), Ok(()), "in a transaction");
    stage.join(consumer(&leader, &["range"]));
    assert_eq!(check(&stage, 2, &follower), Ok(()), "before it joins again");
    stage.join(consumer(&follower, &["range"]));
    assert_eq!(check(&stage, 3, &follower), Err(ErrorCode::REBALANCE_IN_PROGRESS));
    assert_eq!(stage.group.check_commit(3, &follower, None, true), Ok(()));
}

/// A restarted static member keeps its generation and assignment, and its old member id is fenced
/// (KIP-345). A restarted leader skips the computation of assignments (KIP-814).
#[test]
fn static_member_rejoins_without_a_rebalance() {
    let mut stage = Stage::new();
    let ticket = stage.join(static_consumer("", "one"));
    let leader = stage.answer(ticket).expect("alone").member_id;
    let second = stage.join(static_consumer("", "two"));
    let again = stage.join(static_consumer(&leader, "one"));
    let follower = stage.answer(second).expect("all are there").member_id;
    stage.answer(again);
    stabilise(&mut stage, &leader, &[&follower]);

    let back = stage.join(static_consumer("", "two"));
    assert_eq!(stage.answer(back), None, "not before its new id is safe");
    stage.write_all();
    let joined = stage.answer(back).expect("its generation");
    assert_eq!((joined.error_code, joined.generation_id), (ErrorCode::NONE, 2));
    assert_ne!(joined.member_id, follower);
    let synced = stage.sync(SyncGroupRequest {
        group_instance_id: Some("two".to_owned()),
        ..sync(2, &joined.member_id, &[])
    });
    let synced = stage.assignment(synced).expect("its assignment");
    assert_eq!(&synced.assignment[..], follower.as_bytes(), "the one it had");
    let fenced = stage.group.heartbeat(2, &follower, Some("two"), stage.now);
    assert_eq!(fenced, ErrorCode::FENCED_INSTANCE_ID);

    let back = stage.join(static_consumer("", "one"));
    stage.write_all();
    let joined = stage.answer(back).expect("its generation");
    assert!(
        joined.skip_assignment && joined.members.len() == 2 && joined.leader == joined.member_id
    );
    let old = stage.join_at(8, static_consumer("", "one"));
    stage.write_all();
    let old = stage.answer(old).expect("its generation");
    assert!(!old.skip_assignment && old.members.is_empty());
    assert_eq!(old.leader, joined.member_id, "not its own new id, or it would assign");
    assert_eq!((stage.group.state, stage.group.generation), (GroupState::Stable, 2));
}

#[test]
fn static_member_with_a_new_protocol_starts_a_rebalance() {
    let mut stage = Stage::new();
    let first =
        JoinGroupRequest { group_instance_id: Some("one".to_owned()), ..consumer("", &["a", "b"]) };
    let ticket = stage.join(first.clone());
    let id = stage.answer(ticket).expect("alone").member_id;
    stabilise(&mut stage, &id, &[]);
    let back = stage.join(JoinGroupRequest { protocols: consumer("", &["b"]).protocols, ..first });
    let joined = stage.answer(back).expect("alone");
    assert_eq!((joined.generation_id, joined.protocol_name), (2, Some("b".to_owned())));
}

/// When two clients join with the same `group.instance.id`, the second replaces the first. The
/// first client's waiting JoinGroup request fails at once with `FENCED_INSTANCE_ID`.
#[test]
fn later_static_member_fences_the_earlier_one() {
    let mut stage = Stage::new();
    let (other, ticket) = join_twice(&mut stage, consumer("", &["range"]));
    stage.answer(ticket);
    let first = stage.join(static_consumer("", "one"));
    let second = stage.join(static_consumer("", "one"));
    let fenced = stage.answer(first).expect("at once");
    assert_eq!(fenced.error_code, ErrorCode::FENCED_INSTANCE_ID);
    stage.join(consumer(&other, &["range"]));
    assert_eq!(stage.answer(second).map(|joined| joined.error_code), Some(ErrorCode::NONE));
    let id = stage.group.static_member("one").map(|member| member.id.clone()).expect("it is there");
    let left = stage.leave(&[("", Some("one"))]);
    assert_eq!(left[0].error_code, ErrorCode::NONE, "removed by its name (KIP-345)");
    assert!(!stage.group.members.contains_key(&id));
}

#[test]
fn failed_write_distributes_no_assignment() {
    let mut stage = Stage::new();
    let (id, ticket) = join_twice(&mut stage, consumer("", &["range"]));
    stage.answer(ticket);
    let waiting = stage.sync(sync(1, &id, &[(&id, "all")]));
    stage.write(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    let refused = stage.assignment(waiting).expect("an answer");
    assert_eq!(refused.error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    assert_eq!(stage.group.state, GroupState::PreparingRebalance);
    let again = stage.join(consumer(&id, &["range"]));
    assert_eq!(stage.answer(again).map(|joined| joined.generation_id), Some(2));
}

#[test]
fn group_size_and_byte_limits_are_enforced() {
    let mut stage = Stage::with(GroupSettings { max_size: 2, ..GroupSettings::default() });
    two(&mut stage);
    let third = stage.join(consumer("", &["range"]));
    let refused = stage.answer(third).expect("at once");
    assert_eq!(refused.error_code, ErrorCode::GROUP_MAX_SIZE_REACHED);
    let mut stage = Stage::with(GroupSettings { max_group_bytes: 30, ..GroupSettings::default() });
    let (id, ticket) = join_twice(&mut stage, consumer("", &["range"]));
    assert_eq!(stage.answer(ticket).map(|joined| joined.error_code), Some(ErrorCode::NONE));
    let waiting = stage.sync(sync(1, &id, &[(&id, &"x".repeat(30))]));
    let refused = stage.assignment(waiting).expect("at once");
    assert_eq!(refused.error_code, ErrorCode::UNKNOWN_SERVER_ERROR);
    assert!(stage.storing.is_empty());
}

#[test]
fn initial_rebalance_delay_waits_for_more_members() {
    let settings = GroupSettings { initial_rebalance_delay_ms: 3_000, ..GroupSettings::default() };
    let mut stage = Stage::with(settings);
    let (_, first) = join_twice(&mut stage, consumer("", &["range"]));
    stage.pass(2_000);
    let (_, second) = join_twice(&mut stage, consumer("", &["range"]));
    stage.pass(3_999);
    assert_eq!((stage.answer(first), stage.answer(second)), (None, None));
    stage.pass(1);
    let joined = stage.answer(first).expect("nobody came for a while");
    assert_eq!((joined.generation_id, joined.members.len()), (1, 2));
}

/// A member id that was issued but not yet used to join takes memory, so it must count toward the
/// coordinator's memory limit.
#[test]
fn pending_member_ids_count_toward_memory_use() {
    let mut stage = Stage::new();
    assert_eq!(stage.group.memory(), 0);
    stage.join(consumer("", &["range"]));
    let pending = stage.group.memory();
    assert!(pending > 0, "an id was given out");
    let id = stage.group.pending.keys().next().unwrap().clone();
    stage.join(consumer(&id, &["range"]));
    assert!(stage.group.memory() > pending + id.len(), "{}", stage.group.memory());
}
