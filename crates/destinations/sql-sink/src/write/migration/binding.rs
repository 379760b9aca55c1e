//! Binds each record to its target table, and creates the table or adds columns if the settings
//! allow that.

use std::ops::ControlFlow;
use std::sync::Arc;

use highwater_cdc::decode::TABLE_HEADER;
use highwater_connector::{Generation, LogRecord, Retry, advice, remedy};

use super::copies::match_existing_columns;
use super::new_tables::create_tables;
use super::placement::place;
use super::{BindMode, Placement, SchemaEditor, follows_tables, not_settled};
use crate::error::{Cause, Result, SinkError, bad_record, code, retry, stop};
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Action, Change, Shape};
use crate::shared::settings::{EvolutionMode, InsertMode, Settings, WriteMode};
use crate::shared::sql::{Binding, Table, ValueList, alterations, creation};
use crate::shared::target::{CopyName, EarlierRows, Offer, StateChange, Target, is_own_table};
use crate::shared::types::Engine;
use crate::write::claims::{Admission, admit, mark_if_claimed};
use crate::write::key_change::join_key_changes;
use crate::write::lookahead::read_tables;
use crate::write::session::WriteSession;
use crate::write::tables::{TargetTables, check_names};
use crate::write::{Entry, untolerated};

/// The result of looking up a record's target table.
pub(crate) enum BindOutcome {
    Table(Arc<Binding>),
    /// The record changes no rows, because its target table is missing or empty. The shape names
    /// that table.
    Absent(Arc<Shape>),
    /// The record needs no write to any target table, as when its source table has been dropped.
    Nowhere,
    /// The target table needs a schema change before the record can be written.
    Due,
}

/// The target table that a record needs, which may not exist yet.
pub(super) struct PlacedTable {
    /// See [`Placement::Mapped`].
    wanted: Arc<Shape>,
    /// The record's column layout, with the names that the target has.
    pub(super) shape: Arc<Shape>,
    /// `None` if the table is found by its name.
    mapping: Option<TableMapping>,
    /// Whether no mapping had this table before the record.
    is_new: bool,
}

/// Looks up the target table of each change in `batch`. Stops at the first change that needs a
/// schema change, and returns its index.
///
/// `is_open` is true if a target transaction has already begun. If `is_open` is false, a permanent
/// error is not returned but stored in the failing entry, so that earlier entries are still applied.
/// So is an impossible schema change, which may stop only the entry's table.
pub(crate) async fn bind_batch(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    batch: &mut [Entry],
    is_open: bool,
) -> Result<Option<usize>> {
    join_key_changes(batch);

    let bound = bind_each(session, tables, editor, batch, is_open).await;
    session.target.end_prefetch().await.and(bound)
}

