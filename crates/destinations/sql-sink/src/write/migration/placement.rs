//! Finds a record's target table by the id of its source table, and decides whether that target
//! table must be renamed, dropped or linked first.

use std::sync::Arc;

use super::columns::follow_columns;
use super::copies::{claim_name, is_named_by_rule, link_existing_table, move_copy, must_vacate};
use super::drops::drop_copy;
use super::partitions::place_partition;
use super::prepared::link_prepared_table;
use super::{
    BindMode, Placement, PlacementRequest, SchemaEditor, follows_tables, under_stored_name,
};
use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Action, Change, Shape, source_table};
use crate::shared::settings::{EvolutionMode, Settings};
use crate::write::removal::is_written_by_another;
use crate::write::session::WriteSession;
use crate::write::tables::{MappingStore, TargetTables};

/// Determines the target table for a record.
pub(super) async fn place(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    change: &Change,
    mode: BindMode,
) -> Result<Placement> {
    let Change { shape, action, .. } = change;
    let Some(identity) = &shape.identity else {
        return place_without_id(session, &mut tables.mappings, change).await;
    };

    let request = PlacementRequest { shape, identity, action, mode };
    if follows_tables(&session.settings, identity) {
        if let Some(placement) = place_partition(session, tables, editor, request).await? {
            return Ok(placement);
        }
    } else if identity.former_parents.is_some() {
        return Ok(Placement::Nowhere);
    }

    place_table(session, tables, editor, request).await
}

async fn place_without_id(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    change: &Change,
) -> Result<Placement> {
    let Change { shape, action, .. } = change;

    // The empty snapshot after a drop can lack the table's id.
    let is_held = action.row().is_none() && mappings.is_held(&shape.table);
    if *action == Action::Alter || is_held {
        return Ok(Placement::Nowhere);
    }

    let is_mark = matches!(action, Action::SnapshotBegin | Action::SnapshotEnd);
    if is_mark && session.settings.evolution == EvolutionMode::Follow {
        mappings.read_if_empty(session).await?;
        if is_former_name(mappings, shape) {
            return Ok(Placement::Nowhere);
        }
    }

    Ok(Placement::ByName(Arc::clone(shape)))
}

/// Returns true if a source table had the name in `shape` before a rename, and the rule `rename`
/// gives both names the same copy. In MySQL, an empty snapshot of the old name follows the rename.
fn is_former_name(mappings: &MappingStore, shape: &Shape) -> bool {
    let is_its_copy = |own: &&TableMapping| own.is_renamed && own.table == shape.table;
    let mut copies = mappings.iter().filter(is_its_copy);
    copies.any(|own| !own.is_dropped && !own.is_shared && own.origin != shape.source)
}

