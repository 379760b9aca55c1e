//! Records the wider types that wait, because a user's view in the target uses their columns.
//!
//! A table's mapping pairs each target column with the source column that it `holds`, if any. The wider
//! type is stored there, so that it survives a restart. No I/O: `write::migration` finds the views, and
//! alters the column once they are gone.

use std::fmt;

use super::mapping::{MappedColumn, MappedSourceColumn, TableMapping};
use super::plan::EvolutionPlanner;
use super::step::EvolutionStep;
use crate::shared::record::TableName;
use crate::shared::sql::{Column, SinkDialect as _, Table, widenings};
use crate::shared::types::{ColumnType, Engine, Origin, can_postpone, fits_until_widened};

/// A change of a PostgreSQL column to a wider type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Widening {
    pub(crate) table: TableName,
    pub(crate) column: String,
    pub(crate) wider: String,
}

impl Widening {
    /// Returns true if the change is still to be made, and can wait. That ends when somebody
    /// changes the column's type. `can_widen` is false for a domain and for a generated column.
    pub(crate) fn is_outstanding(&self, table: &Table) -> bool {
        let column = table.column(Engine::Postgres, &self.column);
        column.is_some_and(|column| column.can_widen && can_postpone(&column.declared, &self.wider))
    }

    /// Returns true if this is the change of `column`, and `text` cannot be stored without it.
    pub(crate) fn is_needed_for(&self, column: &Column, text: &str) -> bool {
        let wider = ColumnType::parse(Origin::Postgres, &self.wider).kind;
        self.column == column.name && !fits_until_widened(text, wider, column.kind)
    }

    pub(crate) fn current_type_query(&self) -> String {
        format!(
            "SELECT format_type(atttypid, atttypmod) FROM pg_catalog.pg_attribute \
             WHERE attrelid = to_regclass({}) AND attname = {}",
            Engine::Postgres.literal(&Engine::Postgres.qualified(&self.table)),
            Engine::Postgres.literal(&self.column)
        )
    }

    pub(crate) fn sql(&self) -> String {
        let table = Engine::Postgres.qualified(&self.table);
        let column = Engine::Postgres.quoted(&self.column);
        format!("ALTER TABLE {table} ALTER COLUMN {column} TYPE {}", self.wider)
    }
}

impl fmt::Display for Widening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "type {} of column {}.{}", self.wider, self.table, self.column)
    }
}

impl EvolutionPlanner<'_> {
    /// Returns the changes in `step` that can be postponed.
    pub(crate) fn widenings(&self, step: &EvolutionStep, mapping: &TableMapping) -> Vec<Widening> {
        // In MySQL, no view prevents a change.
        if self.settings.engine() != Engine::Postgres {
            return Vec::new();
        }

        // Each change is a column's name and its new type.
        let changes = match step {
            EvolutionStep::Retype { name, declared } => vec![(name.clone(), declared.clone())],
            EvolutionStep::Extend(_) => {
                // This step has only the text of a statement, so its widenings are computed again.
                // `place` gives the record's columns the names that they have in the target.
                let skips_unknown = false;
                widenings(self.settings, &mapping.place(self.shape, skips_unknown), self.table)
            }
            _ => Vec::new(),
        };

        // Only a column that holds a source column can store its postponed type.
        changes
            .into_iter()
            .filter(|(name, _)| {
                mapping.columns.iter().any(|it| it.name == *name && it.holds.is_some())
            })
            .map(|(column, wider)| Widening { table: mapping.table.clone(), column, wider })
            .filter(|widening| widening.is_outstanding(self.table))
            .collect()
    }
}

impl MappedColumn {
    pub(super) fn postponed_type(&self) -> Option<&String> {
        self.holds.as_ref()?.postponed_type.as_ref()
    }
}

impl TableMapping {
    /// Returns the changes that are postponed in this mapping's table.
    pub(crate) fn postponed(&self) -> Vec<Widening> {
        if self.is_dropped {
            return Vec::new();
        }

        let mut postponed = Vec::new();
        for column in &self.columns {
            postponed.extend(column.postponed_type().map(|wider| Widening {
                table: self.table.clone(),
                column: column.name.clone(),
                wider: wider.clone(),
            }));
        }
        postponed
    }

    /// Records that a column keeps its type for now.
    pub(crate) fn postpone(&mut self, widening: &Widening) {
        if let Some(source) = self.held_source_column(widening) {
            source.postponed_type = Some(widening.wider.clone());
        }
    }

    pub(crate) fn end_postponement(&mut self, widening: &Widening) {
        if let Some(source) = self.held_source_column(widening) {
            source.postponed_type = None;
        }
    }

    fn held_source_column(&mut self, widening: &Widening) -> Option<&mut MappedSourceColumn> {
        self.columns.iter_mut().find(|column| column.name == widening.column)?.holds.as_mut()
    }
}
