//! Finds the rows that anybody but the sink has written to the target since a rehearsal began.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Changes, Database, Engine, Listed, RowEffect, Scope, TableName};

use super::{add_cascades, lineages};
use crate::checks::cutover::SqlCutover;
use crate::checks::plan::obstacles::listed;
use crate::checks::stored::watch::{Watch, WatchedTable};

/// Returns the target's tables that are copies. A partition is watched with the copy above it.
async fn outermost_copies(
    target: &mut Database,
    scope: Scope<'_>,
) -> Result<Vec<Listed>, CommandError> {
    let wanted: BTreeSet<_> = lineages(scope).map(|name| scope.names.of(name)).collect();
    let mut tables = target.tables().await?;
    tables.retain(|table| {
        wanted.contains(&table.name) && !table.ancestors.iter().any(|it| wanted.contains(it))
    });
    Ok(tables)
}

impl SqlCutover<'_> {
    /// Starts to record others' writes. A comparison of all rows must follow.
    pub(super) async fn watch_copies(
        &mut self,
        sink: &str,
        scope: Scope<'_>,
    ) -> Result<(), CommandError> {
        let copies = outermost_copies(&mut self.connect_target().await?, scope).await?;
        let names: Vec<_> = copies.into_iter().map(|table| table.name).collect();

        let mut causes = BTreeMap::<_, Vec<_>>::new();
        for (table, cause) in Watch::of(sink).start(&self.target, &names, self.timeout).await? {
            causes.entry(cause).or_default().push(table.to_string());
        }
        for (cause, tables) in causes {
            self.warn_once(&format!(
                "the cut-over will compare all rows of {}, because no trigger can record others' writes there: {cause}",
                listed(&tables)
            ));
        }
        Ok(())
    }

    /// Adds the rows that others have written to `changes`, which must have the trail's changes. A table
    /// is added whole unless the watch proves which of its rows were written.
    pub(super) async fn add_other_writes(
        &mut self,
        sink: &str,
        scope: Scope<'_>,
        changes: &mut Changes,
    ) -> Result<(), CommandError> {
        let mut target = self.connect_target().await?;
        let watch = Watch::of(sink);
        let mut watched: Vec<WatchedTable> =
            watch.record().read(&mut target).await?.unwrap_or_default();
        let written = watch.written(&mut target, &watched).await?;
        let written: BTreeMap<_, _> = watched.iter().map(WatchedTable::name).zip(written).collect();

        let mut originals = BTreeMap::<_, BTreeSet<_>>::new();
        for name in lineages(scope) {
            originals.entry(scope.names.of(name)).or_default().insert(name);
        }
        let originals_of = |copy: &TableName| originals.get(copy).into_iter().flatten().copied();

        // These changes have the names of the copies.
        let mut others = Changes::default();
        let copies = outermost_copies(&mut target, scope).await?;
        for Listed { name: copy, .. } in &copies {
            let Some(Some(keys)) = written.get(copy) else {
                others.add_table(copy);
                continue;
            };
            for key in keys {
                others.add_row(copy, key.clone(), RowEffect::Removed);
                for table in originals_of(copy) {
                    changes.add_row(table, key.clone(), RowEffect::Removed);
                }
            }
        }

        // MySQL fires no trigger for a foreign key's action, or for `TRUNCATE`.
        if target.engine == Engine::MySql {
            add_cascades(&mut target, &copies, &mut others).await?;
            for table in &mut watched {
                let copy = table.name();
                // The rehearsal's changes are no longer among the cut-over's, so their number is stored.
                table.changed_rows += changed_rows(scope, changes, &copy);
                if !others.is_whole(&copy)
                    && copies.iter().any(|it| it.name == copy)
                    && may_be_truncated(&mut target, &copy, table.changed_rows).await?
                {
                    others.add_table(&copy);
                }
            }
            watch.record().store(&self.target, &watched).await?;
        }

        for copy in copies.iter().filter(|copy| others.is_whole(&copy.name)) {
            for table in originals_of(&copy.name) {
                changes.add_table(table);
            }
        }
        Ok(())
    }
}

/// Counts the changed rows that belong in `copy`, which may hold all partitions of its source.
fn changed_rows(scope: Scope<'_>, changes: &Changes, copy: &TableName) -> usize {
    let is_copied = |table: &&Listed| {
        table.ancestors.iter().chain([&table.name]).any(|name| scope.names.of(name) == *copy)
    };
    let tables = scope.tables.iter().filter(is_copied);
    let names: BTreeSet<_> = tables.flat_map(|it| it.ancestors.iter().chain([&it.name])).collect();
    names.into_iter().map(|name| changes.count(name)).sum()
}

/// Returns true unless a table has more rows than have changed since the watch began. After a `TRUNCATE`
/// it can have only those.
async fn may_be_truncated(
    target: &mut Database,
    table: &TableName,
    changed_rows: usize,
) -> Result<bool, CommandError> {
    let sql =
        format!("SELECT 1 FROM {} LIMIT 1 OFFSET {changed_rows}", table.quoted(target.engine));
    Ok(target.rows(&sql).await?.is_empty())
}
