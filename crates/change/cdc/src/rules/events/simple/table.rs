//! Splits the rows of a change into the columns of one table version, and removes placeholders.
//!
//! A *placeholder* is a text that a source sends instead of a value that it does not have. The
//! header `hw.states` lists the columns that have one: as `unchanged` if the statement has left the
//! value alone, and as `unavailable` if it may have changed.
//!
//! A *cell* has the JSON of one column's value in one row, or `None` if that value is not known.
//! SQL's NULL is a known value, whose JSON is `null`.

use highwater_connector::{ColumnStates, TableDescription, name_parts};
use serde_json::Value;
use serde_json::value::RawValue;

use super::value::JsonForm;
use crate::decode::{ChangeEvent, Image, key_columns};
use crate::rules::shape::is_placeholder;
use crate::rules::{Aliases, Mask, Masks};
use crate::schema::described_types::DescribedTypes;
use crate::schema::{is_excluded, may_be_left_out};

/// The JSON of each column's value, or `None` where a row lacks it.
pub(super) type Cells<'a> = Vec<Option<&'a str>>;

#[derive(Debug)]
pub(super) struct SimpleColumn {
    pub(super) name: String,
    /// The name as a JSON string.
    pub(super) quoted: String,
    pub(super) is_key: bool,
    /// Whether an event names the column in `omitted` if its row lacks the value. False if the
    /// source may leave the column out on purpose.
    pub(super) is_expected: bool,
    form: JsonForm,
    mask: Option<Mask>,
}

impl SimpleColumn {
    /// Appends a value, given its JSON in the trail.
    pub(super) fn write_value(&self, json: &str, out: &mut String) {
        match &self.mask {
            Some(mask) => out.push_str(&mask.apply(json).to_string()),
            None => self.form.write(json, out),
        }
    }

    /// Compares two values as the reader sees them, so that a hidden change stays hidden.
    pub(super) fn differs(&self, old: &str, new: &str) -> bool {
        old != new && self.mask.as_ref().is_none_or(|mask| mask.apply(old) != mask.apply(new))
    }
}

/// The old and the new row of a change, without placeholders.
pub(super) struct ChangeRows<'a> {
    pub(super) old: Option<Cells<'a>>,
    pub(super) new: Option<Cells<'a>>,
}

/// The JSON of some columns in each row of a change. `None` if the row lacks one of them.
#[derive(Default)]
pub(crate) struct ColumnValues {
    pub(crate) old: Option<Vec<String>>,
    pub(crate) new: Option<Vec<String>>,
}

/// One table version, prepared for `format: simple`.
#[derive(Debug)]
pub struct SimpleTable {
    /// The members `schema` and `table`, which all events share.
    pub(super) names: String,
    pub(super) columns: Vec<SimpleColumn>,
    /// False if the columns are unknown, so that only events without rows can be written.
    pub(super) is_described: bool,
}

