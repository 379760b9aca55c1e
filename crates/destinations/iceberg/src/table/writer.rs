//! Accepts the changes of one table.

use std::sync::Arc;

use super::batch::{Batch, Change, HashedRow, inherit};
use super::contents::Contents;
use super::erasure::Erasure;
use super::files::{Files, TrackedFile};
use super::maintain::Maintenance;
use super::rebase::MovedRows;
use super::state::WriterState;
use super::sweep::{AbsentRows, SnapshotEnd, Sweep, SweepScope};
use super::{Conversion, Counts, Incidents, TableOptions};
use crate::catalog::{Catalog, LoadedTable};
use crate::data::{Row, Value};
use crate::error::{Error, Result};
use crate::format::{Schema, TableMetadata};
use crate::index::Identity;
use crate::maintenance::FileNames;

/// The number of new files after which the uncommitted ones are merged.
const MERGED_AFTER_FILES: usize = 4000;

/// Writes one table. Readers see nothing before `commit`.
///
/// After any error, drop the writer, load the table, and continue from its checkpoint.
pub(crate) struct TableWriter {
    pub(super) catalog: Arc<dyn Catalog>,
    /// The version on which the next commit is based, and its state.
    pub(super) table: LoadedTable,
    pub(super) state: WriterState,
    pub(super) contents: Contents,
    pub(super) key: Vec<i32>,
    batch: Batch,
    pub(super) sweep: Option<Sweep>,
    pub(super) keys_lost: bool,
    pub(super) moved_rows: MovedRows,
    pub(super) has_changes: bool,
    pub(super) maintenance: Maintenance,
    pub(super) counts: Counts,
    pub(super) incidents: Incidents,
    /// The number of rows that the table has unless another writer has changed them.
    pub(super) expected_rows: Option<u64>,
    pub(super) erasable_since_ms: Option<i64>,
    pub(super) erasure: Option<Erasure>,
    /// The number of files after the last commit or merge.
    pub(super) settled_files: usize,
}

impl TableWriter {
    /// Reads the table's manifests and delete files. Commits nothing.
    pub(crate) fn open(
        catalog: Arc<dyn Catalog>,
        table: LoadedTable,
        options: TableOptions,
    ) -> Result<Self> {
        table.metadata.check_writable()?;
        let state = WriterState::read(&table)?;
        state.check_history(&table, &options)?;
        let metadata = &table.metadata;
        let names = FileNames::new(metadata, state.epoch.saturating_add(1));
        let schema = metadata.schema().clone();
        let mut writer = Self {
            contents: Contents::new(
                catalog.storage(),
                &options,
                &names,
                metadata,
                schema,
                None,
                &state.key,
            )?,
            key: state.key.clone(),
            keys_lost: state.keys_lost,
            incidents: state.incidents,
            expected_rows: state.rows,
            erasable_since_ms: state.erasable_since_ms,
            catalog,
            table,
            state,
            batch: Batch::default(),
            sweep: None,
            moved_rows: MovedRows::ByIdentity,
            has_changes: false,
            maintenance: Maintenance::default(),
            counts: Counts::default(),
            erasure: None,
            settled_files: 0,
        };
        writer.load_contents().map_err(|error| writer.classify_error(error))?;
        Ok(writer)
    }

    fn load_contents(&mut self) -> Result<()> {
        self.contents.files = Files::load(&self.contents.storage, self.metadata())?;
        self.note_outside_changes(self.state.sequence);
        // Deleted values from before the setting have an unknown age, so they are due at once.
        self.date_erasable(0);
        let is_draft_intact =
            self.state.draft.clone().map_or(Ok(true), |path| self.resume_draft(&path))?;
        self.incidents.lost_drafts += u64::from(!is_draft_intact);
        if let Some(stored) = &self.state.confirmed_keys {
            self.sweep = if is_draft_intact { Sweep::load(&self.contents, stored)? } else { None };
            self.keys_lost |= self.sweep.is_none();
        }
        self.settled_files = self.contents.files.data.len();
        Ok(())
    }

