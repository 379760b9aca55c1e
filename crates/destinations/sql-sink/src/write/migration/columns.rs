//! Makes the columns and the key of a target table match a record, one planned step at a time.

use std::sync::Arc;

use super::copies::find_copy;
use super::defaults::DefaultFiller;
use super::steps::StepRunner;
use super::{Placement, PlacementRequest, SchemaEditor, follows_tables, not_settled};
use crate::error::Result;
use crate::shared::evolve::{EvolutionPlanner, EvolutionStep, TableMapping};
use crate::shared::record::{Action, SOURCE_PARTITION, source_table};
use crate::write::session::WriteSession;
use crate::write::tables::TargetTables;

/// The maximum number of schema change steps that one record may cause. It leaves room for several
/// steps on each of PostgreSQL's 1,600 columns.
const MAX_STEPS: usize = 10_000;

/// Runs the steps that a mapping's table needs for a record. The table is described again after
/// each step, and the mapping is stored before and after it, so that a crash can strike anywhere.
pub(super) async fn follow_columns(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    mut mapping: TableMapping,
) -> Result<Placement> {
    let PlacementRequest { shape, identity, action, .. } = request;
    let settings = Arc::clone(&session.settings);
    let collation = session.target.collation();

    let Some(mut table) = find_copy(session, tables, request, &mut mapping).await? else {
        mapping.columns.clear();
        mapping.marker = None;
        mapping.table = mapping.wanted.clone();
        return Ok(final_placement(request, mapping, false));
    };

    let is_new = mapping.columns.is_empty();
    let is_outdated = is_outdated(request, &mapping);
    // A passive record is written, but its description does not alter the table.
    let is_passive = is_passive(request, &mapping) && !begins_repair(session, request).await?;
    let erases_columns =
        !identity.columns_to_erase.is_empty() && follows_tables(&settings, identity);
    let changes_rows = erases_columns || !identity.defaults.is_empty();
    let stored_mapping = mapping.clone();
    let mut defaults = DefaultFiller::default();

    for _ in 0..MAX_STEPS {
        let lost = mapping.locate(settings.engine(), shape, &table);
        if !is_passive {
            mapping.unfilled.extend(lost);
        }

        // A new table is first checked not to be the source, under its own names.
        if is_new && request.is_probe() && !tables.may_write(session, shape, action).await? {
            return Ok(Placement::Nowhere);
        }

        // A prepared table has no values that a narrower type could lose.
        let is_ddl = *action == Action::Alter || mapping.is_prepared;
        let planner = EvolutionPlanner {
            settings: &settings,
            collation,
            shape,
            identity,
            table: &table,
            is_ddl,
        };
        let step = if is_passive {
            let late_drop = planner.late_drop(&mut mapping);
            if is_outdated { None } else { late_drop }
        } else {
            planner.next_step(&mut mapping)?
        };

        // A probe changes nothing, and only reports that a schema change is due. That includes a change
        // that somebody has already made in the target, because a replay would otherwise undo it.
        if request.is_probe()
            && (step.is_some() || changes_rows || mapping.contradicts(&stored_mapping))
        {
            return Ok(Placement::Due);
        }

        let Some(mut step) = step else {
            if !identity.defaults.is_empty() {
                defaults.finish(session, editor, &planner, &mut mapping).await?;
            }
            if erases_columns {
                erase_exposed_columns(session, editor, &planner, &mut mapping).await?;
            }
            return Ok(final_placement(request, mapping, is_passive));
        };

        if let EvolutionStep::AddKey { names } = &mut step {
            editor.follower.order_key(&settings, shape, names).await;
        }

        let mappings = &mut tables.mappings;
        mappings.store(session, &mapping).await?;
        if !defaults.add_column(session, editor, &planner, &step, &mapping).await? {
            let mut runner = StepRunner { session, mappings, editor, planner: &planner };
            runner.run(&step, &mut mapping).await?;
        }
        mappings.store(session, &mapping).await?;

        table = session.target.described(&mapping.table).await?;
    }
    Err(not_settled(shape))
}

/// Returns true if a newer description has been applied. Per-table topics have no order across
/// partitions, so an older description can come later.
fn is_outdated(request: PlacementRequest<'_>, mapping: &TableMapping) -> bool {
    !request.identity.is_trail && request.identity.revision < mapping.revision
}

