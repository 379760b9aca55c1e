//! The assignment of work in a group of workers, and the group's messages. No I/O: `herder::group`
//! joins the group. Uses `status`.

pub(crate) mod assignment;
mod local_assignment;
pub(crate) mod protocol;

pub(crate) use assignment::{Assignments, Work};
pub(crate) use local_assignment::{LocalAssignment, Membership, Portion};
pub(crate) use protocol::{Claim, KIND, PROTOCOL, Peer, Share};
