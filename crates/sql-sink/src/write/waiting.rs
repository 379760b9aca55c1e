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

mod schema_change;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use highwater_connector::remedy;
use highwater_connector::{Retry, TopicPartition};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::apply::Applier;
use super::{Entry, is_from_snapshot};
use crate::error::{Result, SinkError, bad_record, code, stop};
use crate::record::{Action, Row, TableName};
use crate::sql::whole_row::{self, Listing, Values};
use crate::sql::{Binding, ChildRows, Dialect as _, KeyValues, Marker, Statement, Table, steps};
use crate::target::{Cleanup, CopyEvent, CopyName, Violation};
use crate::types::SqlType;

/// The maximum total size in bytes of the rows that are postponed after a unique violation.
const MAX_BYTES: usize = 64 << 20;

/// The estimated memory overhead in bytes of each column value in a postponed row, in addition to
/// its text.
const VALUE_OVERHEAD: usize = 64;

/// Limits the retries of postponed rows to 1/`RETRY_SHARE` of the writer's time, while a snapshot
/// may be the cause of their unique violations.
const RETRY_SHARE: u32 = 10;

const SAVE: &str = "SAVEPOINT waiting";
const UNDO: &str = "ROLLBACK TO SAVEPOINT waiting";
const RELEASE: &str = "RELEASE SAVEPOINT waiting";

/// The table and key that identify a row which is postponed after a unique violation.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct RowId {
    /// The name of the row's table, or of its source partition, as `Shape::copy_name` returns it.
    copy: TableName,
    /// The row's key values. For a table without a key, all of the row's values.
    key: Values,
    /// A number that distinguishes equal rows without a key. It counts from 0.
    #[serde(default)]
    nth: usize,
}

impl RowId {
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
    values: Values,
    /// The row's old values, which were deleted from the target table when the row was postponed.
    /// They are restored if the record is skipped.
    previous: Option<Values>,
    /// The table's id in `highwater_snapshot_keys`, where snapshots track its rows. `None` for a
    /// table without a key.
    snapshot_id: Option<i64>,
    /// The stored list of partition key values to which this row's values must be added when the
    /// row is inserted. `None` if its source partition has no such list.
    #[serde(default)]
    listing: Option<Listing>,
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
}

impl WaitingRow {
    fn bytes(&self) -> usize {
        let values = self.values.values().chain(self.previous.iter().flat_map(Values::values));
        values.map(|value| value.as_ref().map_or(0, String::len) + VALUE_OVERHEAD).sum()
    }

    fn belongs_to(&self, table: &Table) -> bool {
        // An added column changes the identity only of a row without a key.
        let compared = if self.snapshot_id.is_some() { self.columns.len() } else { usize::MAX };
        self.marker.is_same(&table.marker) != Some(false)
            && self.columns.iter().eq(table
                .columns
                .iter()
                .take(compared)
                .map(|column| &column.name))
    }
}

/// The rows from one topic partition that are postponed because they violate a unique index in the
/// target.
pub(super) struct Waiting {
    partition: TopicPartition,
    rows: BTreeMap<RowId, WaitingRow>,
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

impl Waiting {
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

    /// Returns the number of postponed rows and the table name of the first one, or `None` if there
    /// are none.
    pub(super) fn summary(&self) -> Option<(u64, String)> {
        Some((self.rows.len() as u64, self.rows.values().next()?.table.to_string()))
    }

    fn add(&mut self, id: RowId, row: WaitingRow) {
        self.take(&id);
        (self.bytes, self.is_changed) = (self.bytes + row.bytes(), true);
        self.rows.insert(id, row);
    }

    /// Returns the id of the last postponed row with the same table and key as `id`. A table
    /// without a key can have several such rows.
    fn last_copy(&self, id: RowId) -> Option<RowId> {
        let end = RowId { nth: usize::MAX, ..id.clone() };
        self.rows.range(id..end).next_back().map(|(id, _)| id.clone())
    }

    /// Postpones the new version of a row. It replaces a postponed row with the same key. In a
    /// table without a key, identical rows are all kept.
    fn add_version(&mut self, binding: &Binding, new: &Row, row: WaitingRow) {
        let mut id = RowId::of(binding, new);
        if binding.shape.key.is_empty() {
            id.nth = self.last_copy(id.clone()).map_or(0, |last| last.nth + 1);
        }
        self.add(id, row);
    }

