//! Hides the data that a client has no permission (grant) to read, and the columns that a stream
//! masks. If it is uncertain whether a value may be shown, it is hidden.

use std::sync::Arc;

use highwater_access::VisibleColumns;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::{Aliases, Masks, typed_column_json_type};
use highwater_cdc::schema::is_excluded;
use highwater_connector::{Column, TableDescription};

/// The read permissions (grants) and column masks that apply to a connection. The default value
/// hides nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Redaction {
    /// The client's readable tables and columns, or `None` if no grant is needed.
    pub(crate) sight: Option<VisibleColumns>,
    pub(crate) masks: Masks,
}

impl Redaction {
    /// Returns true if the client may see the record. DDL text can contain values of any column, so
    /// it requires a grant on the whole table.
    pub(crate) fn shows(&self, change: &ChangeEvent<'_>) -> bool {
        self.sight.as_ref().is_none_or(|sight| match change.qualified_table() {
            Some(table) if change.operation != Operation::Ddl => sight.has_some_of(table),
            table => sight.has_table(table.unwrap_or_default()),
        })
    }

    /// Returns true if any column of the table might be withheld or masked.
    pub(super) fn covers(&self, table: Option<&str>, aliases: Option<&Aliases>) -> bool {
        self.sight.as_ref().is_some_and(|sight| !sight.has_table(table.unwrap_or_default()))
            || self.masks.cover_table(table, aliases)
    }

    /// Returns true if the column is withheld or masked.
    pub(crate) fn hides(
        &self,
        table: Option<&str>,
        aliases: Option<&Aliases>,
        column: &str,
    ) -> bool {
        self.withholds(table, column) || self.masks.find(table, aliases, column).is_some()
    }

    pub(super) fn withholds(&self, table: Option<&str>, column: &str) -> bool {
        self.sight
            .as_ref()
            .is_some_and(|sight| !sight.has_column(table.unwrap_or_default(), column))
    }

    /// Returns the table description to send to the client. Masked columns get the type `string`,
    /// because their values are replaced by text such as `****`. Removed columns are left out,
    /// and so are those that the source excludes.
    pub(crate) fn describe(
        &self,
        table: &Arc<TableDescription>,
        aliases: Option<&Aliases>,
        typed_values: bool,
    ) -> Arc<TableDescription> {
        let mut shown = table.clone();
        for (at, column) in table.columns.iter().enumerate() {
            let json_type = match self.masks.find(Some(&table.table), aliases, &column.name) {
                Some(_) => Some("string"),
                None if typed_values => typed_column_json_type(table, column),
                None => None,
            };
            if let Some(json_type) = json_type {
                json_type.clone_into(&mut Arc::make_mut(&mut shown).columns[at].json_type);
            }
        }

        let is_removed = |column: &Column| {
            is_excluded(&table.identity, column)
                || self.masks.removes(Some(&table.table), aliases, &column.name)
        };
        if table.columns.iter().any(is_removed) {
            Arc::make_mut(&mut shown).columns.retain(|column| !is_removed(column));
        }
        shown
    }
}
