//! Finds the table of each shape, and creates or alters it where the settings allow that.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use crate::error::{Result, code, patch, retry, stop};
use crate::record::{Action, Change, Shape, TableName};
use crate::settings::{Evolution, InsertMode, Settings, WriteMode};
use crate::sql::{Binding, Table, alterations, creation};
use crate::target::{CopyEvent, Defect, Likeness, Target, writes_to_source};
use crate::types::Engine;

/// Maximum number of cached mappings from record shapes (column layouts) to target tables. Records
/// without a schema can have any number of shapes.
const MAX_BINDINGS: usize = 20_000;

/// Caches the target's tables for one run.
#[derive(Default)]
pub(super) struct Tables {
    described: HashMap<TableName, Arc<Table>>,
    bindings: HashMap<u64, Arc<Binding>>,
    /// Whether a transaction has committed since a table was described.
    pub(super) may_be_outdated: bool,
}

impl Tables {
    /// Returns true if this run has found or created the table.
    pub(super) fn has(&self, name: &TableName) -> bool {
        self.described.contains_key(name)
    }

    /// Binds a change to its target table. Returns `None` if the change has no effect, because the
    /// table is missing or empty.
    pub(super) async fn bind(
        &mut self,
        (settings, target): (&Settings, &mut Target),
        Change { shape, action, .. }: &Change,
        is_open: bool,
    ) -> Result<Option<Arc<Binding>>> {
        if let Some(binding) = self.bindings.get(&shape.id) {
            return Ok(Some(Arc::clone(binding)));
        }
        let (engine, name) = (settings.engine(), &shape.table);
        check_names(engine, shape)?;
        let table = match self.described.get(name) {
            Some(table) => Some(Arc::clone(table)),
            None => find(target, shape, is_open).await?.map(Arc::new),
        };
        let mut is_namesake = false;
        if let Some(source) = shape.provenance.as_ref().filter(|_| settings.checks_source) {
            is_namesake = target.is_namesake(name, source).await?;
            if is_namesake && table.is_some() && !target.remembers(name).await? {
                match target.likeness(source).await? {
                    Likeness::Source => return Err(writes_to_source(name)),
                    // Only a row can show that the source's table is not empty as well.
                    Likeness::Empty if action.row().is_none() => return Ok(None),
                    Likeness::Empty | Likeness::OtherServer => {}
                }
            }
        }
        let ddl = match &table {
            Some(table) => alterations(settings, target.collation(), shape, table),
            None if !shape.is_complete || !creates_table(settings, action) => return Ok(None),
            None => Some(creation(engine, target.collation(), shape)),
        };
        if let (None, Evolution::None, Some(ddl)) = (&table, settings.evolution, &ddl) {
            let remedy = format!(
                "let the sink create it: {}; or run {ddl}",
                patch("schema.evolution=basic")
            );
            return Err(stop(code::TABLE, format!("table {name} does not exist"), remedy));
        }
        let is_new = table.is_none();
        let table = match (table, ddl) {
            (Some(table), None) => table,
            (_, ddl) => {
                // MySQL's DDL would commit the first part of the source transaction, and PostgreSQL
                // cannot alter a table whose deferred constraints are pending.
                let restarts = is_open && (engine == Engine::MySql || !is_new);
                if restarts {
                    target.execute("ROLLBACK").await?;
                }
                if is_new && let Some(schema) = &name.schema {
                    target.ensure_schema(schema).await?;
                }
                if is_new {
                    target.note(shape, CopyEvent::Created).await?;
                }
                let is_done = |table: &Table| alterations(settings, "", shape, table).is_none();
                let table = target.define(name, &ddl.unwrap_or_default(), is_done).await?;
                if restarts {
                    return Err(retry(
                        code::INTERRUPTED,
                        format!("table {name} changed, so the transaction starts again"),
                    ));
                }
                self.bindings.retain(|_, binding| binding.table.name != *name);
                Arc::new(table)
            }
        };
        self.described.insert(name.clone(), Arc::clone(&table));
        let is_history = settings.write_mode == WriteMode::History;
        let deletes_rows = settings.sweeps || settings.truncates && !is_history;
        match &shape.source {
            Some(source) if deletes_rows => target.reserve(name, source).await?,
            // The table will not be empty at the next start.
            Some(source) if is_namesake => target.remember(name, source).await?,
            _ => target.note(shape, CopyEvent::Written).await?,
        }
        let binding = Arc::new(Binding::new(engine, shape, &table)?);
        if shape.is_complete && settings.insert_mode != InsertMode::Insert && !is_history {
            binding.check_updates(engine)?;
        }
        if self.bindings.len() >= MAX_BINDINGS {
            self.bindings.clear();
        }
        self.bindings.insert(shape.id, Arc::clone(&binding));
        Ok(Some(binding))
    }
}

/// Describes a table, or returns `None` if it does not exist. If the sink has written the table
/// before, the drop is recorded before anything creates the table again.
async fn find(target: &mut Target, shape: &Shape, is_open: bool) -> Result<Option<Table>> {
    let name = &shape.table;
    if let Some(table) = target.describe(name).await? {
        return Ok(Some(table));
    }
    let state = target.copy_state(shape).await?;
    if !state.is_written && !target.remembers(name).await? {
        return Ok(None);
    }
    // Another task may have created and listed it just now.
    if let Some(table) = target.describe(name).await? {
        return Ok(Some(table));
    }
    // The fact must outlast a rollback of the open transaction.
    let restarts = is_open && state.defect != Some(Defect::Dropped);
    if restarts {
        target.execute("ROLLBACK").await?;
    }
    target.note(shape, CopyEvent::Missing).await?;
    let what = format!("table {name} was dropped, so the transaction starts again");
    if restarts { Err(retry(code::INTERRUPTED, what)) } else { Ok(None) }
}

fn creates_table(settings: &Settings, action: &Action) -> bool {
    match action {
        // An empty table is created when its snapshot ends.
        Action::SnapshotEnd => settings.evolution > Evolution::None,
        Action::Delete(_) | Action::Truncate | Action::SnapshotBegin | Action::Gap => false,
        _ => true,
    }
}

/// Rejects names that are too long, empty or contain NUL. PostgreSQL would silently truncate a long
/// name, so that two tables or columns could share it.
fn check_names(engine: Engine, shape: &Shape) -> Result<()> {
    let TableName { schema, table } = &shape.table;
    let is_wrong = |name: &&String| {
        let is_long =
            if engine == Engine::Postgres { name.len() > 63 } else { name.chars().count() > 64 };
        is_long || name.is_empty() || name.contains('\0')
    };
    let names = schema.iter().chain([table]).chain(shape.columns.iter().map(|column| &column.name));
    let what = match names.into_iter().find(is_wrong) {
        Some(name) => format!(
            "the name {name:?} is empty, has a NUL, or exceeds 63 bytes (MySQL: 64 characters)"
        ),
        None => {
            let mut seen = HashSet::new();
            let folded = |name: &String| {
                if engine == Engine::MySql { name.to_lowercase() } else { name.clone() }
            };
            let Some(column) = shape.columns.iter().find(|it| !seen.insert(folded(&it.name)))
            else {
                return Ok(());
            };
            format!("two columns of table {} would both be named {}", shape.table, column.name)
        }
    };
    let remedy = "choose another name with collection.name.format, or leave a column out with field.exclude.list";
    Err(stop(code::TABLE, what, remedy))
}
