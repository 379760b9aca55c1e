//! Tells which of a description's columns its records can have.
//!
//! PostgreSQL's source decodes rows by position, so its descriptions also list the columns that it
//! excludes. A reader that builds fields from a description must leave those out.

use highwater_connector::{Column, HiddenColumn, TableIdentity};

use super::LogicalType;

/// Returns true if the source describes a column, but leaves it out of its records.
pub fn is_excluded(table: &TableIdentity, column: &Column) -> bool {
    !column.key && hidden_entry(table, column).is_some_and(|hidden| hidden.is_excluded)
}

/// Returns true if a mask or a truncation names a number, a boolean or a time. The source leaves out
/// such a column if it is masked, and the description does not say which rule it is.
///
/// Larger types do not count, because an update also lacks their unchanged values.
pub fn may_be_left_out(table: &TableIdentity, column: &Column, kind: &LogicalType) -> bool {
    use LogicalType as T;

    let is_small = matches!(column.json_type.as_str(), "number" | "boolean")
        || matches!(
            kind,
            T::Int64
                | T::Decimal { .. }
                | T::VariableDecimal
                | T::Money
                | T::Date
                | T::Time { .. }
                | T::Timestamp { .. }
                | T::ZonedTime
                | T::ZonedTimestamp { .. }
                | T::Interval
        );
    is_small && !column.key && hidden_entry(table, column).is_some()
}

fn hidden_entry<'a>(table: &'a TableIdentity, column: &Column) -> Option<&'a HiddenColumn> {
    let mut present = table.hidden.iter().filter(|hidden| hidden.position.is_some());
    present.find(|it| it.id == column.id && (column.id.is_some() || it.name == column.name))
}