async fn bind_each(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    batch: &mut [Entry],
    is_open: bool,
) -> Result<Option<usize>> {
    let mut last_bound = None::<(u64, Arc<Binding>)>;
    let mut prefetched_until = 0;
    let mut single_lookups = 0_u32;

    for at in 0..batch.len() {
        if at >= prefetched_until {
            prefetched_until = at + read_tables(session, tables, &batch[at..], is_open).await?;
            if !is_open {
                let entries = &batch[at..prefetched_until];
                Box::pin(create_tables(session, tables, editor, entries)).await?;
            }
            session.target.forget_missing();
        }

        let Entry { record, item, .. } = &mut batch[at];
        let Some(change) = &item.change else { continue };
        item.binding = None;
        if item.is_evolved && change.action == Action::Alter {
            continue;
        }

        if let Some((shape_id, binding)) = &last_bound
            && *shape_id == change.shape.id
        {
            item.binding = Some(Arc::clone(binding));
            continue;
        }

        // A source that captures a target also captures the tables of that target's sink.
        if is_own_table(&change.shape.table.table) {
            continue;
        }

        // Creating a table ends the prefetch. It restarts at doubling intervals, because every
        // further table may be new too.
        if !session.target.has_prefetch() && tables.cache.binding(change).is_none() {
            single_lookups += 1;
            if single_lookups >= 8 && single_lookups.is_power_of_two() {
                prefetched_until = at + 1;
            }
        }

        match bind(session, tables, editor, change, BindMode::Probe, is_open).await {
            Ok(BindOutcome::Table(binding)) => {
                last_bound = Some((change.shape.id, Arc::clone(&binding)));
                item.binding = Some(binding);
            }
            Ok(BindOutcome::Absent(shape)) => {
                if shape.source.is_none() && item.problem.is_none() {
                    item.problem = unplaced_tombstone(record);
                }
                item.absent = Some(shape);
            }
            Ok(BindOutcome::Nowhere) => item.absent = None,
            Ok(BindOutcome::Due) if item.is_evolved => return Err(not_settled(&change.shape)),
            Ok(BindOutcome::Due) => return Ok(Some(at)),
            Err(error)
                if error.retry == Retry::Never
                    && (!is_open || error.cause == Cause::SchemaChange) =>
            {
                // It is never tolerated, so the remaining entries are not applied.
                item.problem = Some(Box::new(untolerated(error)));
                break;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Finds the target table for a change, and creates the table or adds columns if necessary.
/// `is_open` is true if the current transaction has already written rows.
pub(crate) async fn bind(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    change: &Change,
    mode: BindMode,
    is_open: bool,
) -> Result<BindOutcome> {
    if let Some(binding) = tables.cache.binding(change) {
        return Ok(BindOutcome::Table(Arc::clone(binding)));
    }

    let mut placed = match find_placement(session, tables, editor, change, mode).await? {
        ControlFlow::Continue(placed) => placed,
        ControlFlow::Break(outcome) => return Ok(outcome),
    };

    let table = table_for(session, tables, editor, &mut placed, &change.action, is_open).await?;
    let Some(table) = table else { return Ok(BindOutcome::Absent(placed.shape)) };
    complete_binding(session, tables, change, placed, &table).await
}

/// Checks that a change may be written, and determines its table. Breaks if it needs none yet.
pub(super) async fn find_placement(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    change: &Change,
    mode: BindMode,
) -> Result<ControlFlow<BindOutcome, PlacedTable>> {
    check_written_names(&session.settings, &change.shape)?;
    tables.refuse_moved(session, &change.shape).await?;

    match Box::pin(admit(session, tables, change, mode)).await? {
        Admission::Admitted => {}
        Admission::LeftOut => return Ok(ControlFlow::Break(BindOutcome::Nowhere)),
        Admission::Due => return Ok(ControlFlow::Break(BindOutcome::Due)),
    }

    let root = change.shape.identity.as_ref().and_then(|identity| identity.root.as_ref());
    let is_new = !session.settings.deletes_rows()
        && root.into_iter().chain([&change.shape]).all(|it| !tables.mappings.has_written(it));

    Ok(match Box::pin(place(session, tables, editor, change, mode)).await? {
        Placement::Due => ControlFlow::Break(BindOutcome::Due),
        Placement::Nowhere => ControlFlow::Break(BindOutcome::Nowhere),
        Placement::ByName(shape) => ControlFlow::Continue(PlacedTable {
            wanted: Arc::clone(&shape),
            shape,
            mapping: None,
            is_new,
        }),
        Placement::Mapped { wanted, placed, mapping } => ControlFlow::Continue(PlacedTable {
            wanted,
            shape: placed,
            mapping: Some(*mapping),
            is_new,
        }),
    })
}

/// Records that the sink writes `table`, which now fits the change, and caches the binding.
pub(super) async fn complete_binding(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    change: &Change,
    placed: PlacedTable,
    table: &Arc<Table>,
) -> Result<BindOutcome> {
    let PlacedTable { wanted, shape, mapping, is_new } = placed;
    if let Some(mut mapping) = mapping
        && let Some(identity) = &wanted.identity
    {
        // The table has just been created or extended.
        if mapping.columns.len() != table.columns.len() {
            match_existing_columns(session, &wanted, identity, table, &mut mapping);
        }
        tables.mappings.store(session, &mapping).await?;
    }

    let offer = tables.claims.use_offer(session, &shape.table).await?;
    let is_new = is_new && offer != Some(Offer::Own);
    let earlier_rows = earlier_rows(session, tables, change, &shape, is_new).await?;
    session.register(&shape).await?;
    Box::pin(tables.merges.join(session, &shape, earlier_rows)).await?;

    if change.action == Action::Alter {
        return Ok(BindOutcome::Nowhere);
    }

    let binding = Arc::new(writable_binding(&session.settings, &shape, table)?);
    tables.cache.add_binding(&change.shape, Arc::clone(&binding));
    Ok(BindOutcome::Table(binding))
}

/// Returns what the sink has written to the table of `shape` so far, in case that table is merged.
async fn earlier_rows(
    session: &mut WriteSession,
    tables: &TargetTables,
    change: &Change,
    shape: &Shape,
    is_new: bool,
) -> Result<EarlierRows> {
    if session.settings.deletes_rows() {
        return Ok(EarlierRows::OfFirstTable);
    }
    if is_new && !session.has_written(shape).await? {
        return Ok(EarlierRows::None);
    }

    let is_shared = match tables.mappings.occupant(&shape.table, "") {
        Some(mapping) => mapping.is_shared,
        // Without ids, only the state has the name of the table's first source.
        None if shape.identity.is_none() && change.action.row().is_some() => {
            let CopyName { table, source } = shape.copy_name();
            let first = session.target.copy_state(&table).await?.source;
            first.is_some() && first != source
        }
        None => false,
    };
    Ok(if is_shared { EarlierRows::OfSeveralTables } else { EarlierRows::OfFirstTable })
}

/// Checks the names that a record needs in the target. For a partition, those can be the names of
/// its partitioned table.
fn check_written_names(settings: &Settings, shape: &Shape) -> Result<()> {
    let written = match &shape.identity {
        Some(identity) if identity.is_dropped => return Ok(()),
        Some(identity) if follows_tables(settings, identity) => {
            identity.root.as_deref().unwrap_or(shape)
        }
        _ => shape,
    };
    check_names(settings.engine(), written)
}

/// Binds a shape to a table. Fails if the table cannot take the writes that the settings call for.
fn writable_binding(
    settings: &Settings,
    shape: &Arc<Shape>,
    table: &Arc<Table>,
) -> Result<Binding> {
    let engine = settings.engine();
    let mut binding = Binding::new(engine, shape, table)?;
    binding.list =
        shape.partition().and_then(|partition| ValueList::of(&settings.connector, partition));

    let updates =
        settings.insert_mode != InsertMode::Insert && settings.write_mode != WriteMode::History;
    if shape.is_complete && updates {
        binding.check_updates(engine)?;
    }
    Ok(binding)
}

/// Returns the target table for a shape, after creating it or adding and widening columns as needed.
///
/// Returns `None` if the table is missing and the action does not create it, or if
/// [`TargetTables::may_write`] returns false.
async fn table_for(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    placed: &mut PlacedTable,
    action: &Action,
    is_open: bool,
) -> Result<Option<Arc<Table>>> {
    let settings = Arc::clone(&session.settings);
    let shape = &*Arc::clone(&placed.shape);
    let name = &shape.table;

    // A mapping comes from a new description of its table.
    let found = match tables.cache.table(name) {
        Some(cached) if placed.mapping.is_none() => Some(cached),
        _ => find_table(&mut session.target, shape, is_open).await?.map(Arc::new),
    };
    let creates = found.is_none();
    if creates && tables.cache.has(name) {
        // A snapshot that begins now must not count as running in the dropped table.
        tables.forget_definitions();
    }

    // The statement that alters or creates the table.
    let sql = if let Some(mut table) = found {
        if !tables.may_write(session, shape, action).await? {
            return Ok(None);
        }
        if let Some(mapping) = &mut placed.mapping
            && let Some(marked) =
                Box::pin(mark_if_claimed(session, &mut tables.claims, shape, &table, is_open))
                    .await?
        {
            mapping.marker = Some(marked.marker.clone());
            table = marked;
        }

        let Some(sql) = alterations(&settings, session.target.collation(), shape, &table) else {
            tables.cache.add_table(name, Arc::clone(&table));
            return Ok(Some(table));
        };
        sql
    } else {
        if !shape.is_complete || !creates_table(&settings, action) {
            return Ok(None);
        }
        if !settings.creates_tables {
            return Err(missing_table(settings.engine(), session.target.collation(), shape));
        }
        creation_statement(session, editor, placed).await?
    };

    // MySQL's DDL would commit the first part of the source transaction, and PostgreSQL cannot
    // alter a table whose deferred constraints are pending.
    let must_restart = is_open && (settings.engine() == Engine::MySql || !creates);
    if must_restart {
        session.target.execute("ROLLBACK").await?;
    }
    if creates {
        if let Some(schema) = &name.schema {
            session.target.ensure_schema(schema).await?;
        }
        note_creation(session, tables, placed).await?;
    }

    let is_done = |table: &Table| alterations(&settings, "", shape, table).is_none();
    let table = Arc::new(session.target.define(name, &sql, is_done).await?);
    if must_restart {
        let what = format!("table {name} changed, so the transaction starts again");
        return Err(retry(code::INTERRUPTED, what));
    }

    tables.cache.forget_table(name);
    tables.cache.add_table(name, Arc::clone(&table));
    Ok(Some(table))
}

pub(super) async fn creation_statement(
    session: &mut WriteSession,
    editor: &mut SchemaEditor,
    placed: &PlacedTable,
) -> Result<String> {
    let token = placed.mapping.is_some().then(|| Generation::mint().to_string());
    let WriteSession { target, settings, .. } = session;
    editor.follower.creation(target, settings, &placed.shape, token.as_deref()).await
}

/// Records in the target that the sink is about to create a table. The record is written first,
/// because otherwise a crash would leave a table that looks as if the user had created it.
pub(super) async fn note_creation(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    placed: &mut PlacedTable,
) -> Result<()> {
    let PlacedTable { shape, mapping, .. } = placed;
    if let Some(mapping) = mapping {
        // The other partitions' rows were in the dropped table too.
        if shape.partition().is_some() && session.target.remembers(&shape.table).await? {
            tables.mappings.note_copy(session, mapping, StateChange::Missing).await?;
        }
        mapping.is_created = true;
        mapping.is_closed = false;
        tables.mappings.store(session, mapping).await?;
    } else {
        tables.claims.announce(session, &shape.table).await?;
    }

    session.target.note(shape, StateChange::Created).await
}

/// Reads a target table's definition, or returns `None` if the table does not exist.
///
/// A missing table that the sink has written before is recorded as dropped, before anything can
/// create it again.
async fn find_table(target: &mut Target, shape: &Shape, is_open: bool) -> Result<Option<Table>> {
    let name = &shape.table;
    if let Some(table) = target.describe(name).await? {
        return Ok(Some(table));
    }

    let state = target.copy_state(&shape.copy_name().table).await?;
    if !state.is_written && !target.remembers(name).await? {
        return Ok(None);
    }

    // Another task may have created and listed it just now.
    if let Some(table) = target.describe(name).await? {
        return Ok(Some(table));
    }

    // The fact must outlast a rollback of the open transaction.
    let must_restart = is_open && !state.is_dropped;
    if must_restart {
        target.execute("ROLLBACK").await?;
    }
    target.note(shape, StateChange::Missing).await?;

    if must_restart {
        let what = format!("table {name} was dropped, so the transaction starts again");
        return Err(retry(code::INTERRUPTED, what));
    }
    Ok(None)
}

pub(super) fn creates_table(settings: &Settings, action: &Action) -> bool {
    match action {
        // An empty table is created when its snapshot ends.
        Action::SnapshotEnd => settings.creates_tables,
        Action::Alter => settings.evolution == EvolutionMode::Follow,
        Action::Delete(_) | Action::Truncate | Action::SnapshotBegin | Action::Gap => false,
        _ => true,
    }
}

/// Returns the error for a table that the sink needs but may not create.
fn missing_table(engine: Engine, collation: &str, shape: &Shape) -> SinkError {
    let allow = remedy::Action::set("schema.evolution", "basic");
    let ddl = creation(engine, collation, shape, None).statement(engine);

    let what = format!("table {} does not exist", shape.table);
    stop(code::TABLE, what, advice!("let the sink create it: {allow}; or run <sql>{ddl}</sql>"))
}

/// Returns the error for a tombstone whose target table is unknown, so that the delete is not lost.
/// A tombstone normally takes its table from the preceding record.
fn unplaced_tombstone(record: &LogRecord) -> Option<Box<SinkError>> {
    let (_, table) = record.headers.iter().find(|(name, _)| name == TABLE_HEADER)?;
    let table = String::from_utf8_lossy(table);

    let what =
        format!("it deletes a row of {table}, but no earlier record shows which table is its copy");
    let remedy = advice!(
        "delete the row in the target yourself, and skip the record: {}",
        remedy::Action::set("errors.tolerance", "all")
    );
    Some(Box::new(bad_record(what).with_remedy(remedy)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::record::SourceIdentity;
    use crate::write::test_support::{identity, row, settings, shape};

    #[test]
    fn a_table_is_created_for_a_row_or_for_the_end_of_an_empty_snapshot() {
        let basic = settings(&[("schema.evolution", "basic")]);
        for (action, expected) in [
            (Action::Upsert(row(["1", "1"])), true),
            (Action::SnapshotEnd, true),
            (Action::SnapshotBegin, false),
            (Action::Delete(row(["1", "1"])), false),
            (Action::Truncate, false),
            (Action::Alter, false),
        ] {
            assert_eq!(creates_table(&basic, &action), expected, "{action:?}");
        }

        assert!(creates_table(&settings(&[]), &Action::Alter));
    }

    #[test]
    fn only_the_name_that_the_target_gets_must_be_valid() {
        let long = "p".repeat(70);
        let root = Some(shape("orders", identity("1")));
        let partition = shape(&long, SourceIdentity { root, ..identity("2") });
        let dropped = shape(&long, SourceIdentity { is_dropped: true, ..identity("2") });
        let basic = settings(&[("schema.evolution", "basic")]);

        assert!(check_written_names(&settings(&[]), &partition).is_ok());
        assert!(check_written_names(&basic, &partition).is_err());
        assert!(check_written_names(&basic, &dropped).is_ok());
    }
}
