//! Writes the partitions of a source table into one target table, under the partitioned table's
//! name.
//!
//! The partitioned table is called the root, and the partitions that are written to its copy are its
//! members. A mark is a control record, such as the beginning or the end of a snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{Generation, Parent};

use super::copies::record_split;
use super::departure::{leave_root, remove_by_bounds, remove_rows};
use super::drops::{discard_copy, hold_rows};
use super::placement::place_table;
use super::{Placement, PlacementRequest, SchemaEditor, under_stored_name};
use crate::definitions::partitions::renaming_to_spare;
use crate::error::Result;
use crate::shared::evolve::{MappedPartition, TableMapping};
use crate::shared::record::{MergedPartition, Shape};
use crate::shared::settings::Settings;
use crate::shared::sql::Table;
use crate::shared::target::StateChange;
use crate::shared::types::Engine;
use crate::write::session::WriteSession;
use crate::write::tables::{MappingStore, TargetTables};

/// Determines the target table for a record of a table that is or was a partition. Returns `None` if
/// that source table has a separate target table.
pub(super) async fn place_partition(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
) -> Result<Option<Placement>> {
    let PlacementRequest { shape, identity, action, .. } = request;
    if let Some(parents) = &identity.former_parents {
        return place_untracked(session, tables, editor, request, parents).await;
    }
    if !has_column_ids(shape) && identity.root.is_some() && !identity.is_dropped {
        return Ok(Some(Placement::Nowhere));
    }

    let mappings = &mut tables.mappings;
    let mut own = mappings.read(session, &identity.table_id).await?;
    // A row under the id of a partitioned table means that the source no longer names its partitions.
    let has_members = mappings.members(&identity.table_id).next().is_some();
    if action.row().is_some() && has_members {
        if request.is_probe() {
            return Ok(Some(Placement::Due));
        }
        forget_members(session, mappings, &identity.table_id).await?;
    }

    let member = own.as_ref().and_then(|own| own.member.as_ref());
    if member.is_some() && own.as_ref().is_some_and(|own| own.is_dropped) {
        return Ok(Some(Placement::Nowhere));
    }

    // A partition is settled if its rows are in the right table, with the right bounds.
    let root = if identity.is_dropped { None } else { identity.root.as_ref() };
    let wanted = root.and_then(|root| root.partition());
    let is_settled =
        member.zip(wanted).is_some_and(|(member, wanted)| member.partition.has_place_of(wanted));

    let mut lacks_rows = false;
    if !is_settled && let Some(own) = &mut own {
        // Such a mark belongs to the empty snapshot that follows a partition's departure.
        if request.is_mark() {
            let is_outdated = own.member.is_some() || root.is_some() && !own.is_split;
            return Ok(is_outdated.then_some(Placement::Nowhere));
        }

        if own.member.is_some() {
            if request.is_probe() {
                return Ok(Some(Placement::Due));
            }
            lacks_rows = leave_root(session, mappings, editor, request, own).await?;
            if own.is_dropped {
                return Ok(Some(Placement::Nowhere));
            }
        }
    }

    // Without a root, the table is not, or no longer, a partition.
    let Some((root, partition)) = root.zip(wanted) else {
        if lacks_rows && let Some(mut own) = own {
            own.unfilled.push(own.id.clone());
            mappings.store(session, &own).await?;
        }
        return rename_outdated_partition(session, mappings, editor, request).await;
    };

    if !is_settled
        && keeps_own_table(session, mappings, request, own.as_ref(), root, partition).await?
    {
        return Ok(None);
    }

    // A table that is attached has had a copy of its own.
    if let Some(own) = own.as_mut().filter(|own| own.member.is_none() && !own.columns.is_empty()) {
        if request.is_probe() {
            return Ok(Some(Placement::Due));
        }
        lacks_rows |= discard_copy(session, tables, editor, request, own).await?;
    }

    join_root(session, tables, editor, request, root, partition, lacks_rows).await.map(Some)
}