    /// Returns true if the table has rows, apart from its buffered changes.
    pub(crate) fn has_rows(&self) -> bool {
        self.contents.unarranged.has_rows()
            || !self.contents.files.data.values().all(TrackedFile::is_empty)
    }

    pub(crate) fn incidents(&self) -> Incidents {
        self.incidents
    }

    /// Returns true while a source snapshot replaces earlier rows.
    pub(crate) fn is_in_snapshot(&self) -> bool {
        self.sweep.is_some() || self.keys_lost
    }

    /// Returns true unless the next lookup has to build the key index.
    pub(crate) fn has_index(&self) -> bool {
        self.contents.index.is_some()
    }

    /// Returns true if the next flush reads rows from the server's disk.
    pub(crate) fn has_spilled(&self) -> bool {
        self.contents.unarranged.spilled_bytes() > 0
    }

    /// Returns true if indexing or rewriting the table needs little memory.
    pub(crate) fn is_small(&self) -> bool {
        const SMALL_BYTES: u64 = 1 << 20;
        // A value takes this much in a buffer, however well it compresses.
        let row_bytes = 10 * self.schema().fields.len() as u64;
        let files = self.contents.files.data.values();
        let stored: u64 = files.map(|file| file.bytes + u64::from(file.rows) * row_bytes).sum();
        stored + self.contents.unarranged.spilled_bytes() < SMALL_BYTES
    }

    /// Fails if the first key of a data file cannot be read.
    pub(crate) fn check_files(&self) -> Result<()> {
        let Contents { files, storage, identity, .. } = &self.contents;
        let mut filled = files.data.values().filter(|file| !file.is_empty());
        filled.try_for_each(|file| file.open_for(storage, &identity.fields, 1)?.read(0).map(drop))
    }

    /// Returns the schema, including an uncommitted change.
    pub(crate) fn schema(&self) -> &Schema {
        &self.contents.schema
    }

    /// Returns the committed metadata.
    pub(crate) fn metadata(&self) -> &TableMetadata {
        &self.table.metadata
    }

    /// Returns the field ids of the key, or none for a table without a key.
    pub(crate) fn key(&self) -> &[i32] {
        &self.key
    }