    fn take(&mut self, id: &RowId) -> Option<WaitingRow> {
        let row = self.rows.remove(id)?;
        (self.bytes, self.is_changed) = (self.bytes - row.bytes(), true);
        Some(row)
    }

    /// Removes the postponed rows that satisfy `condition`, and returns the names of their tables.
    fn remove(&mut self, condition: impl Fn(&RowId, &WaitingRow) -> bool) -> Vec<CopyName> {
        let chosen = self.rows.iter().filter(|(id, row)| condition(id, row));
        let ids: Vec<_> = chosen.map(|(id, _)| id.clone()).collect();
        let name = |id: RowId| Some(CopyName { source: self.take(&id)?.source, table: id.copy });
        let mut names: Vec<_> = ids.into_iter().filter_map(name).collect();
        names.dedup_by(|first, second| first.table == second.table);
        names
    }

    /// Returns true if a postponed row of the child table may have a foreign key to one of the rows
    /// in `parents`.
    pub(super) fn may_refer(&self, child: &ChildRows<'_>, parents: &[KeyValues]) -> bool {
        let mut rows = self.rows.values().filter(|row| row.table == child.table.name);
        rows.any(|row| child.may_refer(&row.values, parents))
    }

    /// Returns true if `entry` changes a row that is postponed after a unique violation. Such an
    /// entry must be applied on its own.
    pub(super) fn is_changed_by(&self, entry: &Entry) -> bool {
        let change = entry.action().filter(|_| !self.rows.is_empty());
        let Some((binding, action)) = change else { return false };
        let new = action.row().filter(|_| !binding.shape.key.is_empty());
        let mut rows = old_row(binding, action).into_iter().chain(new);
        rows.any(|row| self.last_copy(RowId::of(binding, row)).is_some())
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.rows.is_empty()
    }

    /// Applies a change to the postponed rows in memory. Returns false if the change must also be
    /// written to the target table.
    pub(super) fn absorb(&mut self, entry: &Entry) -> bool {
        let Some((binding, action)) = entry.action() else { return false };
        let (has_key, Some(new)) = (!binding.shape.key.is_empty(), action.row()) else {
            return false;
        };

        let old = old_row(binding, action).and_then(|old| self.last_copy(RowId::of(binding, old)));
        let Some(mut row) = old.and_then(|old| self.take(&old)) else {
            // The change moves another row to the key of a waiting row, which is therefore stale.
            self.take(&RowId::of(binding, new));
            return false;
        };
        if matches!(action, Action::Delete(_)) {
            return !has_key;
        }

        row.values.extend(binding.values(new, 0..new.len()));
        let row = WaitingRow { offset: entry.record.offset, entry: Some(entry.clone()), ..row };
        self.add_version(binding, new, row);
        true
    }

    /// Updates the times of the latest snapshot record and the latest streamed change from `batch`.
    fn observe(&mut self, batch: &[Entry]) {
        for entry in batch {
            let Some((binding, action)) = entry.action() else { continue };
            let committed = entry.hw.as_ref().and_then(|hw| hw.commit_time_us);
            if !is_from_snapshot(entry) {
                self.streamed_us = committed.unwrap_or(i64::MAX);
            } else if binding.table.unique_count > usize::from(binding.has_unique_key) {
                let appended = entry.record.timestamp.saturating_mul(1_000);
                self.horizon_us = appended.max(committed.unwrap_or(0));
                self.streamed_us = 0;
                self.is_changed |= *action == Action::SnapshotEnd;
            }
        }
    }
}

/// Returns the row image that identifies the existing target row of a change. That is the old image
/// if there is one, or else the new image in a table with a key.
fn old_row<'a>(binding: &Binding, action: &'a Action) -> Option<&'a Row> {
    match action {
        Action::Update { before: Some(old), .. } | Action::Delete(old) => Some(old),
        _ => action.row().filter(|_| !binding.shape.key.is_empty()),
    }
}

/// Returns true if the key columns of `row` equal `key` exactly. A case-insensitive collation can
/// also match a row with a different source key, and that row must not be replaced.
fn has_exact_key(table: &Table, row: &Values, key: &Values) -> bool {
    table.columns.iter().filter(|column| matches!(column.kind, SqlType::Text(_))).all(|column| {
        let is_padded = ["char(", "character("].iter().any(|it| column.declared.starts_with(it));
        let text = |values: &Values| {
            let text = values.get(&column.name)?.as_deref()?;
            Some(if is_padded { text.trim_end_matches(' ') } else { text }.to_owned())
        };
        text(key).is_none_or(|wanted| text(row) == Some(wanted))
    })
}

