//! JoinGroup handling. A new generation starts once all members have joined.

use highwater_protocol::{ErrorCode, JoinGroupRequest};

use super::member::{Caller, Member, Ticket};
use super::{Group, GroupState, Purpose, Step, Store};
use crate::group::settings::GroupSettings;

/// Maximum time that a new member's first JoinGroup request may wait before the member is removed.
/// Without this limit, members whose clients have disconnected would accumulate (KAFKA-7610).
const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 300_000;

/// A JoinGroup request, its sender, and the protocol features that its API version supports.
#[derive(Debug)]
pub(crate) struct Join {
    pub(crate) request: JoinGroupRequest,
    pub(crate) caller: Caller,
    pub(crate) ticket: Ticket,
    /// The member id to assign if the request has none.
    pub(crate) fresh_id: String,
    /// Whether a new member first receives only a member id, and must then send JoinGroup again
    /// with that id (KIP-394).
    pub(crate) requires_member_id: bool,
    /// Whether the client supports the response field `skip_assignment`, which tells a group leader
    /// not to compute new assignments (KIP-814).
    pub(crate) skips_assignment: bool,
}

impl Group {
    pub(crate) fn join(&mut self, join: Join, step: &mut Step<'_>) {
        let request = &join.request;
        let ticket = join.ticket;
        if self.state == GroupState::Dead {
            step.effects.refuse_join(
                ticket,
                ErrorCode::COORDINATOR_NOT_AVAILABLE,
                &request.member_id,
            );
        } else if !self.has_room(&request.member_id, step.settings)
            || self.is_too_large_with(request, step.settings)
        {
            self.remove_refused(&join, step);
            step.effects.refuse_join(ticket, ErrorCode::GROUP_MAX_SIZE_REACHED, "");
        } else if !self.has_common_protocol(request) {
            let error = ErrorCode::INCONSISTENT_GROUP_PROTOCOL;
            step.effects.refuse_join(ticket, error, &request.member_id);
        } else if request.member_id.is_empty() {
            self.join_new(join, step);
        } else {
            self.join_known(join, step);
        }
        self.check_join_deadline(step);
    }

    /// Returns true if the member may join without exceeding the group's maximum size.
    ///
    /// During a rebalance, only members that have already rejoined are counted. If the maximum was
    /// lowered, the members that rejoin last are therefore rejected.
    fn has_room(&self, member_id: &str, settings: &GroupSettings) -> bool {
        let member = self.members.get(member_id);
        match self.state {
            GroupState::Empty | GroupState::Dead => self.pending.len() < settings.max_size,
            GroupState::PreparingRebalance => {
                let waiting = self.members.values().filter(|member| member.joining.is_some());
                member.is_some_and(|member| member.joining.is_some())
                    || waiting.count() + self.count_unused_ids(member_id) < settings.max_size
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                member.is_some()
                    || self.members.len() + self.count_unused_ids(member_id) < settings.max_size
            }
        }
    }

    /// Returns the number of issued but unused member ids to count toward the group's size limit.
    ///
    /// These ids count only when a client asks for another id, which it does with an empty
    /// `member_id`.
    fn count_unused_ids(&self, member_id: &str) -> usize {
        if member_id.is_empty() { self.pending.len() } else { 0 }
    }

    /// Removes a member, or its issued member id, after a size limit rejected its JoinGroup request.
    fn remove_refused(&mut self, join: &Join, step: &mut Step<'_>) {
        let member_id = &join.request.member_id;
        if self.check_member(member_id, join.request.group_instance_id.as_deref()).is_ok() {
            self.remove_member(member_id, step);
            self.rebalance_after_removal(step);
        }
        self.pending.remove(member_id);
    }

    /// Handles a JoinGroup request without a member id.
    fn join_new(&mut self, join: Join, step: &mut Step<'_>) {
        if let Some(instance_id) = &join.request.group_instance_id {
            let former = self.static_member(instance_id).map(|member| member.id.clone());
            match former {
                Some(former) => self.replace_static(&former, join, step),
                None => self.add(join.fresh_id.clone(), join, step),
            }
        } else if join.requires_member_id {
            let until = step.now.tick_ms + i64::from(join.request.session_timeout_ms);
            self.pending.insert(join.fresh_id.clone(), until);
            step.effects.refuse_join(join.ticket, ErrorCode::MEMBER_ID_REQUIRED, &join.fresh_id);
        } else {
            self.add(join.fresh_id.clone(), join, step);
        }
    }

