//! Takes the postponed rows through a schema change of their table.

use highwater_sink_task::copy::{CopyEvent, Defect};

use super::{RowRetry, WaitingRowId, WaitingRows};
use crate::error::Result;
use crate::shared::evolve::{EvolutionPlanner, RowMigration, TableMapping};
use crate::shared::record::{Shape, TableName};
use crate::shared::sql::SnapshotKeys;
use crate::shared::target::{CopyName, StateChange};
use crate::write::migration::converted_default;
use crate::write::session::WriteSession;
use crate::write::tables::MappingStore;

/// The state of the postponed rows at the start of a schema change.
#[derive(Default)]
pub(crate) struct ReleasedRows {
    /// The mappings of the changing tables whose rows still wait.
    mappings: Vec<TableMapping>,
    has_lost_rows: bool,
}

impl RowRetry<'_> {
    /// Tries to insert all postponed rows before a schema change. The remaining rows of the changing
    /// tables are marked for [`WaitingRows::migrate`], or else discarded and reported.
    pub(crate) async fn release(&mut self, shape: &Shape) -> Result<ReleasedRows> {
        if !self.waiting.has_rows() {
            return Ok(ReleasedRows::default());
        }
        self.before_schema_change().await?;

        let changing = changing_tables(&self.tables.mappings, shape);
        let mut mappings = Vec::new();
        // A change of a partition can move or remove rows by their values.
        let identity = shape.identity.as_ref();
        if identity.is_some_and(|it| it.root.is_none() && it.former_parents.is_none()) {
            for mapping in self.tables.mappings.iter() {
                if mapping.has_own_table()
                    && changing.contains(&mapping.table)
                    && self.waiting.mark(mapping)
                {
                    mappings.push(mapping.clone());
                }
            }
        }

        // The rows that could not be marked are discarded.
        let mut lost = self
            .waiting
            .take_all(|_, row| row.migrating.is_none() && changing.contains(&row.table));
        let has_lost_rows = !lost.is_empty();
        lost.dedup_by(|(first, _), (second, _)| first.copy == second.copy);
        for (id, row) in lost {
            let name = CopyName { table: id.copy, source: row.source };
            self.session.target.note_named(name, StateChange::Unfilled).await?;
        }

        self.waiting.store_if_changed(&mut self.session.target).await?;
        Ok(ReleasedRows { mappings, has_lost_rows })
    }
}

impl WaitingRows {
    /// Applies a completed schema change to the rows that waited during it.
    pub(crate) async fn migrate(
        &mut self,
        session: &mut WriteSession,
        mappings: &MappingStore,
        shape: &Shape,
        released: &ReleasedRows,
    ) -> Result<()> {
        for old in &released.mappings {
            let new = mappings.get(&old.id).unwrap_or(old);
            if let Some(migration) = row_migration(session, shape, old, new).await? {
                let connector = &session.settings.connector;
                let snapshot_id = SnapshotKeys::id_of(session.engine(), connector, &new.table);
                self.migrate_marked(new, &migration, snapshot_id);
            } else {
                self.take_all(|_, row| row.migrating.as_ref() == Some(&old.id));
                report_lost_rows(session, mappings, new).await?;
            }
            self.store_if_changed(&mut session.target).await?;
        }

        // The drop of a column that lacked values has cleared the report of the lost rows.
        if released.has_lost_rows
            && let Some(identity) = &shape.identity
        {
            let root = identity.root.as_ref().and_then(|root| root.identity.as_ref());
            let mapping = mappings.get(&root.unwrap_or(identity).table_id);
            if let Some(mapping) = mapping.filter(|mapping| !mapping.is_dropped) {
                mappings.note_copy(session, mapping, StateChange::Unfilled).await?;
            }
        }
        Ok(())
    }

