//! The transaction coordinator, which stores transactional ids in `__transaction_state` and writes
//! commit and abort markers.
//!
//! This module depends on `state_topic`. It also calls `group` to apply or discard the offsets that
//! a transaction committed.

pub(crate) mod coordinator;
pub(crate) mod counters;
pub(crate) mod describe;
mod expiration;
mod force_abort;
mod markers;
pub(crate) mod metadata;
mod record;
mod transactional_id;

#[cfg(test)]
mod tests;
