//! Removes the rows of a detached or dropped partition from the target table of its partitioned
//! table. That table is called the root, and its tracked partitions are its members.

use highwater_connector::{Generation, Parent};

use super::drops::hold_rows;
use super::{PlacementRequest, SchemaEditor};
use crate::definitions::partitions::departure;
use crate::error::Result;
use crate::shared::evolve::{MappedPartition, TableMapping};
use crate::shared::record::{Bound, Membership, MergedPartition, PartitionLevel, Shape};
use crate::shared::settings::Settings;
use crate::shared::sql::{SinkDialect as _, SnapshotKeys, Table, ValueList, literal};
use crate::shared::types::Engine;
use crate::write::removal::{bare_binding, clear_where, may_truncate};
use crate::write::session::WriteSession;
use crate::write::tables::MappingStore;

/// Removes a tracked partition and its rows, and makes `own` the mapping of a table without a copy.
/// Returns false only if the partition is known to have had no rows.
pub(super) async fn leave_root(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    own: &mut TableMapping,
) -> Result<bool> {
    let Some(member) = own.member.clone() else { return Ok(false) };
    let had_rows = remove_member(session, mappings, editor, request.shape, &member).await?;
    session.target.move_state(&member.partition.name, None, None).await?;

    let is_dropped = request.identity.is_dropped;
    *own = TableMapping {
        is_dropped,
        is_adopted: own.is_adopted,
        member: is_dropped.then_some(member),
        ..TableMapping::new(&own.id, request.shape)
    };
    // Until it has a table, the name may be that of another copy.
    own.table = own.placeholder_table_name();

    mappings.store(session, own).await?;
    Ok(had_rows)
}

/// Deletes the target rows that lie within the bounds of a detached or dropped partition.
///
/// Used if the partition's records carried the partitioned table's name, so that the sink could not
/// track the partition's rows.
pub(super) async fn remove_by_bounds(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    parents: &[Parent],
) -> Result<()> {
    let root_id = parents.last().and_then(|root| root.id.as_deref()).unwrap_or_default();
    let root_id = request.identity.scoped(root_id);
    let Some(root) = mappings.read(session, &root_id).await? else { return Ok(()) };
    let Some(table) = session.target.describe(&root.table).await? else { return Ok(()) };

    let partition = MergedPartition {
        id: String::new(),
        root: root_id,
        name: request.shape.table.clone(),
        source: None,
        levels: untracked_levels(&session.settings, &root, &table, parents),
        membership: Membership::Bounds,
    };
    let member = MappedPartition { partition, sequence: u64::MAX };
    remove_member(session, mappings, editor, request.shape, &member).await?;
    Ok(())
}

/// Returns the bounds that a partition had in `parents`, in terms of the columns of `table`.
fn untracked_levels(
    settings: &Settings,
    root: &TableMapping,
    table: &Table,
    parents: &[Parent],
) -> Vec<PartitionLevel> {
    let column = |name: &str| {
        let name = if settings.keeps_case { name.to_owned() } else { name.to_lowercase() };
        let (id, column) = root.column_named(&name)?;
        Some((id.to_owned(), table.column(settings.engine(), column)?.kind))
    };

    let mut levels: Vec<_> =
        parents.iter().map(|parent| PartitionLevel::of(parent, column)).collect();
    for level in &mut levels {
        // The sink does not know the partitions beside a default partition.
        if level.bound == Bound::Default {
            level.bound = Bound::Opaque;
        }
    }
    levels
}

