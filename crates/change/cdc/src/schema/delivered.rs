//! Tells which of a description's columns its records can have.
//!
//! PostgreSQL's source decodes rows by position, so its descriptions also list the columns that it
//! excludes. A reader that builds fields from a description must leave those out.
//!
//! A table's `hidden` list has an entry for each column that the source excludes, masks or
//! truncates.

use highwater_connector::{Column, HiddenColumn, TableIdentity};

/// Returns true if the source describes a column, but leaves it out of its records.
pub fn is_excluded(table: &TableIdentity, column: &Column) -> bool {
    !column.key && hidden_entry(table, column).is_some_and(|hidden| hidden.is_excluded)
}

/// Returns true if a mask or a truncation names a number or a boolean. The source leaves out such a
/// column if it is masked, and the description does not say which rule it is.
pub fn may_be_left_out(table: &TableIdentity, column: &Column) -> bool {
    !column.key
        && matches!(column.json_type.as_str(), "number" | "boolean")
        && hidden_entry(table, column).is_some()
}

/// Returns true if a mask or a truncation may have replaced a column's text, whatever its type.
pub fn may_be_masked(table: &TableIdentity, column: &Column) -> bool {
    !column.key && hidden_entry(table, column).is_some() && !may_be_left_out(table, column)
}

fn hidden_entry<'a>(table: &'a TableIdentity, column: &Column) -> Option<&'a HiddenColumn> {
    table.hidden.iter().find(|hidden| is_entry_of(hidden, column))
}

fn is_entry_of(hidden: &HiddenColumn, column: &Column) -> bool {
    if column.id.is_some() {
        return hidden.id == column.id;
    }
    // An entry without a position is for a column that has left the table. Another column may have
    // its name by now.
    hidden.id.is_none() && hidden.position.is_some() && hidden.name == column.name
}
