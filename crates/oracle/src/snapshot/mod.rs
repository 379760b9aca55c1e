//! Snapshots: the rows that tables have, delivered among their changes.
//!
//! A table is read in chunks, in the order of its key, each as of the SCN at which it is read. A chunk is held
//! until the stream has delivered every commit up to its SCN, and no step reads beyond that before the chunk is
//! out. So it stands where it is true: what came before is in it, and what comes behind is not. Each row carries
//! itself as the table's frontier, so a restart goes on behind the last row that is safe (ADR 18).

mod chunk;
mod condition;
mod pending;
mod progress;

use std::collections::BTreeMap;

pub(crate) use chunk::{Chunk, order_of};
pub(crate) use condition::check_condition;
pub use pending::Pending;
pub use progress::Snapshot;

/// When tables are read without a signal (`cdc.snapshot.mode`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotMode {
    /// At the first start, and when a table joins that may have rows.
    Initial,
    /// At the first start; no redo is read.
    Only,
    /// Never.
    OnSignal,
}

/// How tables are read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotSettings {
    /// See [`SnapshotMode`].
    pub mode: SnapshotMode,
    /// Rows of a chunk, at most.
    pub chunk_rows: usize,
    /// How often a chunk is read again after an error.
    pub retries: u32,
    /// Chunks that wait for the stream, at most.
    pub held_chunks: usize,
    /// Tables that are read before the others, in this order.
    pub first_tables: Vec<String>,
    /// Conditions in SQL that the rows of a table must meet, by its name.
    pub conditions: BTreeMap<String, String>,
}

impl SnapshotSettings {
    /// What the rows of a table must meet in a snapshot that was asked for with a condition, or without.
    pub(crate) fn condition(&self, table: &str, asked: Option<&str>) -> Option<String> {
        let own = self.conditions.iter().find(|(name, _)| name.eq_ignore_ascii_case(table));
        match (own.map(|(_, condition)| condition.as_str()), asked) {
            (Some(own), Some(asked)) => Some(format!("({own}) AND ({asked})")),
            (own, asked) => own.or(asked).map(str::to_owned),
        }
    }
}
