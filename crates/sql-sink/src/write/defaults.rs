//! Gives a table's existing rows the value with which the source has added a column.
//!
//! The column is added with that value as its default, which both engines store in the catalog without
//! writing rows. The default is then removed, because `schema.copy` alone decides about defaults.

use std::sync::Arc;

use highwater_cdc::defaults::{self, GapHeader};
use highwater_connector::Retry;

use super::Entry;
use super::apply::Applier;
use crate::error::Result;
use crate::evolve::{Mapping, Planner, Step};
use crate::record::{Cell, Shape};
use crate::sql::{
    Binding, Column, Dialect as _, Table, addition, declared_type, literal, position, redefinition,
    typed_literal,
};
use crate::types::{ColumnType, Engine};

/// The comment of a MySQL column whose default has yet to be removed. It lets the next task tell that
/// default from a user's.
const UNFINISHED: &str = "COMMENT 'highwater:default'";

impl Applier {
    /// Adds one column in place of `step`, if that step would add a column with a default. Returns false
    /// if the caller must run the step. `filled` collects the ids of the columns that have their values.
    pub(super) async fn add_with_default(
        &mut self,
        planner: &Planner<'_>,
        step: &Step,
        mapping: &Mapping,
        filled: &mut Vec<String>,
    ) -> Result<bool> {
        let Planner { settings, collation, identity, table, .. } = *planner;
        if !settings.applies_defaults() || !matches!(step, Step::Extend(_)) {
            return Ok(false);
        }

        let engine = settings.engine();
        let shape = mapping.place(planner.shape, false);
        let default_of =
            |at: usize| identity.defaults.get_key_value(shape.columns[at].id.as_ref()?);
        let is_missing = |at: &usize| table.column(engine, &shape.columns[*at].name).is_none();
        let missing: Vec<usize> = (0..shape.columns.len()).filter(is_missing).collect();
        if !missing.iter().any(|at| default_of(*at).is_some()) {
            return Ok(false);
        }

        // The columns are added in the source's order, including those without a default.
        let at = missing[0];
        let plain = addition(engine, collation, &shape, at, table);
        let place = position(settings, &shape, at, table);
        if let Some((id, text)) = default_of(at) {
            let column =
                planned(engine, &shape.columns[at].name, declared_type(engine, &shape, at));
            if let Ok(value) = fitted(planner, at, &column, text)
                && self.add_filled(table, &column, &plain, &value, &place).await?
            {
                filled.push(id.clone());
                return Ok(true);
            }
            // The statement of a previous task may have completed meanwhile.
            if self.target.described(&mapping.table).await?.columns != table.columns {
                return Ok(true);
            }
        }
        self.alter_or_stop(&(plain + &place)).await.map(|()| true)
    }

    /// Runs the statement `plain`, which adds `column`, with a default and at `place`. Returns false
    /// if the target accepts no such default.
    async fn add_filled(
        &mut self,
        table: &Table,
        column: &Column,
        plain: &str,
        value: &str,
        place: &str,
    ) -> Result<bool> {
        let engine = self.settings.engine();
        let clauses = match engine {
            Engine::Postgres => {
                let table = engine.qualified(&table.name);
                let name = engine.quoted(&column.name);
                vec![format!("{value}; ALTER TABLE {table} ALTER COLUMN {name} DROP DEFAULT")]
            }
            // For TEXT, BLOB and JSON, MySQL accepts only an expression.
            Engine::MySql => {
                vec![format!("{value} {UNFINISHED}"), format!("({value}) {UNFINISHED}")]
            }
        };
        for clause in clauses {
            match self.alter(&format!("{plain} DEFAULT {clause}{place}")).await {
                Ok(()) => return Ok(true),
                Err(error) if error.retry == Retry::Backoff => return Err(error),
                Err(_) => {}
            }
        }
        Ok(false)
    }

