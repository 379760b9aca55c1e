//! Looks for the restore of a dump, before its tables are published or their rows are delivered.

use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind};

use crate::catalog::Catalog;
use crate::error::code;
use crate::inventory::Inventory;
use crate::settings::Settings;
use crate::tracking::restore::{DeliveredTable, DroppedTables, check_loaded};

/// The pause after which the catalog is read again while tables are missing, and the most such reads.
const SETTLE_PAUSE: Duration = Duration::from_millis(500);
const SETTLE_READS: usize = 10;

/// Checks that no `delivered` table was replaced from a dump. Runs no query while all of them exist.
///
/// # Errors
/// With [`code::RESTORED`] if one was. Any other error leaves the question open.
pub(crate) async fn check(
    settings: &Settings,
    catalog: &Catalog,
    delivered: &[DeliveredTable],
    inventory: &Inventory,
) -> Result<(), ConnectorError> {
    let newer = Box::pin(read_stable_inventory(settings, catalog, delivered, inventory)).await?;
    let inventory = newer.as_ref().unwrap_or(inventory);
    let Some(dropped) = DroppedTables::find(delivered, inventory) else { return Ok(()) };

    // Until the restore has ended, its tables can be missing, and their copies would be emptied.
    if catalog.is_being_restored().await? {
        let what =
            "captured tables were dropped while pg_restore runs, so Highwater waits for its end";
        return Err(ConnectorError::again(code::STALLED, ErrorKind::Source, what));
    }

    dropped.check_schemas(&catalog.schema_oids().await?)?;

    let mut loaded = Vec::new();
    for recreated in dropped.recreated(inventory) {
        if catalog.was_keyed_late(recreated.table, recreated.key).await? {
            loaded.push(recreated);
        }
    }

    check_loaded(&loaded)
}

/// Reads the catalog again until its tables stop changing, because a script first drops all tables and
/// then creates them. Returns `None` if no table is missing from `inventory`.
async fn read_stable_inventory(
    settings: &Settings,
    catalog: &Catalog,
    delivered: &[DeliveredTable],
    inventory: &Inventory,
) -> Result<Option<Inventory>, ConnectorError> {
    let mut newest: Option<Inventory> = None;

    for _ in 0..SETTLE_READS {
        let last = newest.as_ref().unwrap_or(inventory);
        if DroppedTables::find(delivered, last).is_none_or(|dropped| dropped.have_successors(last))
        {
            break;
        }

        tokio::time::sleep(SETTLE_PAUSE).await;
        let (next, _) = catalog.inventory(settings, None).await?;
        let is_unchanged = next.tables.keys().eq(last.tables.keys());

        newest = Some(next);
        if is_unchanged {
            break;
        }
    }

    Ok(newest)
}
