//! Reads topics: the log interface, the cursor of a connection and the schema cache. Uses no other
//! folder.

pub(crate) mod cursor;
pub(crate) mod kafka_log;
pub(crate) mod lineage;
pub(crate) mod log;
pub(crate) mod overlap;
pub(crate) mod schema_cache;
