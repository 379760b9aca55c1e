//! The way in which a table's values are stored, which redo shows after a change of its columns.

use std::collections::{BTreeMap, BTreeSet};

/// The present storage of a table's columns.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TableStorage {
    /// The names of the columns by `SEGMENT_COLUMN_ID`. Hidden columns have such a position, and
    /// virtual ones do not.
    pub positions: BTreeMap<u32, String>,
    /// `NLS_CHARACTERSET` of the table's container.
    pub charset: String,
    /// `NLS_NCHAR_CHARACTERSET` of the table's container.
    pub national_charset: String,
    /// `DBTIMEZONE` of the table's container.
    pub time_zone: String,
}

/// The columns of a table in which a stored NULL may stand for a default.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ColumnDefaults {
    /// The names of all columns, in the order of the table's layout.
    pub columns: Vec<String>,
    /// The columns that have a default. Oracle cannot remove a default, only replace it by NULL.
    pub defaulted: BTreeSet<String>,
    /// The columns with a default that are stored after a guard column.
    pub guarded: BTreeSet<String>,
    /// Whether the table has a guard column. Oracle adds that hidden column with the first nullable
    /// column that it adds with a default.
    pub has_guard: bool,
    /// The name of the guard column, whose bits tell which guarded columns a row stores.
    pub guard: Option<String>,
}

impl ColumnDefaults {
    /// Notes the table's guard columns. `positions` are the names of all stored columns by
    /// `SEGMENT_COLUMN_ID`.
    pub fn set_guards(&mut self, guards: &[String], positions: &BTreeMap<u32, String>) {
        let mut later = positions.values().skip_while(|name| !guards.contains(name)).skip(1);
        self.guarded =
            later.clone().filter(|name| self.defaulted.contains(*name)).cloned().collect();
        // The column after a guard was added with a default, unless that column has been dropped.
        self.defaulted.extend(later.next().filter(|name| self.columns.contains(name)).cloned());

        self.has_guard = !guards.is_empty();
        self.guard = match guards {
            [only] => Some(only.clone()),
            _ => None,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_column_with_a_default_after_the_guard_is_guarded() {
        let stored = ["EARLY", "GUARD", "LATE", "PLAIN"].map(str::to_owned);
        let positions: BTreeMap<u32, String> = (1..).zip(stored).collect();
        let defaulted = BTreeSet::from(["EARLY", "LATE"].map(str::to_owned));

        let mut defaults = ColumnDefaults { defaulted, ..ColumnDefaults::default() };
        defaults.set_guards(&["GUARD".to_owned()], &positions);

        assert!(defaults.has_guard);
        assert_eq!(defaults.guarded, BTreeSet::from(["LATE".to_owned()]));
    }
}
