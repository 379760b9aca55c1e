pub(crate) mod cursor;
pub(crate) mod kafka_log;
pub(crate) mod log;
pub(crate) mod overlap;
pub(crate) mod retention;
pub(crate) mod schema_cache;