/// Determines the target table for a record from its shape, without the special handling of
/// partitions.
pub(super) async fn place_table(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
) -> Result<Placement> {
    let PlacementRequest { shape, identity, .. } = request;
    let id = &identity.table_id;

    let mut stored = tables.mappings.read(session, id).await?;
    if stored.is_none() {
        stored = Box::pin(link_prepared_table(session, &mut tables.mappings, request)).await?;
    }
    if let Some(before) = former_name_in_merge(&tables.mappings, request) {
        if request.is_probe() {
            return Ok(Placement::Due);
        }
        let TargetTables { mappings, merges, .. } = tables;
        Box::pin(merges.follow_rename(session, mappings, before, shape)).await?;
        return Ok(Placement::Nowhere);
    }
    if let Some(before) = &identity.before
        && stored.as_ref().is_none_or(|own| own.columns.is_empty() && !own.is_dropped)
        && !tables
            .is_foreign(session, before, stored.as_ref().map_or(&before.table, |it| &it.table))
            .await?
    {
        stored = link_existing_table(session, tables, id, before, stored).await?;
        // A rename must not leave the consent to whichever table gets the former name.
        if stored.as_ref().is_some_and(|linked| !linked.columns.is_empty()) {
            tables.claims.use_offer(session, &before.table).await?;
        }
    }

    // The snapshot that ends a stop also gives the copy the name that was taken.
    if !tables.gate.awaits_rename(id, &shape.table)
        && let Some(placement) = place_outdated_mark(&session.settings, request, stored.as_ref())
    {
        return Ok(placement);
    }

    // The partitioned table stays where it is, until a record says what it is called now.
    if gives_root_a_taken_name(&tables.mappings, request)
        && let Some(own) = stored.as_ref().filter(|own| !own.is_shared && !own.is_dropped)
        && session.target.describe(&own.table).await?.is_some()
    {
        let shape = &under_stored_name(shape, own);
        let request = PlacementRequest { shape, ..request };
        return follow_columns(session, tables, editor, request, own.clone()).await;
    }

    let step = match table_step(&session.settings, &tables.mappings, request, stored) {
        TableStep::Rename(mapping) => Box::pin(rename_step(session, shape, mapping)).await?,
        step => step,
    };
    let mut mapping = match step {
        TableStep::Ignore => return Ok(Placement::Nowhere),
        TableStep::Wait => return Ok(Placement::Due),
        TableStep::UseName => return Ok(by_name(request)),
        TableStep::Drop(mapping) => {
            drop_copy(session, tables, editor, request, mapping).await?;
            return Ok(Placement::Nowhere);
        }
        TableStep::Keep(mapping) => mapping,
        TableStep::Rename(mapping) => move_copy(session, tables, editor, request, mapping).await?,
        TableStep::Claim { previous } => {
            let claimed = claim_name(session, tables, editor, request, previous.as_ref()).await?;
            let Some(mapping) = claimed else { return Ok(by_name(request)) };
            mapping
        }
    };

    mapping.is_renamed = is_named_by_rule(&session.settings, shape);
    mapping.has_masked_key |= masks_key(&session.settings, shape);
    follow_columns(session, tables, editor, request, mapping).await
}

/// Returns the earlier shape of a source table that the record renames, if the table is still merged
/// with others of its source afterwards.
fn former_name_in_merge<'a>(
    mappings: &MappingStore,
    request: PlacementRequest<'a>,
) -> Option<&'a Shape> {
    let PlacementRequest { shape, identity, .. } = request;
    let before = identity.before.as_deref()?;
    let is_renamed = before.source != shape.source && before.table == shape.table;
    let is_merged = || mappings.occupant(&shape.table, "").is_some_and(|it| it.is_shared);
    (is_renamed && is_merged()).then_some(before)
}

/// Returns the step for a copy that needs the name in `shape`. A table that another pipeline writes too
/// keeps its name.
async fn rename_step(
    session: &mut WriteSession,
    shape: &Shape,
    mut mapping: TableMapping,
) -> Result<TableStep> {
    let present = shape.modified(|it| {
        it.table.clone_from(&mapping.table);
        it.source.clone_from(&mapping.origin);
    });
    if mapping.table == shape.table || !is_written_by_another(session, &present).await? {
        return Ok(TableStep::Rename(mapping));
    }
    // An operator has chosen another name for this source's rows.
    if mapping.origin == shape.source {
        return Ok(TableStep::Claim { previous: Some(mapping) });
    }

    mapping.wanted.clone_from(&shape.table);
    mapping.origin.clone_from(&shape.source);
    let source = shape.source.as_ref().map(|(_, table)| table.as_str());
    session.target.move_records(&mapping.table, &mapping.table, source).await?;
    Ok(TableStep::Keep(mapping))
}

/// The work on a whole target table that a record needs, before its columns are compared.
#[derive(Debug)]
enum TableStep {
    /// The source table was dropped earlier.
    Ignore,
    /// A statement is needed, and the request is only a probe.
    Wait,
    /// Several source tables share the target table, which is therefore found by its name.
    UseName,
    Drop(TableMapping),
    Keep(TableMapping),
    Rename(TableMapping),
    /// The source table gets the target table with the record's name. It leaves its previous one.
    Claim {
        previous: Option<TableMapping>,
    },
}

