//! Finds the table of each shape, and creates or alters it where the settings allow that.

use std::collections::HashMap;
use std::sync::Arc;

use crate::error::{Result, code, patch, retry, stop};
use crate::record::{Shape, TableName};
use crate::settings::{Evolution, Settings, WriteMode};
use crate::sql::{Binding, Table, alterations, creation};
use crate::target::Target;
use crate::types::Engine;

/// The most bindings that are kept. Records without a schema can have any number of shapes.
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
    /// Returns `None` if the table does not exist and `creates` is false.
    pub(super) async fn bind(
        &mut self,
        (settings, target): (&Settings, &mut Target),
        shape: &Arc<Shape>,
        creates: bool,
        is_open: bool,
    ) -> Result<Option<Arc<Binding>>> {
        if let Some(binding) = self.bindings.get(&shape.id) {
            return Ok(Some(Arc::clone(binding)));
        }
        let (engine, name) = (settings.engine(), &shape.table);
        check_names(engine, shape)?;
        let table = match self.described.get(name) {
            Some(table) => Some(Arc::clone(table)),
            None => target.describe(name).await?.map(Arc::new),
        };
        let ddl = match &table {
            Some(table) => alterations(settings, target.collation(), shape, table),
            None if !creates => return Ok(None),
            None => Some(creation(engine, target.collation(), shape)),
        };
        if let (None, Evolution::None, Some(ddl)) = (&table, settings.evolution, &ddl) {
            let remedy = format!(
                "let the sink create it: {}; or run {ddl}",
                patch("schema.evolution=basic")
            );
            return Err(stop(code::TABLE, format!("table {name} does not exist"), remedy));
        }
        let table = match (table, ddl) {
            (Some(table), None) => table,
            (table, ddl) => {
                // DDL would commit the first part of the source transaction.
                let restarts = is_open && engine == Engine::MySql;
                if restarts {
                    target.execute("ROLLBACK").await?;
                }
                if let (None, Some(schema)) = (table, &name.schema) {
                    target.ensure_schema(schema).await?;
                }
                target.define(&ddl.unwrap_or_default()).await?;
                let changed = || {
                    retry(
                        code::INTERRUPTED,
                        format!("table {name} changed, so the transaction starts again"),
                    )
                };
                self.bindings.retain(|_, binding| binding.table.name != *name);
                Arc::new(target.describe(name).await?.filter(|_| !restarts).ok_or_else(changed)?)
            }
        };
        self.described.insert(name.clone(), Arc::clone(&table));
        let deletes_rows =
            settings.write_mode != WriteMode::History && (settings.sweeps || settings.truncates);
        if let Some(source) = shape.source.as_ref().filter(|_| deletes_rows) {
            target.reserve(name, source).await?;
        }
        let binding = Arc::new(Binding::new(engine, shape, &table)?);
        if self.bindings.len() >= MAX_BINDINGS {
            self.bindings.clear();
        }
        self.bindings.insert(shape.id, Arc::clone(&binding));
        Ok(Some(binding))
    }
}

/// PostgreSQL would shorten a long name silently, so that two tables or columns could share it.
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
        None if ["offsets", "tables", "snapshot_keys"]
            .iter()
            .any(|own| table.strip_prefix("highwater_") == Some(own)) =>
        {
            format!("the name {table} belongs to a table of the sink itself")
        }
        None => return Ok(()),
    };
    let remedy =
        "choose another name with collection.name.format, or leave the table or the field out";
    Err(stop(code::TABLE, what, remedy))
}