    /// Completes a schema change with defaults. Updates the columns that are not in `filled`, because a
    /// user or an earlier attempt has added them.
    pub(super) async fn finish_defaults(
        &mut self,
        planner: &Planner<'_>,
        mapping: &mut Mapping,
        filled: &[String],
    ) -> Result<()> {
        let Planner { settings, collation, identity, table, .. } = *planner;
        // A snapshot follows, or a gap record that finds the columns missing from `defaulted`.
        if !settings.applies_defaults() {
            mapping.unfilled.extend(identity.defaults.keys().cloned());
            return Ok(());
        }

        mapping.defaulted.retain(|id| {
            planner.shape.column_by_id(id).is_some() && !identity.defaults.contains_key(id)
        });
        mapping.defaulted.extend(identity.defaults.keys().cloned());
        let engine = settings.engine();
        let shape = mapping.place(planner.shape, false);
        for (at, wanted) in shape.columns.iter().enumerate() {
            let default = wanted.id.as_ref().and_then(|id| identity.defaults.get_key_value(id));
            let column = table.column(engine, &wanted.name).filter(|column| !column.is_generated);
            let Some(((id, text), column)) = default.zip(column) else { continue };
            if column.detail.contains(UNFINISHED) {
                // After DROP DEFAULT, MySQL would reject an insert that omits the column.
                self.alter_or_stop(&redefinition(engine, collation, &shape, at, table)).await?;
            }

            mapping.unfilled.retain(|unfilled| unfilled != id);
            match fitted(planner, at, column, text) {
                _ if filled.contains(id) => {}
                Ok(value) => self.alter_or_stop(&update(engine, table, column, &value)).await?,
                // No row may keep the value, so it must not stop the other tables.
                Err(error) => {
                    let any_row = format!("SELECT 1 FROM {} LIMIT 1", table.rows(engine));
                    if !self.target.query(&any_row).await?.is_empty() {
                        let what = &error.what;
                        let remedy = &error.remedy;
                        tracing::warn!(table = %table.name, remedy, "a default was not applied: {what}");
                        mapping.unfilled.push(id.clone());
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns true if `gap` represents defaults that the target's rows have.
    ///
    /// The present settings do not prove that. When the sink read the `ddl` record, it may have had a
    /// transform, a list of columns or another write mode.
    pub(super) async fn has_defaults(&mut self, gap: &Entry, shape: &Shape) -> Result<bool> {
        if !self.settings.applies_defaults() {
            return Ok(false);
        }

        let header = gap.record.headers.iter().find(|(name, _)| name == defaults::HEADER);
        let header = header.and_then(|(_, json)| serde_json::from_slice::<GapHeader>(json).ok());
        let Some(header) = header else { return Ok(false) };

        let Some(binding) = gap.binding.as_deref() else { return Ok(true) };
        let mapping = shape.identity.as_ref().and_then(|it| self.mappings.get(&it.table_id));
        let is_unproven = |id: &&String| mapping.is_none_or(|it| !it.defaulted.contains(id));
        let lacks_value = |id: &String| {
            let at = binding.shape.columns.iter().position(|it| it.id.as_ref() == Some(id));
            match at.and_then(|at| binding.column(at)) {
                Some(column) => format!("{} IS NULL", self.settings.engine().quoted(&column.name)),
                None => "TRUE".to_owned(),
            }
        };
        let tests: Vec<_> = header.columns.iter().filter(is_unproven).map(lacks_value).collect();
        if tests.is_empty() {
            return Ok(true);
        }

        // A sink that started from a later snapshot has the values without the `ddl` record.
        let sql = format!("SELECT 1 FROM {} WHERE {} LIMIT 1", binding.rows, tests.join(" OR "));
        Ok(self.target.query(&sql).await?.is_empty())
    }

    async fn alter_or_stop(&mut self, sql: &str) -> Result<()> {
        self.alter(sql).await.map_err(|error| self.not_altered(error, sql))
    }
}

/// Returns a column as the sink is about to create it.
fn planned(engine: Engine, name: &str, declared: String) -> Column {
    Column {
        name: name.to_owned(),
        kind: ColumnType::parse(engine.into(), &declared).kind,
        declared,
        detail: String::new(),
        is_nullable: true,
        is_generated: false,
        is_identity: false,
        can_widen: true,
        has_default: false,
        number: 0,
    }
}

/// Converts and checks the default of the shape's column `at` like a row's value.
pub(super) fn converted(
    planner: &Planner<'_>,
    at: usize,
    column: &Column,
    text: &str,
) -> Result<Option<String>> {
    let engine = planner.settings.engine();
    let shape = planner.shape.modified(|shape| {
        shape.columns = vec![shape.columns[at].clone()];
        shape.columns[0].name.clone_from(&column.name);
        shape.key.clear();
    });
    let table = Arc::new(Table { columns: vec![column.clone()], ..planner.table.clone() });
    let mut row = vec![Cell::Text(text.into())];
    Binding::new(engine, &shape, &table)?.fit(planner.settings, &mut row, false)?;
    Ok(row[0].text().map(str::to_owned))
}

/// Returns the [`converted`] default as SQL.
fn fitted(planner: &Planner<'_>, at: usize, column: &Column, text: &str) -> Result<String> {
    let engine = planner.settings.engine();
    Ok(match (engine, converted(planner, at, column, text)?.as_deref()) {
        (_, None) => "NULL".to_owned(),
        (Engine::Postgres, Some(text)) => literal(text),
        (Engine::MySql, Some(text)) => typed_literal(engine, column, text),
    })
}

/// Returns the statement that sets a column in every row that has another value.
fn update(engine: Engine, table: &Table, column: &Column, value: &str) -> String {
    let name = engine.quoted(&column.name);
    let rest = match engine {
        // Not every type has an equality operator.
        Engine::Postgres => {
            format!(" WHERE {name}::text IS DISTINCT FROM {value}::{}::text", column.detail)
        }
        // MySQL skips unchanged rows by itself. A column that is assigned keeps its time.
        Engine::MySql => {
            let is_stamped =
                |other: &&Column| *other != column && other.detail.contains(" ON UPDATE ");
            let stamped = table.columns.iter().filter(is_stamped);
            stamped.map(|other| format!(", {0} = {0}", engine.quoted(&other.name))).collect()
        }
    };
    format!("UPDATE {} SET {name} = {value}{rest}", table.rows(engine))
}
