//! Gives MySQL tables their final form ahead of a cut-over, because MySQL copies a whole table for
//! its partitions, its column order and most column types.

use std::collections::{BTreeMap, BTreeSet};

use highwater_database::ReadOnlySession;

use super::{CopierPass, may_print_differently, omission, run_attempt};
use crate::definitions::differences::compare::DefinitionGap;
use crate::definitions::differences::item::{DefinitionItem, ItemClass};
use crate::definitions::differences::repair::RepairPlanner;
use crate::definitions::runner::DdlRunner;
use crate::error::Result;
use crate::shared::record::TableName;

/// Returns true if removing the gap may take long, and does not disturb the sink.
fn may_rebuild(gap: &DefinitionGap<'_>) -> bool {
    let item = gap.item();
    // The sink recognizes its tables by their comments.
    item.commented_kind.is_none()
        && !matches!(item.class(), ItemClass::TriggerOrder | ItemClass::Switch)
}

/// Returns true if MySQL copies the table to remove the gap, at least in most cases.
fn is_slow(gap: &DefinitionGap<'_>) -> bool {
    use ItemClass as C;
    let class = gap.item().class();
    may_rebuild(gap)
        && matches!(
            class,
            C::Column | C::ColumnOrder | C::ColumnRule | C::PrimaryKey | C::Partitioning
        )
}

/// Returns true if the sink has yet to add or rename this column.
fn is_missing_column(gap: &DefinitionGap<'_>) -> bool {
    matches!(gap, DefinitionGap::Missing(item) if item.class() == ItemClass::Column)
}

/// Returns the kind, name and content of each of a table's items.
fn definition<'a>(items: &'a [DefinitionItem], table: &TableName) -> Vec<[&'a String; 3]> {
    let own = items.iter().filter(|item| item.relation.as_ref() == Some(table));
    own.map(|item| [&item.kind, &item.name, &item.content]).collect()
}

/// Tells the sink that the columns of `copy` were moved.
async fn record_order(runner: &mut DdlRunner<'_>, copy: &TableName) -> Result<()> {
    let mut mappings = runner.target.mappings(None).await?;
    mappings.retain(|it| it.table.table == copy.table && !it.is_dropped);

    for mut mapping in mappings {
        let Some(table) = runner.target.describe(&mapping.table).await? else { continue };
        mapping.reorder(&table);
        runner.target.store_mapping(&mapping).await?;
    }
    Ok(())
}

impl CopierPass {
    /// Lists the tables that a cut-over would rebuild.
    pub(in crate::definitions) fn pending_rebuilds(&self) -> BTreeSet<TableName> {
        let planner = RepairPlanner::new(&self.survey);
        let mut gaps = self.survey.gaps();
        gaps.retain(|gap| is_slow(gap) && !planner.plan(gap).attempts.is_empty());
        gaps.iter().filter_map(|gap| gap.item().relation.clone()).collect()
    }

    /// Removes the differences that may need a rebuild, while the sink runs. Returns the altered tables.
    pub(in crate::definitions) async fn rebuild_tables(
        &mut self,
        runner: &mut DdlRunner<'_>,
        source: &mut ReadOnlySession,
    ) -> Result<BTreeSet<TableName>> {
        let planner = RepairPlanner::new(&self.survey);
        let mut gaps = self.survey.gaps();
        gaps.retain(may_rebuild);

        // Surplus items go first, and partitioning last, because it needs the final keys and types.
        gaps.sort_by_key(|gap| {
            (
                !matches!(gap, DefinitionGap::Surplus(_)),
                gap.item().class() == ItemClass::Partitioning,
            )
        });

        // A table is skipped while the sink has yet to add one of its columns. Under column rules, a
        // missing column may be an excluded one.
        let has_all_columns = !self.survey.ledger.copies_partitions;
        let lagging: BTreeSet<_> = gaps
            .iter()
            .filter(|gap| has_all_columns && is_missing_column(gap))
            .filter_map(|gap| gap.item().relation.clone())
            .collect();

        let mut altered = BTreeSet::new();
        let mut rewritten = Vec::new();
        for gap in &gaps {
            let item = gap.item();
            let Some(table) = item.relation.as_ref().filter(|it| !lagging.contains(it)) else {
                continue;
            };

            let attempts = planner.plan(gap).attempts;
            if attempts.is_empty() || !self.is_unchanged(source, table).await? {
                continue;
            }

            let mut failure = None;
            for attempt in attempts {
                let error = run_attempt(runner, &attempt, item).await?;
                failure =
                    error.map(|it| omission(item, it.what.clone(), attempt.statements.join("; ")));
                if failure.is_none() {
                    if item.class() == ItemClass::ColumnOrder {
                        record_order(runner, table).await?;
                    }
                    altered.insert(table.clone());
                    if may_print_differently(item) {
                        rewritten.push(item.clone());
                    }
                    break;
                }
            }
            self.failures.extend(failure);
        }

        drop(gaps);
        if !altered.is_empty() {
            self.refresh().await?;
        }
        self.record_spellings(&rewritten).await?;
        Ok(altered)
    }

    /// Returns true if the source of `copy` is still as this pass has read it. The earlier rebuilds
    /// can take hours, and an outdated statement would undo a migration that the sink has applied.
    async fn is_unchanged(&self, source: &mut ReadOnlySession, copy: &TableName) -> Result<bool> {
        let mut names = self.survey.extent.names.iter();
        let Some((table, _)) = names.find(|(_, own)| *own == copy) else { return Ok(false) };

        let only = BTreeMap::from([(table.clone(), copy.clone())]);
        let present = self.survey.read(source, &only, "").await?;
        Ok(definition(&present.items, table) == definition(&self.survey.source.items, copy))
    }
}
