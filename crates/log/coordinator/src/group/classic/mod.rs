//! The membership state machine of a group in Kafka's classic rebalance protocol.
//!
//! This module does no I/O. Each call receives the settings and the time in a [`Step`], which also
//! collects the responses to send and the records to write.
//!
//! The behaviour follows Apache Kafka: rebalance timeouts (KIP-62), static members (KIP-345,
//! KIP-814), member ids issued before joining (KIP-394), cooperative rebalancing (KIP-429) and
//! protocol checks in SyncGroup (KIP-559).

pub(crate) mod join;
mod leave;
pub(crate) mod member;
mod sync;
mod timeout;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_protocol::stored::{ConsumerSubscription, GroupMetadataValue};
use highwater_protocol::{
    ErrorCode, JoinGroupResponse, JoinGroupResponseMember, SyncGroupResponse,
};

use super::settings::GroupSettings;
use crate::clock::Now;
use member::{Member, Ticket, protocols_size};

/// Approximate memory overhead in bytes of a member id that was issued but not yet used to join.
/// The length of the id is added to it.
const PENDING_BYTES: usize = 64;

/// The protocol type of consumer groups.
const CONSUMER: &str = "consumer";

/// The state of a group, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupState {
    /// The group has no members, but may have offsets.
    Empty,
    /// The group is waiting for all members to join.
    PreparingRebalance,
    /// The group is waiting for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment.
    Stable,
    /// The group is being deleted or does not exist.
    Dead,
}

/// The membership state of one group.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) state: GroupState,
    /// The time of the group's last state change, in milliseconds since the Unix epoch. `None` if
    /// the group was loaded from a record without a timestamp.
    pub(crate) since_ms: Option<i64>,
    pub(crate) generation: i32,
    /// Protocol type, such as `consumer`; `None` for a group that only stores offsets.
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol: Option<String>,
    pub(crate) leader: Option<String>,
    pub(crate) members: BTreeMap<String, Member>,
    /// Member ids that were issued to clients that have not yet joined with them. Each id maps to
    /// its expiry time, in milliseconds on the monotonic clock.
    pub(crate) pending: BTreeMap<String, i64>,
    /// Members of this generation that have not yet sent SyncGroup.
    pub(crate) unsynced: BTreeSet<String>,
    /// Topics to which the consumers subscribe; `None` if unknown.
    pub(crate) subscribed: Option<BTreeSet<String>>,
    /// The deadline for members to rejoin during a rebalance, in milliseconds on the monotonic
    /// clock.
    pub(crate) join_deadline: Option<i64>,
    /// Monotonic time in milliseconds at which members that have not sent SyncGroup are removed.
    pub(crate) sync_deadline: Option<i64>,
    /// The milliseconds by which an empty group's first rebalance can still be postponed while new
    /// members keep joining. `None` if the group is not in that initial delay.
    pub(crate) initial_delay_left_ms: Option<i32>,
    /// Whether a member has joined since the initial rebalance delay was started or last extended.
    pub(crate) joined_during_delay: bool,
}

/// The settings and time for one call of the group state machine, and the responses and writes that
/// the call produces.
pub(crate) struct Step<'a> {
    pub(crate) settings: &'a GroupSettings,
    pub(crate) now: Now,
    pub(crate) effects: Effects,
}

/// The responses to send and the records to write after one call of the group state machine.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) joined: Vec<(Ticket, JoinGroupResponse)>,
    pub(crate) synced: Vec<(Ticket, SyncGroupResponse)>,
    pub(crate) stores: Vec<Store>,
    /// The number of group generations that the call started, for the rebalance metric.
    pub(crate) generations: u64,
}

/// A request to write the group's metadata. The result must be passed to [`Group::stored`].
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) value: GroupMetadataValue,
    pub(crate) purpose: Purpose,
}

/// The reason that a group's metadata is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The leader sent the assignments, which are distributed once they are durable.
    Assignment { generation: i32, assignments: BTreeMap<String, Bytes> },
    /// The last member left.
    Emptied,
    /// A static member rejoined with a new member id, and nothing else changed.
    Replaced { member_id: String, former_leader: Option<String>, skips_assignment: bool },
}

