//! The transaction coordinator: transactional ids, their state in `__transaction_state`, and end
//! markers. Uses `state_topic`, and `group` to end transactional offset commits.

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
