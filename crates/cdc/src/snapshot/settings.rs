//! The snapshot settings of a source.

use std::collections::BTreeMap;

/// The occasions on which tables are read without a signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotMode {
    /// At the first start, and when a table that may have rows becomes captured.
    Initial,
    /// At the first start; the database's log is not read.
    Only,
    /// Never.
    OnSignal,
}

/// The snapshot mode, chunking and filters of a source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotSettings {
    /// The occasions on which tables are read without a signal.
    pub mode: SnapshotMode,
    /// The maximum number of rows in a chunk.
    pub chunk_rows: usize,
    /// The number of retries of a chunk after an error.
    pub retries: u32,
    /// The maximum number of chunks that wait for the log reader.
    pub held_chunks: usize,
    /// Tables that are read before the others, in this order.
    pub first_tables: Vec<String>,
    /// SQL conditions that rows must meet, by table name.
    pub conditions: BTreeMap<String, String>,
}
