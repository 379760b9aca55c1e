//! Reads and formats each chunk of a topic once for all connections at the same position. Uses
//! `pipeline` and the folders below it.

pub(crate) mod chunk;
pub(crate) mod group;
pub(crate) mod log_status;