    /// Estimates the memory that [`Self::release_memory`] would release.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.batch.bytes + self.contents.buffered_bytes()
    }

    /// Returns the counts since the last call. Buffered changes are not counted yet.
    pub(crate) fn take_counts(&mut self) -> Counts {
        self.counts.bytes_spilled = std::mem::take(&mut self.contents.spilled_bytes);
        std::mem::take(&mut self.counts)
    }

    /// Adds a row. In a table with a key, it replaces the row that has the same key.
    pub(crate) fn insert(&mut self, row: Row) -> Result<()> {
        self.push(None, Some(row))
    }

    /// Replaces a row. `old` may be None if the table has a key and the key is unchanged.
    pub(crate) fn update(&mut self, old: Option<Row>, row: Row) -> Result<()> {
        if old.is_none() && self.key.is_empty() {
            self.counts.rows_not_found += 1;
            return Ok(());
        }
        self.push(old, Some(row))
    }

    /// Deletes the row with the key of `old`. Without a key, deletes one equal row.
    pub(crate) fn delete(&mut self, old: Row) -> Result<()> {
        self.push(Some(old), None)
    }

    /// Changes a stored row that the source may no longer have. Returns false if a running snapshot
    /// will keep the row even then, because it has a new key.
    pub(crate) fn amend(&mut self, old: Row, new: Row) -> Result<bool> {
        let identity = &mut self.contents.identity;
        let is_key_changed = identity.is_key && identity.hash_row(&old) != identity.hash_row(&new);
        self.push_change(Some(old), Some(new), is_key_changed)?;
        Ok(!is_key_changed || !self.is_in_snapshot())
    }

    fn push(&mut self, old: Option<Row>, new: Option<Row>) -> Result<()> {
        self.push_change(old, new, true)
    }

    fn push_change(
        &mut self,
        mut old: Option<Row>,
        mut new: Option<Row>,
        confirms: bool,
    ) -> Result<()> {
        old.iter().chain(&new).try_for_each(|row| self.check_width(row))?;

        self.has_changes = true;
        if self.key.is_empty()
            && let Some(partial) = old.take_if(|old| old.contains(&Value::Unchanged))
        {
            self.apply_batch()?;
            old =
                self.contents.complete_row(&partial).map_err(|error| self.classify_error(error))?;
            if old.is_none() {
                self.counts.rows_not_found += 1;
                return Ok(());
            }
        }

        let identity = &mut self.contents.identity;
        if let (Some(old), Some(new)) = (&mut old, &mut new) {
            for &column in &identity.columns {
                inherit(&mut new[column..=column], &old[column..]);
                inherit(&mut old[column..=column], &new[column..]);
            }
        }

        let lacks_key =
            |row: &Row| identity.columns.iter().any(|column| row[*column] == Value::Unchanged);
        if identity.is_key && old.iter().chain(&new).any(lacks_key) {
            return Err(self.invalid_change("lacks a value of its key"));
        }

        self.batch.push(Change {
            confirms,
            old: old.map(|row| identity.hash_row(&row)),
            new: new.map(|row| HashedRow { hash: identity.hash_row(&row), row }),
        });
        if self.batch.bytes >= self.contents.options.buffer_bytes {
            self.spill_batch()?;
        }
        Ok(())
    }

    pub(super) fn check_width(&self, row: &[Value]) -> Result<()> {
        if row.len() != self.schema().fields.len() {
            return Err(self.invalid_change("has the wrong number of columns"));
        }
        Ok(())
    }

    fn invalid_change(&self, problem: &str) -> Error {
        Error::Invalid(format!("a change to table {} {problem}", self.table.name))
    }

    /// Applies the buffered changes, so that the files and the indexes have all rows.
    pub(super) fn apply_batch(&mut self) -> Result<()> {
        self.apply_batch_then(Contents::write_arranged)
    }

    /// Applies the buffered changes, but lets rows that must be sorted wait for those that follow.
    fn spill_batch(&mut self) -> Result<()> {
        self.apply_batch_then(Contents::spill_unarranged)
    }

    fn apply_batch_then(&mut self, store_rows: fn(&mut Contents) -> Result<()>) -> Result<()> {
        std::mem::take(&mut self.batch)
            .apply(&mut self.contents, self.sweep.as_mut(), &mut self.counts)
            .and_then(|()| store_rows(&mut self.contents))
            .map_err(|error| self.classify_error(error))?;
        self.limit_new_files()
    }

    /// Merges the uncommitted files if there are too many.
    pub(super) fn limit_new_files(&mut self) -> Result<()> {
        if self.contents.files.data.len() >= self.settled_files + MERGED_AFTER_FILES {
            self.contents.merge_new_files().map_err(|error| self.classify_error(error))?;
            self.settled_files = self.contents.files.data.len();
        }
        Ok(())
    }

    /// Moves all buffered rows out of memory, with as few new data files as possible.
    pub(crate) fn release_memory(&mut self) -> Result<()> {
        if self.contents.arrangement.is_plain() { self.flush() } else { self.spill_batch() }
    }

    /// Moves all buffered and spilled rows to data files.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.apply_batch()?;
        self.contents.close_output().map_err(|error| self.classify_error(error))
    }

    pub(crate) fn truncate(&mut self) -> Result<()> {
        self.batch = Batch::default();
        drop(self.contents.unarranged.take());
        self.contents.index = None;
        self.contents.overlaps_row_groups = false;
        self.cancel_snapshot()?;
        self.contents.files.data.values_mut().for_each(TrackedFile::delete_all);
        self.moved_rows = MovedRows::All;
        self.has_changes = true;
        Ok(())
    }

    /// Starts a snapshot of the source table. The existing rows stay visible.
    pub(crate) fn begin_snapshot(&mut self) -> Result<()> {
        self.cancel_snapshot()?;
        if self.has_rows() {
            self.sweep = Some(Sweep::new(&self.contents));
            self.has_changes = true;
        }
        Ok(())
    }

    /// Forgets a running source snapshot, and deletes nothing.
    pub(crate) fn cancel_snapshot(&mut self) -> Result<()> {
        self.flush()?;
        self.has_changes |= self.sweep.is_some() || self.keys_lost;
        self.sweep = None;
        self.keys_lost = false;
        Ok(())
    }

    /// Counts the rows that the running snapshot has not delivered.
    pub(crate) fn absent_rows(&mut self) -> Result<AbsentRows> {
        self.apply_batch()?;
        let Some(sweep) = &self.sweep else { return Ok(AbsentRows::default()) };
        sweep.absent_rows(&mut self.contents).map_err(|error| self.classify_error(error))
    }

    /// Deletes the rows of `scope` that were not written since `begin_snapshot`.
    pub(crate) fn end_snapshot(&mut self, scope: SweepScope) -> Result<SnapshotEnd> {
        if self.keys_lost {
            self.cancel_snapshot()?;
            return Ok(SnapshotEnd::KeysLost);
        }
        self.apply_batch()?;
        if let Some(sweep) = self.sweep.take() {
            let deleted = sweep
                .finish(&mut self.contents, scope)
                .map_err(|error| self.classify_error(error))?;
            self.counts.rows_deleted_by_snapshots += deleted;
            self.has_changes = true;
        }
        Ok(SnapshotEnd::Complete)
    }

    /// Changes the schema and the key. Any conversion rewrites the whole table.
    pub(crate) fn alter(
        &mut self,
        mut schema: Schema,
        key: Vec<i32>,
        conversions: &[Conversion],
    ) -> Result<()> {
        schema.schema_id = self.schema().schema_id;
        if schema == *self.schema() && key == self.key {
            return Ok(());
        }

        for new in &schema.fields {
            if let Some(old) =
                self.schema().field(new.id).filter(|old| !old.kind.widens_to(&new.kind))
            {
                return Err(self.invalid_change(&format!(
                    "cannot convert column {} from {} to {}",
                    new.name, old.kind, new.kind
                )));
            }
        }

        let identity = Identity::new(&schema, &key)?;
        self.flush()?;
        if !identity.matches(&self.contents.identity) {
            // The confirmed hashes become meaningless, so the unconfirmed rows must go now.
            if self.sweep.as_ref().is_some_and(Sweep::has_rows) {
                self.end_snapshot(SweepScope::Unconfirmed)?;
            }
            self.contents.index = None;
            self.moved_rows = self.moved_rows.max(MovedRows::ByAllColumns);
        }

        self.contents.drop_secondary_indexes();
        self.contents.schema = schema;
        self.contents.follow_settings(&self.table.metadata)?;
        self.contents.identity = identity;
        self.key = key;
        self.has_changes = true;
        if conversions.is_empty() {
            return Ok(());
        }

        self.moved_rows = MovedRows::All;
        self.contents
            .rewrite(&self.contents.files.ids(), conversions)
            .map_err(|error| self.classify_error(error))
    }

    /// Reclassifies a missing file as a temporary failure if a new writer can recover from it.
    pub(super) fn classify_error(&self, error: Error) -> Error {
        match error {
            // The next writer discards the draft if it depends on the file.
            Error::NotFound(what) if self.has_draft() => Error::Unavailable(what),
            other => classify_error(&*self.catalog, &self.table, other),
        }
    }
}

/// Makes a missing file a temporary failure if somebody else may have expired it.
fn classify_error(catalog: &dyn Catalog, table: &LoadedTable, error: Error) -> Error {
    if !matches!(error, Error::NotFound(_)) {
        return error;
    }
    match catalog.load(&table.name) {
        Ok(Some(current)) if current.metadata_location == table.metadata_location => error,
        Ok(_) => {
            Error::Unavailable(format!("another writer changed table {}: {error}", table.name))
        }
        Err(error) => error,
    }
}