impl Applier {
    /// Loads the postponed rows from the target's bookkeeping table, at startup and after a
    /// rollback.
    pub(super) async fn load_waiting(&mut self) -> Result<()> {
        let Some(waiting) = self.waiting.as_mut().filter(|waiting| waiting.is_outdated) else {
            return Ok(());
        };
        let (horizon_us, rows): (i64, Vec<(RowId, WaitingRow)>) =
            self.target.waiting_rows(&waiting.partition).await?;
        *waiting = Waiting { horizon_us, ..Waiting::new(waiting.partition.clone()) };
        rows.into_iter().for_each(|(id, row)| waiting.add(id, row));
        (waiting.is_changed, waiting.is_outdated) = (false, false);
        Ok(())
    }

    /// Saves the postponed rows to the target's bookkeeping table in the open transaction, if they
    /// have changed.
    pub(super) async fn store_waiting(&mut self) -> Result<()> {
        let Some(waiting) = self.waiting.as_mut().filter(|waiting| waiting.is_changed) else {
            return Ok(());
        };
        waiting.is_changed = false;
        let rows: Vec<_> = waiting.rows.iter().collect();
        self.target.store_waiting_rows(&waiting.partition, waiting.horizon_us, &rows).await
    }

    /// Postpones a change that violates a unique index. Deletes the row's old version from the
    /// target table, and keeps the new version in memory.
    ///
    /// Returns false and changes nothing if the row cannot be postponed.
    pub(super) async fn postpone(&mut self, entry: &Entry) -> Result<bool> {
        let (Some(waiting), Some((binding, action))) = (&self.waiting, entry.action()) else {
            return Ok(false);
        };
        let Some(new) = action.row().filter(|_| !matches!(action, Action::Delete(_))) else {
            return Ok(false);
        };

        let id = RowId::of(binding, new);
        let has_key = !binding.shape.key.is_empty();
        let is_partial = binding.values(new, binding.written()).len() < binding.written().count();
        if waiting.bytes > MAX_BYTES || !has_key && (is_partial || binding.has_own_columns()) {
            return Ok(false);
        }

        let old = old_row(binding, action);
        let mut previous = old.filter(|_| !has_key).map(|old| binding.values(old, 0..old.len()));
        let keys = old.map(|old| RowId::of(binding, old).key).into_iter().chain([id.key]);
        let mut keys: Vec<_> = keys.filter(|_| has_key).collect();
        keys.dedup();
        for key in &keys {
            let sql = whole_row::select(self.settings.engine(), &binding.table, key);
            for fields in self.target.query(&sql).await? {
                let found = whole_row::parse(&binding.table, &fields);
                if !keys.iter().any(|key| has_exact_key(&binding.table, &found, key)) {
                    return Ok(false);
                }
                previous.get_or_insert(found);
            }
        }

        let removed = old.into_iter().chain(has_key.then_some(new));
        if previous.is_some() && !self.take_out(binding, removed.collect()).await? {
            return Ok(false);
        }
        if previous.is_none() && is_partial {
            self.counts.incomplete += 1;
            self.target.note(&binding.shape, CopyEvent::MissedChange).await?;
        }

        let mut values = previous.clone().unwrap_or_default();
        values.extend(binding.values(new, 0..new.len()));
        let row = WaitingRow {
            table: binding.table.name.clone(),
            source: binding.shape.copy_name().source,
            marker: binding.table.marker.clone(),
            columns: binding.table.columns.iter().map(|column| column.name.clone()).collect(),
            values,
            previous,
            snapshot_id: self.snapshot_keys(binding).filter(|_| has_key).map(|keys| keys.table_id),
            listing: Listing::of(binding),
            migrating: None,
            offset: entry.record.offset,
            entry: Some(entry.clone()),
        };
        if let Some(waiting) = &mut self.waiting {
            waiting.add_version(binding, new, row);
        }
        self.counts.rows += 1;
        Ok(true)
    }

