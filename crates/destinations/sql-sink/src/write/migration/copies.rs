//! Finds and renames the target tables of source tables.
//!
//! If a second table needs the name of an existing target table, the existing table is renamed to a
//! placeholder name. It is not dropped, because a later record may give it a new name, as when two
//! tables swap names.

use highwater_connector::Generation;
use highwater_connector::remedy::DISCARDS;

use super::{PlacementRequest, SchemaEditor, follows_tables};
use crate::error::{Result, SinkError, code, stop};
use crate::shared::evolve::{EvolutionPlanner, TableMapping, placeholder_name};
use crate::shared::record::{Action, Shape, SourceIdentity, TableName, source_table};
use crate::shared::settings::Settings;
use crate::shared::sql::{SinkDialect as _, Table, literal};
use crate::shared::target::EarlierRows;
use crate::shared::types::Engine;
use crate::write::removal::is_written_by_another;
use crate::write::session::WriteSession;
use crate::write::tables::{MappingStore, TargetTables, report_replacement};

/// Links the source table `id` to an existing target table, and stores the mapping.
///
/// The target table and its columns are found by their names in `before`, the layout before the
/// schema change. Returns `stored` unchanged if no target table matches.
pub(crate) async fn link_existing_table(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    id: &str,
    before: &Shape,
    stored: Option<TableMapping>,
) -> Result<Option<TableMapping>> {
    let mut mapping = stored.clone().unwrap_or_else(|| TableMapping::new(id, before));
    if tables.mappings.is_taken(&mapping.table, id) {
        return Ok(stored);
    }

    let Some(table) = session.target.describe(&mapping.table).await? else { return Ok(stored) };
    let Some(identity) = &before.identity else { return Ok(stored) };
    if !tables.may_write(session, before, &Action::Alter).await? {
        return Ok(stored);
    }

    match_existing_columns(session, before, identity, &table, &mut mapping);
    mapping.generation.clone_from(&identity.generation);
    tables.mappings.store(session, &mapping).await?;
    Ok(Some(mapping))
}

/// Records in `mapping` which columns of `table` hold those of `shape`, without altering the table.
pub(super) fn match_existing_columns(
    session: &WriteSession,
    shape: &Shape,
    identity: &SourceIdentity,
    table: &Table,
    mapping: &mut TableMapping,
) {
    let settings = &*session.settings;
    let collation = session.target.collation();

    mapping.locate(settings.engine(), shape, table);
    EvolutionPlanner { settings, collation, shape, identity, table, is_ddl: false }
        .match_columns(mapping);
}

/// Reads the definition of a mapping's target table, and corrects the mapping if somebody has
/// renamed or replaced that table.
pub(super) async fn find_copy(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    request: PlacementRequest<'_>,
    mapping: &mut TableMapping,
) -> Result<Option<Table>> {
    let found = session.target.describe(&mapping.table).await?;
    if found.as_ref().is_some_and(|table| mapping.recognizes(table) != Some(false)) {
        return Ok(found);
    }

    // The copy may have the record's name, its placeholder name, or any name that a user gave it.
    let mappings = &mut tables.mappings;
    if follows_tables(&session.settings, request.identity) && mappings.contains(&mapping.id) {
        let mut names = vec![request.shape.table.clone(), mapping.placeholder_table_name()];
        let is_replaced = found.as_ref().is_some_and(|table| !mappings.is_copy(table));
        if !is_replaced && let Some(marker) = &mapping.marker {
            names.extend(session.target.find_marker(marker).await?);
        }

        for name in names {
            let Some(table) = session.target.describe(&name).await? else { continue };

            // Without a marker, a free name is the only evidence.
            let is_free = found.is_none() && mappings.occupant(&name, &mapping.id).is_none();
            if mapping.recognizes(&table).unwrap_or(is_free) {
                record_move(session, mappings, mapping, name, None).await?;
                return Ok(Some(table));
            }
        }
    }

    if found.is_none()
        || request.identity.is_dropped
        || tables.is_foreign(session, request.shape, &mapping.table).await?
    {
        return Ok(None);
    }
    report_replacement(session, tables, mapping).await?;
    Ok(found)
}

