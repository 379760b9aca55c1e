//! Works out the column numbers (`attnum`) of a Relation message, which has only names.
//!
//! The message lists the columns that existed at the time of a change, in the order of their
//! numbers. The catalog is newer, but it keeps dropped columns and never reuses a number. That
//! leaves few ways to assign numbers to the message's columns, and usually only one.

use crate::pgoutput::RelationColumn;

/// The known facts about one catalog column at the time of a streamed change. A table has one
/// `Slot` for each column number (`attnum`).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slot<'a> {
    /// The column's name at the time of the change, if it is known.
    pub(super) name: Option<&'a str>,
    /// Whether the column is known to have been in the replica identity.
    pub(super) is_key: bool,
    pub(super) presence: Presence,
}

/// Whether a catalog column must, may or cannot appear in a given Relation message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Presence {
    /// The column is published and still exists.
    #[default]
    Certain,
    /// The column was dropped at an unknown time, or may not have been published.
    Possible,
    /// The column was dropped before the change.
    Never,
}

impl Slot<'_> {
    fn fits(&self, column: &RelationColumn) -> bool {
        self.presence != Presence::Never
            && self.name.is_none_or(|name| name == column.name)
            && (column.key || !self.is_key)
    }
}

/// Matches the columns of a Relation message to the catalog columns in `slots`.
///
/// Returns, for each message column, the indexes in `slots` that it could correspond to. Returns
/// `None` if no matching is possible. The first `added` catalog columns are known to have been
/// created before the message.
pub(super) fn candidates(
    columns: &[RelationColumn],
    slots: &[Slot<'_>],
    added: usize,
) -> Option<Vec<Vec<usize>>> {
    let can_skip = |slot: usize| slots[slot].presence != Presence::Certain;
    // `completes[column][slot]`: the columns from `column` on fit the slots from `slot` on.
    let mut completes = vec![vec![false; slots.len() + 1]; columns.len() + 1];
    completes[columns.len()][slots.len()] = true;
    for column in (0..=columns.len()).rev() {
        for slot in (0..slots.len()).rev() {
            let is_taken = match columns.get(column) {
                Some(next) => completes[column + 1][slot + 1] && slots[slot].fits(next),
                // The remaining slots may have been added after the change.
                None => slot >= added,
            };
            completes[column][slot] = is_taken || can_skip(slot) && completes[column][slot + 1];
        }
    }

    // Forward pass. A slot is reached if the earlier columns fit the slots before it. It is possible for
    // a column if it is reached, the column fits it, and the later columns fit the slots after it.
    let mut found: Vec<Vec<usize>> = Vec::with_capacity(columns.len());
    for (index, column) in columns.iter().enumerate() {
        let mut possible = Vec::new();
        let mut is_reached = index == 0;
        for slot in 0..slots.len() {
            if is_reached && completes[index + 1][slot + 1] && slots[slot].fits(column) {
                possible.push(slot);
            }
            let follows_previous = found.last().is_some_and(|previous| previous.contains(&slot));
            is_reached = follows_previous || is_reached && can_skip(slot);
        }
        found.push(possible);
    }
    completes[0][0].then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `candidates` with columns that are given as space-separated words.
    ///
    /// In `catalog`, `*` is an existing column whose name is unknown. `?` is a column dropped at an
    /// unknown time, and `-` is a column dropped before the message. Any other word is a column
    /// name.
    fn numbers(message: &str, catalog: &str, added: usize) -> Option<Vec<Vec<usize>>> {
        let column = |name: &str| RelationColumn {
            key: false,
            name: name.to_owned(),
            type_oid: 23,
            type_modifier: -1,
        };
        let slot = |word| match word {
            "*" => Slot::default(),
            "?" => Slot { presence: Presence::Possible, ..Slot::default() },
            "-" => Slot { presence: Presence::Never, ..Slot::default() },
            name => Slot { name: Some(name), ..Slot::default() },
        };
        let columns: Vec<_> = message.split(' ').map(column).collect();
        candidates(&columns, &catalog.split(' ').map(slot).collect::<Vec<_>>(), added)
    }

    #[test]
    fn one_kind_of_change_has_one_mapping() {
        let unique = |slots: &[usize]| Some(slots.iter().map(|slot| vec![*slot]).collect());
        assert_eq!(numbers("id b a", "id * *", 3), unique(&[0, 1, 2]), "swapped names");
        assert_eq!(numbers("id a", "id a * *", 2), unique(&[0, 1]), "before two additions");
        assert_eq!(numbers("id a b", "id ? *", 3), unique(&[0, 1, 2]), "before a drop");
        assert_eq!(numbers("id a", "id ? *", 3), unique(&[0, 2]), "after a drop and a rename");
        assert_eq!(numbers("id a", "id - *", 2), unique(&[0, 2]), "a name that is used again");
    }

    #[test]
    fn a_drop_and_an_addition_leave_only_the_last_columns_unproven() {
        assert_eq!(numbers("id a", "id ? *", 2), Some(vec![vec![0], vec![1, 2]]));
        let unchanged = numbers("id a b", "id ? b *", 3);
        assert_eq!(unchanged, Some(vec![vec![0], vec![1], vec![2]]));
    }

    #[test]
    fn a_message_that_contradicts_the_catalog_has_no_mapping() {
        assert_eq!(numbers("id", "id a", 2), None);
        assert_eq!(numbers("id a b", "id a", 2), None);
    }
}
