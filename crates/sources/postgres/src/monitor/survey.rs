//! Keeps the publication's tables current, and reads the catalog for comparison with the stored table
//! state.

use std::collections::{HashMap, HashSet};

use highwater_connector::remedy::RESTART;
use highwater_connector::{ConnectorError, advice};

use crate::catalog::server::QueryPoint;
use crate::catalog::{Catalog, ownership};
use crate::error::code;
use crate::inventory::{Attribute, Inventory, Table};
use crate::name::quoted;
use crate::offset::xid::precedes;
use crate::preflight::plan::{self, PublicationPlan};
use crate::preflight::withdrawal;
use crate::schema::partition::PartitionLink;
use crate::settings::Settings;
use crate::tracking::compare::{KnownFile, KnownTables, Survey};

/// Runs the SQL statements that create the publication or add tables to it.
///
/// # Errors
/// When the server rejects a statement.
pub(crate) async fn publish(
    settings: &Settings,
    catalog: &Catalog,
    plan: &PublicationPlan,
    inventory: &Inventory,
) -> Result<(), ConnectorError> {
    let creates = matches!(plan, PublicationPlan::Create(_) | PublicationPlan::CreateForAll);
    let mut claim = creates.then(|| ownership::claim_statement(settings));
    for statement in plan.statements(settings, inventory) {
        tracing::info!(statement, "changing the publication");
        let doing = format!("changing publication {}", settings.publication);
        // One transaction, so that no crash leaves the publication without its record.
        let claim = claim.take().map(|sql| format!("; {sql}")).unwrap_or_default();
        catalog.statement(&doing, &format!("{statement}{claim}")).await.map_err(|mut error| {
            if error.code == code::PRIVILEGE {
                let role = match plan {
                    PublicationPlan::CreateForAll => "a superuser",
                    _ => "the owner of the publication and its tables",
                };
                error.remedy = advice!("as {role}: <sql>{statement}</sql>; then {RESTART}");
            }
            error
        })?;
    }

    if *plan == PublicationPlan::CreateForAll {
        tracing::warn!(
            "publication {} also covers future tables: UPDATE and DELETE will fail on any table that has no \
             replica identity or, from PostgreSQL 18, whose replica identity has an unpublished generated \
             column",
            settings.publication
        );
    }
    Ok(())
}

/// Removes the tables that have lost their replica identity from the connector's own publication,
/// and returns true if there were any. A locked table is retried on the next call.
pub(crate) async fn withdraw(
    settings: &Settings,
    catalog: &Catalog,
    inventory: &Inventory,
    identified: &HashSet<u32>,
) -> bool {
    let due = withdrawal::due(settings, inventory, identified);
    for table in &due {
        let statement = format!(
            "ALTER PUBLICATION {} DROP TABLE ONLY {}",
            quoted(&settings.publication),
            table.name.sql()
        );
        tracing::info!(statement, "changing the publication");
        // The migration's next statement would queue after a long wait for the lock.
        let sql = format!("SET LOCAL lock_timeout = 1000; {statement}");
        if let Err(error) = catalog.statement("withdrawing a table", &sql).await {
            tracing::warn!(code = error.code, "{} is still published: {}", table.name, error.what);
        }
    }
    !due.is_empty()
}

/// Adds newly matching tables to the publication, and returns the tables and the publication as
/// they are afterwards.
///
/// A table that cannot be added now, for example because it is locked, is retried on the next call.
///
/// # Errors
/// When the catalog cannot be read.
pub(crate) async fn widen(
    settings: &Settings,
    catalog: &Catalog,
    (mut inventory, point): (Inventory, QueryPoint),
    files: &KnownTables,
) -> Result<(Inventory, QueryPoint), ConnectorError> {
    files.recall(&mut inventory, settings);
    let siblings = withdrawal::siblings(settings, &inventory, &files.identified);
    let mut oids = match plan::plan(settings, &inventory, false) {
        Ok(PublicationPlan::Add(oids)) => oids,
        _ => Vec::new(),
    };
    // Form the union without duplicates.
    oids.retain(|oid| !siblings.contains(oid));
    oids.extend(siblings);
    if oids.is_empty() {
        return Ok((inventory, point));
    }

    add_tables(settings, catalog, oids, &inventory).await?;
    let (mut inventory, point) = catalog.inventory(settings, None).await?;
    files.recall(&mut inventory, settings);
    Ok((inventory, point))
}