/// Returns true if a record's description may be outdated, so that it must not alter the table.
fn is_passive(request: PlacementRequest<'_>, mapping: &TableMapping) -> bool {
    let needs_partition_column = request.shape.column_by_id(SOURCE_PARTITION).is_some()
        && mapping.column(SOURCE_PARTITION).is_none();
    if mapping.columns.is_empty() || needs_partition_column {
        return false;
    }

    let is_same_generation = mapping.generation == request.identity.generation;
    is_outdated(request, mapping) || request.is_mark() && is_same_generation
}

/// Returns true for a begin mark of a table that is being rebuilt, or has lost records. Its description
/// is the current one, and no row may follow that would bring the table's columns up to date.
async fn begins_repair(session: &mut WriteSession, request: PlacementRequest<'_>) -> Result<bool> {
    if *request.action != Action::SnapshotBegin {
        return Ok(false);
    }

    let name = request.shape.copy_name();
    let source = name.source.map(|table| source_table(&table).to_string());
    Ok(source.is_some_and(|table| session.rebuilds.is_requested(&table))
        || session.target.copy_state(&name.table).await?.has_lost_records)
}

/// Sets target columns to NULL after a rename has made them match an exclusion or masking rule.
///
/// The target still has the unmasked values from before the rename. Only a snapshot can supply the
/// masked values.
async fn erase_exposed_columns(
    session: &mut WriteSession,
    editor: &mut SchemaEditor,
    planner: &EvolutionPlanner<'_>,
    mapping: &mut TableMapping,
) -> Result<()> {
    let engine = session.engine();
    for id in &planner.identity.columns_to_erase {
        let column = mapping.column(id).and_then(|own| planner.table.column(engine, &own.name));
        let Some(column) = column.filter(|column| !column.is_generated) else { continue };

        if !column.is_nullable {
            let relax = EvolutionStep::Relax { name: column.name.clone() };
            editor.alter_or_stop(session, &relax.sql(planner)).await?;
        }
        let clear = EvolutionStep::Clear { name: column.name.clone() };
        editor.alter_or_stop(session, &clear.sql(planner)).await?;

        if planner.shape.column_by_id(id).is_some() {
            mapping.unfilled.push(id.clone());
        }
    }
    Ok(())
}

/// Returns the placement of a record whose target table needs no further schema change.
///
/// If `is_passive` is true, the record's description is not recorded in the mapping as applied.
fn final_placement(
    request: PlacementRequest<'_>,
    mut mapping: TableMapping,
    is_passive: bool,
) -> Placement {
    let PlacementRequest { shape, identity, action, .. } = request;
    if !is_passive {
        // Partitions have revisions of their own, and only per-table topics need them.
        mapping.revision = if identity.is_trail { 0 } else { identity.revision };
        mapping.generation.clone_from(&identity.generation);
        mapping.is_prepared = false;
        mapping.has_own_rows |= identity.partition.is_none() && action.row().is_some();
    }

    let wanted = Arc::clone(shape);
    let placed = mapping.place(shape, is_passive);
    Placement::Mapped { wanted, placed, mapping: Box::new(mapping) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::record::SourceIdentity;
    use crate::write::migration::BindMode;
    use crate::write::test_support::{identity, mapping, row, shape};

    fn may_alter(identity: SourceIdentity, action: &Action, mapping: &TableMapping) -> bool {
        let shape = shape("orders", identity);
        !is_passive(PlacementRequest::for_test(&shape, action, BindMode::Probe), mapping)
    }

    #[test]
    fn a_mark_alters_a_table_only_in_a_new_generation() {
        let orders = mapping("1", "orders");
        let reset = SourceIdentity { generation: "second".to_owned(), ..identity("1") };

        assert!(!may_alter(identity("1"), &Action::SnapshotBegin, &orders));
        assert!(may_alter(reset, &Action::SnapshotBegin, &orders));
        assert!(may_alter(identity("1"), &Action::Alter, &orders));
    }

    #[test]
    fn an_older_description_on_a_per_table_topic_alters_nothing() {
        let orders = TableMapping { revision: 5, ..mapping("1", "orders") };
        let at = |revision| SourceIdentity { revision, is_trail: false, ..identity("1") };
        let upsert = Action::Upsert(row(["1", "1"]));

        assert!(!may_alter(at(4), &upsert, &orders));
        assert!(may_alter(at(5), &upsert, &orders));
    }
}
