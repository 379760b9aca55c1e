//! Reads the server's state, the source's catalog and the targets. Changes nothing.

pub(crate) mod catalog;
pub(crate) mod checks;
pub(crate) mod command;
pub(crate) mod copy;
mod message_keys;
mod moved_target;
mod needs;
mod obstacles;
mod outbox;
mod publication;
pub(crate) mod removal;
mod renames;
pub(crate) mod replication;
pub(crate) mod row_rules;
mod shape;
mod state;
pub(crate) mod stored_copy;
pub(crate) mod topics;
mod triggers;