/// Moves a mapping and its bookkeeping rows to the target table `to`.
async fn record_move(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    mapping: &mut TableMapping,
    to: TableName,
    source: Option<&str>,
) -> Result<()> {
    // After a swap by hand, the records under the new name are those of the other table.
    if let Some(mut other) = mappings.occupant(&to, &mapping.id).cloned() {
        other.table = other.placeholder_table_name();
        session.target.move_records(&to, &other.table, None).await?;
        mappings.store(session, &other).await?;
    }

    session.target.move_records(&mapping.table, &to, source).await?;
    mapping.table = to;
    mappings.store(session, mapping).await
}

/// Renames a mapping's target table to the table name in the record's shape, and returns the updated
/// mapping.
pub(super) async fn move_copy(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    mut mapping: TableMapping,
) -> Result<TableMapping> {
    let shape = request.shape;
    let name = &shape.table;

    let copy = find_copy(session, tables, request, &mut mapping).await?;
    let namesake = session.target.describe(name).await?;
    let is_same_table = match (&namesake, &copy) {
        (Some(namesake), Some(copy)) => namesake.marker.is_same(&copy.marker) == Some(true),
        _ => false,
    };

    let has_consent = tables.claims.has_consent(session, name).await?;
    let mappings = &mut tables.mappings;
    match copy {
        Some(_) if mapping.table == *name || is_same_table => {}
        Some(copy) => {
            if let Some(table) = vacate(session, mappings, editor, request).await? {
                if !has_consent {
                    return Err(name_taken(session.engine(), &table.name, &copy.name));
                }
                // The copy has the rows already, so the other table only gives up its name.
                let aside = placeholder_name(&name.table, &Generation::mint().to_string());
                rename_table(session, editor, name, &TableName { table: aside, ..name.clone() })
                    .await?;
            }

            let is_by_rule = mapping.is_renamed || is_named_by_rule(&session.settings, shape);
            if is_by_rule && copy.name.schema != name.schema {
                leave_sequences(session, editor, &copy.name).await?;
            }
            rename_table(session, editor, &copy.name, name).await?;
        }
        None => {
            if mappings.is_taken(name, &mapping.id) {
                vacate(session, mappings, editor, request).await?;
            }

            // The table that is created next lacks the rows from before the rename.
            if !mapping.columns.is_empty() || mapping.origin != shape.source {
                mapping.unfilled.push(mapping.id.clone());
            }
            mapping.forget_copy();
        }
    }

    mapping.wanted.clone_from(name);
    mapping.origin.clone_from(&shape.source);
    let source = shape.source.as_ref().map(|(_, table)| table.as_str());
    record_move(session, mappings, &mut mapping, name.clone(), source).await?;
    Ok(mapping)
}

/// Returns true if the rule `rename` gives a shape's table its name.
pub(super) fn is_named_by_rule(settings: &Settings, shape: &Shape) -> bool {
    let Some((_, table)) = &shape.source else { return false };
    settings.selection.copy_name(&source_table(table).to_string()).is_some()
}

/// Keeps the sequences of a PostgreSQL table's serial columns from following it to another schema.
/// The source's have not moved, so a full copy would create them again under their old names.
async fn leave_sequences(
    session: &mut WriteSession,
    editor: &mut SchemaEditor,
    table: &TableName,
) -> Result<()> {
    let engine = session.engine();
    if engine != Engine::Postgres {
        return Ok(());
    }

    let query = format!(
        "SELECT format('ALTER SEQUENCE %s OWNED BY NONE', seqrelid::regclass)
         FROM pg_sequence JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = seqrelid
         WHERE refclassid = 'pg_class'::regclass AND refobjid = to_regclass({}) AND deptype = 'a'",
        literal(&engine.qualified(table))
    );
    for sql in session.target.query(&query).await?.concat() {
        editor.alter_or_stop(session, &sql).await?;
    }
    Ok(())
}

async fn rename_table(
    session: &mut WriteSession,
    editor: &mut SchemaEditor,
    from: &TableName,
    to: &TableName,
) -> Result<()> {
    if let Some(schema) = &to.schema {
        session.target.ensure_schema(schema).await?;
    }

    for sql in session.engine().renaming(from, to) {
        editor.alter_or_stop(session, &sql).await?;
    }
    Ok(())
}

