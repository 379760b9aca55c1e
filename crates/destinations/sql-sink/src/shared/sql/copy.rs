//! Builds PostgreSQL's `COPY … FROM STDIN` for new rows.
//!
//! The escapes are in the PostgreSQL manual, COPY, "Text Format".

use std::mem::{Discriminant, discriminant};

use super::batch::present;
use super::{Binding, Column, Verb, join, steps};
use crate::shared::record::{Action, Row};

/// A `COPY` statement, and the kind of change that it can write.
pub(crate) struct CopyIn {
    pub(crate) sql: String,
    action: Discriminant<Action>,
    /// The indexes of the columns for which a row must have values.
    present: Vec<usize>,
    /// The indexes of the columns that the statement lists.
    listed: Vec<usize>,
}

impl CopyIn {
    /// Returns the `COPY` that has the effect of `action` if its key does not exist, and otherwise
    /// fails. Returns `None` if there is no such statement.
    pub(crate) fn of(binding: &Binding, action: &Action) -> Option<Self> {
        let step = steps(std::iter::once((binding, action))).pop()?;
        let listed = step.inserted();
        // COPY ignores rules, and does not store the values of a partition's key.
        let is_plain = !binding.table.is_linked && binding.list.is_none();
        let inserts = !listed.is_empty() && matches!(step.verb, Verb::Insert | Verb::Upsert);
        if !is_plain || !inserts {
            return None;
        }

        let copy = Self::of_columns(binding, listed)?;
        Some(Self { action: discriminant(action), present: step.columns, ..copy })
    }

    /// Returns the `COPY` for converted rows, or `None` if it would read a value of one of the `listed`
    /// columns differently than an `INSERT`.
    pub(crate) fn of_columns(binding: &Binding, listed: Vec<usize>) -> Option<Self> {
        if listed.iter().any(|at| binding.column(*at).is_some_and(has_interval_fields)) {
            return None;
        }
        Some(Self::direct(binding, listed, false))
    }

    /// Returns the `COPY` for rows that a source has formatted.
    pub(crate) fn direct(binding: &Binding, listed: Vec<usize>, is_binary: bool) -> Self {
        let names = join(&listed, ", ", |at| binding.quoted(*at).to_owned());
        let format = if is_binary { " (FORMAT binary)" } else { "" };
        let sql = format!("COPY {} ({names}) FROM STDIN{format}", binding.name);
        // `Gap` is a dummy that no change with a row has, so `push` accepts nothing.
        Self { sql, action: discriminant(&Action::Gap), present: Vec::new(), listed }
    }

    /// Appends the row of a change to `data`. Returns false if the statement cannot write it.
    pub(crate) fn push(&self, data: &mut Vec<u8>, action: &Action) -> bool {
        let row = action.row().filter(|row| {
            discriminant(action) == self.action && present(row).eq(self.present.iter().copied())
        });
        let Some(row) = row else { return false };
        self.push_row(data, row);
        true
    }

    /// Appends a row that has a value for each listed column.
    pub(crate) fn push_row(&self, data: &mut Vec<u8>, row: &Row) {
        push_line(data, self.listed.iter().map(|at| row[*at].text()));
    }
}

/// Returns true for a type such as `interval minute to second`. `COPY` reads `1:30` according to
/// those fields, while the other statements read it as hours and minutes.
fn has_interval_fields(column: &Column) -> bool {
    column.declared.starts_with("interval ")
}

fn push_line<'a>(data: &mut Vec<u8>, values: impl Iterator<Item = Option<&'a str>>) {
    for (at, value) in values.enumerate() {
        if at > 0 {
            data.push(b'\t');
        }
        match value {
            Some(text) => push_escaped(data, text.as_bytes()),
            None => data.extend_from_slice(br"\N"),
        }
    }
    data.push(b'\n');
}

fn push_escaped(data: &mut Vec<u8>, text: &[u8]) {
    // Without an early exit, the compiler checks many bytes at a time.
    let is_special = |byte: &u8| u8::from(*byte == b'\\') | u8::from(*byte < b' ');
    if text.iter().map(is_special).fold(0, |any, special| any | special) == 0 {
        return data.extend_from_slice(text);
    }
    for byte in text {
        match byte {
            b'\\' => data.extend_from_slice(br"\\"),
            b'\t' => data.extend_from_slice(br"\t"),
            b'\n' => data.extend_from_slice(br"\n"),
            b'\r' => data.extend_from_slice(br"\r"),
            other => data.push(*other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_end_a_field_a_line_or_the_data() {
        let mut data = Vec::new();
        let values = [Some(""), None, Some(r"\N"), Some("a\tb\r\n\\.\n"), Some("é\u{1}")];
        push_line(&mut data, values.into_iter());
        assert_eq!(data, "\t\\N\t\\\\N\ta\\tb\\r\\n\\\\.\\n\té\u{1}\n".as_bytes());
    }
}
