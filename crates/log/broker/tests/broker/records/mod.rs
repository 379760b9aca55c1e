//! Requests that write and read records, and that look up offsets.

mod epochs;
mod fetch;
mod list_offsets;
mod produce;
mod read_committed;
