//! Determines where a connection starts reading: parses its query parameters, encodes and validates
//! resume tokens (`pos`), and finds records by time.
//!
//! This module may import from `resource` and `source`.

pub(crate) mod fingerprint;
pub(crate) mod query;
pub(crate) mod resume;
pub(crate) mod shard;
pub(crate) mod time_lookup;
pub(crate) mod token;
