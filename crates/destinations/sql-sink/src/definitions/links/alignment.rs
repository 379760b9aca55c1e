//! Changes the types of connected columns in the target.

use std::collections::{BTreeMap, BTreeSet};

use super::choice::Retyping;
use crate::definitions::changes::{CreatedObjects, DdlChange, TableEditor};
use crate::definitions::model::{DefinitionCatalog, ObjectKind};
use crate::definitions::runner::DdlRunner;
use crate::definitions::store::ManagedTable;
use crate::definitions::wanted::TableTranslator;
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::types::Engine;

/// Gives each group of connected columns the best type that its rows fit.
///
/// Highwater's foreign keys on a changed column are dropped, and the caller creates them again.
pub(in crate::definitions) async fn align(
    runner: &mut DdlRunner<'_>,
    translator: &TableTranslator<'_>,
    managed: &[ManagedTable],
) -> Result<()> {
    let target = translator.target;
    let records: BTreeMap<_, _> =
        managed.iter().map(|it| (target.full_name(&it.name), &it.created)).collect();

    let mut chosen = Vec::new();
    for choices in translator.type_choices(&target.tables) {
        for choice in choices {
            if is_allowed(target, &records, &choice) && keeps_values(runner, &choice).await? {
                chosen.push(choice);
                break;
            }
        }
    }

    if target.engine == Engine::Postgres {
        let groups = chosen
            .iter()
            .filter(|it| !it.is_empty())
            .map(|it| statements(target, &records, it))
            .collect();
        return run_atomically(runner, groups).await;
    }

    let all: Vec<_> = chosen.into_iter().flatten().collect();
    for change in statements(target, &records, &all) {
        if let Some(error) = runner.attempt(&change.sql(), None).await? {
            runner.reject(&change, &error);
        }
    }
    Ok(())
}

/// Runs each group of statements in one transaction. If a view blocks the change of one column, the
/// others keep their types and their foreign keys.
async fn run_atomically(runner: &mut DdlRunner<'_>, groups: Vec<Vec<DdlChange>>) -> Result<()> {
    // Several groups can drop the same composite foreign key, so each statement runs only once.
    let mut done = BTreeSet::<String>::new();
    for mut changes in groups {
        let pending: Vec<_> =
            changes.iter().map(DdlChange::sql).filter(|sql| !done.contains(sql)).collect();
        let Some(last) = changes.pop() else { continue };

        let whole = DdlChange::new(&last.kind, &last.name, pending.join("; "));
        match runner.attempt(&whole.text, None).await? {
            Some(error) => runner.reject(&whole, &error),
            None => done.extend(pending),
        }
    }
    Ok(())
}

/// Returns true if `choice` may be applied. A table that an earlier release created may change only
/// between integer types.
pub(super) fn is_allowed(
    target: &DefinitionCatalog,
    records: &BTreeMap<TableName, &CreatedObjects>,
    choice: &[Retyping<'_>],
) -> bool {
    choice.iter().all(|change| {
        change.is_between_integers(target.engine)
            || records.get(&change.table.name).is_some_and(|record| record.may_retype)
    })
}

/// Returns true if every existing value fits its column's new type.
async fn keeps_values(runner: &mut DdlRunner<'_>, choice: &[Retyping<'_>]) -> Result<bool> {
    for change in choice {
        let Some(sql) = change.loss_query(runner.settings.engine()) else { continue };

        // A running sink must not write with the old type after this query.
        runner.store().announce_narrowing().await?;
        if !runner.target.query(&sql).await?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the removals of the affected foreign keys, and then one statement for each table.
fn statements(
    target: &DefinitionCatalog,
    records: &BTreeMap<TableName, &CreatedObjects>,
    chosen: &[Retyping<'_>],
) -> Vec<DdlChange> {
    let changed: BTreeSet<_> = chosen.iter().map(|it| (&it.table.name, &it.old.name)).collect();
    let mut removals = Vec::new();
    let mut alterations = Vec::new();
    for table in &target.tables {
        let editor = TableEditor { target, table };
        for key in table.objects.iter().filter(|object| object.kind == ObjectKind::ForeignKey) {
            let is_own =
                records.get(&table.name).is_some_and(|it| it.objects.contains_key(&key.key()));
            let is_affected = key.columns.iter().any(|name| changed.contains(&(&table.name, name)))
                || key.parent_columns.iter().any(|name| changed.contains(&(&key.parent, name)));
            if is_own && is_affected {
                removals.push(editor.drop_object(key));
            }
        }

        alterations.extend(editor.retype(chosen));
    }
    [removals, alterations].concat()
}
