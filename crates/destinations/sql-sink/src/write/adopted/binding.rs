//! Binds the existing tables to the source's ids before the first record is applied.
//!
//! A record can affect tables that have had no record yet: a rename takes another table's name, and
//! a default partition's rows depend on the bounds of the others.

use std::sync::Arc;

use highwater_connector::schema_topic;

use crate::error::Result;
use crate::shared::evolve::{MappedPartition, TableMapping};
use crate::shared::record::{Action, MergedPartition, SOURCE_PARTITION, Shape};
use crate::shared::sql::{SinkDialect as _, ValueList};
use crate::shared::target::is_own_table;
use crate::write::Entry;
use crate::write::migration::link_existing_table;
use crate::write::session::WriteSession;
use crate::write::tables::{MappingStore, TargetTables, check_names};

/// Binds all tables in one transaction, unless the sink has a mapping already. `is_open` is true if the
/// caller has begun that transaction.
pub(crate) async fn bind_adopted(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    batch: &[Entry],
    is_open: bool,
) -> Result<()> {
    if !session.settings.adopts_tables || !tables.mappings.is_empty() {
        return Ok(());
    }

    let Some((first, generation)) = batch.iter().find_map(trail_shape) else { return Ok(()) };
    let Some((trail, _)) = &first.source else { return Ok(()) };

    let descriptions = session.context.table_descriptions(&schema_topic(trail)).await?;
    let mut shapes = first.first_versions(&session.settings, &generation, &descriptions)?;
    let engine = session.engine();
    shapes.retain(|shape| !is_own_table(&shape.table.table) && check_names(engine, shape).is_ok());

    if !is_open {
        session.target.execute("BEGIN").await?;
    }
    for (sequence, shape) in (1..).zip(&shapes) {
        match shape.identity.as_ref().and_then(|identity| identity.root.as_ref()) {
            Some(root) => bind_partition(session, tables, shape, root, sequence).await?,
            None => bind_table(session, tables, shape).await?,
        }
    }
    if !is_open {
        session.target.execute("COMMIT").await?;
    }
    Ok(())
}

/// Returns the shape and the generation of a record that comes from a trail, the one topic that holds the
/// changes of all of a source's tables.
fn trail_shape(entry: &Entry) -> Option<(&Shape, String)> {
    let change = entry.change.as_ref()?;
    let is_trail = match &change.shape.identity {
        Some(identity) => identity.is_trail,
        // The empty snapshot of a table that has left has no ids.
        None => change.action == Action::SnapshotBegin,
    };
    is_trail.then_some((&*change.shape, entry.hw.as_ref()?.generation.to_string()))
}

async fn bind_table(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    shape: &Shape,
) -> Result<()> {
    let Some(identity) = &shape.identity else { return Ok(()) };
    if tables.mappings.contains(&identity.table_id) {
        return Ok(());
    }

    let linked = link_existing_table(session, tables, &identity.table_id, shape, None).await?;
    let Some(mut mapping) = linked else { return Ok(()) };
    mapping.mark_adopted();

    // No snapshot follows that would fill a column which only the source has.
    let ids = shape.columns.iter().filter_map(|column| column.id.clone());
    let missing = ids.filter(|id| id != SOURCE_PARTITION && mapping.column(id).is_none());
    mapping.unfilled = missing.collect();

    tables.mappings.store(session, &mapping).await?;
    session.register(shape).await
}

async fn bind_partition(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    shape: &Shape,
    root: &Arc<Shape>,
    sequence: u64,
) -> Result<()> {
    let Some(partition) = root.partition() else { return Ok(()) };
    let table = tables.cache.describe(&mut session.target, &root.table).await?;
    let Some(table) = table else { return Ok(()) };
    bind_table(session, tables, &root.keyed_for(&table.keys)).await?;

    let mut mapping = TableMapping::new(&partition.id, shape);
    mapping.member = Some(MappedPartition { partition: partition.clone(), sequence });
    mapping.mark_adopted();
    tables.mappings.store(session, &mapping).await?;

    list_values(session, &mut tables.mappings, partition).await
}

/// Lists the keys of a partition whose bounds the sink cannot evaluate, as its snapshot would have.
async fn list_values(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    partition: &MergedPartition,
) -> Result<()> {
    let Some(list) = ValueList::of(&session.settings.connector, partition) else { return Ok(()) };
    let Some(mut root) = mappings.get(&partition.root).cloned() else { return Ok(()) };

    let engine = session.engine();
    let value = |id: &String| Some(format!("t.{}", engine.quoted(&root.column(id)?.name)));
    let values: Option<Vec<_>> = list.columns.iter().map(value).collect();
    let table = session.target.describe(&partition.name).await?;
    let Some((values, table)) = values.zip(table) else {
        // The list stays incomplete, so it must not be used to find the partition's rows.
        root.has_own_rows = true;
        return mappings.store(session, &root).await;
    };

    let rows = format!("{} t", engine.qualified(&table.name));
    session.target.execute(list.addition(engine, &values).join(&rows)).await?;
    Ok(())
}
