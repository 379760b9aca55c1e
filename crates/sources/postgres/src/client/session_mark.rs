//! Marks a replication session with an advisory lock, so that a later task can recognize it.
//!
//! The lock's first key identifies the connector, and its second key the session. Every role can
//! read `pg_locks`, and the lock ends with its session.

use std::collections::VecDeque;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

/// The number of closed sessions that the process remembers.
const REMEMBERED: usize = 4_096;

/// The marks of the sessions that this process has closed, oldest first.
static CLOSED: Mutex<VecDeque<i32>> = Mutex::new(VecDeque::new());

/// The identity of a connector in one Highwater installation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Owner(pub(crate) i32);

impl Owner {
    /// Derives the identity from the id of the connector's state topic, which survives restarts and
    /// differs between installations.
    pub(crate) fn of(topic_id: &str) -> Self {
        let hash = Sha256::digest(topic_id);
        Self(i32::from_be_bytes([hash[0] & 0x7F, hash[1], hash[2], hash[3]]))
    }
}

/// The mark of one session. It must be dropped with the session's connection.
pub(crate) struct SessionMark(i32);

impl SessionMark {
    pub(crate) fn new() -> Self {
        Self(rand::random_range(0..i32::MAX))
    }

    /// Returns the statement that marks the session.
    pub(crate) fn statement(&self, Owner(owner): Owner) -> String {
        format!("SELECT pg_try_advisory_lock_shared({owner}, {})", self.0)
    }

    /// Returns true if this process has closed its end of the session with this mark.
    pub(crate) fn is_closed(mark: i32) -> bool {
        CLOSED.lock().contains(&mark)
    }
}

impl Drop for SessionMark {
    fn drop(&mut self) {
        let mut closed = CLOSED.lock();
        if closed.len() == REMEMBERED {
            closed.pop_front();
        }
        closed.push_back(self.0);
    }
}