    /// Prepares for an update that changes the key of a postponed row. If a snapshot has already
    /// written a target row with the new key, that row is deleted.
    pub(super) async fn make_room(&mut self, entry: &Entry) -> Result<()> {
        let (Some(waiting), Some((binding, Action::Update { before: Some(old), after, .. }))) =
            (&self.waiting, entry.action())
        else {
            return Ok(());
        };

        let old_id = RowId::of(binding, old);
        let new_id = RowId::of(binding, after);
        if binding.shape.key.is_empty() || old_id == new_id || !waiting.rows.contains_key(&old_id) {
            return Ok(());
        }

        let sql = whole_row::select(self.settings.engine(), &binding.table, &new_id.key);
        let is_occupied = self.target.query(&sql).await?.iter().any(|fields| {
            has_exact_key(&binding.table, &whole_row::parse(&binding.table, fields), &new_id.key)
        });
        if is_occupied && !self.take_out(binding, vec![after]).await? {
            let table = &binding.table.name;
            return Err(bad_record(format!(
                "table {table} has another row with the new key, which a foreign key or trigger keeps there"
            )));
        }
        Ok(())
    }

    /// Fails if the target stores postponed rows for `partition`, but this task is not able to
    /// insert them.
    pub(super) async fn reject_abandoned_rows(&mut self, partition: &TopicPartition) -> Result<()> {
        if self.waiting.is_some()
            || self.target.waiting_rows::<IgnoredAny>(partition).await?.1.is_empty()
        {
            return Ok(());
        }

        Err(stop(
            code::TABLE,
            "rows wait in the target for a unique value, and this task cannot insert them",
            format!(
                "restore the settings under which they wait: {}. If the topics have several partitions, also \
                 set tasks.max to their number",
                remedy::Action::set_all(&[
                    ("unique.checks.deferred", "true"),
                    ("write.mode", "mirror"),
                    ("insert.mode", "upsert")
                ])
            ),
        ))
    }

    /// Discards the postponed rows of a table that is truncated, or whose snapshot begins. Returns
    /// true if there were any.
    pub(super) fn discard_waiting(&mut self, binding: &Binding) -> bool {
        let copy = binding.shape.copy_name().table;
        self.waiting.as_mut().is_some_and(|all| !all.remove(|id, _| id.copy == copy).is_empty())
    }

    /// Deletes rows without changing any other table. Returns false if the target does not allow that.
    async fn take_out(&mut self, binding: &Binding, rows: Vec<&Row>) -> Result<bool> {
        let deletes: Vec<_> = rows.into_iter().cloned().map(Action::Delete).collect();
        let steps = steps(deletes.iter().map(|delete| (binding, delete)));
        let engine = self.settings.engine();
        let statements: Vec<_> = steps.iter().flat_map(|it| engine.statements(it, None)).collect();
        let cleanup = Cleanup { tables: &[binding], statements: &statements, empties: false };
        // The row returns, so the target's actions must not run even if a clean-up may cascade.
        let mut settings = Arc::clone(&self.settings);
        if settings.cleanup_cascades {
            Arc::make_mut(&mut settings).cleanup_cascades = false;
        }

        self.target.execute(SAVE).await?;
        let is_suspended = binding.table.is_linked && self.suspend_foreign_keys().await?;
        let is_removed = match self.target.clean_up(&settings, &cleanup).await {
            Err(error) if error.retry == Retry::Never => {
                self.target.execute(UNDO).await?;
                false
            }
            removed => removed.map(|_| true)?,
        };
        if is_suspended {
            self.target.resume_foreign_keys().await?;
        }
        self.target.execute(RELEASE).await.map(|_| is_removed)
    }

    /// Tries to insert the postponed rows into their tables, if `batch` ends a source transaction.
    /// On failure, returns the error and the index of the entry that failed.
    pub(super) async fn settle(&mut self, batch: &[Entry]) -> Result<(), (usize, SinkError)> {
        let Some(waiting) = &mut self.waiting else { return Ok(()) };
        waiting.observe(batch);
        let started = Instant::now();
        let is_past = waiting.streamed_us > waiting.horizon_us;
        let is_due = waiting.is_changed || is_past || started >= waiting.next_retry;
        if !is_due || batch.last().is_some_and(|entry| !entry.is_boundary) {
            return Ok(());
        }

        let mut rows: Vec<_> =
            waiting.rows.iter().map(|(id, it)| (it.offset, id.clone())).collect();
        rows.sort();
        let mut tables = HashMap::new();
        for (offset, id) in rows {
            let at = batch.iter().position(|entry| entry.record.offset >= offset).unwrap_or(0);
            self.retry(&id, is_past, &mut tables).await.map_err(|error| (at, error))?;
        }

        if let Some(waiting) = &mut self.waiting {
            waiting.next_retry = started + started.elapsed() * RETRY_SHARE;
        }
        Ok(())
    }