    /// Handles a JoinGroup request with a member id.
    fn join_known(&mut self, join: Join, step: &mut Step<'_>) {
        let member_id = join.request.member_id.clone();
        if join.request.group_instance_id.is_none() && self.pending.contains_key(&member_id) {
            return self.add(member_id, join, step);
        }

        let instance_id = join.request.group_instance_id.as_deref();
        if let Err(error) = self.check_member(&member_id, instance_id) {
            return step.effects.refuse_join(join.ticket, error, &member_id);
        }

        let has_same_protocols = self.members.get(&member_id).map(|member| &member.protocols)
            == Some(&join.request.protocols);
        match self.state {
            // The member may have missed the earlier response.
            GroupState::CompletingRebalance if has_same_protocols => {
                step.effects.joined.push((join.ticket, self.joined(&member_id)));
            }
            // An unchanged follower can fetch its current assignment. A rejoining leader has seen a
            // change, such as more partitions, and wants a rebalance.
            GroupState::Stable if has_same_protocols && !self.is_leader(&member_id) => {
                step.effects.joined.push((join.ticket, self.joined(&member_id)));
            }
            GroupState::PreparingRebalance
            | GroupState::CompletingRebalance
            | GroupState::Stable => {
                self.update(&member_id, &join, step);
                self.rebalance_or_complete(step);
            }
            GroupState::Empty | GroupState::Dead => {
                step.effects.refuse_join(join.ticket, ErrorCode::UNKNOWN_MEMBER_ID, &member_id);
            }
        }
    }

    fn update(&mut self, member_id: &str, join: &Join, step: &mut Step<'_>) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        member.update(&join.request);
        member.caller.clone_from(&join.caller);
        // The new request replaces one that is still waiting.
        if let Some(before) = member.joining.replace(join.ticket) {
            step.effects.refuse_join(before, ErrorCode::REBALANCE_IN_PROGRESS, member_id);
        }
    }

    fn add(&mut self, id: String, join: Join, step: &mut Step<'_>) {
        self.pending.remove(&id);
        let mut member = Member::new(id.clone(), join.caller, &join.request);
        member.joining = Some(join.ticket);
        member.expires_at = Some(step.now.tick_ms + NEW_MEMBER_JOIN_TIMEOUT_MS);
        if self.members.is_empty() {
            self.protocol_type = Some(join.request.protocol_type);
        }
        self.joined_during_delay |= self.initial_delay_left_ms.is_some();
        self.members.insert(id, member);
        self.elect_any_leader();
        self.rebalance_or_complete(step);
    }

    /// Handles a static member that rejoins with an empty member id, as it does after a restart.
    /// The member gets a new id in place of `former_id` (KIP-345).
    fn replace_static(&mut self, former_id: &str, join: Join, step: &mut Step<'_>) {
        let former_leader = self.leader.clone();
        let id = join.fresh_id.clone();
        self.rename(former_id, &id, step);
        self.update(&id, &join, step);
        self.renew(&id, step.now);
        match self.state {
            GroupState::Stable if self.protocol == self.choose_protocol() => {
                let member_id = id;
                let skips_assignment = join.skips_assignment;
                let purpose = Purpose::Replaced { member_id, former_leader, skips_assignment };
                self.subscribed = self.subscriptions();
                step.effects.stores.push(Store { value: self.to_stored(None), purpose });
            }
            // In `CompletingRebalance` the leader may already have the old id, so its assignment
            // would not reach the member.
            _ => self.rebalance_or_complete(step),
        }
    }

    /// Changes a member's id. A JoinGroup or SyncGroup request that still waits under the old id
    /// fails with `FENCED_INSTANCE_ID`.
    fn rename(&mut self, former_id: &str, id: &str, step: &mut Step<'_>) {
        let Some(mut member) = self.members.remove(former_id) else { return };
        if let Some(ticket) = member.joining.take() {
            step.effects.refuse_join(ticket, ErrorCode::FENCED_INSTANCE_ID, former_id);
        }
        if let Some(ticket) = member.syncing.take() {
            step.effects.refuse_sync(ticket, ErrorCode::FENCED_INSTANCE_ID);
        }
        if self.is_leader(former_id) {
            self.leader = Some(id.to_owned());
        }
        if self.unsynced.remove(former_id) {
            self.unsynced.insert(id.to_owned());
        }
        id.clone_into(&mut member.id);
        self.members.insert(id.to_owned(), member);
    }

    pub(super) fn rebalance_or_complete(&mut self, step: &mut Step<'_>) {
        match self.state {
            GroupState::PreparingRebalance => self.complete_if_all_joined(step),
            _ => self.prepare_rebalance(step),
        }
    }

