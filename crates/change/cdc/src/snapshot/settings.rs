//! The snapshot settings of a source.

use std::collections::BTreeMap;

/// The setting that decides when a source takes a snapshot without a signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotMode {
    /// Take a snapshot at the first start, and when a table that may have rows becomes captured.
    Initial,
    /// Take a snapshot at the first start, and do not read changes from the database's log.
    Only,
    /// Take a snapshot only when a signal requests one.
    OnSignal,
}

/// The snapshot mode, chunking and filters of a source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotSettings {
    /// The setting that decides when a snapshot is taken without a signal.
    pub mode: SnapshotMode,
    /// The maximum number of rows in a chunk.
    pub chunk_rows: usize,
    /// The number of retries of a chunk after an error.
    pub retries: u32,
    /// The maximum number of snapshot chunks that are buffered in memory until the log reader
    /// reaches their positions.
    pub held_chunks: usize,
    /// Tables that are read before the others, in this order.
    pub first_tables: Vec<String>,
    /// SQL conditions that rows must meet, by table name.
    pub conditions: BTreeMap<String, String>,
}
