//! Creates the tables of consecutive records together, in a few round trips.
//!
//! To bind a record is to find or create its target table, and to match their columns. [`bind`](super::bind)
//! does that for one table: it announces the creation in the bookkeeping, creates the table, reads its
//! definition, and caches the binding. Here all tables take one step before any takes the next.
//!
//! If a step fails, the target is left as after a crash at that step. Each table is then bound alone,
//! which reports the error. A transient error, which has `Retry::Backoff`, is returned at once.
//!
//! A `Shape` is a record's table name and column layout. A `PlacedTable` has the names that this
//! layout gets in the target.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use highwater_connector::Retry;

use super::binding::{
    PlacedTable, complete_binding, creates_table, creation_statement, find_placement, note_creation,
};
use super::{BindMode, SchemaEditor};
use crate::error::Result;
use crate::shared::record::{Action, Change};
use crate::shared::target::is_own_table;
use crate::write::Entry;
use crate::write::lookahead::read_tables;
use crate::write::session::WriteSession;
use crate::write::tables::TargetTables;

/// A table whose creation is announced in the target.
struct NewTable<'a> {
    change: &'a Change,
    placed: PlacedTable,
    sql: String,
}

/// Creates the missing tables with which `entries` begins, and caches their bindings. No
/// transaction may be open. [`read_tables`] must have just run, to show which tables are missing.
pub(super) async fn create_tables(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    entries: &[Entry],
) -> Result<()> {
    let changes = first_changes(session, tables, entries);
    // A single table would save no round trip.
    if changes.len() < 2 {
        return Ok(());
    }

    let mut new_tables = Vec::new();
    let mut schemas = HashSet::new();
    for change in changes {
        match announce(session, tables, editor, change, &mut schemas).await {
            Ok(Some(table)) => new_tables.push(table),
            Err(error) if error.retry == Retry::Backoff => return Err(error),
            Ok(None) | Err(_) => break,
        }
    }
    if new_tables.is_empty() {
        return Ok(());
    }

    let statements: Vec<_> = new_tables.iter().map(|table| table.sql.as_str()).collect();
    let created_count = session.target.create_tables(&statements).await?;
    // One lookup fetches the definitions of all new tables, for `described` below.
    let is_in_transaction = false;
    read_tables(session, tables, entries, is_in_transaction).await?;

    for NewTable { change, placed, .. } in new_tables.into_iter().take(created_count) {
        let name = placed.shape.table.clone();
        let table = Arc::new(session.target.described(&name).await?);
        tables.cache.add_table(&name, Arc::clone(&table));

        match complete_binding(session, tables, change, placed, &table).await {
            Ok(_) => {}
            Err(error) if error.retry == Retry::Backoff => return Err(error),
            Err(_) => break,
        }
    }
    Ok(())
}

/// Returns the record that creates each missing table, up to the first record that needs more than
/// a new table or a cached binding.
fn first_changes<'a>(
    session: &WriteSession,
    tables: &TargetTables,
    entries: &'a [Entry],
) -> Vec<&'a Change> {
    let mut changes = Vec::new();
    let mut planned_shapes = HashSet::new();
    // The planned tables' names in lower case, because MySQL may ignore the case of names.
    let mut folded_names = HashSet::new();

    for entry in entries.iter().take_while(|entry| entry.problem.is_none()) {
        let Some(change) = &entry.change else { continue };
        if planned_shapes.contains(&change.shape.id) || tables.cache.binding(change).is_some() {
            continue;
        }

        let name = &change.shape.table;
        // A table with a cached definition has existed, so its loss is left to `bind`.
        if !session.target.is_known_missing(name) || tables.cache.has(name) {
            break;
        }
        let folded_name = name.to_string().to_lowercase();
        let is_planned = folded_names.contains(&folded_name);
        match change.action {
            Action::SnapshotBegin => {}
            Action::SnapshotEnd if is_planned => {}
            // A second shape of a planned table may need a schema change.
            _ if is_planned || !is_plain_creation(session, change) => break,
            _ => {
                planned_shapes.insert(change.shape.id);
                folded_names.insert(folded_name);
                changes.push(change);
            }
        }
    }
    changes
}

/// Returns true if a record creates its table, and concerns no other table or layout.
fn is_plain_creation(session: &WriteSession, change: &Change) -> bool {
    let Change { shape, action, .. } = change;
    // A partition also concerns its root, and a renamed or replacing table concerns an earlier copy.
    let has_relatives = shape.identity.as_ref().is_some_and(|identity| {
        identity.root.is_some()
            || identity.partition.is_some()
            || identity.before.is_some()
            || identity.replaces.is_some()
    });

    session.settings.creates_tables
        && shape.is_complete
        && *action != Action::Alter
        && creates_table(&session.settings, action)
        && !has_relatives
        && !is_own_table(&shape.table.table)
}

/// Queues the bookkeeping rows that announce a new table. Returns `None` if the table must be
/// bound alone. `schemas` has those that are known to exist.
async fn announce<'a>(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    change: &'a Change,
    schemas: &mut HashSet<String>,
) -> Result<Option<NewTable<'a>>> {
    // The loss of an earlier copy must be recorded first.
    if session.has_written(&change.shape).await? {
        return Ok(None);
    }

    // A probe alters no table. A record whose table would get another name is left to `bind`.
    let placement = find_placement(session, tables, editor, change, BindMode::Probe).await?;
    let ControlFlow::Continue(mut placed) = placement else { return Ok(None) };
    if placed.shape.table != change.shape.table {
        return Ok(None);
    }

    if let Some(schema) = &placed.shape.table.schema
        && schemas.insert(schema.clone())
    {
        session.target.ensure_schema(schema).await?;
    }
    let sql = creation_statement(session, editor, &placed).await?;
    note_creation(session, tables, &mut placed).await?;
    Ok(Some(NewTable { change, placed, sql }))
}
