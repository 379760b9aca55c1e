//! Turns fetched records into output records. It suppresses duplicates, merges primary key changes
//! and tracks transactions.
//!
//! This module may import from `position`, `format`, `resource` and `source`.

pub(crate) mod bounds;
mod key_change;
pub(crate) mod processor;
mod shaping;
mod sharding;
pub(crate) mod snapshot_start;
pub(crate) mod stream_context;
pub(crate) mod table_aliases;
pub(crate) mod transaction;
