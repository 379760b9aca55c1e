//! The group coordinator, which manages group membership and committed offsets.
//!
//! `classic` implements membership, and `offsets` implements committed offsets. `registry` runs
//! their timers and stores their state in `__consumer_offsets`.
//!
//! Dependency rule: this module may import `state_topic`, but not `transaction`.

mod admin;
pub(crate) mod classic;
pub(crate) mod coordinator;
pub(crate) mod counters;
mod loading;
pub(crate) mod offsets;
mod record;
pub(crate) mod registry;
mod requests;
pub(crate) mod settings;
