//! Handlers that write, read and delete records.
//!
//! Dependency rule: these handlers may import the sibling module `topics`.

pub(super) mod delete_records;
pub(super) mod fetch;
mod fetch_partition;
pub(super) mod list_offsets;
pub(super) mod offset_for_leader_epoch;
pub(super) mod old_produce;
pub(super) mod produce;
mod produce_checks;
mod verification;
