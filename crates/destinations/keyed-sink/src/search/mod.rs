//! The parts that the search destinations share.
//!
//! `api` sends JSON over HTTP, and `batches` divides writes among requests. `names` chooses the names of
//! indexes, and `ownership` decides which indexes a sink may use. `unconfirmed` keeps a snapshot's ids
//! in [`STATE_INDEX`], so that they are lost only together with the state.

mod api;
mod batches;
mod names;
mod ownership;
mod unconfirmed;

use highwater_sink_task::ErrorCodes;

pub use self::api::{Api, Body, Cause, Method, Reply, access_denied};
pub use self::batches::{Batches, unless_outage};
pub use self::names::{IndexNames, OWN_PREFIX, digest, new_token, path_segment};
pub use self::ownership::{Ownership, Tenant};
pub use self::unconfirmed::UnconfirmedSet;

/// The index in which all sinks of a server keep their states.
pub const STATE_INDEX: &str = "highwater-state";

/// The code of the error for a bad record, or for a server that the sink cannot use.
pub const REJECTED: &str = "SEARCH_REJECTED";

/// The code of the error for a login that is wrong, or lacks a privilege.
pub const ACCESS_DENIED: &str = "SEARCH_ACCESS_DENIED";

const KEPT: &str = "the indexes, and the checkpoint that is stored with them";

/// The codes of the errors that all destinations share.
pub const ERRORS: ErrorCodes = ErrorCodes::new("SEARCH_INTERRUPTED", "SEARCH_POSITION_LOST", KEPT);
