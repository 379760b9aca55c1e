//! SyncGroup handling. Members receive their assignments only after the assignments are durable.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_protocol::{ErrorCode, SyncGroupRequest, SyncGroupResponse};

use super::member::{Ticket, protocols_size};
use super::{Group, GroupState, Purpose, Step, Store};

impl Group {
    pub(crate) fn sync(&mut self, request: SyncGroupRequest, ticket: Ticket, step: &mut Step<'_>) {
        if let Err(error) = self.check_sync(&request) {
            return step.effects.refuse_sync(ticket, error);
        }

        let member_id = request.member_id.as_str();
        match self.state {
            GroupState::CompletingRebalance => {
                self.wait_for_assignment(member_id, ticket, step);
                if self.is_leader(member_id) {
                    self.assign(request, step);
                }
            }
            GroupState::Stable => {
                self.mark_synced(member_id);
                step.effects.synced.push((ticket, self.sync_response(member_id)));
            }
            GroupState::PreparingRebalance | GroupState::Empty | GroupState::Dead => {
                step.effects.refuse_sync(ticket, ErrorCode::REBALANCE_IN_PROGRESS);
            }
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        if self.state == GroupState::Dead {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let instance_id = request.group_instance_id.as_deref();
        self.check_generation(request.generation_id, &request.member_id, instance_id)?;
        let differ = |asked: &Option<String>, current: &Option<String>| {
            asked.is_some() && current.is_some() && asked != current
        };
        if differ(&request.protocol_type, &self.protocol_type)
            || differ(&request.protocol_name, &self.protocol)
        {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        Ok(())
    }

    fn wait_for_assignment(&mut self, member_id: &str, ticket: Ticket, step: &mut Step<'_>) {
        if let Some(member) = self.members.get_mut(member_id)
            && let Some(before) = member.syncing.replace(ticket)
        {
            step.effects.refuse_sync(before, ErrorCode::REBALANCE_IN_PROGRESS);
        }
        self.mark_synced(member_id);
    }

    fn mark_synced(&mut self, member_id: &str) {
        self.unsynced.remove(member_id);
        if self.unsynced.is_empty() {
            self.sync_deadline = None;
        }
    }

    fn assign(&mut self, request: SyncGroupRequest, step: &mut Step<'_>) {
        let given = request.assignments.into_iter();
        let assignments: BTreeMap<String, Bytes> = given
            .filter(|given| self.members.contains_key(&given.member_id))
            .map(|given| (given.member_id, given.assignment))
            .collect();
        let assignment_bytes: usize = assignments.values().map(Bytes::len).sum();
        let metadata: usize =
            self.members.values().map(|member| protocols_size(&member.protocols)).sum();
        if assignment_bytes + metadata > step.settings.max_group_bytes {
            // Assignments that are too large to store must not be distributed.
            self.fail_waiting_syncs(ErrorCode::UNKNOWN_SERVER_ERROR, step);
            return self.prepare_rebalance(step);
        }

        let value = self.to_stored(Some(&assignments));
        let purpose = Purpose::Assignment { generation: self.generation, assignments };
        step.effects.stores.push(Store { value, purpose });
    }

    fn sync_response(&self, member_id: &str) -> SyncGroupResponse {
        let member = self.members.get(member_id);
        SyncGroupResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment: member.map_or_else(Bytes::new, |member| member.assignment.clone()),
            ..Default::default()
        }
    }

    /// Handles the result of writing the group's metadata (a [`Store`]), and answers the members
    /// that waited for the write. The group's state may have changed since the write began.
    pub(crate) fn stored(
        &mut self,
        purpose: Purpose,
        stored: Result<(), ErrorCode>,
        step: &mut Step<'_>,
    ) {
        match purpose {
            Purpose::Assignment { generation, assignments } => {
                let is_current = generation == self.generation;
                if self.state != GroupState::CompletingRebalance || !is_current {
                    return;
                }
                match stored {
                    Ok(()) => self.distribute_assignments(assignments, step),
                    Err(error) => {
                        self.fail_waiting_syncs(error, step);
                        self.prepare_rebalance(step);
                    }
                }
            }
            Purpose::Replaced { member_id, former_leader, skips_assignment } => {
                self.answer_replaced(&member_id, former_leader, skips_assignment, stored, step);
            }
            // No request waits for this write. If it failed, a restart loads the previous
            // generation, whose members then time out.
            Purpose::Emptied => {}
        }
    }

    fn distribute_assignments(
        &mut self,
        mut assignments: BTreeMap<String, Bytes>,
        step: &mut Step<'_>,
    ) {
        for member in self.members.values_mut() {
            member.assignment = assignments.remove(&member.id).unwrap_or_default();
        }
        for (member_id, ticket) in self.take_syncing() {
            step.effects.synced.push((ticket, self.sync_response(&member_id)));
            self.renew(&member_id, step.now);
        }
        self.move_to(GroupState::Stable, step.now);
    }

    pub(super) fn fail_waiting_syncs(&mut self, error: ErrorCode, step: &mut Step<'_>) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
        }
        for (member_id, ticket) in self.take_syncing() {
            step.effects.refuse_sync(ticket, error);
            self.renew(&member_id, step.now);
        }
    }

    fn take_syncing(&mut self) -> Vec<(String, Ticket)> {
        let members = self.members.values_mut();
        members.filter_map(|member| Some((member.id.clone(), member.syncing.take()?))).collect()
    }

    /// Answers the JoinGroup request of a static member whose new member id has been written. Does
    /// nothing if a rebalance started during the write.
    fn answer_replaced(
        &mut self,
        member_id: &str,
        former_leader: Option<String>,
        skips_assignment: bool,
        stored: Result<(), ErrorCode>,
        step: &mut Step<'_>,
    ) {
        if self.state != GroupState::Stable {
            return;
        }
        let Some(ticket) = self.members.get_mut(member_id).and_then(|member| member.joining.take())
        else {
            return;
        };
        if let Err(error) = stored {
            // The member retries without an id and is replaced again.
            return step.effects.refuse_join(ticket, error, "");
        }

        let mut answer = self.joined(member_id);
        if skips_assignment {
            answer.skip_assignment = self.is_leader(member_id);
        } else {
            // Report the old leader id, so that the member does not see itself as leader and assign
            // (KIP-345).
            answer.leader = former_leader.unwrap_or_default();
            answer.members = Vec::new();
        }
        step.effects.joined.push((ticket, answer));
    }
}
