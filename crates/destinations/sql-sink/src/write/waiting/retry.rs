//! Inserts the postponed rows into their tables again.

use std::collections::HashMap;
use std::time::Instant;

use highwater_sink_task::copy::CopyEvent;

use super::schema_change::report_lost_rows;
use super::{WaitingRow, WaitingRowId, WaitingRows};
use crate::error::{Result, SinkError, bad_record};
use crate::shared::record::TableName;
use crate::shared::sql::Table;
use crate::shared::sql::whole_row::{self, NamedValues};
use crate::shared::target::{CopyName, StateChange, Violation};
use crate::shared::types::Engine;
use crate::write::rejection::BadRecords;
use crate::write::session::WriteSession;
use crate::write::status::Counts;
use crate::write::tables::TargetTables;
use crate::write::{Entry, EntryFailure};

/// Limits the retries of postponed rows to 1/`RETRY_SHARE` of the writer's time, while a snapshot
/// may be the cause of their unique violations.
const RETRY_SHARE: u32 = 10;

/// The tables that one retry has described. `None` for a table that does not exist.
type DescribedTables = HashMap<TableName, Option<Table>>;

/// One attempt to insert all postponed rows.
pub(crate) struct RowRetry<'a> {
    pub(crate) waiting: &'a mut WaitingRows,
    pub(crate) session: &'a mut WriteSession,
    pub(crate) tables: &'a mut TargetTables,
    pub(crate) bad_records: &'a mut BadRecords,
    pub(crate) counts: &'a mut Counts,
}

impl RowRetry<'_> {
    /// Tries to insert the rows in the order of their records, if `batch` ends a source transaction.
    pub(crate) async fn after_batch(&mut self, batch: &[Entry]) -> Result<(), EntryFailure> {
        let waiting = &mut *self.waiting;
        waiting.observe(batch);

        let started = Instant::now();
        let is_past_snapshot = waiting.is_past_snapshot();
        let is_due = waiting.is_changed || is_past_snapshot || started >= waiting.next_retry;
        if !is_due || batch.last().is_some_and(|entry| !entry.is_boundary) {
            return Ok(());
        }

        let mut rows: Vec<_> =
            waiting.rows.iter().map(|(id, row)| (row.offset, id.clone())).collect();
        rows.sort();

        let mut definitions = DescribedTables::new();
        for (offset, id) in rows {
            // An error is attributed to the row's record, or to the first entry if the record is older.
            let at = batch.iter().position(|entry| entry.record.offset >= offset).unwrap_or(0);
            self.retry(&id, is_past_snapshot, &mut definitions)
                .await
                .map_err(EntryFailure::at(at))?;
        }

        self.waiting.next_retry = started + started.elapsed() * RETRY_SHARE;
        Ok(())
    }

    /// Tries to insert all rows at once. Those that still violate a unique index keep waiting.
    pub(super) async fn before_schema_change(&mut self) -> Result<()> {
        if self.session.engine() == Engine::Postgres {
            self.session.target.execute("SET CONSTRAINTS ALL IMMEDIATE").await?;
        }

        let ids = Vec::from_iter(self.waiting.rows.keys().cloned());
        let mut definitions = DescribedTables::new();
        for id in ids {
            self.retry(&id, false, &mut definitions).await?;
        }
        Ok(())
    }

    /// Tries to insert one row. `is_past_snapshot` is true if the streamed changes have caught up with the last
    /// snapshot.
    async fn retry(
        &mut self,
        id: &WaitingRowId,
        is_past_snapshot: bool,
        definitions: &mut DescribedTables,
    ) -> Result<()> {
        let was_changed = self.waiting.is_changed;
        let Some(row) = self.waiting.take(id) else { return Ok(()) };

        // A crash has interrupted a schema change of the row's table.
        if let Some(table_id) = &row.migrating
            && let Some(mapping) = self.tables.mappings.read(self.session, table_id).await?
        {
            return report_lost_rows(self.session, &self.tables.mappings, &mapping).await;
        }

        if !definitions.contains_key(&row.table) {
            definitions.insert(row.table.clone(), self.session.target.describe(&row.table).await?);
        }
        let name = CopyName { table: id.copy.clone(), source: row.source.clone() };
        let table = definitions.get(&row.table).and_then(Option::as_ref);
        let Some(table) = table.filter(|table| row.belongs_to(table)) else {
            // After a schema change, only a snapshot can supply the row.
            return self.session.target.note_named(name, StateChange::Unfilled).await;
        };

        let engine = self.session.engine();
        let mut statements = row.insertion(engine, table, &row.values, &id.key);
        statements
            .extend(row.snapshot_id.and_then(|it| whole_row::keep(engine, table, &id.key, it)));
        self.tables.spellings.forget_table(&row.table);
        let Some(error) = self.try_to_insert(&statements).await? else { return Ok(()) };

        // The row keeps waiting while a snapshot may be the cause. The stored rows then need no update.
        if Violation::of(&error) == Some(Violation::Unique)
            && (!is_past_snapshot
                || self.session.target.copy_state(&id.copy).await?.copy.is_reading())
        {
            self.waiting.add(id.clone(), WaitingRow { violated_index: error.constraint, ..row });
            self.waiting.is_changed = was_changed;
            return Ok(());
        }

        self.reject(row, table, error).await?;
        self.session.target.note_named(name, CopyEvent::RowNotFound).await
    }

    /// Treats a row as a bad record. If that is tolerated, restores the row's previous version.
    async fn reject(&mut self, row: WaitingRow, table: &Table, error: SinkError) -> Result<()> {
        let restoration = match &row.previous {
            Some(previous) => row.insertion(self.session.engine(), table, previous, previous),
            None => Vec::new(),
        };

        // A row that was loaded from the target has only the offset of its record.
        let entry = match row.entry {
            Some(entry) => entry,
            None => Entry::boundary(self.waiting.partition.clone(), row.offset + 1),
        };
        let error = match entry.change {
            Some(_) => error,
            None => bad_record(format!("in table {}, {}", row.table, error.what)),
        };
        self.bad_records.reject(self.session, self.tables, &entry, error).await?;

        self.try_to_insert(&restoration).await?;
        Ok(())
    }

    /// Runs the statements that insert a postponed row. Returns the target's error if it rejects
    /// the row.
    ///
    /// If the first attempt fails, the statements may be retried without foreign key checks,
    /// provided that the settings allow it.
    async fn try_to_insert(&mut self, statements: &[String]) -> Result<Option<SinkError>> {
        let error = self.session.try_statements(statements).await?;
        if error.as_ref().and_then(Violation::of) != Some(Violation::ForeignKey)
            || !self.session.suspend_foreign_keys().await?
        {
            return Ok(error);
        }

        let error = self.session.try_statements(statements).await?;
        self.counts.unchecked += u64::from(error.is_none());
        self.session.target.resume_foreign_keys().await?;
        Ok(error)
    }
}

impl WaitingRow {
    /// Returns the statements that insert one version of this row, and list it for its partition.
    fn insertion(
        &self,
        engine: Engine,
        table: &Table,
        values: &NamedValues,
        key: &NamedValues,
    ) -> Vec<String> {
        let mut statements = vec![whole_row::insert(engine, table, values)];
        statements.extend(self.listing.as_ref().map(|list| list.addition(engine, table, key)));
        statements
    }
}
