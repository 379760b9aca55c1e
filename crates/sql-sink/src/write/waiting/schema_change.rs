//! Takes the postponed rows through a schema change of their table.

use std::collections::HashMap;

use super::{RowId, Waiting};
use crate::error::Result;
use crate::evolve::{Mapping, Planner, RowMigration};
use crate::record::{Shape, TableName};
use crate::sql::SnapshotKeys;
use crate::target::CopyEvent;
use crate::types::Engine;
use crate::write::apply::Applier;
use crate::write::defaults::converted;

/// The state of the postponed rows at the start of a schema change.
#[derive(Default)]
pub(in crate::write) struct Released {
    /// The mappings of the changing tables whose rows still wait.
    pub(in crate::write) mappings: Vec<Mapping>,
    pub(in crate::write) has_lost_rows: bool,
}

impl Applier {
    /// Tries to insert all postponed rows before a schema change. The remaining rows of the changing
    /// tables are marked for [`Self::migrate_waiting`], or else discarded and reported.
    pub(in crate::write) async fn release_waiting(&mut self, shape: &Shape) -> Result<Released> {
        let mut released = Released::default();
        let Some(waiting) = self.waiting.as_ref().filter(|all| all.has_rows()) else {
            return Ok(released);
        };

        let ids = Vec::from_iter(waiting.rows.keys().cloned());
        let mut tables = HashMap::new();
        if self.settings.engine() == Engine::Postgres {
            self.target.execute("SET CONSTRAINTS ALL IMMEDIATE").await?;
        }

        for id in ids {
            self.retry(&id, false, &mut tables).await?;
        }

        let changed = self.changing_tables(shape);
        let Some(waiting) = &mut self.waiting else { return Ok(released) };
        // A change of a partition can move or remove rows by their values.
        if shape
            .identity
            .as_ref()
            .is_some_and(|it| it.root.is_none() && it.former_parents.is_none())
        {
            let is_plain = |it: &&Mapping| !it.is_dropped && !it.is_shared && it.member.is_none();
            for mapping in self.mappings.values().filter(is_plain) {
                if changed.contains(&mapping.table) && waiting.mark(mapping) {
                    released.mappings.push(mapping.clone());
                }
            }
        }

        for name in waiting.remove(|_, row| row.migrating.is_none() && changed.contains(&row.table))
        {
            released.has_lost_rows = true;
            self.target.note_named(name, CopyEvent::Unfilled).await?;
        }
        self.store_waiting().await.map(|()| released)
    }

    /// Returns the target tables that a schema change to `shape` can alter or rename.
    fn changing_tables(&self, shape: &Shape) -> Vec<TableName> {
        let root = shape.identity.as_ref().and_then(|identity| identity.root.as_deref());
        let mut changed = Vec::new();
        for shape in [shape].into_iter().chain(root) {
            let id = shape.identity.as_ref().map(|identity| &identity.table_id);
            let mapping = id.and_then(|id| self.mappings.get(id));
            changed.extend(mapping.map(|mapping| mapping.table.clone()));
            changed.push(shape.table.clone());
        }
        changed
    }

    /// Applies a completed schema change to the rows that waited during it. `before` has the earlier
    /// mappings of their tables.
    pub(in crate::write) async fn migrate_waiting(
        &mut self,
        shape: &Shape,
        before: &[Mapping],
    ) -> Result<()> {
        for old in before {
            let new = self.mappings.get(&old.id).unwrap_or(old).clone();
            let migration = self.row_migration(shape, old, &new).await?;
            let Some(waiting) = &mut self.waiting else { break };
            if let Some(migration) = migration {
                let engine = self.settings.engine();
                let connector = &self.settings.connector;
                waiting.migrate(
                    &new,
                    &migration,
                    SnapshotKeys::id_of(engine, connector, &new.table),
                );
            } else {
                waiting.remove(|_, row| row.migrating.as_ref() == Some(&old.id));
                self.report_lost_rows(&new).await?;
            }
            self.store_waiting().await?;
        }
        Ok(())
    }

    /// Returns the effect of a schema change on a row, unless only a snapshot can supply the row.
    async fn row_migration(
        &mut self,
        shape: &Shape,
        old: &Mapping,
        new: &Mapping,
    ) -> Result<Option<RowMigration>> {
        let engine = self.settings.engine();
        let Some(identity) = shape.identity.as_ref().filter(|it| it.table_id == new.id) else {
            // The table has only made room for another one.
            return Ok(RowMigration::between(engine, old, new, &[]));
        };

        let migration = RowMigration::between(engine, old, new, &identity.dropped);
        // The row has the values that a rule hides from now on.
        let Some(mut migration) = migration.filter(|_| identity.exposed.is_empty()) else {
            return Ok(None);
        };

        let Some(table) = self.target.describe(&new.table).await? else { return Ok(None) };
        let settings = &*self.settings;
        let collation = self.target.collation();
        let planner = Planner { settings, collation, shape, identity, table: &table, is_ddl: true };
        for (at, wanted) in new.place(shape, false).columns.iter().enumerate() {
            let default = wanted.id.as_ref().and_then(|id| identity.defaults.get(id));
            if let Some((text, column)) = default.zip(table.column(engine, &wanted.name)) {
                let Ok(value) = converted(&planner, at, column, text) else { return Ok(None) };
                migration.added.insert(column.name.clone(), value);
            }
        }
        Ok(Some(migration))
    }

    /// Reports that a table lacks discarded rows, unless its source has lost them too.
    pub(super) async fn report_lost_rows(&mut self, mapping: &Mapping) -> Result<()> {
        if mapping.is_dropped && self.settings.is_exact_copy() {
            return Ok(());
        }
        // Unlike a report of missing values, this one outlasts the drop of a column.
        self.note_copy(mapping, CopyEvent::MissedAction).await
    }
}

impl Waiting {
    /// Marks the rows of a table that is about to change. Returns true if there are any.
    fn mark(&mut self, mapping: &Mapping) -> bool {
        let mut has_rows = false;
        for (id, row) in &mut self.rows {
            let is_mapped = |name: &String| mapping.columns.iter().any(|it| it.name == *name);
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

    fn migrate(&mut self, new: &Mapping, migration: &RowMigration, snapshot_id: i64) {
        let marked = self.rows.iter().filter(|(_, row)| row.migrating.as_ref() == Some(&new.id));
        let ids: Vec<_> = marked.map(|(id, _)| id.clone()).collect();
        // All are taken out first, because one row's new id can be another's old one.
        let rows: Vec<_> =
            ids.into_iter().filter_map(|id| Some((self.take(&id)?, id.key))).collect();
        for (mut row, key) in rows {
            let key = if new.key.is_empty() { migration.row(key) } else { migration.renamed(key) };
            let mut id = RowId { copy: new.table.clone(), key, nth: 0 };
            id.nth = self.last_copy(id.clone()).map_or(0, |last| last.nth + 1);
            // A rejection would be recorded for the table that has the record's name by then.
            row.entry = row.entry.filter(|_| row.table == new.table);
            row.table = new.table.clone();
            row.source = new.origin.as_ref().map(|(_, table)| table.clone());
            row.columns = new.columns.iter().map(|column| column.name.clone()).collect();
            row.values = migration.row(row.values);
            row.previous = row.previous.map(|values| migration.row(values));
            row.snapshot_id = row.snapshot_id.and(Some(snapshot_id));
            row.migrating = None;
            self.add(id, row);
        }
    }
}
