//! LeaveGroup handling.

use highwater_protocol::{ErrorCode, MemberIdentity, MemberResponse};

use super::{Group, GroupState, Step};

impl Group {
    /// Removes the listed members and returns an error code for each.
    pub(crate) fn leave(
        &mut self,
        members: Vec<MemberIdentity>,
        step: &mut Step<'_>,
    ) -> Result<Vec<MemberResponse>, ErrorCode> {
        if self.state == GroupState::Dead {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let mut has_removed = false;
        let mut answers = Vec::with_capacity(members.len());
        for member in members {
            let error_code = self.leave_one(&member, step);
            has_removed |= error_code.is_ok();
            let MemberIdentity { member_id, group_instance_id, .. } = member;
            answers.push(MemberResponse { member_id, group_instance_id, error_code });
        }
        if has_removed {
            self.rebalance_after_removal(step);
        }
        Ok(answers)
    }

    fn leave_one(&mut self, member: &MemberIdentity, step: &mut Step<'_>) -> ErrorCode {
        let instance_id = member.group_instance_id.as_deref();
        if member.member_id.is_empty() {
            // An administrator can remove a static member by its instance id alone.
            let named = instance_id.and_then(|instance_id| self.static_member(instance_id));
            let Some(member_id) = named.map(|member| member.id.clone()) else {
                return ErrorCode::UNKNOWN_MEMBER_ID;
            };
            self.remove_member(&member_id, step);
        } else if self.pending.remove(&member.member_id).is_none() {
            if let Err(error) = self.check_member(&member.member_id, instance_id) {
                return error;
            }
            self.remove_member(&member.member_id, step);
        }
        ErrorCode::NONE
    }

    /// Starts or completes a rebalance after members were removed.
    pub(super) fn rebalance_after_removal(&mut self, step: &mut Step<'_>) {
        if !matches!(self.state, GroupState::Empty | GroupState::Dead) {
            self.rebalance_or_complete(step);
        }
    }
}
