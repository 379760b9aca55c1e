//! Handles a group's session, join and sync timeouts.

use super::member::Member;
use super::{Group, GroupState, Step};

impl Group {
    /// Processes all expired timeouts.
    pub(crate) fn handle_timeouts(&mut self, step: &mut Step<'_>) {
        self.expire_pending_ids(step);
        self.expire_sessions(step);
        self.check_join_deadline(step);
        self.check_sync_deadline(step);
    }

    /// Discards each issued member id whose client did not join with it within the session timeout.
    fn expire_pending_ids(&mut self, step: &mut Step<'_>) {
        let before = self.pending.len();
        self.pending.retain(|_, until| *until > step.now.tick_ms);
        if self.pending.len() < before {
            self.complete_if_all_joined(step);
        }
    }

    /// Removes members whose sessions have expired.
    fn expire_sessions(&mut self, step: &mut Step<'_>) {
        let is_expired = |member: &&mut Member| {
            member.expires_at.is_some_and(|expires_at| expires_at <= step.now.tick_ms)
        };
        let mut dead = Vec::new();
        for member in self.members.values_mut().filter(is_expired) {
            if member.is_awaiting_response() {
                // The session restarts when the waiting request is answered.
                member.expires_at = None;
            } else {
                dead.push(member.id.clone());
            }
        }

        for member_id in &dead {
            self.remove_member(member_id, step);
        }

        if !dead.is_empty() {
            self.rebalance_after_removal(step);
        }
    }

    /// Ends the join phase of a rebalance if its deadline has passed. During the initial rebalance
    /// delay, extends the deadline instead if new members are still joining.
    pub(super) fn check_join_deadline(&mut self, step: &mut Step<'_>) {
        if self.join_deadline.is_none_or(|deadline| deadline > step.now.tick_ms) {
            return;
        }
        match self.initial_delay_left_ms {
            Some(left) if left > 0 && self.joined_during_delay => {
                let delay = left.min(step.settings.initial_rebalance_delay_ms);
                self.joined_during_delay = false;
                self.initial_delay_left_ms = Some(left - delay);
                self.join_deadline = Some(step.now.tick_ms + i64::from(delay));
            }
            _ => self.complete_join(step),
        }
    }

    /// Removes members that missed the SyncGroup deadline, and starts a rebalance.
    fn check_sync_deadline(&mut self, step: &mut Step<'_>) {
        if self.sync_deadline.is_none_or(|deadline| deadline > step.now.tick_ms) {
            return;
        }
        self.sync_deadline = None;
        let in_generation =
            matches!(self.state, GroupState::CompletingRebalance | GroupState::Stable);
        let late = std::mem::take(&mut self.unsynced);
        if in_generation && !late.is_empty() {
            for member_id in &late {
                self.remove_member(member_id, step);
            }
            self.prepare_rebalance(step);
        }
    }
}
