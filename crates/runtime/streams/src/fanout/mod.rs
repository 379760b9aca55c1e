//! Reads and formats a topic's records once for all connections at the same position.
//!
//! This module may import from `pipeline`, `position`, `format`, `resource` and `source`.

pub(crate) mod chunk;
pub(crate) mod group;
pub(crate) mod log_status;
