//! The old and the new row of a change, in the type that a destination has chosen for their values.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connector::ColumnStates;

use super::{Cell, join_keys};

/// The texts that sources send by default in place of a value.
const DEFAULT_PLACEHOLDERS: [&str; 2] = ["__debezium_unavailable_value", "__cdc_unavailable_value"];

/// The old and the new row of a change, with one cell for each column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rows<T> {
    /// The old row. An update that keeps its key may have none.
    pub before: Option<Vec<Cell<T>>>,
    /// The new row.
    pub after: Option<Vec<Cell<T>>>,
}

impl<T> Default for Rows<T> {
    fn default() -> Self {
        Self { before: None, after: None }
    }
}

impl<T> Rows<T> {
    /// Keeps the first `width` columns.
    pub fn truncate(&mut self, width: usize) {
        self.before.iter_mut().chain(&mut self.after).for_each(|row| row.truncate(width));
    }
}

impl<T: Clone + PartialEq> Rows<T> {
    /// Gives each row the key values that only the other one has. Returns true if the keys then differ.
    pub fn join_keys(&mut self, key: &[usize]) -> bool {
        match (&mut self.before, &mut self.after) {
            (Some(before), Some(after)) => join_keys(key, before, after),
            _ => false,
        }
    }
}

impl<T: AsRef<str>> Rows<T> {
    /// Replaces the values that the `hw.states` header lists with [`Cell::Missing`]. `placeholder` is
    /// recognized in addition to the sources' defaults.
    ///
    /// The header does not say whether the old or the new row lacks the value. It lists the column
    /// twice if both rows lack the value.
    pub fn remove_placeholders(
        &mut self,
        names: &[String],
        states: &ColumnStates,
        placeholder: &str,
    ) {
        let is_placeholder = |cell: &Cell<T>| {
            cell.text()
                .is_some_and(|text| spells(text, placeholder) || is_default_placeholder(text))
        };
        let count = |names: &[String], name| names.iter().filter(|listed| *listed == name).count();

        for (at, name) in names.iter().enumerate() {
            let unavailable = count(&states.unavailable, name);
            let times_listed = unavailable + count(&states.unchanged, name);
            let before =
                self.before.as_mut().map(|row| &mut row[at]).filter(|cell| !cell.is_missing());
            let after = self.after.as_mut().map(|row| &mut row[at]);

            let missing_cells = match (times_listed, before, after) {
                (0, ..) => continue,
                (1, Some(before), Some(after)) => {
                    // Only one of the two rows lacks the value. It is the new row if that has the placeholder.
                    let is_missing_in_old_row =
                        !is_placeholder(after) && (unavailable > 0 || is_placeholder(before));
                    [Some(if is_missing_in_old_row { before } else { after }), None]
                }
                (_, before, after) => [before, after],
            };
            missing_cells.into_iter().flatten().for_each(|cell| *cell = Cell::Missing);
        }
    }
}

/// Returns true if a value is the placeholder that some source sends by default.
pub(crate) fn is_default_placeholder(text: &str) -> bool {
    DEFAULT_PLACEHOLDERS.into_iter().any(|placeholder| spells(text, placeholder))
}

/// Returns true if a value is `placeholder`, as text or in one of the forms of a binary column.
fn spells(text: &str, placeholder: &str) -> bool {
    let hex = base16ct::lower::encode_string(placeholder.as_bytes());
    text == placeholder
        || text.strip_prefix("\\x") == Some(&hex)
        || text == STANDARD.encode(placeholder)
}