/// Removes a partition's rows and their bookkeeping. Returns false only if it is known to have had
/// no rows.
async fn remove_member(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    editor: &mut SchemaEditor,
    shape: &Shape,
    member: &MappedPartition,
) -> Result<bool> {
    let partition = &member.partition;
    let root = mappings.read(session, &partition.root).await?;
    let Some(mut root) = root.filter(|root| !root.is_dropped) else { return Ok(true) };
    let Some(table) = session.target.describe(&root.table).await? else { return Ok(true) };
    if !session.settings.sweeps || root.recognizes(&table) == Some(false) {
        return Ok(true);
    }

    let scopes = mappings.scopes(&session.settings, &root.id, &table);
    let scope = scopes.and_then(|scopes| scopes.rows_of(member));
    let Some(scope) = scope else {
        // The rows cannot be told from those of other partitions, so they stay until a snapshot.
        root.unfilled.push(root.id.clone());
        free_name(session, mappings, editor, shape, &table, false).await?;
        mappings.store(session, &root).await?;
        return Ok(true);
    };

    // A partition whose records have the partitioned table's name has no mapping.
    if mappings.get(&partition.id).unwrap_or(&root).is_adopted {
        if can_leave_with_rows(session, shape, &table, &scope).await? {
            free_name(session, mappings, editor, shape, &table, true).await?;
        }
        let held = TableMapping::held(&partition.name, &Generation::mint().to_string());
        hold_rows(session, mappings, editor, held, &table, &scope).await?;
    }

    let had_rows = remove_rows(session, shape, &table, &scope).await? > 0;
    free_name(session, mappings, editor, shape, &table, false).await?;

    let connector = &session.settings.connector;
    session.target.execute(SnapshotKeys::discard_named(connector, &partition.id)).await?;
    if let Some(list) = ValueList::of(connector, partition) {
        session.target.execute(list.discard()).await?;
    }
    Ok(had_rows)
}

/// Returns true if `shape` is a detached table, and the partition of `root` with its name has exactly
/// the rows within `scope`.
async fn can_leave_with_rows(
    session: &mut WriteSession,
    shape: &Shape,
    root: &Table,
    scope: &str,
) -> Result<bool> {
    let engine = session.engine();
    let is_detached =
        shape.identity.as_ref().is_some_and(|own| !own.is_dropped && own.root.is_none());
    if engine != Engine::Postgres
        || !is_detached
        || !session.finds_row(&departure(&root.name, &shape.table, true)).await?
    {
        return Ok(false);
    }

    let partition = engine.qualified(&shape.table);
    let misplaced_row = format!(
        "SELECT 1 FROM {partition} t WHERE ({scope}) IS NOT TRUE
         UNION ALL SELECT 1 FROM {} t WHERE ({scope}) AND tableoid <> {}::regclass LIMIT 1",
        root.rows(engine),
        literal(&partition)
    );
    Ok(!session.finds_row(&misplaced_row).await?)
}

/// Takes a partition out of the target table `root`, if a table that has left the source's
/// partitioned table needs its name. Its rows would otherwise be written into `root` again.
async fn free_name(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    editor: &mut SchemaEditor,
    shape: &Shape,
    root: &Table,
    keeps_rows: bool,
) -> Result<()> {
    let Some(identity) = &shape.identity else { return Ok(()) };
    if identity.is_dropped || session.engine() != Engine::Postgres {
        return Ok(());
    }
    let name = identity.root.as_ref().map_or(&shape.table, |root| &root.table);

    // A tracked partition's bookkeeping rows later move from its placeholder name, and replace those under
    // its own name.
    let own = mappings.read(session, &identity.table_id).await?;
    let is_tracked = own.is_some_and(|own| own.member.is_some() || own.has_aside_name());
    let recorded_name = if identity.root.is_none() && is_tracked {
        TableMapping::new(&identity.table_id, shape).placeholder_table_name()
    } else {
        name.clone()
    };

    for sql in session.target.query(&departure(&root.name, name, keeps_rows)).await?.concat() {
        editor.alter_or_stop(session, &sql).await?;
        session.schema_store().inherit(&root.name, name, &recorded_name).await?;
        editor.follower.invalidate();
    }
    Ok(())
}

/// Removes the rows of `table` that meet `condition`, unless another pipeline writes the table.
/// Returns their number.
pub(super) async fn remove_rows(
    session: &mut WriteSession,
    shape: &Shape,
    table: &Table,
    condition: &str,
) -> Result<u64> {
    let binding = bare_binding(session.engine(), shape, table)?;
    if !may_truncate(session, &binding).await? {
        return Ok(0);
    }
    clear_where(session, &[&binding], &[Some(condition.to_owned())]).await
}
