//! Finds the tables that were renamed after a pipeline's lists were written.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_cdc::TableRenames;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::selection::described_renames;
use highwater_pipeline_traits::server::Server;

use crate::model::selection::{Lists, missing_from};
use crate::plan::changes::Changes;
use crate::plan::names::{Catalog, compiled};
use crate::waiting::catch_up::barrier;

/// The longest wait for the source to reach a recent rename.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the renames that the connector `source` has described.
pub(super) async fn read(
    api: &dyn Server,
    source: &str,
    changes: &Changes<'_>,
    catalog: Option<&Catalog>,
) -> Result<TableRenames, CommandError> {
    if changes.source.before.is_none() {
        return Ok(TableRenames::default());
    }

    // Without a catalog, any removed entry may be a rename that the source has yet to read.
    let lacks_catalog =
        catalog.is_none() && changes.form.is_some_and(|it| it.kind().has_definitions());
    if lacks_catalog && !removed_tables(changes).is_empty() {
        let _ = tokio::time::timeout(BARRIER_TIMEOUT, barrier(api, source)).await;
    }

    let mut renames = described_renames(api, source).await?;
    let Some(catalog) = catalog else { return Ok(renames) };
    let names: BTreeSet<_> = catalog.tables.iter().map(|table| table.name.to_string()).collect();

    // A file is often applied right after its migration, which the source has yet to read. If it
    // cannot catch up, the plan treats the two names as two tables.
    let removed: Vec<_> =
        removed_tables(changes).iter().map(|it| renames.update_entry(it)).collect();
    if !compiled(&removed).unmatched(&Vec::from_iter(names.clone())).is_empty() {
        let _ = tokio::time::timeout(BARRIER_TIMEOUT, barrier(api, source)).await;
        renames = described_renames(api, source).await?;
    }

    renames.remove_taken(|name| names.contains(name));
    Ok(renames)
}

/// Returns the entries that the change removes from any list of tables.
fn removed_tables(changes: &Changes<'_>) -> Vec<String> {
    let destinations = changes.destinations.iter().map(|it| (&it.change, None));

    let mut removed = Vec::new();
    for (change, form) in destinations.chain([(&changes.source, changes.form)]) {
        if let Some(before) = &change.before {
            let after = Lists::of(&change.after, form);
            removed.extend(missing_from(&after.tables, &Lists::of(before, form).tables));
        }
    }
    removed
}