fn table_step(
    settings: &Settings,
    mappings: &MappingStore,
    request: PlacementRequest<'_>,
    stored: Option<TableMapping>,
) -> TableStep {
    let PlacementRequest { shape, identity, .. } = request;
    match &stored {
        Some(mapping) if mapping.is_shared => return TableStep::UseName,
        Some(mapping) if mapping.is_dropped => return TableStep::Ignore,
        _ => {}
    }

    if identity.is_dropped {
        if request.is_probe() {
            return TableStep::Wait;
        }
        return TableStep::Drop(
            stored.unwrap_or_else(|| TableMapping::new(&identity.table_id, shape)),
        );
    }

    let Some(mapping) = stored else {
        if request.is_probe() && must_vacate(settings, mappings, request) {
            return TableStep::Wait;
        }
        return TableStep::Claim { previous: None };
    };

    let has_moved = mapping.origin != shape.source || mapping.has_aside_name();
    if mapping.wanted == shape.table && !has_moved {
        return TableStep::Keep(mapping);
    }
    if request.is_probe() {
        return TableStep::Wait;
    }

    let follows_rule = mapping.is_renamed || is_named_by_rule(settings, shape);
    if follows_tables(settings, identity) && (has_moved || follows_rule || mapping.is_prepared) {
        return TableStep::Rename(mapping);
    }

    // The sink does not follow renames, or the name format has changed, which renames nothing.
    TableStep::Claim { previous: Some(mapping) }
}

/// Places a mark whose table has been renamed or dropped since. Returns `None` for all other records.
fn place_outdated_mark(
    settings: &Settings,
    request: PlacementRequest<'_>,
    stored: Option<&TableMapping>,
) -> Option<Placement> {
    let PlacementRequest { shape, identity, .. } = request;
    if !request.is_mark() {
        return None;
    }

    let is_moved = stored.is_some_and(|own| own.origin != shape.source);
    let is_gone = identity.is_dropped || stored.is_some_and(|own| own.is_dropped);
    let has_lost_name = stored.is_some_and(|own| own.has_aside_name() && !own.columns.is_empty());
    if !(is_moved || is_gone || has_lost_name) {
        return None;
    }

    // Only an exact copy has lost its rows already.
    let is_already_applied =
        follows_tables(settings, identity) && (!is_gone || settings.is_exact_copy());
    let is_known = stored.is_some_and(|own| !own.is_shared);
    Some(if is_already_applied && is_known {
        Placement::Nowhere
    } else {
        Placement::ByName(shape.bare())
    })
}

/// Returns true if a partition's record uses a name for its partitioned table that the sink has
/// mapped to a different table.
///
/// This happens after a partitioned table is renamed. Row changes with the new name arrive before
/// the record that reports the rename.
fn gives_root_a_taken_name(mappings: &MappingStore, request: PlacementRequest<'_>) -> bool {
    let PlacementRequest { shape, identity, action, .. } = request;
    let is_rename = identity.renames_parent && *action == Action::Alter;
    let has_name = |other: &TableMapping| !other.is_dropped && other.origin == shape.source;

    identity.partition.is_some()
        && !is_rename
        && mappings.occupant(&shape.table, &identity.table_id).is_some_and(has_name)
}

/// Returns true if the rules mask a key column of a shape's table.
fn masks_key(settings: &Settings, shape: &Shape) -> bool {
    let Some((_, table)) = &shape.source else { return false };
    let rules = settings.selection.shape_of(&source_table(table).to_string());
    let Some(Ok(rules)) = rules else { return false };

    let key: Vec<&str> = rules.description().key_columns().collect();
    let masked = rules.columns().iter().filter(|column| column.mask.is_some());
    masked.filter_map(|column| column.target.as_deref()).any(|name| key.contains(&name))
}