/// Adds tables to the publication, apart from those that are locked or rejected.
///
/// # Errors
/// When the server cannot be queried.
pub(super) async fn add_tables(
    settings: &Settings,
    catalog: &Catalog,
    oids: Vec<u32>,
    inventory: &Inventory,
) -> Result<(), ConnectorError> {
    // The wait for a lock blocks other DDL and VACUUM, so it is kept short.
    catalog.statement("setting the lock timeout", "SET lock_timeout = 1000").await?;
    if publish(settings, catalog, &PublicationPlan::Add(oids.clone()), inventory).await.is_err() {
        // One table may have failed the whole statement, so each is retried separately.
        let (current, _) = catalog.inventory(settings, None).await?;
        for oid in oids
            .into_iter()
            .filter(|oid| current.tables.get(oid).is_some_and(|it| it.published.is_none()))
        {
            if let Err(error) =
                publish(settings, catalog, &PublicationPlan::Add(vec![oid]), &current).await
            {
                let name = current.tables.get(&oid).map(|table| table.name.to_string());
                tracing::warn!(
                    code = error.code,
                    table = name,
                    "a table is not published yet: {}",
                    error.what
                );
            }
        }
    }

    catalog.statement("resetting the lock timeout", "RESET lock_timeout").await
}

/// Returns the OIDs of the captured tables that are empty.
///
/// Only tables that differ from `files` are examined: new tables, and tables with a new data file
/// or a new parent.
///
/// # Errors
/// When the server cannot be queried.
pub(crate) async fn empty_tables(
    catalog: &Catalog,
    inventory: &Inventory,
    files: &KnownTables,
) -> Result<HashSet<u32>, ConnectorError> {
    let is_new = |table: &&Table| {
        let current_file =
            KnownFile { file: table.storage.file, attached_by: table.parent.map(|(_, xid)| xid) };
        !table.partitioned && files.by_table.get(&table.oid) != Some(&current_file)
    };
    let oids: Vec<u32> = inventory.captured().filter(is_new).map(|table| table.oid).collect();
    Ok(catalog.empty_tables(&oids).await?.into_iter().collect())
}

/// Adds the missing values of the columns that have changed since the previous catalog check.
///
/// # Errors
/// When the server cannot be queried.
pub(crate) async fn add_missing_values(
    catalog: &Catalog,
    inventory: &mut Inventory,
    files: &KnownTables,
) -> Result<(), ConnectorError> {
    let is_recent =
        |it: &Attribute| it.has_missing_value && !precedes(it.version, files.horizon.xmin);
    let tables = inventory.captured().filter(|table| table.columns.iter().any(is_recent));
    let oids: Vec<u32> = tables.map(|table| table.oid).collect();
    inventory.missing_values = catalog.missing_values(&oids).await?;
    Ok(())
}

/// Prepares the result of a catalog check for comparison with the stored table state.
///
/// For each table whose data file differs from the one in `files`, queries whether the table is
/// empty or still has its older rows. Also records the WAL position that the stream must reach
/// before the comparison.
///
/// # Errors
/// When the server cannot be queried, or one of the queried tables is locked.
pub(crate) async fn survey(
    catalog: &Catalog,
    inventory: Inventory,
    mut point: QueryPoint,
    files: &KnownTables,
) -> Result<Survey, ConnectorError> {
    let empty = empty_tables(catalog, &inventory, files).await?;
    let mut preserved = HashSet::new();
    let mut attached = HashMap::new();
    for table in inventory.captured().filter(|it| it.is_logged && !empty.contains(&it.oid)) {
        // A known file number of 0 is not compared.
        let has_new_file = files
            .by_table
            .get(&table.oid)
            .is_some_and(|known| ![0, table.storage.file].contains(&known.file));
        if has_new_file && catalog.has_older_row(&table.name, files.horizon.xmin).await? {
            preserved.insert(table.oid);
        }

        let is_new = files.by_table.get(&table.oid).is_none_or(|known| known.file == 0);
        if is_new && table.parent.is_some() && !table.partitioned && !table.creation.is_in_place {
            // Through a parent, only bounds keep the probe from scanning the other partitions.
            let has_bounds = inventory.places(table).iter().all(PartitionLink::is_selectable);
            let mut levels = inventory.lineage(table).take(if has_bounds { usize::MAX } else { 1 });
            let Some(readable) = levels.find(|it| it.readable && !it.hides_rows) else { continue };
            let rows = catalog.rows_since_attachment(table, readable).await?;
            attached.extend(rows.map(|rows| (table.oid, rows)));
        }
    }

    catalog.settle(&mut point).await?;
    Ok(Survey {
        inventory,
        barrier: point.barrier,
        preserved,
        empty,
        attached,
        ..Survey::default()
    })
}
