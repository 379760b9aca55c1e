//! Postpones rows that violate a unique index temporarily, until later changes resolve the
//! conflict.
//!
//! Such violations have two causes. The source may check an index only at the end of a statement or
//! transaction. Also, a snapshot's rows can be newer than the changes that follow them.
//!
//! The sink deletes the violating row from its table, which frees its old values, and keeps the new
//! version in memory as a "waiting row". Later changes to the row are applied to that version. The
//! sink inserts it again when a source transaction ends.
//!
//! If the row still violates the index, it is a bad record, unless a recent snapshot may be the
//! cause. In that case the waiting row is stored in the target, in the same transaction as the
//! checkpoint.

mod postpone;
mod retry;
mod schema_change;

use std::collections::BTreeMap;
use std::time::Instant;

use highwater_connector::{TopicPartition, advice, remedy};
pub(super) use retry::RowRetry;
pub(super) use schema_change::ReleasedRows;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::status::WaitingSummary;
use super::{Entry, is_from_snapshot};
use crate::error::{Result, code, stop};
use crate::shared::record::{Action, Row, TableName};
use crate::shared::settings::{InsertMode, Settings, WriteMode};
use crate::shared::sql::whole_row::{NamedValues, PartitionListing};
use crate::shared::sql::{Binding, ChildRows, KeyValues, Marker, Table};
use crate::shared::target::{CopyName, Target};

/// The estimated memory overhead in bytes of each column value in a postponed row, in addition to
/// its text.
const VALUE_OVERHEAD: usize = 64;

/// The table and key that identify a row which is postponed after a unique violation.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct WaitingRowId {
    /// The name of the row's table, or of its source partition, as `Shape::copy_name` returns it.
    copy: TableName,
    /// The row's key values. For a table without a key, all of the row's values.
    key: NamedValues,
    /// A number that distinguishes equal rows without a key. It counts from 0.
    #[serde(default)]
    nth: usize,
}

impl WaitingRowId {
    fn of(binding: &Binding, row: &Row) -> Self {
        let key = match &binding.shape.key[..] {
            [] => binding.values(row, 0..row.len()),
            key => binding.values(row, key.iter().copied()),
        };
        Self { copy: binding.shape.copy_name().table, key, nth: 0 }
    }
}

#[derive(Serialize, Deserialize)]
struct WaitingRow {
    table: TableName,
    source: Option<String>,
    /// The identity of the target table when the row was postponed. With `columns`, it reveals
    /// whether the table has since been replaced or altered.
    marker: Marker,
    columns: Vec<String>,
    values: NamedValues,
    /// The row's old values, which were deleted from the target table when the row was postponed.
    /// They are restored if the record is skipped.
    previous: Option<NamedValues>,
    /// The table's id in `highwater_snapshot_keys`, where snapshots track its rows. `None` for a
    /// table without a key.
    snapshot_id: Option<i64>,
    /// The stored list of partition key values to which this row's values must be added when the
    /// row is inserted. `None` if its source partition has no such list.
    #[serde(default)]
    listing: Option<PartitionListing>,
    /// The id of the row's source table, while a schema change of that table is unfinished. MySQL
    /// commits each of its statements, so after a crash the row's column names cannot be trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    migrating: Option<String>,
    /// The topic offset of the last record that changed this row.
    offset: i64,
    /// The last record that changed this row. `None` if the postponed row was loaded from the
    /// target's bookkeeping table.
    #[serde(skip)]
    entry: Option<Entry>,
    /// The index that rejected the row at its last retry.
    #[serde(skip)]
    violated_index: Option<String>,
}

impl WaitingRow {
    /// Builds the version that `entry` gives a row. `previous` supplies the values that `new` lacks.
    fn new(
        entry: &Entry,
        binding: &Binding,
        new: &Row,
        previous: Option<NamedValues>,
        snapshot_id: Option<i64>,
    ) -> Self {
        let mut values = previous.clone().unwrap_or_default();
        values.extend(binding.values(new, 0..new.len()));

        Self {
            table: binding.table.name.clone(),
            source: binding.shape.copy_name().source,
            marker: binding.table.marker.clone(),
            columns: binding.table.columns.iter().map(|column| column.name.clone()).collect(),
            values,
            previous,
            snapshot_id,
            listing: PartitionListing::of(binding),
            migrating: None,
            offset: entry.record.offset,
            entry: Some(entry.clone()),
            violated_index: None,
        }
    }

    fn bytes(&self) -> usize {
        let values = self.values.values().chain(self.previous.iter().flat_map(NamedValues::values));
        values.map(|value| value.as_ref().map_or(0, String::len) + VALUE_OVERHEAD).sum()
    }

