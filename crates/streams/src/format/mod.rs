pub(crate) mod cloud_event;
pub(crate) mod data_record;
pub(crate) mod gap;
pub(crate) mod heartbeat;
mod json_writer;
pub(crate) mod metadata;
pub(crate) mod oversize;
pub(crate) mod schema;
pub(crate) mod time;
