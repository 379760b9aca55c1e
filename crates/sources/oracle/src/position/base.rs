//! The rarely changing part of a position, shared by many records.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::delivery_start::DeliveryStart;
use super::{Chunks, Journaled, Released};
use crate::mining::StartFloor;
use crate::{Identity, Scn, TransactionKey};

/// All fields of a position other than the progress of each redo thread.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Base {
    /// The database and incarnation that the position belongs to. The value never changes.
    pub identity: Identity,
    /// The number of the task run that stored this position. It increases at each task start.
    /// Journal records with a higher number were never acknowledged.
    pub journal_generation: u64,
    /// The open transactions that this position expects to find in the journal.
    pub journaled: Journaled,
    /// For each transaction in `journaled`, the records (chunks) that it has in the journal topic.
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
    /// The SCN from which redo was skipped when an operator moved the offset forward. It is cleared
    /// once the task has reported the skipped range.
    pub skipped_from: Option<Scn>,
    /// Tables that were added during streaming and wait for a snapshot, as serialized by the
    /// snapshot module.
    pub snapshot_pending: Option<String>,
    /// The tables that need a snapshot because DDL changed their rows without change records, as
    /// JSON text.
    pub(crate) stale_tables: Option<String>,
    /// The stale tables of which a baseline has begun since they became stale, as JSON text. The
    /// value is true once that baseline is complete.
    pub(crate) stale_baselines: Option<String>,
    /// The tables that have left or joined the captured set and are not yet read, as JSON text.
    pub(crate) joined_tables: Option<String>,
    /// The points at which the unfinished repeated snapshots on per-table topics began, as JSON text.
    pub(crate) snapshot_starts: Option<String>,
    /// The ID of the Debezium signal that keeps queued snapshots from beginning.
    pub(crate) snapshots_held_by: Option<String>,
    /// The renames of hidden columns that no stored description has, as JSON text.
    pub(crate) renamed_columns: Option<String>,
    /// The present names of the listed tables that were renamed, as JSON text.
    pub(crate) renamed_tables: Option<String>,
    /// The start of a repeated delivery, if mining starts earlier.
    pub(crate) delivery_start: Option<DeliveryStart>,
    /// Whether the connector has started again without an offset, and has yet to write the gaps.
    pub(crate) is_starting_over: bool,
    /// The SCN at which the connector first started capturing, and the transactions that were open
    /// at that time.
    pub floor: Option<StartFloor>,
    /// Offset fields that this release does not know. They are written back unchanged.
    pub extras: Map<String, Value>,
}

/// Parses `Base::stale_tables` or `Base::stale_baselines`.
pub(crate) fn table_flags(stored: Option<&str>) -> BTreeMap<String, bool> {
    stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}