    /// Returns true if `table` has not been replaced or altered since the row was postponed.
    fn belongs_to(&self, table: &Table) -> bool {
        // An added column changes the identity only of a row without a key.
        // Only a row with a key has a `snapshot_id`.
        let compared_count =
            if self.snapshot_id.is_some() { self.columns.len() } else { usize::MAX };
        let names = table.columns.iter().take(compared_count).map(|column| &column.name);

        self.marker.is_same(&table.marker) != Some(false) && self.columns.iter().eq(names)
    }
}

/// The rows from one topic partition that are postponed because they violate a unique index in the
/// target.
pub(crate) struct WaitingRows {
    partition: TopicPartition,
    rows: BTreeMap<WaitingRowId, WaitingRow>,
    bytes: usize,
    /// The time of the latest snapshot record, in microseconds. Changes committed before this time
    /// may be older than the snapshot's rows.
    ///
    /// Only tables with a secondary unique index are considered.
    horizon_us: i64,
    /// The commit time of the last streamed change since the last snapshot record, in microseconds.
    streamed_us: i64,
    /// Whether the postponed rows or the snapshot time have changed since they were last stored in
    /// the target.
    is_changed: bool,
    /// Whether the postponed rows must be reloaded from the target. This is true at startup and
    /// after a rollback.
    pub(super) is_outdated: bool,
    next_retry: Instant,
}

impl WaitingRows {
    pub(super) fn new(partition: TopicPartition) -> Self {
        Self {
            partition,
            rows: BTreeMap::new(),
            bytes: 0,
            horizon_us: 0,
            streamed_us: 0,
            is_changed: false,
            is_outdated: true,
            next_retry: Instant::now(),
        }
    }

    /// Describes the postponed rows by the first one. Returns `None` if there are none.
    pub(super) fn summary(&self) -> Option<WaitingSummary> {
        let first = self.rows.values().next()?;
        Some(WaitingSummary {
            count: self.rows.len() as u64,
            table: first.table.to_string(),
            index: first.violated_index.clone(),
        })
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.rows.is_empty()
    }

    fn add(&mut self, id: WaitingRowId, row: WaitingRow) {
        self.take(&id);

        self.bytes += row.bytes();
        self.is_changed = true;
        self.rows.insert(id, row);
    }

    /// Returns the id of the last postponed row with the same table and key as `id`. A table
    /// without a key can have several such rows.
    fn last_duplicate(&self, id: WaitingRowId) -> Option<WaitingRowId> {
        let end = WaitingRowId { nth: usize::MAX, ..id.clone() };
        self.rows.range(id..end).next_back().map(|(id, _)| id.clone())
    }

    /// Adds a row after those with the same table and key.
    fn add_duplicate(&mut self, mut id: WaitingRowId, row: WaitingRow) {
        id.nth = self.last_duplicate(id.clone()).map_or(0, |last| last.nth + 1);
        self.add(id, row);
    }

    /// Postpones the new version of a row. It replaces a postponed row with the same key. In a
    /// table without a key, identical rows are all kept.
    fn add_version(&mut self, binding: &Binding, new: &Row, row: WaitingRow) {
        let id = WaitingRowId::of(binding, new);
        if binding.shape.key.is_empty() {
            self.add_duplicate(id, row);
        } else {
            self.add(id, row);
        }
    }

    fn take(&mut self, id: &WaitingRowId) -> Option<WaitingRow> {
        let row = self.rows.remove(id)?;

        self.bytes -= row.bytes();
        self.is_changed = true;
        Some(row)
    }

    /// Removes and returns the postponed rows that satisfy `condition`.
    fn take_all(
        &mut self,
        condition: impl Fn(&WaitingRowId, &WaitingRow) -> bool,
    ) -> Vec<(WaitingRowId, WaitingRow)> {
        let chosen = self.rows.iter().filter(|(id, row)| condition(id, row));
        let ids: Vec<_> = chosen.map(|(id, _)| id.clone()).collect();
        ids.into_iter().filter_map(|id| self.take(&id).map(|row| (id, row))).collect()
    }

    /// Discards the rows of a table. Returns true if there were any.
    pub(super) fn discard(&mut self, binding: &Binding) -> bool {
        let CopyName { table, .. } = binding.shape.copy_name();
        !self.take_all(|id, _| id.copy == table).is_empty()
    }

    /// Returns true if a postponed row of the child table may have a foreign key to one of the rows
    /// in `parents`.
    pub(super) fn may_refer(&self, child: &ChildRows<'_>, parents: &[KeyValues]) -> bool {
        let mut rows = self.rows.values().filter(|row| row.table == child.table.name);
        rows.any(|row| child.may_refer(&row.values, parents))
    }

