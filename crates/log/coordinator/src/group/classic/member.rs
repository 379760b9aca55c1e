//! The state of one group member.

use bytes::Bytes;
use highwater_protocol::stored::MemberMetadata;
use highwater_protocol::{JoinGroupRequest, JoinGroupRequestProtocol};

/// The id of a request that awaits its response.
pub(crate) type Ticket = u64;

/// The client that sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The client's `client.id`.
    pub client_id: String,
    /// The client's address in Java's format, such as `/127.0.0.1`.
    pub client_host: String,
}

/// A group member's identity, timeouts, protocols and assignment.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: String,
    /// The member's `group.instance.id`, which stays the same across client restarts. Only static
    /// members have one (KIP-345).
    pub(crate) instance_id: Option<String>,
    pub(crate) caller: Caller,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    pub(crate) protocols: Vec<JoinGroupRequestProtocol>,
    pub(crate) assignment: Bytes,
    /// The member's waiting JoinGroup request.
    pub(crate) joining: Option<Ticket>,
    /// The member's waiting SyncGroup request.
    pub(crate) syncing: Option<Ticket>,
    /// True until the member's first generation starts.
    pub(crate) is_new: bool,
    /// The time at which the member's session expires, in milliseconds on the monotonic clock.
    ///
    /// `None` while the timeout is suspended because the member waits for a JoinGroup or SyncGroup
    /// response.
    pub(crate) expires_at: Option<i64>,
}

impl Member {
    pub(crate) fn new(id: String, caller: Caller, request: &JoinGroupRequest) -> Self {
        let mut member = Self {
            id,
            instance_id: request.group_instance_id.clone(),
            caller,
            rebalance_timeout_ms: 0,
            session_timeout_ms: 0,
            protocols: Vec::new(),
            assignment: Bytes::new(),
            joining: None,
            syncing: None,
            is_new: true,
            expires_at: None,
        };
        member.update(request);
        member
    }

    /// Updates the timeouts and protocols from a JoinGroup request.
    pub(super) fn update(&mut self, request: &JoinGroupRequest) {
        self.session_timeout_ms = request.session_timeout_ms;
        // Version 0 has no rebalance timeout.
        self.rebalance_timeout_ms = match request.rebalance_timeout_ms {
            -1 => request.session_timeout_ms,
            given => given,
        };
        self.protocols.clone_from(&request.protocols);
    }

    /// Restores a member from its stored metadata and the group's chosen protocol.
    pub(crate) fn restored(stored: MemberMetadata, protocol: &str) -> Self {
        let MemberMetadata { client_id, client_host, .. } = stored;
        Self {
            id: stored.member_id,
            instance_id: stored.group_instance_id,
            caller: Caller { client_id, client_host },
            rebalance_timeout_ms: match stored.rebalance_timeout {
                // The record has no rebalance timeout.
                -1 => stored.session_timeout,
                given => given,
            },
            session_timeout_ms: stored.session_timeout,
            protocols: vec![JoinGroupRequestProtocol {
                name: protocol.to_owned(),
                metadata: stored.subscription,
            }],
            assignment: stored.assignment,
            joining: None,
            syncing: None,
            is_new: false,
            expires_at: None,
        }
    }

    pub(crate) fn to_stored(&self, protocol: &str, assignment: Bytes) -> MemberMetadata {
        MemberMetadata {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            client_id: self.caller.client_id.clone(),
            client_host: self.caller.client_host.clone(),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: self.metadata(protocol),
            assignment,
        }
    }

    pub(super) fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|known| known.name == protocol)
    }

    /// Returns the member's metadata for a protocol; empty if the protocol is unsupported.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let known = self.protocols.iter().find(|known| known.name == protocol);
        known.map_or_else(Bytes::new, |known| known.metadata.clone())
    }

    /// Returns true if the member waits for a JoinGroup or SyncGroup response, so that its session
    /// must not expire.
    ///
    /// Always returns false for a new member, because its client may have disconnected without the
    /// coordinator noticing (KAFKA-7610).
    pub(super) fn is_awaiting_response(&self) -> bool {
        !self.is_new && (self.joining.is_some() || self.syncing.is_some())
    }

    /// Returns the member's approximate memory use in bytes. The member id is counted twice,
    /// because the group also stores it as a map key.
    pub(crate) fn memory(&self) -> usize {
        let Caller { client_id, client_host } = &self.caller;
        let names = 2 * self.id.len() + client_id.len() + client_host.len();
        let protocols = self.protocols.len() * size_of::<JoinGroupRequestProtocol>();
        let instance_id = self.instance_id.as_ref().map_or(0, String::len);
        size_of::<Self>() + self.size() + names + protocols + instance_id
    }

    /// Returns the size in bytes of the member's protocol metadata and assignment. This size counts
    /// toward the setting `max_group_bytes`.
    pub(crate) fn size(&self) -> usize {
        protocols_size(&self.protocols) + self.assignment.len()
    }
}

/// Returns the total bytes of the protocols' names and metadata.
pub(crate) fn protocols_size(protocols: &[JoinGroupRequestProtocol]) -> usize {
    protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum()
}
