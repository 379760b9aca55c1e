//! Narrows a shared trail to the tables and columns of one destination (rules R10 and R12).
//!
//! `selector` decides about each version of a table, from the trail's schema topic. `record` removes
//! hidden values, and `omission` remembers what a copy lacks. `narrower` applies all three in the
//! task, before the sink sees a record or a description. Only `narrower` and `context` do I/O.

mod context;
mod narrower;
mod omission;
mod record;
mod selector;
#[cfg(test)]
mod tests;

use highwater_cdc::columns::ColumnRules;
use highwater_cdc::decode::internal::JournalField;
use highwater_cdc::filter::{NameFilter, Patterns};
use highwater_connector::Importance::Medium;
use highwater_connector::KeyType::List;
use highwater_connector::{Config, ConfigKey, Problem, WorkerOptions, keys, name_parts, patterns};

pub(crate) use context::NarrowedContext;
pub(crate) use narrower::Narrower;
pub(crate) use omission::{Omission, Omissions};
pub use selector::Selector;

/// The setting that lists the tables to write.
pub const INCLUDED_TABLES: &str = "table.include.list";
/// The setting that lists the tables to leave out.
pub const EXCLUDED_TABLES: &str = "table.exclude.list";
/// The setting that lists the columns to leave out.
pub const EXCLUDED_COLUMNS: &str = "column.exclude.list";

/// The definitions of the three settings.
pub const KEYS: &[ConfigKey] = &keys! {
    /// The trail's tables to write, as regular expressions that match SCHEMA.TABLE. Empty: all.
    /// A table stays selected after a rename.
    INCLUDED_TABLES: List, Some(""), Medium;
    /// The trail's tables to leave out, as regular expressions that match SCHEMA.TABLE. A table
    /// stays excluded after a rename.
    EXCLUDED_TABLES: List, Some(""), Medium;
    /// The columns to leave out, as regular expressions that match SCHEMA.TABLE.COLUMN. A column
    /// stays excluded after a rename. Key columns cannot be excluded.
    EXCLUDED_COLUMNS: List, Some(""), Medium;
};

/// A sink's lists of tables and columns. The default selects everything.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    tables: NameFilter,
    columns: Patterns,
    /// The same columns, in the form that follows renames.
    rules: ColumnRules,
}

impl Selection {
    /// Reads the settings in [`KEYS`].
    ///
    /// # Errors
    /// If a pattern is not a regular expression.
    pub fn read(config: &Config) -> Result<Self, Problem> {
        let list = |key: &str| {
            Patterns::new(&patterns(config.text(key)), false).map_err(|error| {
                Problem::new(key, format!("contains an invalid regular expression: {error}"))
            })
        };
        let columns = Config::default().with(EXCLUDED_COLUMNS, config.text(EXCLUDED_COLUMNS));
        Ok(Self {
            tables: NameFilter { include: list(INCLUDED_TABLES)?, exclude: list(EXCLUDED_TABLES)? },
            columns: list(EXCLUDED_COLUMNS)?,
            rules: ColumnRules::read(&columns)?,
        })
    }

    /// Returns true if everything is selected.
    pub const fn is_empty(&self) -> bool {
        !self.lists_tables() && !self.lists_columns()
    }

    /// Returns true if a table can be left out.
    pub const fn lists_tables(&self) -> bool {
        !self.tables.include.is_empty() || !self.tables.exclude.is_empty()
    }

    /// Returns true if a column can be left out.
    pub const fn lists_columns(&self) -> bool {
        !self.columns.is_empty()
    }

    /// Rejects transforms. They run before the task, so their dead letters would have hidden values.
    pub fn conflict(&self, worker: WorkerOptions) -> Option<Problem> {
        let message = format!(
            "cannot be combined with {INCLUDED_TABLES}, {EXCLUDED_TABLES} or {EXCLUDED_COLUMNS}"
        );
        (worker.has_transforms && !self.is_empty()).then(|| Problem::new("transforms", message))
    }

    /// Returns true if a column is excluded under one of these qualified names of its table.
    pub fn excludes_column(&self, tables: &[String], column: &str) -> bool {
        spellings(tables).iter().any(|table| self.columns.matches(&format!("{table}.{column}")))
    }

    fn selects_field(&self, field: &JournalField) -> bool {
        field.passes(&self.tables, &self.columns)
    }

    /// Decides about a table with these qualified names, which include those of its parents.
    fn selects(&self, names: &[String]) -> bool {
        let NameFilter { include, exclude } = &self.tables;
        let names = spellings(names);
        (include.is_empty() || names.iter().any(|name| include.matches(name)))
            && !names.iter().any(|name| exclude.matches(name))
    }
}

/// Returns the forms against which patterns are matched: without quotes, and for Oracle also
/// without the pluggable database, as in Debezium.
fn spellings(names: &[String]) -> Vec<String> {
    let mut all = Vec::with_capacity(names.len());
    for parts in names.iter().map(|name| name_parts(name)) {
        all.push(parts.join("."));
        if let [_, schema, table] = &parts[..] {
            all.push(format!("{schema}.{table}"));
        }
    }
    all
}
