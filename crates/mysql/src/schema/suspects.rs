//! Keeps excluded and masked columns hidden after DDL that was not logged, by finding every column
//! that could be one of them (rule R10).
//!
//! Neither position nor name identifies a column after such DDL. Dropping earlier columns shifts
//! its position. It may be renamed to the name of a dropped column, and a new column may take its
//! old name.

use highwater_cdc::schema::new_id;

use super::{Column, Definition};

impl Definition {
    /// Lists the columns that the settings exclude or mask, with their positions.
    fn restricted_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        let is_restricted =
            |column: &Column| column.id.as_ref().is_some_and(|id| self.restricted.contains(id));
        self.visible().enumerate().filter(move |(_, column)| is_restricted(column))
    }

    /// Returns the names of the columns that could be, after unlogged DDL, a column that was
    /// excluded or masked in the earlier definition `prior`.
    pub(super) fn may_be_restricted(&self, prior: &Self) -> Vec<String> {
        let columns: Vec<&Column> = self.visible().collect();
        let drops = prior.visible().count().saturating_sub(columns.len());
        let earlier = |column: &Column| prior.position(&column.name).map(|at| &prior.columns[at]);
        let mut suspects = Vec::new();
        for (index, old) in prior.restricted_columns() {
            // Each column that was added at the end can hide one more drop.
            let may_be_added =
                |column: &&&Column| earlier(column).is_none_or(|earlier| earlier.id == old.id);
            let hidden_drops = columns.iter().rev().take_while(may_be_added).count();
            let fits = |(at, column): &(usize, &&Column)| {
                let has_other_type = |earlier: &Column| earlier.kind != column.kind;
                at + drops >= index
                    || at + drops + hidden_drops >= index
                        && (column.kind == old.kind || earlier(column).is_none_or(has_other_type))
            };
            let near = columns.iter().enumerate().take(index + 1).filter(fits);
            let near: Vec<&Column> = near.map(|(_, column)| *column).collect();
            let namesake = self.position(&old.name);
            let has_moved_right = |at: usize| {
                let mut before = self.columns[..at].iter();
                before.any(|column| prior.position(&column.name).is_some_and(|was| was > index))
            };
            if namesake.is_none_or(has_moved_right)
                || near.iter().any(|column| earlier(column).is_none())
            {
                let namesake = namesake.map(|at| &self.columns[at]);
                suspects.extend(near.into_iter().chain(namesake).map(|column| column.name.clone()));
            }
        }
        // Keys are written to the log, so withholding one would stop the task.
        suspects.retain(|name| !self.key.contains(name));
        suspects
    }

    /// Marks the columns in `names` as possibly being an excluded or masked column under another
    /// name, so that they are hidden too.
    pub(super) fn suspecting(mut self, names: &[String]) -> Self {
        for column in self.columns.iter().filter(|column| names.contains(&column.name)) {
            self.suspects.extend(column.id.clone().map(|id| (id, self.restricted.clone())));
        }
        self.suspects
            .retain(|id, _| self.columns.iter().any(|column| column.id.as_ref() == Some(id)));
        self
    }

    /// Detects an excluded or masked column that unlogged DDL may have moved, and hides its
    /// possible new position too.
    ///
    /// For example, `(a INT, secret TEXT)` in `prior` is now `(a TEXT, secret TEXT)`. Perhaps `a`
    /// was dropped, `secret` was renamed to `a`, and a new `secret` was added. Both columns
    /// therefore get new ids and are hidden.
    pub(crate) fn doubting_types(mut self, prior: &Self, origin: &str) -> Self {
        let mut names = Vec::new();
        for (index, hidden) in prior.restricted_columns() {
            for old in prior.visible().take(index).filter(|old| old.kind != hidden.kind) {
                if let Some(new) = self.by_id(old).filter(|new| new.kind == hidden.kind) {
                    let namesake = self.by_id(hidden).into_iter();
                    names.extend(namesake.chain([new]).map(|column| column.name.clone()));
                }
            }
        }
        names.retain(|name| !self.key.contains(name));
        for column in self.columns.iter_mut().filter(|column| names.contains(&column.name)) {
            column.id = Some(new_id(&[origin, &column.name]));
        }
        self.suspecting(&names)
    }
}

#[cfg(test)]
mod tests {
    use crate::schema::Definition;
    use crate::schema::alter::tests::table;

    #[test]
    fn a_restricted_column_is_suspected_wherever_drops_renames_and_additions_can_leave_it() {
        let prior = Definition {
            restricted: vec!["s".to_owned()],
            ..table("k INT KEY, a TEXT, n INT, s TEXT")
        };
        for (columns, expected) in [
            ("a TEXT, n INT, s TEXT, x TEXT", ""),
            ("x TEXT, a TEXT, n INT, s TEXT", ""),
            ("a TEXT, n INT, x TEXT", "x"),
            ("a TEXT, n TEXT, x TEXT", "n x"),
            ("a TEXT, x INT, y INT", "a x y"),
            ("a TEXT, n INT, x TEXT, s TEXT", "a x s"),
            ("a TEXT, x TEXT, s TEXT", "a x s"),
            ("a TEXT, n TEXT, s TEXT", "n s"),
        ] {
            let new = table(&format!("k INT KEY, {columns}"))
                .adopt(&prior, "")
                .doubting_types(&prior, "");
            let suspects = new
                .visible()
                .filter(|column| new.suspects.contains_key(column.id.as_ref().unwrap()));
            let names: Vec<_> = suspects.map(|column| column.name.as_str()).collect();
            assert_eq!(names.join(" "), expected, "{columns}");
        }
    }
}
