//! Writes the JSON that clients receive, with read permissions and column masks applied.
//!
//! This module may import from `resource` and `source`.

pub(crate) mod batch;
pub(crate) mod close_reason;
pub(crate) mod cloud_event;
pub(crate) mod data_record;
pub(crate) mod gap;
mod json_writer;
pub(crate) mod oversize;
pub(crate) mod redaction;
pub(crate) mod schema;