    /// Tries to insert one postponed row into its target table.
    ///
    /// `is_past` is true if the streamed changes have caught up with the last snapshot. `tables` is
    /// a cache of table definitions.
    async fn retry(
        &mut self,
        id: &RowId,
        is_past: bool,
        tables: &mut HashMap<TableName, Option<Table>>,
    ) -> Result<()> {
        let Some(waiting) = &mut self.waiting else { return Ok(()) };
        let was_changed = waiting.is_changed;
        let partition = waiting.partition.clone();
        let Some(row) = waiting.take(id) else { return Ok(()) };
        if let Some(table_id) = &row.migrating
            && let Some(mapping) = self.mapping(table_id).await?
        {
            return self.report_lost_rows(&mapping).await;
        }
        if !tables.contains_key(&row.table) {
            tables.insert(row.table.clone(), self.target.describe(&row.table).await?);
        }

        let name = CopyName { table: id.copy.clone(), source: row.source.clone() };
        let table = tables.get(&row.table).and_then(Option::as_ref);
        let Some(table) = table.filter(|table| row.belongs_to(table)) else {
            // After a schema change, only a snapshot can supply the row.
            return self.target.note_named(name, CopyEvent::Unfilled).await;
        };

        let engine = self.settings.engine();
        let kept = row.snapshot_id.and_then(|it| whole_row::keep(engine, table, &id.key, it));
        let insertion = |values: &Values, key: &Values| {
            let listed = row.listing.as_ref().map(|list| list.addition(engine, table, key));
            [whole_row::insert(engine, table, values)].into_iter().chain(listed).collect::<Vec<_>>()
        };
        let mut statements = insertion(&row.values, &id.key);
        statements.extend(kept);
        self.tables.spellings.remove(&row.table);
        let Some(error) = self.try_to_insert(&statements).await? else { return Ok(()) };
        let restoration = row.previous.as_ref().map(|previous| insertion(previous, previous));
        if Violation::of(&error) == Some(Violation::Unique)
            && (!is_past || self.target.copy_state(&id.copy).await?.has_snapshot())
        {
            if let Some(waiting) = &mut self.waiting {
                waiting.add(id.clone(), row);
                waiting.is_changed = was_changed;
            }
            return Ok(());
        }

        let entry = row.entry.unwrap_or_else(|| Entry::boundary(partition, row.offset + 1));
        let error = match entry.change {
            Some(_) => error,
            None => bad_record(format!("in table {}, {}", row.table, error.what)),
        };
        self.reject(&entry, error).await?;
        self.try_to_insert(&restoration.unwrap_or_default()).await?;
        self.target.note_named(name, CopyEvent::MissedChange).await
    }

    /// Runs the statements that insert a postponed row. Returns the target's error if it rejects
    /// the row.
    ///
    /// If the first attempt fails, the statements may be retried without foreign key checks,
    /// provided that the settings allow it.
    async fn try_to_insert(&mut self, statements: &[String]) -> Result<Option<SinkError>> {
        let error = self.try_statements(statements).await?;
        if error.as_ref().and_then(Violation::of) != Some(Violation::ForeignKey)
            || !self.suspend_foreign_keys().await?
        {
            return Ok(error);
        }
        let error = self.try_statements(statements).await?;
        self.counts.unchecked += u64::from(error.is_none());
        self.target.resume_foreign_keys().await.map(|()| error)
    }

    /// Runs `statements` atomically. If the target rejects one, all are rolled back and the
    /// target's error is returned.
    pub(super) async fn try_statements(
        &mut self,
        statements: &[String],
    ) -> Result<Option<SinkError>> {
        let all = [SAVE].into_iter().chain(statements.iter().map(String::as_str)).chain([RELEASE]);
        let all: Vec<_> = all.map(|sql| Statement::from(sql.to_owned())).collect();
        match self.target.run(&all).await {
            Err(error) if error.retry == Retry::Never => {
                let undo = [UNDO, RELEASE].map(|sql| sql.to_owned().into());
                self.target.run(&undo).await.map(|_| Some(error))
            }
            ran => ran.map(|_| None),
        }
    }
}
