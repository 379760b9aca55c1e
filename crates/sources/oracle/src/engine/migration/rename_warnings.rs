//! Warns about the renames of tables and columns that consumers cannot follow.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_cdc::source::{Warnings, warning_code};

use crate::TableName;
use crate::engine::EngineSettings;
use crate::mining::objects::CapturedObjects;
use crate::schema::{LayoutVersion, Layouts};

/// The kind of the warning about a name that ended without a successor that consumers can follow.
pub(super) const UNFOLLOWED: &str = "unfollowed rename";

/// The kind of the warning about a column that vanished without proof.
const VANISHED: &str = "vanished column";

/// Words the warnings, according to the settings and the mode.
pub(in crate::engine) struct RenameWarnings {
    settings: Arc<EngineSettings>,
    /// Whether tables are read again automatically, which empties or refills their copies.
    rereads: bool,
}

impl RenameWarnings {
    pub(in crate::engine) const fn new(settings: Arc<EngineSettings>, rereads: bool) -> Self {
        Self { settings, rereads }
    }

    /// Warns if consumers cannot follow a table, or one of its columns, through a rename to `to`.
    pub(in crate::engine) fn check_rename(
        &self,
        warnings: &mut Warnings,
        layouts: &Layouts,
        before: &LayoutVersion,
        to: &TableName,
    ) {
        // `identity.table` is the id by which consumers recognize a table under a new name.
        if let Some(after) = layouts.current(to)
            && self.settings.tables.captures(to)
            && after.identity.table == before.identity.table
        {
            return self.check_columns(warnings, layouts, before, after);
        }

        let table = &before.table;
        let mut consequences = Vec::new();
        if self.rereads && !self.settings.output.debezium.skips_deletes() {
            // If a listed table leaves its pipeline, its complete copies keep their rows.
            let keeps_rows = self.settings.tables.loses_listed(table, to);
            let state = if keeps_rows { "outdated" } else { "empty" };
            consequences.push(format!(
                "copies cannot follow that rename: they keep an {state} table, which becomes \
                 {}__old_HASH if another table is renamed to {table}; in each copy, recreate its \
                 views and grants on the table that replaces it, then drop the {state} table",
                table.table
            ));
        }
        if !self.settings.tables.captures(to) {
            consequences.push(format!(
                "{to} is not captured; to receive its changes, update the name in the pipeline \
                 file, or in cdc.tables.include"
            ));
        }

        if !consequences.is_empty() {
            let warning = format!("{table} was renamed to {to}, and {}", consequences.join(". "));
            warnings.ask_for_review(UNFOLLOWED, table, warning);
        }
    }

    /// Warns at a start about the listed tables that have vanished, whose copies may still have rows.
    pub(in crate::engine) fn check_tables(
        &self,
        warnings: &mut Warnings,
        objects: &CapturedObjects,
        described: &BTreeSet<TableName>,
    ) {
        let existing = objects.tables();
        for table in described {
            if self.settings.tables.listed_as(table).is_some() && !existing.contains(table) {
                let warning = format!(
                    "{table} was renamed or dropped, so its copies are no longer updated; update the \
                     name in the pipeline file, or in cdc.tables.include"
                );
                warnings.warn(UNFOLLOWED, warning_code::RULE_OUTDATED, table, warning);
            }
        }
    }

    /// Warns about each column of `before` that `after` lacks, unless a statement has renamed or
    /// dropped it. Sinks keep such a column, and the next snapshot leaves it NULL.
    pub(in crate::engine) fn check_columns(
        &self,
        warnings: &mut Warnings,
        layouts: &Layouts,
        before: &LayoutVersion,
        after: &LayoutVersion,
    ) {
        if !self.rereads || before.identity.table != after.identity.table {
            return;
        }

        for (name, old) in &before.identity.columns {
            let is_explained = after.column(name).is_some()
                || after.identity.dropped.contains(&old.id)
                || after.identity.columns.values().any(|new| new.id == old.id);
            if !is_explained && !layouts.withholds(before, name) {
                let column = format!("{}.{name}", after.table);
                let warning = format!(
                    "column {column} no longer exists, and the redo does not prove whether it was \
                     renamed or dropped, so copies keep it without current values; if a copy \
                     still has the column after it has caught up, drop the column there"
                );
                warnings.ask_for_review(VANISHED, column, warning);
            }
        }
    }
}
