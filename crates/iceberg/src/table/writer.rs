//! Accepts the changes of one table.

use std::sync::Arc;

use super::batch::{Batch, Change, HashedRow, inherit};
use super::contents::{Contents, Conversion};
use super::files::{Files, TrackedFile};
use super::maintain::Maintenance;
use super::rebase::MovedRows;
use super::state::State;
use super::sweep::{SnapshotEnd, Sweep};
use super::{Counts, TableOptions};
use crate::catalog::{Catalog, LoadedTable};
use crate::data::{Row, Value};
use crate::error::{Error, Result};
use crate::format::{Schema, TableMetadata};
use crate::index::Identity;
use crate::maintenance::FileNames;

/// Writes one table. Readers see nothing before `commit`.
///
/// After any error, drop the writer, load the table, and continue from its checkpoint.
pub(crate) struct TableWriter {
    pub(super) catalog: Arc<dyn Catalog>,
    /// The version on which the next commit is based, and its state.
    pub(super) table: LoadedTable,
    pub(super) state: State,
    pub(super) contents: Contents,
    pub(super) key: Vec<i32>,
    batch: Batch,
    pub(super) sweep: Option<Sweep>,
    pub(super) keys_lost: bool,
    pub(super) moved_rows: MovedRows,
    pub(super) has_changes: bool,
    pub(super) maintenance: Maintenance,
    pub(super) counts: Counts,
}

impl TableWriter {
    /// Reads the table's manifests and delete files. Commits nothing.
    pub(crate) fn open(
        catalog: Arc<dyn Catalog>,
        table: LoadedTable,
        options: TableOptions,
    ) -> Result<Self> {
        table.metadata.check_writable()?;
        let state = State::read(&table)?;
        state.check_history(&table)?;
        let storage = catalog.storage().clone();
        let files = Files::load(&storage, &table.metadata)
            .map_err(|error| explain(&*catalog, &table, error))?;
        let contents = Contents {
            storage,
            options,
            names: FileNames::new(&table.metadata, state.epoch.saturating_add(1)),
            schema: table.metadata.schema().clone(),
            identity: Identity::new(table.metadata.schema(), &state.key)?,
            files,
            index: None,
            partial_index: None,
            output: None,
        };
        let sweep = match &state.confirmed_keys {
            Some(stored) => Sweep::load(&contents, stored)?,
            None => None,
        };
        Ok(Self {
            key: state.key.clone(),
            keys_lost: state.keys_lost || (state.confirmed_keys.is_some() && sweep.is_none()),
            catalog,
            table,
            state,
            contents,
            batch: Batch::default(),
            sweep,
            moved_rows: MovedRows::ByIdentity,
            has_changes: false,
            maintenance: Maintenance::default(),
            counts: Counts::default(),
        })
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

    /// Estimates the memory that `flush` would release.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.batch.bytes + self.contents.buffered_bytes()
    }

    /// Returns the counts since the last call. Buffered changes are not counted yet.
    pub(crate) fn take_counts(&mut self) -> Counts {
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

    fn push(&mut self, mut old: Option<Row>, mut new: Option<Row>) -> Result<()> {
        if old.iter().chain(&new).any(|row| row.len() != self.schema().fields.len()) {
            return Err(self.invalid_change("has the wrong number of columns"));
        }
        self.has_changes = true;
        if self.key.is_empty()
            && let Some(partial) = old.take_if(|old| old.contains(&Value::Unchanged))
        {
            self.apply_batch()?;
            old = self.contents.complete(&partial).map_err(|error| self.explain(error))?;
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
            old: old.map(|row| identity.hash_row(&row)),
            new: new.map(|row| HashedRow { hash: identity.hash_row(&row), row }),
        });
        if self.batch.bytes >= self.contents.options.buffer_bytes {
            self.apply_batch()?;
        }
        Ok(())
    }

    fn invalid_change(&self, problem: &str) -> Error {
        Error::Invalid(format!("a change to table {} {problem}", self.table.name))
    }

    fn apply_batch(&mut self) -> Result<()> {
        std::mem::take(&mut self.batch)
            .apply(&mut self.contents, self.sweep.as_mut(), &mut self.counts)
            .map_err(|error| self.explain(error))
    }

    /// Moves all buffered rows to files.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.apply_batch()?;
        self.contents.close_output().map_err(|error| self.explain(error))
    }

    pub(crate) fn truncate(&mut self) -> Result<()> {
        self.batch = Batch::default();
        self.contents.index = None;
        self.cancel_snapshot()?;
        self.contents.files.data.values_mut().for_each(TrackedFile::delete_all);
        self.moved_rows = MovedRows::All;
        self.has_changes = true;
        Ok(())
    }

    /// Starts a snapshot of the source table. The existing rows stay visible.
    pub(crate) fn begin_snapshot(&mut self) -> Result<()> {
        self.cancel_snapshot()?;
        if !self.contents.files.data.values().all(TrackedFile::is_empty) {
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

    /// Deletes the rows that were not written since `begin_snapshot`.
    pub(crate) fn end_snapshot(&mut self) -> Result<SnapshotEnd> {
        if self.keys_lost {
            self.cancel_snapshot()?;
            return Ok(SnapshotEnd::KeysLost);
        }
        self.apply_batch()?;
        if let Some(sweep) = self.sweep.take() {
            let deleted = sweep.finish(&mut self.contents).map_err(|error| self.explain(error))?;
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
                self.end_snapshot()?;
            }
            self.contents.index = None;
            self.moved_rows = self.moved_rows.max(MovedRows::ByAllColumns);
        }
        self.contents.partial_index = None;
        self.contents.schema = schema;
        self.contents.identity = identity;
        self.key = key;
        self.has_changes = true;
        if conversions.is_empty() {
            return Ok(());
        }
        self.moved_rows = MovedRows::All;
        self.contents
            .rewrite(&self.contents.files.ids(), conversions)
            .map_err(|error| self.explain(error))
    }

    pub(super) fn explain(&self, error: Error) -> Error {
        explain(&*self.catalog, &self.table, error)
    }
}

/// Makes a missing file a temporary failure if somebody else may have expired it.
fn explain(catalog: &dyn Catalog, table: &LoadedTable, error: Error) -> Error {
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
