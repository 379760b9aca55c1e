//! Tests against an in-memory log. The tests against the real broker are in the crate's `tests`
//! folder.

mod access;
mod client;
mod consumers;
mod gaps_and_snapshots;
mod golden;
mod history;
mod key_changes;
mod memory;
mod model;
mod options;
mod overlap;
mod oversize;
mod renames;
mod resources;
mod resuming;
mod retention;
mod rules;
mod sending;
mod sessions;
mod shapes;
mod times;
mod tokens;
pub(crate) mod trails;
mod transactions;
