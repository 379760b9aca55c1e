//! The writer's knowledge of the target's tables.
//!
//! The mappings are stored in the target, and link source tables to their copies. Everything else
//! is a cache, which a schema change or a rollback can outdate.

mod cache;
mod live_tables;
mod mappings;
mod names;
mod replacement;
mod running_snapshots;
mod spellings;

pub(super) use cache::TableCache;
use live_tables::LiveTableGuard;
pub(super) use mappings::MappingStore;
pub(super) use names::check_names;
pub(super) use replacement::{ReplacementSearch, report_replacement};
pub(super) use running_snapshots::RunningSnapshots;
pub(super) use spellings::ColumnSpellings;

use super::claims::{Candidate, ClaimGate, MergeGuard, TableClaims};
use super::session::WriteSession;
use crate::error::Result;
use crate::shared::record::{Action, Shape, TableName};
use crate::shared::target::{SourceLikeness, writes_to_source};

/// The mappings and the caches of one writer.
#[derive(Default)]
pub(crate) struct TargetTables {
    pub(super) mappings: MappingStore,
    pub(super) cache: TableCache,
    pub(super) snapshots: RunningSnapshots,
    pub(super) spellings: ColumnSpellings,
    pub(super) claims: TableClaims,
    pub(super) gate: ClaimGate,
    pub(super) merges: MergeGuard,
    guard: LiveTableGuard,
}

impl TargetTables {
    /// Clears the cached definitions, and what is known about the values of their columns.
    pub(super) fn forget_definitions(&mut self) {
        self.cache.clear();
        self.spellings.clear();
    }

    /// Clears what a transaction has found out about rows. Call this after a rollback.
    pub(super) fn forget_uncommitted(&mut self) {
        self.snapshots.clear();
        self.spellings.clear();
    }

    /// Clears all that was read about the tables, apart from their mappings.
    pub(super) fn forget_all(&mut self) {
        self.forget_definitions();
        self.snapshots.clear();
    }

    /// Clears what a schema change to `shape` can outdate. Call this before and after the change.
    pub(super) fn forget_altered(&mut self, shape: &Shape) {
        if self.mappings.sole_subject(shape).is_none() {
            return self.forget_all();
        }

        self.cache.forget_table(&shape.table);
        self.spellings.forget_table(&shape.table);
        self.snapshots.clear();
    }

    /// Fails if a cut-over has moved a table that a record can create, alter, rename or drop.
    pub(super) async fn refuse_moved(
        &mut self,
        session: &mut WriteSession,
        shape: &Shape,
    ) -> Result<()> {
        self.guard.refuse_moved_tables(session, shape).await
    }

    /// Returns true if the table `name` exists, and the source table of `shape` must not write it.
    pub(super) async fn is_foreign(
        &mut self,
        session: &mut WriteSession,
        shape: &Shape,
        name: &TableName,
    ) -> Result<bool> {
        let id = shape.identity.as_ref().map_or("", |identity| &identity.table_id);
        let source = shape.source.as_ref().map(|(_, table)| table.as_str());
        let candidate = Candidate { id, table: name, source };
        Ok(self.claims.obstacle(session, &self.mappings, &candidate).await?.is_some())
    }

    /// Fails if an existing target table is live, or is the source table itself. Returns true if it
    /// is safe to write, and false if that cannot be decided until a record with row data arrives.
    pub(super) async fn may_write(
        &mut self,
        session: &mut WriteSession,
        shape: &Shape,
        action: &Action,
    ) -> Result<bool> {
        self.guard.refuse_live_rows(session, &self.mappings, shape).await?;

        let Some(source) = &shape.provenance else { return Ok(true) };
        let name = &shape.table;
        let target = &mut session.target;
        if !session.settings.checks_source
            || !target.is_namesake(name, source).await?
            || target.remembers(name).await?
        {
            return Ok(true);
        }

        match target.likeness(source).await? {
            SourceLikeness::Source => Err(writes_to_source(name)),
            SourceLikeness::Empty => Ok(action.row().is_some()),
            SourceLikeness::OtherServer => Ok(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::write::test_support::{identity, mapping, shape, table, table_name};

    fn cached_after_altering(shape: &Shape) -> [bool; 2] {
        let mappings = MappingStore::of([mapping("1", "orders"), mapping("2", "users")]);
        let mut tables = TargetTables { mappings, ..TargetTables::default() };
        for name in ["orders", "users"] {
            tables.cache.add_table(&table_name(name), Arc::new(table(name)));
        }

        tables.forget_altered(shape);
        ["orders", "users"].map(|name| tables.cache.has(&table_name(name)))
    }

    #[test]
    fn a_change_of_columns_outdates_one_table_and_a_rename_all() {
        assert_eq!(cached_after_altering(&shape("orders", identity("1"))), [false, true]);
        assert_eq!(cached_after_altering(&shape("sales", identity("1"))), [false, false]);
    }
}
