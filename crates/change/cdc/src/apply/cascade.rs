//! Detects foreign key actions, such as `ON DELETE CASCADE`, whose effects the source does not log.

use highwater_connector::{Cascade, CascadeColumn, KeyAction};

use super::Cell;

/// Returns true if a change of a parent row may have run the action of `key`. `new` is `None` for a
/// delete, and `index_of` finds a column in the rows.
pub fn runs_action<T: PartialEq>(
    key: &Cascade,
    old: &[Cell<T>],
    new: Option<&[Cell<T>]>,
    index_of: impl Fn(&CascadeColumn) -> Option<usize>,
) -> bool {
    let Some(new) = new else { return key.on_delete != KeyAction::None };

    // A missing new value is unchanged. A column that cannot be found may have changed.
    let may_change =
        |column| index_of(column).is_none_or(|at| !new[at].is_missing() && new[at] != old[at]);
    key.on_update != KeyAction::None
        && (key.parent_columns.is_empty() || key.parent_columns.iter().any(may_change))
}

/// Returns the indexes of the foreign key `first` and of every key whose action it can trigger,
/// directly or indirectly.
pub fn reached_keys(keys: &[&Cascade], first: usize) -> Vec<usize> {
    // A breadth-first search, with `reached` as its queue.
    let mut reached = vec![first];
    let mut next = 0;
    while let Some(key) = reached.get(next).map(|index| keys[*index]) {
        let deletes = key.on_delete == KeyAction::Cascade;
        for (index, other) in
            keys.iter().enumerate().filter(|(_, other)| other.parent_id == key.table_id)
        {
            // An action that deletes no rows updates `key.columns`. It triggers only the keys that refer to them.
            let is_updated = |column| key.columns.is_empty() || key.columns.contains(column);
            let is_triggered = deletes || other.parent_columns.iter().any(is_updated);
            if is_triggered && !reached.contains(&index) {
                reached.push(index);
            }
        }
        next += 1;
    }
    reached
}