    /// Starts a rebalance, in which every member must rejoin.
    pub(super) fn prepare_rebalance(&mut self, step: &mut Step<'_>) {
        if self.state == GroupState::CompletingRebalance {
            self.fail_waiting_syncs(ErrorCode::REBALANCE_IN_PROGRESS, step);
        }

        self.unsynced.clear();
        self.sync_deadline = None;
        let is_initial = self.state == GroupState::Empty;
        self.move_to(GroupState::PreparingRebalance, step.now);
        if is_initial {
            // Wait for more members. The delay can be extended up to the rebalance timeout.
            let delay = step.settings.initial_rebalance_delay_ms;
            let max_delay = i32::try_from(self.max_rebalance_timeout_ms()).unwrap_or(i32::MAX);
            self.initial_delay_left_ms = Some(max_delay.saturating_sub(delay).max(0));
            self.joined_during_delay = false;
            self.join_deadline = Some(step.now.tick_ms + i64::from(delay));
        } else {
            self.join_deadline = Some(step.now.tick_ms + self.max_rebalance_timeout_ms());
            self.complete_if_all_joined(step);
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, step: &mut Step<'_>) {
        let have_all_joined =
            self.pending.is_empty() && self.members.values().all(|member| member.joining.is_some());
        if self.state == GroupState::PreparingRebalance
            && self.initial_delay_left_ms.is_none()
            && have_all_joined
        {
            self.complete_join(step);
        }
    }

    /// Ends the join phase of a rebalance, after all members have joined or the deadline has
    /// passed.
    ///
    /// Members that did not rejoin are removed, except static members, which stay until their
    /// sessions expire.
    pub(super) fn complete_join(&mut self, step: &mut Step<'_>) {
        self.join_deadline = None;
        self.initial_delay_left_ms = None;
        let is_absent_dynamic_member =
            |member: &&Member| member.joining.is_none() && member.instance_id.is_none();
        let gone: Vec<_> = self
            .members
            .values()
            .filter(is_absent_dynamic_member)
            .map(|member| member.id.clone())
            .collect();
        gone.iter().for_each(|member_id| self.remove(member_id));
        if self.members.is_empty() {
            return self.become_empty(step);
        }

        if !self.elect_joined_leader() {
            // Only static members remain and none has rejoined, so wait for them or for their
            // sessions to expire.
            self.join_deadline = Some(step.now.tick_ms + self.max_rebalance_timeout_ms().max(1));
            return;
        }
        self.begin_generation(step);
    }

    fn begin_generation(&mut self, step: &mut Step<'_>) {
        self.generation = next_generation(self.generation);
        self.protocol = self.choose_protocol();
        self.subscribed = self.subscriptions();
        self.move_to(GroupState::CompletingRebalance, step.now);
        step.effects.generations += 1;
        self.unsynced = self.members.keys().cloned().collect();
        self.sync_deadline = Some(step.now.tick_ms + self.max_rebalance_timeout_ms());
        let waiting: Vec<_> = self
            .members
            .values_mut()
            .filter_map(|member| {
                member.is_new = false;
                member.expires_at = Some(step.now.tick_ms + i64::from(member.session_timeout_ms));
                Some((member.joining.take()?, member.id.clone()))
            })
            .collect();
        for (ticket, member_id) in waiting {
            step.effects.joined.push((ticket, self.joined(&member_id)));
        }
    }

    fn become_empty(&mut self, step: &mut Step<'_>) {
        self.generation = next_generation(self.generation);
        self.protocol = None;
        self.leader = None;
        self.subscribed = self.subscriptions();
        self.move_to(GroupState::Empty, step.now);
        step.effects.stores.push(Store { value: self.to_stored(None), purpose: Purpose::Emptied });
    }

    /// Elects a new group leader if the current one has not rejoined in this rebalance. Returns
    /// false if no member has rejoined.
    fn elect_joined_leader(&mut self) -> bool {
        let has_joined = |member: &Member| member.joining.is_some();
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        if leader.is_some_and(has_joined) {
            return true;
        }
        let Some(joined) = self.members.values().find(|member| has_joined(member)) else {
            return false;
        };
        self.leader = Some(joined.id.clone());
        true
    }

    /// Removes a member and fails its waiting requests with `UNKNOWN_MEMBER_ID`.
    pub(super) fn remove_member(&mut self, member_id: &str, step: &mut Step<'_>) {
        if let Some(member) = self.members.get_mut(member_id) {
            if let Some(ticket) = member.joining.take() {
                step.effects.refuse_join(ticket, ErrorCode::UNKNOWN_MEMBER_ID, "");
            }
            if let Some(ticket) = member.syncing.take() {
                step.effects.refuse_sync(ticket, ErrorCode::UNKNOWN_MEMBER_ID);
            }
        }
        self.remove(member_id);
    }
}

/// Returns the next generation id, wrapping from `i32::MAX` to 1.
fn next_generation(generation: i32) -> i32 {
    generation.checked_add(1).unwrap_or(1)
}
