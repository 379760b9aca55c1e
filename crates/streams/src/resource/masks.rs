//! The `masks` attribute: columns whose values are hidden from all readers of a stream.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::TableDescription;
use serde::Serialize;
use serde_json::Value;

use super::fields::Fields;
use super::rules::fits;

/// The closing words of the warning about a pattern that matches nothing.
pub(crate) const SO_FAR: &str = "that the source has delivered so far";

/// Maximum number of table names listed in a warning.
const NAMED: usize = 5;

/// A mask that hides the values of matching columns in matching tables. Its serialized form is
/// hashed into the contract.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Mask {
    table: String,
    column: String,
    /// The number of trailing characters that stay visible.
    pub(crate) keep_last: usize,
}

impl Mask {
    pub(crate) fn parse(fields: &mut Fields<'_>) -> Self {
        let column = fields.text("column", 1..=512).unwrap_or_else(|| {
            fields.wrong("column", "must name the column to mask");
            String::new()
        });
        let table = fields.text("table", 1..=512).unwrap_or_else(|| "*".to_owned());
        if !table.contains(['.', '*']) {
            fields.wrong(
                "table",
                "must be qualified, such as public.customers; an unqualified name would mask nothing",
            );
        }
        Self { table, column, keep_last: fields.integer("keepLast", 0..=64, 0) as usize }
    }

    /// Returns true if the mask applies to the table. A record without a table name matches every
    /// mask.
    pub(crate) fn covers_table(&self, table: Option<&str>) -> bool {
        table.is_none_or(|table| fits(&self.table, table))
    }

    /// Returns true if the mask applies to the column. The pattern may be qualified, as in grants:
    /// `public.customers.card` or `customers.card`.
    pub(crate) fn covers_column(&self, table: Option<&str>, column: &str) -> bool {
        let is_qualified = |(qualifier, name): (&str, &str)| {
            let fits_table =
                |table| fits(qualifier, table) || fits(&format!("*.{qualifier}"), table);
            fits(name.trim_matches('"'), column) && table.is_none_or(fits_table)
        };
        fits(&self.column, column) || self.column.rsplit_once('.').is_some_and(is_qualified)
    }

    /// Returns a warning if the mask covers no column of these tables.
    pub(crate) fn unmatched(&self, tables: &[Arc<TableDescription>]) -> Option<String> {
        let covers = |table: &Arc<TableDescription>| {
            let name = Some(table.table.as_str());
            self.covers_table(name)
                && table.columns.iter().any(|it| self.covers_column(name, &it.name))
        };
        if tables.iter().any(covers) {
            return None;
        }
        let Self { table, column, .. } = self;
        let warning =
            format!("the mask for column {column} of table {table} matches no column {SO_FAR}");
        // A description does not name the parent of a partition, so any of these tables may be one.
        let exposed = tables
            .iter()
            .filter(|it| it.columns.iter().any(|it| self.covers_column(None, &it.name)));
        let names: BTreeSet<&str> = exposed.map(|it| it.table.as_str()).collect();
        if names.is_empty() {
            return Some(warning);
        }
        let more = if names.len() > NAMED { " and others" } else { "" };
        let names = Vec::from_iter(names.into_iter().take(NAMED)).join(", ");
        Some(format!(
            "{warning}; it does not hide that column in {names}{more}, even if they are partitions of its \
             table; to hide it there, give the mask only the column's name"
        ))
    }

    /// Returns the masked form of a JSON value. No characters stay visible if `keep_last` would
    /// reveal more than half of them.
    pub(crate) fn apply(&self, json: &str) -> Value {
        let text = match serde_json::from_str::<Option<String>>(json) {
            Ok(None) => return Value::Null,
            text => text.ok().flatten().unwrap_or_else(|| json.to_owned()),
        };
        let length = text.chars().count();
        let kept = if length >= 2 * self.keep_last { self.keep_last } else { 0 };
        "****".chars().chain(text.chars().skip(length - kept)).collect::<String>().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::trails::orders;

    #[test]
    fn an_unmatched_mask_names_the_tables_that_show_its_column() {
        let tables = [Arc::new(orders(1))];
        let warning = |table: &str, column: &str| {
            Mask { table: table.into(), column: column.into(), keep_last: 0 }.unmatched(&tables)
        };
        for (table, column) in [("public.parent", "total"), ("*", "public.parent.total")] {
            assert!(
                warning(table, column).unwrap().contains("not hide that column in public.orders")
            );
        }
        assert!(warning("public.parent", "card").unwrap().ends_with(SO_FAR));
        assert_eq!(warning("*", "total"), None);
    }
}
