//! Gives a table's existing rows the value with which the source has added a column.
//!
//! The column is added with that value as its default, which both engines store in the catalog without
//! writing rows. The default is then removed, because `schema.copy` alone decides about defaults.

use std::sync::Arc;

use highwater_cdc::defaults::{self, GapHeader};
use highwater_connector::Retry;

use super::SchemaEditor;
use crate::error::Result;
use crate::shared::evolve::{EvolutionPlanner, EvolutionStep, TableMapping};
use crate::shared::record::{Cell, Shape};
use crate::shared::sql::{
    Binding, Column, SinkDialect as _, Table, addition, declared_type, literal, position,
    redefinition, typed_literal,
};
use crate::shared::types::{ColumnType, Engine};
use crate::write::Entry;
use crate::write::session::WriteSession;
use crate::write::tables::MappingStore;

/// The comment of a MySQL column whose default has yet to be removed. It lets the next task tell that
/// default from a user's.
const UNFINISHED: &str = "COMMENT 'highwater:default'";

/// Applies the defaults of one schema change.
#[derive(Default)]
pub(super) struct DefaultFiller {
    /// The ids of the columns that were added with their default, and need no update.
    filled: Vec<String>,
}

impl DefaultFiller {
    /// Adds one column in place of `step`, if that step would add a column with a default. Returns
    /// false if the caller must run the step.
    pub(super) async fn add_column(
        &mut self,
        session: &mut WriteSession,
        editor: &mut SchemaEditor,
        planner: &EvolutionPlanner<'_>,
        step: &EvolutionStep,
        mapping: &TableMapping,
    ) -> Result<bool> {
        let EvolutionPlanner { settings, collation, identity, table, .. } = *planner;
        if !settings.applies_defaults() || !matches!(step, EvolutionStep::Extend(_)) {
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
        let add_sql = addition(engine, collation, &shape, at, table);
        let position_sql = position(settings, &shape, at, table);

        if let Some((id, text)) = default_of(at) {
            let declared = declared_type(engine, &shape, at);
            let column = planned_column(engine, &shape.columns[at].name, declared);
            let clauses = match default_literal(planner, at, &column, text) {
                Ok(value) => default_clauses(engine, table, &column, &value),
                Err(_) => Vec::new(),
            };

            // If the target rejects every clause, the column is added without a default, and `finish` fills it.
            for clause in clauses {
                match editor
                    .alter(session, &format!("{add_sql} DEFAULT {clause}{position_sql}"))
                    .await
                {
                    Ok(()) => {
                        self.filled.push(id.clone());
                        return Ok(true);
                    }
                    Err(error) if error.retry == Retry::Backoff => return Err(error),
                    Err(_) => {}
                }
            }

            // The statement of a previous task may have completed meanwhile.
            if session.target.described(&mapping.table).await?.columns != table.columns {
                return Ok(true);
            }
        }

        editor.alter_or_stop(session, &format!("{add_sql}{position_sql}")).await?;
        Ok(true)
    }

    /// Completes a schema change with defaults. Updates the columns that [`Self::add_column`] has not
    /// filled, because a user or an earlier attempt has added them.
    pub(super) async fn finish(
        &self,
        session: &mut WriteSession,
        editor: &mut SchemaEditor,
        planner: &EvolutionPlanner<'_>,
        mapping: &mut TableMapping,
    ) -> Result<()> {
        let EvolutionPlanner { settings, collation, identity, table, .. } = *planner;

        // The columns stay unfilled. Either a snapshot follows, or a gap record does, which then finds that
        // `mapping.defaulted` lacks them.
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
            let Some((id, text)) = default else { continue };
            let column = table.column(engine, &wanted.name).filter(|column| !column.is_generated);
            let Some(column) = column else { continue };

            if column.detail.contains(UNFINISHED) {
                // After DROP DEFAULT, MySQL would reject an insert that omits the column.
                let sql = redefinition(engine, collation, &shape, at, table);
                editor.alter_or_stop(session, &sql).await?;
            }

            mapping.unfilled.retain(|unfilled| unfilled != id);
            if self.filled.contains(id) {
                continue;
            }

            match default_literal(planner, at, column, text) {
                Ok(value) => {
                    let sql = fill_statement(engine, table, column, &value);
                    editor.alter_or_stop(session, &sql).await?;
                }
                // It may be that no row keeps this value, so the error must not stop the other tables.
                Err(error) => {
                    if session.has_rows(table).await? {
                        let what = &error.what;
                        let remedy = error.remedy.as_str();
                        tracing::warn!(table = %table.name, remedy, "a default was not applied: {what}");
                        mapping.unfilled.push(id.clone());
                    }
                }
            }
        }
        Ok(())
    }
}

/// Returns true if the gap record `gap` only reports column defaults that the target's rows already have.
///
/// The present settings do not prove that. When the sink read the `ddl` record, it may have had a
/// transform, a list of columns or another write mode.
pub(crate) async fn has_defaults(
    session: &mut WriteSession,
    mappings: &MappingStore,
    gap: &Entry,
    shape: &Shape,
) -> Result<bool> {
    if !session.settings.applies_defaults() {
        return Ok(false);
    }

    let header = gap.record.headers.iter().find(|(name, _)| name == defaults::HEADER);
    let header = header.and_then(|(_, json)| serde_json::from_slice::<GapHeader>(json).ok());
    let Some(header) = header else { return Ok(false) };
    let Some(binding) = gap.binding.as_deref() else { return Ok(true) };

    // A sink that started from a later snapshot has the values without the `ddl` record.
    let mapping = mappings.for_shape(shape);
    match missing_default_query(session.engine(), binding, mapping, &header.columns) {
        Some(sql) => Ok(!session.finds_row(&sql).await?),
        None => Ok(true),
    }
}

