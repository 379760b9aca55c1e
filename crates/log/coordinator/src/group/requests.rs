//! Handlers for JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use std::sync::Arc;

use highwater_protocol::{
    ErrorCode, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use uuid::Uuid;

use super::classic::join::Join;
use super::classic::member::{Caller, protocols_size};
use super::registry::{GroupRegistry, State};
use crate::pending::Pending;
use crate::state_topic::is_storable;

/// The first JoinGroup version in which a new member first receives only a member id, and must then
/// join again with that id (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// The first JoinGroup version whose response can tell the group leader not to compute new
/// assignments (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;
/// First SyncGroup version that must include the protocol type and name (KIP-559).
const PROTOCOL_REQUIRED_SINCE: i16 = 5;
/// Maximum length in bytes of the client id or instance id at the start of a member id. A hyphen
/// and a UUID (37 bytes) follow, and the result must fit the 32,767-byte limit of a stored string.
const MAX_NAME_BYTES: usize = 32_000;
/// Maximum number of protocols that a member may offer. The limit bounds the cost of finding a
/// protocol that all members support.
const MAX_PROTOCOLS: usize = 100;

impl GroupRegistry {
    /// Handles JoinGroup. Responds once all members have joined.
    pub fn join(
        self: &Arc<Self>,
        caller: Caller,
        version: i16,
        request: JoinGroupRequest,
    ) -> Pending<JoinGroupResponse> {
        let mut state = self.state.lock();
        if let Err(error_code) = self.check_join(&state, &request) {
            return Pending::ready(JoinGroupResponse {
                error_code,
                member_id: request.member_id,
                protocol_name: None,
                ..Default::default()
            });
        }

        let group_id = request.group_id.clone();
        let prefix = request.group_instance_id.as_ref().unwrap_or(&caller.client_id);
        let prefix = &prefix[..prefix.floor_char_boundary(MAX_NAME_BYTES)];
        let fresh_id = format!("{prefix}-{}", Uuid::new_v4());

        // Create the group if it does not exist.
        state.slot(&group_id, self.clock.now());
        let (sender, waiting) = Pending::channel();
        let join = Join {
            fresh_id,
            ticket: state.join_ticket(sender),
            request,
            caller,
            requires_member_id: version >= MEMBER_ID_REQUIRED_SINCE,
            skips_assignment: version >= SKIP_ASSIGNMENT_SINCE,
        };
        self.step(&mut state, &group_id, |group, step| group.join(join, step));
        waiting
    }

    fn check_join(&self, state: &State, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        state.check_ready()?;
        let settings = &self.settings;
        let allowed_timeouts = settings.min_session_timeout_ms..=settings.max_session_timeout_ms;
        if request.group_id.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }

        check_names(request)?;
        if !allowed_timeouts.contains(&request.session_timeout_ms) {
            return Err(ErrorCode::INVALID_SESSION_TIMEOUT);
        }

        match state.slots.get(&request.group_id) {
            Some(_)
                if state.total.bytes + protocols_size(&request.protocols)
                    > settings.max_total_bytes =>
            {
                Err(ErrorCode::GROUP_MAX_SIZE_REACHED)
            }
            Some(_) => Ok(()),
            None if !request.member_id.is_empty() => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            None => self.check_new_group(state, &request.group_id),
        }
    }

    /// Checks that `group_id` is valid and that the limits allow another group.
    pub(super) fn check_new_group(&self, state: &State, group_id: &str) -> Result<(), ErrorCode> {
        let settings = &self.settings;
        if !is_storable(group_id) {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        if state.slots.len() >= settings.max_groups || state.total.bytes > settings.max_total_bytes
        {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        Ok(())
    }

    /// Handles SyncGroup. Responds once the leader's assignment is durable.
    pub fn sync(
        self: &Arc<Self>,
        version: i16,
        request: SyncGroupRequest,
    ) -> Pending<SyncGroupResponse> {
        let lacks_protocol = request.protocol_type.is_none() || request.protocol_name.is_none();
        if version >= PROTOCOL_REQUIRED_SINCE && lacks_protocol {
            let error_code = ErrorCode::INCONSISTENT_GROUP_PROTOCOL;
            return Pending::ready(SyncGroupResponse { error_code, ..Default::default() });
        }

        let mut state = self.state.lock();
        let checked = state.check_ready().and_then(|()| match &request.group_id {
            id if id.is_empty() => Err(ErrorCode::INVALID_GROUP_ID),
            id if state.slots.contains_key(id) => Ok(()),
            _ => Err(ErrorCode::UNKNOWN_MEMBER_ID),
        });
        if let Err(error_code) = checked {
            return Pending::ready(SyncGroupResponse { error_code, ..Default::default() });
        }

        let (sender, waiting) = Pending::channel();
        let ticket = state.sync_ticket(sender);
        let group_id = request.group_id.clone();
        self.step(&mut state, &group_id, |group, step| group.sync(request, ticket, step));
        waiting
    }

    /// Handles Heartbeat.
    pub fn heartbeat(self: &Arc<Self>, request: &HeartbeatRequest) -> HeartbeatResponse {
        let mut state = self.state.lock();
        let error_code = match state.check_ready() {
            Err(error) => error,
            Ok(()) if request.group_id.is_empty() => ErrorCode::INVALID_GROUP_ID,
            Ok(()) => state.slots.get_mut(&request.group_id).map_or(
                ErrorCode::UNKNOWN_MEMBER_ID,
                |slot| {
                    let generation = request.generation_id;
                    let member_id = &request.member_id;
                    let instance_id = request.group_instance_id.as_deref();
                    // A heartbeat only postpones a deadline, which the timer notices when the old
                    // one fires.
                    slot.group.heartbeat(generation, member_id, instance_id, self.clock.now())
                },
            ),
        };
        drop(state);
        HeartbeatResponse { error_code, ..Default::default() }
    }

    /// Handles LeaveGroup.
    pub fn leave(self: &Arc<Self>, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let mut state = self.state.lock();
        let checked = if request.group_id.is_empty() {
            Err(ErrorCode::INVALID_GROUP_ID)
        } else {
            state.check_ready()
        };
        // Each lookup can scan all members, so reject a list longer than any group.
        let has_too_many = request.members.len() > self.settings.max_size;
        let checked =
            checked.and(if has_too_many { Err(ErrorCode::INVALID_REQUEST) } else { Ok(()) });
        if let Err(error_code) = checked {
            return LeaveGroupResponse { error_code, ..Default::default() };
        }
        if !state.slots.contains_key(&request.group_id) {
            let members = request.members.into_iter().map(unknown_member).collect();
            return LeaveGroupResponse { members, ..Default::default() };
        }

        let left = self
            .step(&mut state, &request.group_id, |group, step| group.leave(request.members, step));
        match left.unwrap_or_else(|| Ok(Vec::new())) {
            Ok(members) => LeaveGroupResponse { members, ..Default::default() },
            Err(error_code) => LeaveGroupResponse { error_code, ..Default::default() },
        }
    }
}

/// Checks that the member's instance id and protocols fit in the group's stored record.
fn check_names(request: &JoinGroupRequest) -> Result<(), ErrorCode> {
    let protocols = &request.protocols;
    let instance_id = request.group_instance_id.as_ref();
    let fit = instance_id.is_none_or(|name| name.len() <= MAX_NAME_BYTES)
        && is_storable(&request.protocol_type)
        && protocols.len() <= MAX_PROTOCOLS
        && protocols.iter().all(|protocol| is_storable(&protocol.name));
    if fit { Ok(()) } else { Err(ErrorCode::INVALID_REQUEST) }
}

fn unknown_member(member: MemberIdentity) -> MemberResponse {
    let MemberIdentity { member_id, group_instance_id, .. } = member;
    MemberResponse { member_id, group_instance_id, error_code: ErrorCode::UNKNOWN_MEMBER_ID }
}