/// Applies the detachment or drop of a partition whose rows had the partitioned table's name.
async fn place_untracked(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    parents: &[Parent],
) -> Result<Option<Placement>> {
    if request.is_probe() {
        return Ok(Some(Placement::Due));
    }

    remove_by_bounds(session, &mut tables.mappings, editor, request, parents).await?;
    if has_column_ids(request.shape) {
        return Ok(None);
    }

    // A table that was attached has had a copy of its own.
    if let Some(mut own) = tables.mappings.read(session, &request.identity.table_id).await? {
        discard_copy(session, tables, editor, request, &mut own).await?;
        tables.mappings.store(session, &own).await?;
    }
    Ok(Some(Placement::Nowhere))
}

fn has_column_ids(shape: &Shape) -> bool {
    shape.columns.iter().any(|column| column.id.is_some())
}

/// Stops tracking the partitions of a table whose rows now arrive under its own name. No record
/// would update their states any more.
async fn forget_members(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    root_id: &str,
) -> Result<()> {
    let partitions: Vec<_> = mappings.members(root_id).map(|it| it.partition.clone()).collect();
    for partition in partitions {
        let Some(own) = mappings.read(session, &partition.id).await? else { continue };

        session.target.move_state(&partition.name, None, None).await?;
        mappings
            .store(
                session,
                &TableMapping { member: None, table: own.placeholder_table_name(), ..own },
            )
            .await?;
    }
    Ok(())
}

/// Returns true if this source partition is written to its own target table instead of its
/// partitioned table's.
///
/// That is the case if the sink wrote the table's partitions separately in the past. New partitions
/// of such a table also get their own target tables.
async fn keeps_own_table(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    request: PlacementRequest<'_>,
    own: Option<&TableMapping>,
    root: &Shape,
    partition: &MergedPartition,
) -> Result<bool> {
    let PlacementRequest { shape, identity, .. } = request;
    if mappings.read(session, &partition.root).await?.is_some_and(|root| root.is_split) {
        return Ok(true);
    }

    let is_split = match own {
        Some(own) => own.is_split,
        // The sink may have written the partition under its name, before it had ids.
        None => {
            let before = identity.before.as_ref().and_then(|before| before.identity.as_ref());
            let is_attached = before.is_some_and(|before| before.root.is_none());
            let is_mapped = mappings.iter().any(|other| other.table == shape.table);

            !is_attached
                && identity.replaces.is_none()
                && !is_mapped
                && (session.target.remembers(&shape.table).await?
                    || session.target.copy_state(&shape.table).await?.is_written)
        }
    };

    if is_split {
        record_split(session, mappings, root).await?;
    }
    Ok(is_split)
}

/// Directs a partition's record to the target table of its partitioned table, and records that the
/// partition has rows there.
async fn join_root(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    root: &Arc<Shape>,
    partition: &MergedPartition,
    lacks_rows: bool,
) -> Result<Placement> {
    let mappings = &mut tables.mappings;
    let name = mappings.get(&partition.root).map_or(&root.table, |root| &root.table);
    let table = session.target.describe(name).await?;
    let root = &root.keyed_for(table.as_ref().map_or(&[], |table| &table.keys));
    let Some(identity) = &root.identity else { return Ok(Placement::Nowhere) };

    let known = mappings.get(&partition.id).and_then(|own| own.member.clone());
    let member = member_of(mappings, partition);

    // The rows that older partitions have left in the bounds of a new one are gone from the source.
    if known.is_none()
        && session.settings.sweeps
        && let Some(table) = &table
        && let Some(stale) = superseded_rows(&session.settings, mappings, table, &member)
    {
        if request.is_probe() {
            return Ok(Placement::Due);
        }
        if let Some(adopted) = &stale.adopted {
            let held = TableMapping::held(&partition.name, &Generation::mint().to_string());
            hold_rows(session, mappings, editor, held, table, adopted).await?;
        }
        remove_rows(session, root, table, &stale.all).await?;
    }

    // A mark may be outdated, so it does not change a known partition.
    if known.is_none() || !request.is_mark() {
        if let Some(known) = known.filter(|known| known.partition.name != partition.name) {
            let source = partition.source.as_deref();
            session.target.move_state(&known.partition.name, Some(&partition.name), source).await?;
        }

        let mut own = TableMapping::new(&partition.id, request.shape);
        own.member = Some(member);
        own.is_adopted = mappings.is_adopted(&partition.id);
        mappings.store(session, &own).await?;
    }

    if lacks_rows {
        session.target.note(root, StateChange::Unfilled).await?;
    }

    // A mark can have a name that the partitioned table has lost.
    let shape = &match mappings.get(&partition.root) {
        Some(own) if request.is_mark() && own.origin != root.source => under_stored_name(root, own),
        _ => Arc::clone(root),
    };
    let request = PlacementRequest { shape, identity, ..request };
    match rename_outdated_partition(session, mappings, editor, request).await? {
        Some(due) => Ok(due),
        None => place_table(session, tables, editor, request).await,
    }
}

