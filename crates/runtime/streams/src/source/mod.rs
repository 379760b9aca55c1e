//! Reads topics. Contains the `Log` trait, each connection's cursor and the cache of table
//! descriptions.
//!
//! This module must not import from the crate's other module folders.

pub(crate) mod cursor;
pub(crate) mod kafka_log;
pub(crate) mod log;
pub(crate) mod look_back;
pub(crate) mod overlap;
pub(crate) mod refreshed;
pub(crate) mod schema_cache;
pub(crate) mod stale_tables;