/// Returns the query for a row that lacks a value in one of the columns `ids`. Returns `None` if the
/// mapping proves that all their defaults were applied.
fn missing_default_query(
    engine: Engine,
    binding: &Binding,
    mapping: Option<&TableMapping>,
    ids: &[String],
) -> Option<String> {
    let is_unproven = |id: &&String| mapping.is_none_or(|it| !it.defaulted.contains(id));
    let lacks_value = |id: &String| {
        let at = binding.shape.columns.iter().position(|it| it.id.as_ref() == Some(id));
        match at.and_then(|at| binding.column(at)) {
            Some(column) => format!("{} IS NULL", engine.quoted(&column.name)),
            None => "TRUE".to_owned(),
        }
    };

    let conditions: Vec<_> = ids.iter().filter(is_unproven).map(lacks_value).collect();
    if conditions.is_empty() {
        return None;
    }
    Some(format!("SELECT 1 FROM {} WHERE {} LIMIT 1", binding.rows, conditions.join(" OR ")))
}

/// Returns a column as the sink is about to create it.
fn planned_column(engine: Engine, name: &str, declared: String) -> Column {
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
pub(crate) fn converted_default(
    planner: &EvolutionPlanner<'_>,
    at: usize,
    column: &Column,
    text: &str,
) -> Result<Option<String>> {
    let shape = planner.shape.modified(|shape| {
        shape.columns = vec![shape.columns[at].clone()];
        shape.columns[0].name.clone_from(&column.name);
        shape.key.clear();
    });
    let table = Arc::new(Table { columns: vec![column.clone()], ..planner.table.clone() });
    let binding = Binding::new(planner.settings.engine(), &shape, &table)?;

    let mut row = vec![Cell::Text(text.into())];
    binding.fit(planner.settings, &mut row, false)?;
    Ok(row[0].text().map(str::to_owned))
}

/// Returns the result of [`converted_default`] as SQL.
fn default_literal(
    planner: &EvolutionPlanner<'_>,
    at: usize,
    column: &Column,
    text: &str,
) -> Result<String> {
    let Some(text) = converted_default(planner, at, column, text)? else {
        return Ok("NULL".to_owned());
    };

    Ok(match planner.settings.engine() {
        Engine::Postgres => literal(&text),
        Engine::MySql => typed_literal(Engine::MySql, column, &text),
    })
}

/// Returns the texts that can follow `DEFAULT` when a column is added, in the order to try them.
fn default_clauses(engine: Engine, table: &Table, column: &Column, value: &str) -> Vec<String> {
    match engine {
        Engine::Postgres => {
            let table = engine.qualified(&table.name);
            let name = engine.quoted(&column.name);
            vec![format!("{value}; ALTER TABLE {table} ALTER COLUMN {name} DROP DEFAULT")]
        }
        // For TEXT, BLOB and JSON, MySQL accepts only an expression.
        Engine::MySql => vec![format!("{value} {UNFINISHED}"), format!("({value}) {UNFINISHED}")],
    }
}

/// Returns the statement that sets a column in every row that has another value.
fn fill_statement(engine: Engine, table: &Table, column: &Column, value: &str) -> String {
    let name = engine.quoted(&column.name);
    let rest = match engine {
        // Not every type has an equality operator.
        Engine::Postgres => {
            format!(" WHERE {name}::text IS DISTINCT FROM {value}::{}::text", column.detail)
        }
        // MySQL skips unchanged rows by itself. Assigning an ON UPDATE column to itself keeps its timestamp.
        Engine::MySql => {
            let is_set_on_update =
                |other: &&Column| *other != column && other.detail.contains(" ON UPDATE ");
            let stamped = table.columns.iter().filter(is_set_on_update);
            stamped.map(|other| format!(", {0} = {0}", engine.quoted(&other.name))).collect()
        }
    };
    format!("UPDATE {} SET {name} = {value}{rest}", table.rows(engine))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, mapping, table};

    #[test]
    fn filling_a_mysql_column_keeps_the_times_of_its_rows() {
        let mut table = table("t");
        table.columns[0].detail = " NULL ON UPDATE CURRENT_TIMESTAMP".to_owned();

        let sql = fill_statement(Engine::MySql, &table, &table.columns[1], "7");

        assert_eq!(sql, "UPDATE `t` SET `n` = 7, `id` = `id`");
    }

    #[test]
    fn only_defaults_that_the_mapping_does_not_prove_are_checked() {
        let orders = binding("orders");
        let proven = TableMapping { defaulted: vec!["2".to_owned()], ..mapping("1", "orders") };
        let query = |mapping, id: &str| {
            missing_default_query(Engine::Postgres, &orders, mapping, &[id.to_owned()])
        };

        assert_eq!(query(Some(&proven), "2"), None);
        assert!(query(None, "2").unwrap().ends_with(r#"WHERE "n" IS NULL LIMIT 1"#));
        assert!(query(Some(&proven), "9").unwrap().ends_with("WHERE TRUE LIMIT 1"));
    }
}