    /// Returns true if `entry` changes a postponed row. Such an entry must be applied on its own.
    pub(super) fn is_changed_by(&self, entry: &Entry) -> bool {
        if self.rows.is_empty() {
            return false;
        }
        let Some((binding, action)) = entry.action() else { return false };

        let mut rows = old_row(binding, action).into_iter().chain(keyed_row(binding, action));
        rows.any(|row| self.last_duplicate(WaitingRowId::of(binding, row)).is_some())
    }

    /// Applies a change to the postponed rows in memory. Returns false if the change must also be
    /// written to the target table.
    pub(super) fn absorb(&mut self, entry: &Entry) -> bool {
        let Some((binding, action)) = entry.action() else { return false };
        let Some(new) = action.row() else { return false };

        let old = old_row(binding, action).map(|old| WaitingRowId::of(binding, old));
        let old = old.and_then(|old| self.last_duplicate(old));
        let Some(mut row) = old.and_then(|old| self.take(&old)) else {
            // The change moves another row to the key of a waiting row, which is therefore stale.
            self.take(&WaitingRowId::of(binding, new));
            return false;
        };

        // Without a key, the statement would delete an identical row that does not wait.
        if matches!(action, Action::Delete(_)) {
            return binding.shape.key.is_empty();
        }

        row.values.extend(binding.values(new, 0..new.len()));
        row.offset = entry.record.offset;
        row.entry = Some(entry.clone());
        self.add_version(binding, new, row);
        true
    }

    /// Updates the times of the latest snapshot record and the latest streamed change from `batch`.
    fn observe(&mut self, batch: &[Entry]) {
        for entry in batch {
            let Some((binding, action)) = entry.action() else { continue };
            let commit_us = entry.hw.as_ref().and_then(|hw| hw.commit_time_us);

            if !is_from_snapshot(entry) {
                self.streamed_us = commit_us.unwrap_or(i64::MAX);
            } else {
                let appended_us = entry.record.timestamp.saturating_mul(1_000);
                let time_us = appended_us.max(commit_us.unwrap_or(0));
                self.note_snapshot(binding, time_us, matches!(action, Action::SnapshotEnd));
            }
        }
    }

    /// Records that a table has snapshot rows from as late as `time_us`. If the snapshot `has_ended`,
    /// the next commit stores that time.
    fn note_snapshot(&mut self, binding: &Binding, time_us: i64, has_ended: bool) {
        if has_second_unique_index(binding) {
            self.horizon_us = time_us;
            self.streamed_us = 0;
            self.is_changed |= has_ended;
        }
    }

    /// Returns true if the streamed changes have caught up with the last snapshot, which can then
    /// no longer explain a violation.
    fn is_past_snapshot(&self) -> bool {
        self.streamed_us > self.horizon_us
    }

    /// Loads the rows from the target's bookkeeping table, at startup and after a rollback.
    pub(super) async fn load_if_outdated(&mut self, target: &mut Target) -> Result<()> {
        if !self.is_outdated {
            return Ok(());
        }

        let (horizon_us, rows) =
            target.waiting_rows::<(WaitingRowId, WaitingRow)>(&self.partition).await?;
        *self = Self { horizon_us, ..Self::new(self.partition.clone()) };
        for (id, row) in rows {
            self.add(id, row);
        }

        self.is_changed = false;
        self.is_outdated = false;
        Ok(())
    }

    /// Saves the rows to the target's bookkeeping table, in the open transaction.
    pub(super) async fn store_if_changed(&mut self, target: &mut Target) -> Result<()> {
        if !self.is_changed {
            return Ok(());
        }

        self.is_changed = false;
        let rows: Vec<_> = self.rows.iter().collect();
        target.store_waiting_rows(&self.partition, self.horizon_us, &rows).await
    }
}

/// Returns true if a table has a unique index other than that of the records' key.
pub(super) fn has_second_unique_index(binding: &Binding) -> bool {
    binding.table.unique_count > usize::from(binding.has_unique_key)
}

/// Returns the row image that identifies the existing target row of a change. That is the old image
/// if there is one, or else the new image in a table with a key.
fn old_row<'a>(binding: &Binding, action: &'a Action) -> Option<&'a Row> {
    match action {
        Action::Update { before: Some(old), .. } | Action::Delete(old) => Some(old),
        _ => keyed_row(binding, action),
    }
}

/// Returns the row of a change, if its table has a key.
fn keyed_row<'a>(binding: &Binding, action: &'a Action) -> Option<&'a Row> {
    if binding.shape.key.is_empty() { None } else { action.row() }
}

