//! Decides a member's next step from a coordinator response (KIP-62, KIP-345, KIP-394). Performs no
//! I/O.

use highwater_protocol::{ErrorCode, JoinGroupResponse};

/// The action that a coordinator response requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    /// Continue; the request succeeded.
    Go,
    /// Retry the same request after a backoff.
    Again,
    /// Rejoin the group. The member keeps its assignment until then.
    Rejoin,
    /// Rejoin the group. The assignment may already have another owner.
    Lost,
    /// Stop; the error is not retriable.
    Stop,
}

/// A member's id and generation, as assigned by the coordinator.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// Member id; empty until the coordinator assigns one.
    pub member_id: String,
    /// Generation id; -1 if the member belongs to no generation.
    pub generation: i32,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<String>,
}

impl Identity {
    /// Returns the identity of a member that has not joined yet.
    pub(crate) const fn new(instance_id: Option<String>) -> Self {
        Self { member_id: String::new(), generation: NO_GENERATION, instance_id }
    }

    /// Applies a JoinGroup response and returns the next step.
    pub(crate) fn joined(&mut self, answer: &JoinGroupResponse) -> Next {
        match answer.error_code {
            ErrorCode::NONE => {
                self.member_id.clone_from(&answer.member_id);
                self.generation = answer.generation_id;
                Next::Go
            }
            // Rejoining with this id shows that the client is still alive (KIP-394).
            ErrorCode::MEMBER_ID_REQUIRED => {
                self.member_id.clone_from(&answer.member_id);
                Next::Rejoin
            }
            ErrorCode::REBALANCE_IN_PROGRESS => Next::Again,
            code => self.apply_code(code, Next::Rejoin),
        }
    }

    /// Updates the member's identity for a SyncGroup error code and returns the next step. The step
    /// is never `Next::Lost`, because the member has no assignment yet.
    pub(crate) fn synced(&mut self, code: ErrorCode) -> Next {
        match self.apply_code(code, Next::Rejoin) {
            // The generation may change before a retry.
            Next::Again => Next::Rejoin,
            next => next,
        }
    }

    /// Applies a Heartbeat or OffsetCommit error code and returns the next step.
    pub(crate) fn held(&mut self, code: ErrorCode) -> Next {
        self.apply_code(code, Next::Lost)
    }

    /// Applies an error code. `if_unknown` is the step if the coordinator rejects the member's id or
    /// generation.
    fn apply_code(&mut self, code: ErrorCode, if_unknown: Next) -> Next {
        match code {
            ErrorCode::NONE => Next::Go,
            ErrorCode::REBALANCE_IN_PROGRESS => Next::Rejoin,
            ErrorCode::ILLEGAL_GENERATION => {
                self.generation = NO_GENERATION;
                if_unknown
            }
            ErrorCode::UNKNOWN_MEMBER_ID => {
                self.generation = NO_GENERATION;
                self.member_id.clear();
                if_unknown
            }
            code if code.is_retriable() => Next::Again,
            // Includes `FENCED_INSTANCE_ID`: another process has taken over the static member's id.
            _ => Next::Stop,
        }
    }
}

/// Generation id of a member that belongs to no generation.
const NO_GENERATION: i32 = -1;

#[cfg(test)]
mod tests {
    use super::*;

    fn member() -> Identity {
        Identity { member_id: "m".to_owned(), generation: 7, instance_id: None }
    }

    fn answer(error_code: ErrorCode) -> JoinGroupResponse {
        JoinGroupResponse {
            error_code,
            member_id: "new".to_owned(),
            generation_id: 8,
            ..Default::default()
        }
    }

    #[test]
    fn new_member_joins_twice_to_get_its_id() {
        let mut newcomer = Identity::new(None);
        assert_eq!(newcomer.joined(&answer(ErrorCode::MEMBER_ID_REQUIRED)), Next::Rejoin);
        assert_eq!((newcomer.member_id.as_str(), newcomer.generation), ("new", -1));
        assert_eq!(newcomer.joined(&answer(ErrorCode::NONE)), Next::Go);
        assert_eq!(newcomer.generation, 8);
    }

    #[test]
    fn error_codes_map_to_the_expected_next_step() {
        use ErrorCode as E;
        for (code, joined, synced, held) in [
            (E::NONE, Next::Go, Next::Go, Next::Go),
            (E::REBALANCE_IN_PROGRESS, Next::Again, Next::Rejoin, Next::Rejoin),
            (E::ILLEGAL_GENERATION, Next::Rejoin, Next::Rejoin, Next::Lost),
            (E::UNKNOWN_MEMBER_ID, Next::Rejoin, Next::Rejoin, Next::Lost),
            (E::NOT_COORDINATOR, Next::Again, Next::Rejoin, Next::Again),
            (E::COORDINATOR_NOT_AVAILABLE, Next::Again, Next::Rejoin, Next::Again),
            (E::COORDINATOR_LOAD_IN_PROGRESS, Next::Again, Next::Rejoin, Next::Again),
            (E::FENCED_INSTANCE_ID, Next::Stop, Next::Stop, Next::Stop),
            (E::INCONSISTENT_GROUP_PROTOCOL, Next::Stop, Next::Stop, Next::Stop),
            (E::GROUP_AUTHORIZATION_FAILED, Next::Stop, Next::Stop, Next::Stop),
            (E::INVALID_SESSION_TIMEOUT, Next::Stop, Next::Stop, Next::Stop),
        ] {
            assert_eq!(member().joined(&answer(code)), joined, "joining: {code}");
            assert_eq!(member().synced(code), synced, "syncing: {code}");
            assert_eq!(member().held(code), held, "holding: {code}");
        }
    }

    #[test]
    fn unknown_member_clears_its_id_and_illegal_generation_keeps_it() {
        let mut unknown = member();
        unknown.held(ErrorCode::UNKNOWN_MEMBER_ID);
        assert_eq!(unknown, Identity::new(None));
        let mut late = member();
        late.held(ErrorCode::ILLEGAL_GENERATION);
        assert_eq!((late.member_id.as_str(), late.generation), ("m", -1));
    }
}
