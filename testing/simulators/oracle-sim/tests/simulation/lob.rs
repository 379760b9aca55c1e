//! Reconstructs LOB values from the redo.

use std::collections::BTreeMap;

use crate::sql::{Edit, Values};

/// The LOB columns of the `DOCS` table.
pub(crate) const COLUMNS: [&str; 3] = ["BODY", "NOTE", "SCAN"];

/// The known state of a LOB value.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Object {
    text: Option<String>,
    /// True if `text` reaches the end of the value.
    is_whole: bool,
    is_lost: bool,
    /// Characters of `text` per offset unit: 2 for a BLOB in hexadecimal, otherwise 1.
    width: usize,
}

impl Object {
    /// Creates a LOB with an unknown value.
    pub(crate) fn unknown(column: &str) -> Self {
        Self { width: if column == "SCAN" { 2 } else { 1 }, ..Self::default() }
    }

    /// Creates a LOB whose value appears in a statement.
    pub(crate) fn given(column: &str, value: Option<String>) -> Self {
        Self { text: value, is_whole: true, ..Self::unknown(column) }
    }

    pub(crate) fn is_begun(&self) -> bool {
        self.text.as_ref().is_some_and(|text| !text.is_empty())
    }

    pub(crate) fn edit(&mut self, edit: Edit) {
        let text = self.text.get_or_insert_default();
        let length = text.chars().count() / self.width;
        match edit {
            Edit::Write { offset, data } if offset == length + 1 => text.push_str(&data),
            Edit::Trim(to) if to == length => self.is_whole = true,
            _ => self.is_lost = true,
        }
    }

    /// Returns the value if it is completely known.
    pub(crate) fn value(&self) -> Option<&Option<String>> {
        (self.is_whole && !self.is_lost).then_some(&self.text)
    }
}

/// Removes the LOB values from the values of a statement and returns them.
pub(crate) fn taken(given: &mut Values) -> BTreeMap<String, Object> {
    let columns = COLUMNS.iter().filter_map(|column| given.remove_entry(*column));
    columns.map(|(column, value)| (column.clone(), Object::given(&column, value))).collect()
}
