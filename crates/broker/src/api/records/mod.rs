pub(crate) mod delete_records;
pub(crate) mod fetch;
mod fetch_partition;
pub(crate) mod list_offsets;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod old_produce;
pub(crate) mod produce;
mod produce_checks;
mod verification;
