//! Ranges of the order by timestamp and id: as terms of a query, and halved. Pure.
//!
//! Ids are ordered by the database's collation, which is not known. All agree on digits and small letters; of
//! other ids nothing is concluded here.

use std::cmp::Ordering;

use super::table::Table;
use crate::clock::Second;
use crate::query::escaped;

/// Ids are halved as numbers of so many digits, 0 to z.
const DIGITS: usize = 32;
const RADIX: u32 = 36;

/// Where a row stands.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Cursor {
    pub(crate) second: Second,
    pub(crate) id: String,
}

/// A place between rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Cut {
    Before(Cursor),
    After(Cursor),
    /// After all rows of a second.
    End(Second),
}

impl Cut {
    /// Up to where all is seen once a row is: others with its id may follow it, unless ids are unique.
    pub(super) fn at(row: &Cursor, table: &Table) -> Self {
        if table.has_unique_ids() { Self::After(row.clone()) } else { Self::Before(row.clone()) }
    }

    pub(super) const fn second(&self) -> Second {
        let (Self::Before(Cursor { second, .. })
        | Self::After(Cursor { second, .. })
        | Self::End(second)) = self;
        *second
    }

    /// The first second that may have rows behind it.
    pub(super) const fn next_second(&self) -> Second {
        if let Self::End(second) = self { second.plus(1) } else { self.second() }
    }

    fn id(&self) -> Option<&str> {
        if let Self::Before(at) | Self::After(at) = self { Some(&at.id) } else { None }
    }

    /// Whether a row stands behind it; none where the collation decides.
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

/// The rows between two cuts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Window {
    pub(super) from: Cut,
    pub(super) to: Cut,
}

impl Window {
    /// Its terms. The rest of a second and the seconds behind it are one request, and one range of an index.
    pub(super) fn terms(&self, time: &str, id: &str) -> String {
        let inside = |side: char, test: &str, Cursor { second, id: value }: &Cursor| {
            format!("{time}{side}={second}^{time}{side}{second}^OR{id}{test}{}", escaped(value))
        };
        let from = match &self.from {
            Cut::Before(at) => inside('>', ">=", at),
            Cut::After(at) => inside('>', ">", at),
            Cut::End(_) => format!("{time}>={}", self.from.next_second()),
        };
        match &self.to {
            Cut::Before(at) => format!("{from}^{}", inside('<', "<", at)),
            Cut::After(at) => format!("{from}^{}", inside('<', "<=", at)),
            Cut::End(second) => format!("{from}^{time}<={second}"),
        }
    }

    /// A cut inside of it: behind the rows of one id that it begins with, else by time, else by id.
    pub(super) fn middle(&self) -> Option<Cut> {
        let (first, last) = (self.from.next_second(), self.to.second());
        match &self.from {
            Cut::Before(at) => Some(Cut::After(at.clone())).filter(|cut| *cut != self.to),
            _ if first < last => Some(Cut::End(Second(first.0 + (last.0 - first.0) / 2))),
            from => {
                let id = between(from.id().unwrap_or_default(), self.to.id())?;
                Some(Cut::After(Cursor { second: last, id }))
            }
        }
    }
}

/// An id halfway between two, and above `low` in any collation.
fn between(low: &str, high: Option<&str>) -> Option<String> {
    let (low, high) = (digits(low), high.map_or([RADIX - 1; DIGITS], digits));
    let (mut middle, mut carry) = ([0; DIGITS], 0);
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

/// From a character on that is no digit, it is as great as can be.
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
        let from = Cut::After(Cursor { second: Second(1), id: "a^b".into() });
        let terms = Window { from, to: Cut::End(Second(9)) }.terms("t", "i");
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
