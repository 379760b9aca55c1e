//! Records for operators: events, heartbeats and dead letters.

pub(crate) mod dead_letter;
pub(crate) mod heartbeat;
pub(crate) mod ops;
mod record;