impl GroupState {
    /// Returns Kafka's name for the state.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

impl Group {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            state: GroupState::Empty,
            since_ms: Some(now.wall_ms),
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            pending: BTreeMap::new(),
            unsynced: BTreeSet::new(),
            subscribed: None,
            join_deadline: None,
            sync_deadline: None,
            initial_delay_left_ms: None,
            joined_during_delay: false,
        }
    }

    /// Restores a group from its stored metadata. Each member starts with a full session timeout.
    pub(crate) fn restored(stored: GroupMetadataValue, now: Now) -> Self {
        let mut group = Self::new(now);
        group.since_ms =
            (stored.current_state_timestamp >= 0).then_some(stored.current_state_timestamp);
        group.generation = stored.generation;
        group.protocol_type = Some(stored.protocol_type).filter(|kind| !kind.is_empty());
        group.protocol = stored.protocol;
        group.leader = stored.leader;
        let protocol = group.protocol.clone().unwrap_or_default();
        for member in stored.members {
            let mut member = Member::restored(member, &protocol);
            member.expires_at = Some(now.tick_ms + i64::from(member.session_timeout_ms));
            group.members.insert(member.id.clone(), member);
        }

        if !group.members.is_empty() {
            group.state = GroupState::Stable;
            group.elect_any_leader();
        }
        group.subscribed = group.subscriptions();
        group
    }

    /// Returns the group's metadata in the form that is stored in `__consumer_offsets`. If
    /// `assignments` is given, it is stored instead of the members' current assignments.
    pub(crate) fn to_stored(
        &self,
        assignments: Option<&BTreeMap<String, Bytes>>,
    ) -> GroupMetadataValue {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let assignment = |member: &Member| match assignments {
            Some(assignments) => assignments.get(&member.id).cloned().unwrap_or_default(),
            None => member.assignment.clone(),
        };
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.since_ms.unwrap_or(-1),
            members: self
                .members
                .values()
                .map(|member| member.to_stored(protocol, assignment(member)))
                .collect(),
        }
    }

    /// Returns true if the group has no members, and no client holds an issued member id with which
    /// it could still join.
    pub(crate) fn is_unused(&self) -> bool {
        self.state == GroupState::Empty && self.members.is_empty() && self.pending.is_empty()
    }

    fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Returns true if a consumer subscribes to `topic`, or if a consumer group's subscriptions are
    /// unknown.
    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    fn static_member(&self, instance_id: &str) -> Option<&Member> {
        let named = |member: &&Member| member.instance_id.as_deref() == Some(instance_id);
        self.members.values().find(named)
    }

    fn size_in_bytes(&self) -> usize {
        self.members.values().map(Member::size).sum()
    }

    /// Returns the approximate memory use in bytes, including pending member ids.
    pub(crate) fn memory(&self) -> usize {
        let pending = self.pending.keys().map(|id| PENDING_BYTES + id.len());
        let members = self.members.values().map(Member::memory);
        pending.chain(members).sum()
    }

    /// Rejects an unknown or fenced member.
    fn check_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_member(instance_id) {
                None => return Err(ErrorCode::UNKNOWN_MEMBER_ID),
                Some(member) if member.id != member_id => {
                    return Err(ErrorCode::FENCED_INSTANCE_ID);
                }
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) {
            Ok(())
        } else {
            Err(ErrorCode::UNKNOWN_MEMBER_ID)
        }
    }

    /// Checks that the member belongs to the group, is not fenced, and sent the current generation
    /// id.
    fn check_generation(
        &self,
        generation: i32,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), ErrorCode> {
        self.check_member(member_id, instance_id)?;
        if generation == self.generation { Ok(()) } else { Err(ErrorCode::ILLEGAL_GENERATION) }
    }

    /// Restarts a member's session timeout.
    pub(crate) fn renew(&mut self, member_id: &str, now: Now) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.expires_at = Some(now.tick_ms + i64::from(member.session_timeout_ms));
        }
    }

    /// Handles a heartbeat and returns its error code.
    pub(crate) fn heartbeat(
        &mut self,
        generation: i32,
        member_id: &str,
        instance_id: Option<&str>,
        now: Now,
    ) -> ErrorCode {
        if self.state == GroupState::Dead {
            return ErrorCode::COORDINATOR_NOT_AVAILABLE;
        }
        if let Err(error) = self.check_generation(generation, member_id, instance_id) {
            return error;
        }
        self.renew(member_id, now);
        match self.state {
            GroupState::PreparingRebalance => ErrorCode::REBALANCE_IN_PROGRESS,
            _ => ErrorCode::NONE,
        }
    }

    /// Checks whether a member, or a client outside the group, may commit offsets now.
    ///
    /// While the group waits for its leader's assignment, only transactional commits are allowed.
    pub(crate) fn check_commit(
        &self,
        generation: i32,
        member_id: &str,
        instance_id: Option<&str>,
        in_transaction: bool,
    ) -> Result<(), ErrorCode> {
        if self.state == GroupState::Dead {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        // A client outside the group sends generation -1. It may commit while the group is empty.
        if generation < 0 && self.state == GroupState::Empty {
            return Ok(());
        }

        // A client that claims membership must be in the current generation. Any other client may
        // commit to a group with members only in a transaction.
        if generation >= 0 || !member_id.is_empty() || instance_id.is_some() {
            self.check_generation(generation, member_id, instance_id)?;
        } else if !in_transaction && self.state != GroupState::Empty {
            return Err(ErrorCode::UNKNOWN_MEMBER_ID);
        }
        if !in_transaction && self.state == GroupState::CompletingRebalance {
            return Err(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        Ok(())
    }

    pub(crate) fn move_to(&mut self, state: GroupState, now: Now) {
        self.state = state;
        self.since_ms = Some(now.wall_ms);
    }

    /// Removes a member and replaces the leader if necessary. Does not start a rebalance.
    pub(crate) fn remove(&mut self, member_id: &str) {
        self.members.remove(member_id);
        self.pending.remove(member_id);
        self.unsynced.remove(member_id);
        if self.is_leader(member_id) {
            self.leader = None;
            self.elect_any_leader();
        }
    }

    fn elect_any_leader(&mut self) {
        let has_leader =
            self.leader.as_ref().is_some_and(|leader| self.members.contains_key(leader));
        if !has_leader {
            self.leader = self.members.keys().next().cloned();
        }
    }

    /// Returns the topics to which the members subscribe, decoded from their protocol metadata.
    /// Returns `None` if this is not a consumer group or the metadata cannot be decoded.
    fn subscriptions(&self) -> Option<BTreeSet<String>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(
                ConsumerSubscription::from_metadata(member.metadata(protocol)).ok()?.topics,
            );
        }
        Some(topics)
    }

    /// Returns the group's rebalance timeout: the longest rebalance timeout of any member.
    fn max_rebalance_timeout_ms(&self) -> i64 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0).into()
    }

    /// Returns the member list for the leader's JoinGroup response.
    fn members_for_leader(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let shown = |member: &Member| JoinGroupResponseMember {
            member_id: member.id.clone(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(protocol),
        };
        self.members.values().map(shown).collect()
    }

    /// Builds the JoinGroup response for a member of the current generation.
    pub(crate) fn joined(&self, member_id: &str) -> JoinGroupResponse {
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: member_id.to_owned(),
            members: if self.is_leader(member_id) { self.members_for_leader() } else { Vec::new() },
            ..Default::default()
        }
    }

    /// Returns true if the request matches the group's protocol type and offers a protocol that all
    /// members support.
    fn has_common_protocol(&self, request: &highwater_protocol::JoinGroupRequest) -> bool {
        if request.protocol_type.is_empty() || request.protocols.is_empty() {
            return false;
        }
        // The first member of an empty group sets the protocol type.
        if self.state == GroupState::Empty {
            return true;
        }
        self.protocol_type.as_deref() == Some(&request.protocol_type)
            && request.protocols.iter().any(|protocol| self.all_support(&protocol.name))
    }

    fn all_support(&self, protocol: &str) -> bool {
        self.members.values().all(|member| member.supports(protocol))
    }

    /// Selects the group's protocol by vote. Each member votes for the first protocol in its list
    /// that all members support. A tie goes to the name that sorts first.
    fn choose_protocol(&self) -> Option<String> {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let mut offered = member.protocols.iter().map(|protocol| protocol.name.as_str());
            let vote = offered.find(|name| self.all_support(name))?;
            *votes.entry(vote).or_default() += 1;
        }
        let most = votes.values().max()?;
        votes.iter().find(|(_, count)| *count == most).map(|(name, _)| (*name).to_owned())
    }

    /// Returns true if the request's protocol metadata would push the group over `max_group_bytes`.
    fn is_too_large_with(
        &self,
        request: &highwater_protocol::JoinGroupRequest,
        settings: &GroupSettings,
    ) -> bool {
        let before = self.members.get(&request.member_id).map_or(0, Member::size);
        let after = self.size_in_bytes() - before + protocols_size(&request.protocols);
        after > settings.max_group_bytes
    }

    /// Returns the earliest monotonic time, in milliseconds, at which a timeout may expire.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        let sessions = self.members.values().filter_map(|member| member.expires_at);
        let pending = self.pending.values().copied();
        sessions.chain(pending).chain(self.join_deadline).chain(self.sync_deadline).min()
    }
}

impl Effects {
    /// Queues an error response to a JoinGroup request.
    fn refuse_join(&mut self, ticket: Ticket, error_code: ErrorCode, member_id: &str) {
        let member_id = member_id.to_owned();
        let protocol_name = None;
        let refusal =
            JoinGroupResponse { error_code, member_id, protocol_name, ..Default::default() };
        self.joined.push((ticket, refusal));
    }

    /// Queues an error response to a SyncGroup request.
    fn refuse_sync(&mut self, ticket: Ticket, error_code: ErrorCode) {
        self.synced.push((ticket, SyncGroupResponse { error_code, ..Default::default() }));
    }
}

#[cfg(test)]
mod tests;
