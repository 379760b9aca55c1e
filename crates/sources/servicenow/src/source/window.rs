//! Ranges of rows, ordered by timestamp and ID. A range can be written as query terms and split in
//! half. This module does no I/O.
//!
//! ServiceNow sorts IDs by its database's collation, which is unknown. All collations agree on
//! digits and lowercase letters. This module therefore assumes no order for IDs with other
//! characters.

use std::cmp::Ordering;

use super::table::Table;
use crate::clock::Second;
use crate::query::escaped;

/// Number of characters of an ID that are read as a base-36 number when a range of IDs is split.
const DIGITS: usize = 32;
const RADIX: u32 = 36;

/// A row's position in the sort order: its timestamp and ID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Cursor {
    pub(crate) second: Second,
    pub(crate) id: String,
}

/// A boundary between rows in the sort order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RowBoundary {
    Before(Cursor),
    After(Cursor),
    /// The boundary after all rows whose timestamp is this second.
    End(Second),
}

impl RowBoundary {
    /// Returns the position in the sort order up to which the table is completely read once `row`
    /// has been read.
    ///
    /// If IDs are not unique, the position is just before `row`, because more rows with the same ID
    /// may follow.
    pub(super) fn at(row: &Cursor, table: &Table) -> Self {
        if table.has_unique_ids() { Self::After(row.clone()) } else { Self::Before(row.clone()) }
    }

    pub(super) const fn second(&self) -> Second {
        let (Self::Before(Cursor { second, .. })
        | Self::After(Cursor { second, .. })
        | Self::End(second)) = self;
        *second
    }

    /// Returns the earliest timestamp that a row after this boundary can have.
    pub(super) const fn next_second(&self) -> Second {
        if let Self::End(second) = self { second.plus(1) } else { self.second() }
    }

    fn id(&self) -> Option<&str> {
        if let Self::Before(at) | Self::After(at) = self { Some(&at.id) } else { None }
    }

    /// Returns whether `row` sorts after this boundary. Returns `None` if the answer depends on the
    /// database's unknown collation, as it does for IDs with uppercase letters.
    pub(super) fn precedes(&self, row: &Cursor) -> Option<bool> {
        let is_plain =
            |id: &str| id.bytes().all(|it| it.is_ascii_digit() || it.is_ascii_lowercase());
        match (self.second().cmp(&row.second), self.id()) {
            (Ordering::Equal, Some(id)) if id == row.id => Some(matches!(self, Self::Before(_))),
            (Ordering::Equal, Some(id)) => {
                (is_plain(id) && is_plain(&row.id)).then(|| *id < *row.id)
            }
            (order, _) => Some(order.is_lt()),
        }
    }
}

/// The range of rows between two boundaries in the sort order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Window {
    pub(super) from: RowBoundary,
    pub(super) to: RowBoundary,
}

impl Window {
    /// Returns the encoded query terms that select this range of rows. `time` and `id` are column
    /// names.
    ///
    /// A range can start at an ID in the middle of a second. The terms select the rest of that
    /// second and the following seconds together, so that ServiceNow scans only one index range.
    pub(super) fn terms(&self, time: &str, id: &str) -> String {
        // For `>`, this is `time >= second AND (time > second OR id TEST value)`.
        let bound = |time_test: char, id_test: &str, Cursor { second, id: value }: &Cursor| {
            format!(
                "{time}{time_test}={second}^{time}{time_test}{second}^OR{id}{id_test}{}",
                escaped(value)
            )
        };
        let from = match &self.from {
            RowBoundary::Before(at) => bound('>', ">=", at),
            RowBoundary::After(at) => bound('>', ">", at),
            RowBoundary::End(_) => format!("{time}>={}", self.from.next_second()),
        };
        match &self.to {
            RowBoundary::Before(at) => format!("{from}^{}", bound('<', "<", at)),
            RowBoundary::After(at) => format!("{from}^{}", bound('<', "<=", at)),
            RowBoundary::End(second) => format!("{from}^{time}<={second}"),
        }
    }

    /// Returns a boundary that splits this range of rows in two, or `None` if the range cannot be
    /// split.
    ///
    /// If the range starts just before an ID, the first part contains only the rows with that ID
    /// and timestamp. Otherwise the range is split at its middle second. A range within one second
    /// is split at a middle ID.
    pub(super) fn middle(&self) -> Option<RowBoundary> {
        let first = self.from.next_second();
        let last = self.to.second();
        match &self.from {
            RowBoundary::Before(at) => {
                Some(RowBoundary::After(at.clone())).filter(|cut| *cut != self.to)
            }
            _ if first < last => Some(RowBoundary::End(Second(first.0 + (last.0 - first.0) / 2))),
            from => {
                let id = between(from.id().unwrap_or_default(), self.to.id())?;
                Some(RowBoundary::After(Cursor { second: last, id }))
            }
        }
    }
}

/// Returns an ID about halfway between `low` and `high`. It sorts above `low` in any collation.
fn between(low: &str, high: Option<&str>) -> Option<String> {
    let low = digits(low);
    let high = high.map_or([RADIX - 1; DIGITS], digits);

    // Add the two numbers digit by digit, then halve the sum by long division.
    let mut middle = [0; DIGITS];
    let mut carry = 0;
    for at in (0..DIGITS).rev() {
        let sum = low[at] + high[at] + carry;
        (middle[at], carry) = (sum % RADIX, sum / RADIX);
    }
    for digit in &mut middle {
        let value = carry * RADIX + *digit;
        (*digit, carry) = (value / 2, value % 2);
    }
    (middle > low).then(|| middle.iter().filter_map(|it| char::from_digit(*it, RADIX)).collect())
}

/// Converts a row ID into base-36 digits. If the ID has a character that is not a base-36 digit,
/// that position and all later ones get the highest digit, 35.
fn digits(id: &str) -> [u32; DIGITS] {
    let padded = id.chars().chain(std::iter::repeat('0'));
    let mut known = padded.map_while(|letter| letter.to_digit(RADIX)).fuse();
    std::array::from_fn(|_| known.next().unwrap_or(RADIX - 1))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_window_is_one_query() {
        let from = RowBoundary::After(Cursor { second: Second(1), id: "a^b".into() });
        let terms = Window { from, to: RowBoundary::End(Second(9)) }.terms("t", "i");
        assert_eq!(terms.replace("1970-01-01 00:00:0", ""), "t>=1^t>1^ORi>a^^b^t<=9");
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn the_middle_lies_between(low in "[0-7][0-9a-zA-Z_.]{0,35}", high in "[9a-z][0-9a-z]{31}") {
            let middle = between(&low, Some(&high)).unwrap();
            prop_assert!(low < middle && middle < high);
            prop_assert!(low.to_uppercase() < middle.to_uppercase());
        }
    }
}
