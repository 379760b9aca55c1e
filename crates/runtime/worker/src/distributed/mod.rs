//! The assignment of connectors and tasks to a group of workers, and the messages that the workers
//! exchange.
//!
//! This module performs no I/O; `herder::group` joins the group. It imports from `status`.

pub(crate) mod assignment;
mod local_assignment;
pub(crate) mod protocol;

pub(crate) use assignment::{Assignments, PendingMoves, Work};
pub(crate) use local_assignment::{LocalAssignment, Membership, Portion};
pub(crate) use protocol::{Claim, KIND, PROTOCOL, Peer, Share};