/// Returns true if the target table name that a new source table needs is taken, and the existing
/// target table must be renamed first.
///
/// The existing target table belongs to another source table, which may still exist under a
/// different name.
pub(super) fn must_vacate(
    settings: &Settings,
    mappings: &MappingStore,
    request: PlacementRequest<'_>,
) -> bool {
    let PlacementRequest { shape, identity, .. } = request;
    let Some(other) = mappings.occupant(&shape.table, &identity.table_id) else { return false };
    if other.is_held {
        return true;
    }

    // A new partitioned table first shows in a partition's record, which cannot say what it replaces.
    let is_new_root = identity.partition.is_some() && other.origin == shape.source;
    // After an offset reset, a source gives new ids to tables that have not changed.
    let is_alive = !other.is_dropped && other.generation == identity.generation;

    follows_tables(settings, identity) && (identity.replaces.is_some() || is_new_root) && is_alive
}

/// Frees the target table name that a record needs.
///
/// If the table with that name is mapped to another source table, it is renamed to a placeholder
/// name. If it is any other table, it is left unchanged and its definition is returned.
async fn vacate(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
) -> Result<Option<Table>> {
    let PlacementRequest { shape, identity, .. } = request;
    let name = &shape.table;
    let table = session.target.describe(name).await?;
    let mut occupant = mappings.occupant(name, &identity.table_id).cloned();

    // The sink has written that table only before it had ids, or its first record is yet to come.
    if occupant.is_none()
        && let Some(id) = &identity.replaces
        && !mappings.contains(id)
        && (session.target.remembers(name).await? || session.schema_store().manages(name).await?)
    {
        let replaced = TableMapping::new(id, shape);
        mappings.store(session, &replaced).await?;
        occupant = Some(replaced);
    }

    let Some(mut other) = occupant else { return Ok(table) };
    let is_replaced = identity.replaces.as_ref() == Some(&other.id);
    if !other.is_dropped && other.origin != shape.source && !is_replaced {
        return Err(name_collision(name));
    }

    let is_shared = other.is_shared || is_written_by_another(session, shape).await?;
    let is_copy =
        !is_shared && table.as_ref().is_some_and(|table| other.recognizes(table) != Some(false));
    let placeholder = other.placeholder_table_name();
    if is_copy {
        if other.is_held {
            editor.isolate(session, name, true).await?;
        }
        rename_table(session, editor, name, &placeholder).await?;
    }

    record_move(session, mappings, &mut other, placeholder, None).await?;
    Ok(if is_copy { None } else { table })
}

fn name_collision(name: &TableName) -> SinkError {
    let what = format!("after a rename, two source tables would both be copied to table {name}");
    let remedy = format!(
        "give them different tables with collection.name.format, and request a snapshot of each, {DISCARDS}"
    );
    stop(code::TABLE, what, remedy)
}

/// Returns the error for a rename of `copy` to `name`, which a table of the user has.
fn name_taken(engine: Engine, name: &TableName, copy: &TableName) -> SinkError {
    let placeholder = TableName { table: placeholder_name(&name.table, ""), ..name.clone() };
    let sql = engine.renaming(name, &placeholder).join("; ");

    let what = format!(
        "the source has renamed the table of {copy}, but the target has another table named {name}"
    );
    let remedy = format!(
        "if that table is the renamed copy, drop or rename {copy}; otherwise rename it: {sql}"
    );
    stop(code::TABLE, what, remedy)
}

