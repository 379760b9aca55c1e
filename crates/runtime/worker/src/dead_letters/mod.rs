//! Reads a sink's dead letters, and stores which of them were replayed or dismissed.
//! `task::dead_letters` writes them, and `herder::dead_letters` replays them.
//!
//! This module may import from `storage` and the lower layers.

mod letter;
mod queue;
pub(crate) mod reread;
mod resolved;

pub(crate) use letter::{CAUSE_HEADER, CONTEXT_PREFIX, Letter, LetterId, Origin, StoredCause};
pub(crate) use queue::{Counts, Queue};
