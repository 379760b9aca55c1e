//! The state of idempotent and transactional producers in one partition, and its snapshot format.
//! Does no I/O, and uses only types from `segment`.

pub(crate) mod end_marker;
mod sequence;
pub(crate) mod snapshot;
pub(crate) mod state;
pub(crate) mod state_manager;
pub(crate) mod unstable_transactions;
mod verification;
