//! Finds the old and new values that a record proves, for the tests that deliver what they cannot
//! decide: `rules` and `when`.

use super::comparison::FilterMatch;
use super::lineage::Aliases;
use crate::decode::{ChangeEvent, Image, Operation};

/// One of the two rows of a change.
#[derive(Clone, Copy)]
pub(super) enum RowAge {
    Old,
    New,
}

/// The rows of a record. Columns have the names of the record's table version.
pub(super) struct RowValues<'a> {
    change: &'a ChangeEvent<'a>,
    aliases: Option<&'a Aliases>,
    before: Option<Image<'a>>,
    after: Option<Image<'a>>,
}

impl<'a> RowValues<'a> {
    pub(super) fn of(change: &'a ChangeEvent<'a>, aliases: Option<&'a Aliases>) -> Self {
        let before = change.envelope.before.and_then(Image::parse);
        Self { change, aliases, before, after: change.envelope.after.and_then(Image::parse) }
    }

    /// Returns the JSON text of a value, or `None` if the record does not prove it.
    pub(super) fn value(&self, age: RowAge, column: &str) -> Option<&'a str> {
        if self.change.lacks(column) {
            return self.unchanged_value(column);
        }

        let row = match age {
            // An update that changes the key always has a before image.
            RowAge::Old if self.before.is_none() && self.is_key(column) => &self.after,
            RowAge::Old => &self.before,
            RowAge::New => &self.after,
        };
        row.as_ref()?.value(column)
    }

    /// Returns the value that an update has left alone, which only its old row can have.
    fn unchanged_value(&self, column: &str) -> Option<&'a str> {
        let old = self.before.as_ref()?.value(column)?;
        let new = self.after.as_ref()?.value(column);
        // Equal values are both placeholders. An old row that has only its key can have NULL in the
        // other columns.
        (self.is_unchanged(column) && new != Some(old) && old != "null").then_some(old)
    }

    fn is_unchanged(&self, column: &str) -> bool {
        self.change.states.unchanged.iter().any(|name| name == column)
    }

    fn is_key(&self, column: &str) -> bool {
        self.aliases.and_then(|aliases| aliases.column(column)).is_some_and(|column| column.key)
    }

    /// Tests the record's rows. An update whose two rows give different results is an uncertain match.
    pub(super) fn test(&self, test_row: impl Fn(RowAge) -> FilterMatch) -> FilterMatch {
        match self.change.operation {
            Operation::Update => match (test_row(RowAge::Old), test_row(RowAge::New)) {
                (old, new) if old == new => new,
                _ => FilterMatch::Perhaps,
            },
            Operation::Delete | Operation::Tombstone => test_row(RowAge::Old),
            _ => test_row(RowAge::New),
        }
    }

    /// Tests whether an update changed one of these columns. Other records are uncertain matches.
    /// Without any column, every record matches.
    pub(super) fn changes_any<'n>(&self, columns: impl Iterator<Item = &'n str>) -> FilterMatch {
        columns.map(|column| self.changes(column)).max().unwrap_or(FilterMatch::Yes)
    }

    fn changes(&self, column: &str) -> FilterMatch {
        if self.change.operation != Operation::Update {
            return FilterMatch::Perhaps;
        }
        if self.is_unchanged(column) {
            return FilterMatch::No;
        }

        let values = self.value(RowAge::Old, column).zip(self.value(RowAge::New, column));
        values.map(|(old, new)| old != new).into()
    }
}
