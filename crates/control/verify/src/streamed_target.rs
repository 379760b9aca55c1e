//! A target that cannot run SQL, and the hashing of its rows and the source's in this process.

use highwater_database::Fields;

use crate::catalog::Table;
use crate::column::{Column, EMBEDDED_JSON, Kind};
use crate::form::{Form, digest};
use crate::pair::{Key, LABEL_CHARACTERS, LABEL_COLUMNS, Pair};
use crate::{Engine, Error, NestedTable, StoredRow, TableName};

/// A target whose tables can only be read whole, such as files.
pub trait StreamedTarget {
    /// Returns the name of the copy of a source table.
    fn name_of(&self, source: &TableName) -> TableName;

    /// Returns the columns of a source table's copy, or `None` if it does not exist.
    ///
    /// # Errors
    /// If the target cannot be read.
    fn columns(&self, source: &TableName) -> Result<Option<Vec<StreamedColumn>>, Error>;

    /// Calls `take` with the named columns of every row of a copy. Values have the text that PostgreSQL gives
    /// them, except that booleans are 0 and 1, fractions have no trailing zeros, and instants are in
    /// UTC without an offset.
    ///
    /// # Errors
    /// If the target cannot be read, or lacks the table or a column.
    fn scan(
        &self,
        source: &TableName,
        columns: &[&str],
        take: &mut dyn FnMut(Fields),
    ) -> Result<(), Error>;

    /// Returns the tables whose rows a source table's copy contains. [`Self::columns`] must know them.
    ///
    /// # Errors
    /// If the target cannot be read.
    fn nested_tables(&self, _source: &TableName) -> Result<Vec<NestedTable>, Error> {
        Ok(Vec::new())
    }

    /// Replaces [`Self::scan`] for a copy that has [`Self::nested_tables`].
    ///
    /// # Errors
    /// If the target cannot be read.
    fn scan_documents(
        &self,
        _source: &TableName,
        _take: &mut dyn FnMut(StoredRow),
    ) -> Result<(), Error> {
        Ok(())
    }
}

/// A column of a [`StreamedTarget`].
#[derive(Clone, Debug)]
pub struct StreamedColumn {
    /// The column's name.
    pub name: String,
    /// The internal name of the closest PostgreSQL type, such as `int8` or `timestamptz`.
    pub type_name: &'static str,
}

/// Returns the definition of a PostgreSQL table with these columns.
pub(crate) fn definition(columns: Vec<StreamedColumn>) -> Table {
    let engine = Engine::Postgres;
    let column = |StreamedColumn { name, type_name }| Column::of_postgres(&name, type_name, "");
    let columns = columns.into_iter().map(column).collect();
    Table { engine, from: String::new(), columns, keys: Vec::new() }
}

/// One row of either side, in the form that is compared.
pub(crate) struct HashedRow {
    pub(crate) key: Key,
    /// One hash for each column. Without a key, one for the whole row.
    pub(crate) digests: Vec<u64>,
    /// The values that identify the row in the report, if its table has no key.
    pub(crate) label: Fields,
    /// The text of each column, if [`Pair::keeps_values`].
    pub(crate) values: Fields,
}

impl HashedRow {
    /// Normalizes and hashes a row. `fields` has the text of each compared column, and may come from either
    /// side: both get the same steps, so that equal values have equal hashes.
    ///
    /// The two sides of `pair` list their columns in the same order. Each has a [`Form`], which is the
    /// representation in which a source column and its target column are compared.
    ///
    /// `has_null_for_unfit` is for a source row whose sink writes NULL for a value that the target's type
    /// cannot hold. Such a value then counts as NULL.
    pub(crate) fn new(pair: &Pair, mut fields: Fields, has_null_for_unfit: bool) -> Self {
        let [source, target] = &pair.sides;
        fields.resize(source.columns.len(), None);

        // Rules that depend on the source's type. If the target stores a boolean as text, the two are compared
        // as text. The copy has `true` or `false`, which is shortened to PostgreSQL's `t` or `f`.
        for (field, (column, form)) in fields.iter_mut().zip(&source.columns) {
            if let (Some(text), Kind::Boolean, Form::Text) = (field, column.kind, form)
                && matches!(text.as_str(), "true" | "false")
            {
                text.truncate(1);
            }
        }

        // Rules that depend on the target's type.
        let mut digests = Vec::with_capacity(fields.len());
        for (at, (field, (column, form))) in fields.iter_mut().zip(&target.columns).enumerate() {
            // The trailing spaces of a `char(n)` have no meaning.
            if let (Some(text), Form::Padded(_)) = (field.as_mut(), form) {
                text.truncate(text.trim_end_matches(' ').len());
            }
            // A JSON document has `null` both for SQL's NULL and for JSON's, so both count as NULL.
            field.take_if(|text| column.type_name == EMBEDDED_JSON && text.trim() == "null");
            field.take_if(|text| has_null_for_unfit && is_unfit(text, column.kind));
            digests.push(pair.digest(at, field.as_deref()));
        }

        let values = if pair.keeps_values { fields.clone() } else { Vec::new() };
        if !source.key.is_empty() {
            let key = source.key.iter().map(|at| fields[*at].take().unwrap_or_default()).collect();
            return Self { key, digests, label: Vec::new(), values };
        }

        // Without a key, the hash of the whole row identifies it.
        let whole = digest(&digests);
        let shortened = |text: String| text.chars().take(LABEL_CHARACTERS).collect();
        let label =
            fields.into_iter().take(LABEL_COLUMNS).map(|field| field.map(shortened)).collect();
        Self { key: vec![whole.to_string()], digests: vec![whole], label, values }
    }
}

/// Returns true if a target column of this kind cannot hold a value of the source.
fn is_unfit(text: &str, kind: Kind) -> bool {
    match kind {
        Kind::Decimal { .. } => matches!(text, "NaN" | "Infinity" | "-Infinity"),
        Kind::Temporal { .. } | Kind::Zoned => text.ends_with(" BC") || !is_calendar_date(text),
        _ => false,
    }
}

/// Returns false for `infinity`, years after 9999, and for MySQL's zero and invalid dates.
pub(crate) fn is_calendar_date(text: &str) -> bool {
    let mut numbers = text.split(['-', ' ']).map(|number| number.parse::<u32>().unwrap_or(0));
    let [year, month, day] = [(); 3].map(|()| numbers.next().unwrap_or(0));
    let is_leap_year = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = match month {
        2 => 28 + u32::from(is_leap_year),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    (1..=9999).contains(&year) && (1..=12).contains(&month) && (1..=days).contains(&day)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decimal_holds_only_finite_numbers() {
        let decimal = Kind::Decimal { has_fraction: true };
        for text in ["NaN", "Infinity", "-Infinity"] {
            assert!(is_unfit(text, decimal), "{text}");
            assert!(!is_unfit(text, Kind::Float { is_single: false }), "{text}");
        }
        assert!(!is_unfit("-1.5", decimal));
    }

    #[test]
    fn a_calendar_date_has_a_month_and_a_day_that_exist() {
        for text in ["2024-02-29", "9999-12-31 23:59:59"] {
            assert!(is_calendar_date(text), "{text}");
        }
        for text in ["2023-02-29", "2024-00-01", "2024-13-01", "10000-01-01", "infinity"] {
            assert!(!is_calendar_date(text), "{text}");
        }
    }
}