    /// Marks the rows of a table that is about to change. Returns true if there are any.
    fn mark(&mut self, mapping: &TableMapping) -> bool {
        let is_mapped = |name: &String| mapping.columns.iter().any(|column| column.name == *name);

        let mut has_rows = false;
        for (id, row) in &mut self.rows {
            if id.copy == mapping.table
                && row.table == mapping.table
                && row.values.keys().all(is_mapped)
            {
                row.migrating = Some(mapping.id.clone());
                has_rows = true;
            }
        }

        self.is_changed |= has_rows;
        has_rows
    }

    /// Rewrites the marked rows of a table for its new name and columns.
    fn migrate_marked(&mut self, new: &TableMapping, migration: &RowMigration, snapshot_id: i64) {
        // All are taken out first, because one row's new id can be another's old one.
        let marked = self.take_all(|_, row| row.migrating.as_ref() == Some(&new.id));

        for (WaitingRowId { key, .. }, mut row) in marked {
            // A rejection would be recorded for the table that has the record's name by then.
            if row.table != new.table {
                row.entry = None;
            }
            row.table = new.table.clone();
            row.source = new.origin.as_ref().map(|(_, table)| table.clone());
            row.columns = new.columns.iter().map(|column| column.name.clone()).collect();
            row.values = migration.row(row.values);
            row.previous = row.previous.map(|values| migration.row(values));
            row.snapshot_id = row.snapshot_id.and(Some(snapshot_id));
            row.migrating = None;

            let key = if new.key.is_empty() { migration.row(key) } else { migration.renamed(key) };
            self.add_duplicate(WaitingRowId { copy: new.table.clone(), key, nth: 0 }, row);
        }
    }
}

/// Returns the target tables that a schema change to `shape` can alter or rename.
fn changing_tables(mappings: &MappingStore, shape: &Shape) -> Vec<TableName> {
    let root = shape.identity.as_ref().and_then(|identity| identity.root.as_deref());

    let mut changing = Vec::new();
    for shape in [shape].into_iter().chain(root) {
        changing.extend(mappings.for_shape(shape).map(|mapping| mapping.table.clone()));
        changing.push(shape.table.clone());
    }
    changing
}

/// Returns the effect of a schema change on a row, unless only a snapshot can supply the row.
async fn row_migration(
    session: &mut WriteSession,
    shape: &Shape,
    old: &TableMapping,
    new: &TableMapping,
) -> Result<Option<RowMigration>> {
    let engine = session.engine();
    let Some(identity) = shape.identity.as_ref().filter(|it| it.table_id == new.id) else {
        // The table has only made room for another one.
        return Ok(RowMigration::between(engine, old, new, &[]));
    };

    // The row has the values that a rule hides from now on.
    if !identity.columns_to_erase.is_empty() {
        return Ok(None);
    }
    let migration = RowMigration::between(engine, old, new, &identity.dropped);
    let Some(mut migration) = migration else { return Ok(None) };
    let Some(table) = session.target.describe(&new.table).await? else { return Ok(None) };

    let settings = &*session.settings;
    let collation = session.target.collation();
    let planner =
        EvolutionPlanner { settings, collation, shape, identity, table: &table, is_ddl: true };
    for (at, wanted) in new.place(shape, false).columns.iter().enumerate() {
        let default = wanted.id.as_ref().and_then(|id| identity.defaults.get(id));
        if let Some((text, column)) = default.zip(table.column(engine, &wanted.name)) {
            let Ok(value) = converted_default(&planner, at, column, text) else { return Ok(None) };
            migration.added.insert(column.name.clone(), value);
        }
    }
    Ok(Some(migration))
}

/// Reports that a table lacks discarded rows, unless its source has lost them too.
pub(super) async fn report_lost_rows(
    session: &mut WriteSession,
    mappings: &MappingStore,
    mapping: &TableMapping,
) -> Result<()> {
    if mapping.is_dropped && session.settings.is_exact_copy() {
        return Ok(());
    }

    // Unlike a report of missing values, this one outlasts the drop of a column.
    mappings.note_copy(session, mapping, CopyEvent::Damaged(Defect::UnloggedCascade)).await
}