/// Returns the placement by name. A schema change is ignored, because only a mapping can follow it.
fn by_name(request: PlacementRequest<'_>) -> Placement {
    match request.action {
        Action::Alter => Placement::Nowhere,
        _ => Placement::ByName(Arc::clone(request.shape)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::record::SourceIdentity;
    use crate::write::test_support::{identity, mapping, settings, shape, table_name};

    /// Returns the steps of the probe and of the change, for a `ddl` record.
    fn steps(settings: &Settings, shape: &Arc<Shape>, stored: TableMapping) -> [TableStep; 2] {
        let mappings = MappingStore::of([stored]);
        [BindMode::Probe, BindMode::Change].map(|mode| {
            let request = PlacementRequest::for_test(shape, &Action::Alter, mode);
            table_step(settings, &mappings, request, mappings.for_shape(shape).cloned())
        })
    }

    #[test]
    fn a_table_that_keeps_its_name_needs_no_statement() {
        let steps = steps(&settings(&[]), &shape("orders", identity("1")), mapping("1", "orders"));
        assert!(matches!(steps, [TableStep::Keep(_), TableStep::Keep(_)]), "{steps:?}");
    }

    #[test]
    fn a_rename_waits_for_earlier_records_and_needs_follow() {
        let renamed = shape("sales", identity("1"));

        let followed = steps(&settings(&[]), &renamed, mapping("1", "orders"));
        assert!(matches!(followed, [TableStep::Wait, TableStep::Rename(_)]), "{followed:?}");

        let basic = settings(&[("schema.evolution", "basic")]);
        let [_, step] = steps(&basic, &renamed, mapping("1", "orders"));
        assert!(matches!(step, TableStep::Claim { previous: Some(_) }), "{step:?}");
    }

    #[test]
    fn a_new_name_format_renames_nothing() {
        let formatted =
            shape("orders", identity("1")).modified(|it| it.table = table_name("copy_orders"));

        let [_, step] = steps(&settings(&[]), &formatted, mapping("1", "orders"));
        assert!(matches!(step, TableStep::Claim { previous: Some(_) }), "{step:?}");
    }

    #[test]
    fn a_prepared_table_gets_the_name_of_its_first_record() {
        let renamed = shape("sales", identity("1"));
        let origin = renamed.source.clone();
        let prepared = TableMapping { origin, is_prepared: true, ..mapping("1", "orders") };

        let steps = steps(&settings(&[]), &renamed, prepared);
        assert!(matches!(steps, [TableStep::Wait, TableStep::Rename(_)]), "{steps:?}");
    }

    #[test]
    fn a_drop_runs_once_and_spares_a_shared_table() {
        let dropped = shape("orders", SourceIdentity { is_dropped: true, ..identity("1") });
        let steps = |stored| steps(&settings(&[]), &dropped, stored);
        let orders = mapping("1", "orders");

        let first = steps(orders.clone());
        assert!(matches!(first, [TableStep::Wait, TableStep::Drop(_)]), "{first:?}");

        let again = steps(TableMapping { is_dropped: true, ..orders.clone() });
        assert!(matches!(again, [TableStep::Ignore, TableStep::Ignore]), "{again:?}");

        let shared = steps(TableMapping { is_shared: true, ..orders });
        assert!(matches!(shared, [TableStep::UseName, TableStep::UseName]), "{shared:?}");
    }

    #[test]
    fn a_new_table_waits_only_if_it_displaces_a_copy() {
        let probe = |identity| {
            let [step, _] =
                steps(&settings(&[]), &shape("orders", identity), mapping("1", "orders"));
            step
        };

        let replacing = SourceIdentity { replaces: Some("1".to_owned()), ..identity("2") };
        assert!(matches!(probe(replacing.clone()), TableStep::Wait));

        // After an offset reset, the new id may be that of the same table.
        let renumbered = SourceIdentity { generation: "second".to_owned(), ..replacing };
        assert!(matches!(probe(renumbered), TableStep::Claim { previous: None }));
    }

    #[test]
    fn the_empty_snapshot_of_a_former_name_leaves_the_renamed_copy_alone() {
        let old = shape("orders", identity("1"));
        let mark = PlacementRequest::for_test(&old, &Action::SnapshotBegin, BindMode::Probe);
        let place = |settings: Settings, name| {
            place_outdated_mark(&settings, mark, Some(&mapping("1", name)))
        };

        assert!(place(settings(&[]), "orders").is_none());
        assert!(matches!(place(settings(&[]), "sales"), Some(Placement::Nowhere)));

        let basic = settings(&[("schema.evolution", "basic")]);
        assert!(matches!(place(basic, "sales"), Some(Placement::ByName(_))));
    }
}
