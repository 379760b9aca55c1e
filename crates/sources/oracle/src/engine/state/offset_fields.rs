//! Reads and changes the engine's state that exists only in the offset.

use std::collections::BTreeMap;

use highwater_cdc::snapshot::Pending;

use crate::delivery::SnapshotStart;
use crate::position::{Base, CommitPoint, Position, Progress, Skip};
use crate::{OracleError, RedoRow, Scn, TransactionKey};

/// The offset's field `snapshot_starts`, by table name.
type Starts = BTreeMap<String, SnapshotStart>;

/// The offset's fields in which the engine's parts store their state.
pub(in crate::engine) trait OffsetFields {
    fn position(&self) -> &Position;

    /// Returns the fields for modification. Only later positions carry the change.
    fn base(&mut self) -> &mut Base;

    fn pending_snapshots(&self) -> Pending {
        Pending::read(self.position().base.snapshot_pending.as_deref())
    }

    /// Adds tables to those waiting for a snapshot.
    fn add_pending_snapshots(&mut self, tables: impl IntoIterator<Item = String>) {
        let mut pending = self.pending_snapshots();
        pending.0.extend(tables);
        self.base().snapshot_pending = pending.write();
    }

    /// Decodes the field `snapshot_starts`, lets `change` read or edit it, and stores it again.
    fn change_snapshot_starts<T>(&mut self, change: impl FnOnce(&mut Starts) -> T) -> T {
        let stored = &mut self.base().snapshot_starts;
        // Only this function writes the field, so only an edited offset can have invalid JSON. A
        // snapshot without a start writes no tombstones.
        let mut starts: Starts =
            stored.as_deref().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let result = change(&mut starts);
        *stored = if starts.is_empty() { None } else { serde_json::to_string(&starts).ok() };
        result
    }
}

impl OffsetFields for Progress {
    fn position(&self) -> &Position {
        Self::position(self)
    }

    fn base(&mut self) -> &mut Base {
        Self::base(self)
    }
}

impl Progress {
    /// Removes a transaction that ended at SCN `end` from the offset's list of transactions in the
    /// journal topic.
    pub(in crate::engine) fn unlist_journaled(&mut self, key: TransactionKey, end: Scn) {
        let listed = self.position().base.journaled.get(&key);
        // Transaction keys are reused, so an entry that begins after `end` is another transaction.
        if listed.is_some_and(|first| first.scn <= end) {
            self.journaled().remove(&key);
        }
    }

    /// Returns true if a DDL was already acknowledged and is only being read again.
    pub(in crate::engine) fn was_acknowledged(&self, ddl: &RedoRow) -> Result<bool, OracleError> {
        // A DDL statement counts as a transaction of one change.
        let commit = CommitPoint { key: ddl.transaction, at: ddl.at };
        Ok(self.skip(&commit, 1)? == Skip::Whole)
    }
}