/// Fails if the target stores postponed rows for `partition`. A task that cannot insert them calls
/// this.
pub(super) async fn reject_abandoned_rows(
    target: &mut Target,
    settings: &Settings,
    partition: &TopicPartition,
) -> Result<()> {
    let (_, rows) = target.waiting_rows::<IgnoredAny>(partition).await?;
    if rows.is_empty() {
        return Ok(());
    }

    // A file's user cannot change a mode as easily, so the remedy names only those that differ.
    let mut needed = vec![("unique.checks.deferred", "true")];
    if settings.write_mode != WriteMode::Mirror {
        needed.push(("write.mode", "mirror"));
    }
    if settings.insert_mode != InsertMode::Upsert {
        needed.push(("insert.mode", "upsert"));
    }

    let restore = remedy::Action::set_all(&needed);
    let what = "rows wait in the target for a unique value, and this task cannot insert them";
    let remedy = advice!(
        "restore the settings under which they wait: {restore}. If the topics have several partitions, also \
         set tasks.max to their number"
    );
    Err(stop(code::TABLE, what, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{
        bind, binding, delete, identity, keyless_binding, partition, row, shape, snapshot_row,
        streamed, table, upsert,
    };

    /// Returns the state after these changes were postponed.
    fn waiting(entries: &[Entry]) -> WaitingRows {
        let mut waiting = WaitingRows::new(partition());
        for entry in entries {
            let (binding, action) = entry.action().unwrap();
            let new = action.row().unwrap();
            waiting.add_version(binding, new, WaitingRow::new(entry, binding, new, None, None));
        }
        waiting
    }

    fn values(waiting: &WaitingRows) -> Vec<String> {
        let text = |row: &WaitingRow| Vec::from_iter(row.values.values().flatten().cloned());
        waiting.rows.values().map(|row| text(row).join(" ")).collect()
    }

    #[test]
    fn a_waiting_row_follows_a_key_change_and_keeps_its_unchanged_values() {
        let orders = binding("orders");
        let mut waiting = waiting(&[upsert(&orders, ["1", "10"])]);
        let before = Some(row(["1", "?"]));
        let moved =
            streamed(&orders, Action::Update { before, after: row(["2", "?"]), inserts: true });

        assert!(!waiting.is_changed_by(&upsert(&orders, ["2", "20"])));
        assert!(waiting.is_changed_by(&moved));
        assert!(waiting.absorb(&moved));
        assert_eq!(values(&waiting), ["2 10"]);
    }

    #[test]
    fn a_row_that_moves_to_the_key_of_a_waiting_row_replaces_it() {
        let orders = binding("orders");
        let mut waiting = waiting(&[upsert(&orders, ["1", "10"])]);
        let before = Some(row(["7", "?"]));
        let moved =
            streamed(&orders, Action::Update { before, after: row(["1", "70"]), inserts: true });

        assert!(!waiting.absorb(&moved));
        assert!(!waiting.has_rows());
        assert_eq!(waiting.bytes, 0);
    }

    #[test]
    fn a_delete_removes_one_of_several_equal_rows_without_a_key() {
        let log = keyless_binding("log");
        let insert = streamed(&log, Action::Insert(row(["1", "1"])));
        let mut waiting = waiting(&[insert.clone(), insert]);

        assert!(waiting.absorb(&delete(&log, ["1", "1"])));
        assert_eq!(values(&waiting), ["1 1"]);
    }

    #[test]
    fn discarding_a_table_keeps_the_rows_of_the_others() {
        let orders = binding("orders");
        let mut waiting =
            waiting(&[upsert(&orders, ["1", "10"]), upsert(&binding("users"), ["2", "20"])]);

        assert!(waiting.discard(&orders));
        assert!(!waiting.discard(&orders));
        let summary = waiting.summary().unwrap();
        assert_eq!((summary.count, summary.table.as_str()), (1, "users"));
    }

    #[test]
    fn a_snapshot_explains_violations_until_a_later_change_arrives() {
        let users =
            bind(&shape("users", identity("1")), Table { unique_count: 2, ..table("users") });
        let mut read = snapshot_row(&users, ["1", "1"]);
        read.record.timestamp = 5;
        let mut waiting = waiting(&[]);
        waiting.observe(&[read]);

        for (committed_us, is_past) in [(4_000, false), (5_000, false), (5_001, true)] {
            let mut change = upsert(&users, ["1", "2"]);
            change.hw.as_mut().unwrap().commit_time_us = Some(committed_us);
            waiting.observe(&[change]);
            assert_eq!(waiting.is_past_snapshot(), is_past, "{committed_us}");
        }
    }
}