/// Maps the record's source table to the target table with the name that the record calls for.
/// Returns `None` if another source table is also written to that target table.
///
/// `previous` is the mapping that the source table had before a rename. The old target table is left
/// unchanged.
pub(super) async fn claim_name(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    request: PlacementRequest<'_>,
    previous: Option<&TableMapping>,
) -> Result<Option<TableMapping>> {
    let PlacementRequest { shape, identity, .. } = request;
    let TargetTables { mappings, merges, .. } = tables;
    let mut mapping = TableMapping::new(&identity.table_id, shape);
    if let Some(root) = &identity.root {
        mapping.is_split = true;
        record_split(session, mappings, root).await?;
    }

    let is_renamed = identity.before.as_ref().is_some_and(|before| before.table != shape.table);
    let mut lacks_rows = previous.is_some() || is_renamed;

    if !request.is_probe() && must_vacate(&session.settings, mappings, request) {
        vacate(session, mappings, editor, request).await?;
    } else if let Some(mut other) = mappings.occupant(&shape.table, &identity.table_id).cloned() {
        // A rival is a different source table that still exists, and whose copy has this name.
        let is_rival = !other.is_dropped && other.origin != shape.source;
        if is_rival && !session.settings.deletes_rows() {
            if !other.is_shared {
                merges.note(session, shape, EarlierRows::OfFirstTable).await?;
            }
            other.is_shared = true;
            mappings.store(session, &other).await?;
            if previous.is_some() {
                mappings.store(session, &TableMapping { is_shared: true, ..mapping }).await?;
            }
            return Ok(None);
        }

        // Registering the second source table stops the task, unless the operator has released the name.
        if is_rival && session.target.remembers(&shape.table).await? {
            return Ok(None);
        }

        // The source table takes over the other's target table.
        mapping.inherit(&other);
        mapping.drops_inherited = drops_inherited_columns(&session.settings, request, &other);
        lacks_rows |= !other.is_dropped;

        other.release_copy();
        mappings.store(session, &other).await?;
    }

    if lacks_rows && identity.is_trail {
        // The table's own id in `unfilled` means that whole rows are missing.
        mapping.unfilled = previous.map(|previous| previous.unfilled.clone()).unwrap_or_default();
        mapping.unfilled.push(mapping.id.clone());
    }
    if lacks_rows || !mapping.columns.is_empty() {
        mappings.store(session, &mapping).await?;
    }
    Ok(Some(mapping))
}

/// Returns true if a source table that takes over the copy of `other` drops the columns it lacks.
fn drops_inherited_columns(
    settings: &Settings,
    request: PlacementRequest<'_>,
    other: &TableMapping,
) -> bool {
    // In another generation, the new id may be that of the same table.
    let is_replaced = other.is_dropped || other.generation == request.identity.generation;
    // A table that was never written passes on the columns that it was going to drop.
    let is_passed_on = other.drops_inherited && other.generation.is_empty();

    (is_replaced || is_passed_on)
        && other.origin == request.shape.source
        && follows_tables(settings, request.identity)
        && settings.is_exact_copy()
}

/// Records that each partition of the source table `root` has a separate target table. Does nothing
/// if the partitioned table already has a mapping.
pub(super) async fn record_split(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    root: &Shape,
) -> Result<()> {
    let Some(partition) = root.partition() else { return Ok(()) };
    let id = &partition.root;
    if mappings.read(session, id).await?.is_some() {
        return Ok(());
    }

    let mut mapping =
        TableMapping { is_split: true, is_shared: true, ..TableMapping::new(id, root) };
    mapping.table = mapping.placeholder_table_name();
    mappings.store(session, &mapping).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::migration::BindMode;
    use crate::write::test_support::{identity, mapping, settings, shape};

    #[test]
    fn a_held_table_always_gives_way_and_a_dropped_one_is_taken_over() {
        let new =
            shape("orders", SourceIdentity { replaces: Some("1".to_owned()), ..identity("2") });
        let request = PlacementRequest::for_test(&new, &Action::Alter, BindMode::Change);
        let vacates = |old| must_vacate(&settings(&[]), &MappingStore::of([old]), request);
        let dropped = TableMapping { is_dropped: true, ..mapping("1", "orders") };

        assert!(vacates(mapping("1", "orders")));
        assert!(!vacates(mapping("1", "users")));
        assert!(!vacates(dropped.clone()));
        assert!(vacates(TableMapping { is_held: true, ..dropped }));
    }

    #[test]
    fn inherited_columns_are_dropped_only_after_a_proven_replacement() {
        let drops = |settings: Settings, identity| {
            let new = shape("orders", identity);
            let request = PlacementRequest::for_test(&new, &Action::Alter, BindMode::Change);
            drops_inherited_columns(&settings, request, &mapping("1", "orders"))
        };
        let reset = SourceIdentity { generation: "second".to_owned(), ..identity("2") };

        assert!(drops(settings(&[]), identity("2")));
        assert!(!drops(settings(&[]), reset));
        assert!(!drops(settings(&[("write.mode", "soft_delete")]), identity("2")));
    }
}