impl SimpleTable {
    /// Prepares a table for events that have no rows. `name` is qualified.
    pub fn undescribed(name: Option<&str>) -> Self {
        let mut parts = name.map(name_parts).unwrap_or_default();
        let table = Value::from(parts.pop());
        let schema = Value::from(parts.pop());
        Self {
            names: format!(r#""schema":{schema},"table":{table}"#),
            columns: Vec::new(),
            is_described: false,
        }
    }

    /// Prepares a table with the qualified name and the description that it has after the
    /// destination's shape.
    pub fn new(name: &str, description: &TableDescription) -> Self {
        let types = DescribedTypes::of(description);
        let identity = &description.identity;
        let delivered = description.columns.iter().filter(|column| !is_excluded(identity, column));
        let columns = delivered.map(|column| SimpleColumn {
            name: column.name.clone(),
            quoted: Value::from(column.name.as_str()).to_string(),
            is_key: column.key,
            is_expected: !may_be_left_out(identity, column),
            form: JsonForm::of(&types.column(column), column),
            mask: None,
        });
        Self { columns: columns.collect(), is_described: true, ..Self::undescribed(Some(name)) }
    }

    /// Prepares a table for a made-up insert, whose values are written as they are.
    pub fn of_sample(change: &ChangeEvent<'_>) -> Self {
        let key = change.key.and_then(key_columns).and_then(Image::parse);
        let row = change.envelope.after.and_then(Image::parse);
        let columns = row.into_iter().flat_map(|row| row.0).map(|(name, _)| SimpleColumn {
            quoted: Value::from(&*name).to_string(),
            is_key: key.as_ref().is_some_and(|key| key.value(&name).is_some()),
            name: String::from(&*name),
            is_expected: true,
            form: JsonForm::UNCHANGED,
            mask: None,
        });
        Self {
            columns: columns.collect(),
            is_described: true,
            ..Self::undescribed(change.qualified_table())
        }
    }

    /// Applies a webhook's `http.masks`. `aliases` must describe the same version.
    #[must_use]
    pub fn with_masks(mut self, masks: &Masks, table: Option<&str>, aliases: &Aliases) -> Self {
        self.columns.retain(|column| !masks.removes(table, Some(aliases), &column.name));
        for column in &mut self.columns {
            column.mask = masks.find(table, Some(aliases), &column.name).cloned();
        }
        self
    }

    pub(crate) fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.name == name)
    }

    /// Returns the values that a change has in `columns`, as the reader sees them.
    pub(crate) fn values(&self, columns: &[String], change: &ChangeEvent<'_>) -> ColumnValues {
        let Some(rows) = self.rows(change) else { return ColumnValues::default() };
        ColumnValues {
            old: rows.old.and_then(|cells| self.values_in(columns, &cells)),
            new: rows.new.and_then(|cells| self.values_in(columns, &cells)),
        }
    }

    fn values_in(&self, columns: &[String], cells: &[Option<&str>]) -> Option<Vec<String>> {
        let mut values = Vec::with_capacity(columns.len());
        for name in columns {
            let at = self.columns.iter().position(|column| column.name == *name)?;
            let mut json = String::new();
            self.columns[at].write_value(cells[at]?, &mut json);
            values.push(json);
        }
        Some(values)
    }

    /// Reads the rows of a change. Returns `None` if one is not a JSON object.
    pub(super) fn rows<'a>(&self, change: &ChangeEvent<'a>) -> Option<ChangeRows<'a>> {
        let mut rows = ChangeRows { old: None, new: None };
        if let Some(before) = change.envelope.before {
            rows.old = Some(self.cells(before)?);
        }
        if let Some(after) = change.envelope.after {
            rows.new = Some(self.cells(after)?);
        }

        if !change.states.is_empty() {
            self.remove_placeholders(&change.states, &mut rows);
        }
        // A value that an update has left alone is often only in the old row.
        if let (Some(old), Some(new)) = (&rows.old, &mut rows.new) {
            for ((column, old), new) in self.columns.iter().zip(old).zip(new) {
                if new.is_none() && !change.states.unavailable.contains(&column.name) {
                    *new = *old;
                }
            }
        }
        Some(rows)
    }

    /// Splits a row. A member without a column is dropped, because it is hidden or no rule has seen
    /// it.
    pub(super) fn cells<'a>(&self, row: &'a RawValue) -> Option<Cells<'a>> {
        let mut cells = vec![None; self.columns.len()];
        let mut next = 0;
        for (name, json) in Image::parse(row)?.0 {
            // The members are usually in the order of the columns.
            let mut candidates = (next..cells.len()).chain(0..next);
            if let Some(at) = candidates.find(|at| self.columns[*at].name == name) {
                cells[at] = Some(json);
                next = at + 1;
            }
        }
        Some(cells)
    }

    /// Clears the cells that have a placeholder.
    ///
    /// `hw.states` lists a column once for each row that lacks its value, but does not name the
    /// row. If an update lists a column only once, its two values must show which one is the
    /// placeholder.
    fn remove_placeholders(&self, states: &ColumnStates, rows: &mut ChangeRows<'_>) {
        for (at, column) in self.columns.iter().enumerate() {
            let listed = states.unchanged.iter().chain(&states.unavailable);
            let rows_without_value = listed.filter(|name| **name == column.name).count();
            let old = rows.old.as_mut().map(|row| &mut row[at]);
            let new = rows.new.as_mut().map(|row| &mut row[at]);

            match (rows_without_value, old, new) {
                (0, ..) => {}
                // Either value could be the placeholder, so neither is sent.
                (1, Some(old), Some(new)) if may_have_custom_placeholder(*old, *new) => {
                    *old = None;
                    *new = None;
                }
                // An unchanged value is missing from the new row. `rows` then copies the old one.
                (1, Some(old), Some(new)) if states.unchanged.contains(&column.name) => {
                    // An old row that has only its key can have NULL in place of a large value.
                    *old = old.filter(|json| *json != "null" && !is_placeholder(json));
                    *new = None;
                }
                // One row lacks the value. That is the old one only if the new one has a real
                // value.
                (1, Some(old), Some(new)) => {
                    let has_new_value = new.is_some_and(|json| !is_placeholder(json));
                    if old.is_some() && has_new_value {
                        *old = None;
                    } else {
                        *new = None;
                    }
                }
                // Both rows lack the value, or the change has only one row.
                (_, old, new) => old.into_iter().chain(new).for_each(|cell| *cell = None),
            }
        }
    }
}

/// Returns true if either value can be a custom `unavailable.value.placeholder`, whose text the
/// trail does not record. Such a placeholder cannot be told from the real value, so the caller
/// omits both.
fn may_have_custom_placeholder(old: Option<&str>, new: Option<&str>) -> bool {
    let (Some(old), Some(new)) = (old, new) else { return false };
    // In a record with a Connect schema, a NOT NULL column that the old row lacks can be empty.
    let is_old_filler = old == r#""""# || is_placeholder(old);
    // Only a string or an array can be a placeholder.
    new.starts_with(['"', '[']) && !is_placeholder(new) && !is_old_filler
}

#[cfg(test)]
mod tests {
    use super::super::tests::description;
    use super::*;

    #[test]
    fn a_custom_placeholder_is_no_value() {
        let table = SimpleTable::new("s.t", &description(&[("body", "text")]));
        let states = ColumnStates { unavailable: vec!["body".to_owned()], ..Default::default() };
        let real = r#""long""#;
        let custom = r#""n/a""#;
        let default = r#""__cdc_unavailable_value""#;

        for (old, new, kept_old, kept_new) in [
            (real, custom, None, None),
            ("null", custom, None, None),
            (custom, real, None, None),
            (real, default, Some(real), None),
            (default, real, None, Some(real)),
            ("0", "7", None, Some("7")),
        ] {
            let mut rows = ChangeRows { old: Some(vec![Some(old)]), new: Some(vec![Some(new)]) };
            table.remove_placeholders(&states, &mut rows);
            assert_eq!(rows.old, Some(vec![kept_old]), "{old} {new}");
            assert_eq!(rows.new, Some(vec![kept_new]), "{old} {new}");
        }
    }
}
