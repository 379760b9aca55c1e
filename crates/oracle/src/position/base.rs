//! The rarely changing part of a position, shared by many records.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{Chunks, Journaled, Released};
use crate::mining::StartFloor;
use crate::{Identity, Scn, TransactionKey};

/// All fields of a position other than the progress of each redo thread.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Base {
    /// The database and incarnation that the position belongs to. The value never changes.
    pub identity: Identity,
    /// A counter that is incremented at each task start and written into each journal chunk. A
    /// chunk with a higher generation than the stored offset's was never acknowledged.
    pub journal_generation: u64,
    /// The open transactions that this position expects to find in the journal.
    pub journaled: Journaled,
    /// The journal chunks of each transaction listed in `journaled`.
    pub chunks: BTreeMap<TransactionKey, Chunks>,
    /// A reserved field whose value is 0.
    pub schema_epoch: u64,
    /// Transactions that were discarded as orphaned or too old.
    pub released: Released,
    /// The snapshot's progress as JSON text. `None` if no snapshot was ever started.
    pub snapshot: Option<String>,
    /// Offset of the last signal that was handled.
    pub signal_offset: Option<u64>,
    /// Identifies the topic that `signal_offset` belongs to.
    pub signal_topic: Option<String>,
    /// Identifies the topic that `debezium_signal_offset` belongs to. Empty while that topic does
    /// not exist.
    pub debezium_signal_topic: Option<String>,
    /// Offset of the last record that was handled in Debezium's signal topic.
    pub debezium_signal_offset: Option<u64>,
    /// The SCN from which an operator's forward move skipped redo. It is kept until the gap has
    /// been reported.
    pub skipped_from: Option<Scn>,
    /// Tables that were added during streaming and wait for a snapshot, as serialized by the
    /// snapshot module.
    pub snapshot_pending: Option<String>,
    /// Tables whose rows DDL has changed without redo rows, as JSON text.
    pub(crate) stale_tables: Option<String>,
    /// The start SCN and the open transactions of a first start.
    pub floor: Option<StartFloor>,
    /// Offset fields that this release does not know. They are written back unchanged.
    pub extras: Map<String, Value>,
}
