//! When and how tables are read.

use std::collections::BTreeMap;

/// When tables are read without a signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotMode {
    /// At the first start, and when a table that may have rows becomes captured.
    Initial,
    /// At the first start; the database's log is not read.
    Only,
    /// Never.
    OnSignal,
}

/// How tables are read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotSettings {
    /// When tables are read without a signal.
    pub mode: SnapshotMode,
    /// The most rows in a chunk.
    pub chunk_rows: usize,
    /// How often a chunk is retried after an error.
    pub retries: u32,
    /// The most chunks that wait for the log reader.
    pub held_chunks: usize,
    /// Tables that are read before the others, in this order.
    pub first_tables: Vec<String>,
    /// SQL conditions that rows must meet, by table name.
    pub conditions: BTreeMap<String, String>,
}