/// Returns a partition with its sequence number among those of its table. A new partition comes last.
fn member_of(mappings: &MappingStore, partition: &MergedPartition) -> MappedPartition {
    let known = mappings.get(&partition.id).and_then(|own| own.member.as_ref());
    let last = mappings.members(&partition.root).map(|member| member.sequence).max().unwrap_or(0);

    let sequence = known.map_or(last + 1, |known| known.sequence);
    MappedPartition { partition: partition.clone(), sequence }
}

/// The SQL conditions for the rows that other partitions have left in the bounds of a new one.
struct SupersededRows {
    all: String,
    /// The rows of adopted partitions, which are saved before they are removed.
    adopted: Option<String>,
}

fn superseded_rows(
    settings: &Settings,
    mappings: &MappingStore,
    table: &Table,
    new: &MappedPartition,
) -> Option<SupersededRows> {
    let mut scopes = mappings.scopes(settings, &new.partition.root, table)?;
    let all = scopes.superseded_by(new)?;

    scopes.members.retain(|member| mappings.is_adopted(&member.partition.id));
    Some(SupersededRows { all, adopted: scopes.superseded_by(new) })
}

/// Frees the name of a new or renamed table, if a partition in the target still has it. Partitions
/// follow the source's catalog only periodically. Returns [`Placement::Due`] for a probe.
async fn rename_outdated_partition(
    session: &mut WriteSession,
    mappings: &MappingStore,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
) -> Result<Option<Placement>> {
    let PlacementRequest { shape, identity, .. } = request;
    let keeps_name = mappings.get(&identity.table_id).is_some_and(|own| {
        own.table == shape.table || own.is_dropped || own.is_shared || request.is_mark()
    });
    if keeps_name || identity.is_dropped || session.engine() != Engine::Postgres {
        return Ok(None);
    }

    let members = mappings.iter().filter_map(|mapping| mapping.member.as_ref());
    let roots = members.filter_map(|member| mappings.get(&member.partition.root));
    let roots: BTreeSet<_> = roots.map(|root| &root.table).collect();
    if roots.is_empty() {
        return Ok(None);
    }

    let query = renaming_to_spare(&roots, &shape.table);
    let Some(sql) = session.target.query(&query).await?.concat().pop() else { return Ok(None) };
    if request.is_probe() {
        return Ok(Some(Placement::Due));
    }

    editor.alter_or_stop(session, &sql).await?;
    editor.follower.invalidate();
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::partition_mapping;

    #[test]
    fn a_new_partition_comes_after_the_others_of_its_table() {
        let mappings = MappingStore::of([partition_mapping("north", "orders")]);
        let sequence = |id, root| {
            let partition = partition_mapping(id, root).member.unwrap().partition;
            member_of(&mappings, &partition).sequence
        };

        assert_eq!(sequence("north", "orders"), 1);
        assert_eq!(sequence("south", "orders"), 2);
        assert_eq!(sequence("young", "users"), 1);
    }
}
