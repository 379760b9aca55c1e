//! Finds the columns that may be an excluded or masked column after DDL that was not logged (rule R10).
//!
//! Such DDL can give the hidden column any name and any place, including those of a dropped column,
//! and an added column can take the hidden column's name. Each suspect is withheld until an operator
//! confirms that it has other values. A column is called restricted if the settings exclude or mask it.

use std::mem::discriminant;

use highwater_cdc::schema::new_id;

use super::alter::is_same_name;
use super::{Column, Definition};

impl Column {
    /// Returns false if the two columns are known to have different kinds of type, such as a number
    /// and a text.
    fn may_share_type(&self, other: &Self) -> bool {
        self.is_uncertain
            || other.is_uncertain
            || discriminant(&self.kind) == discriminant(&other.kind)
    }
}

impl Definition {
    /// Returns true if `column` may be an excluded or masked column under another name.
    pub(crate) fn is_suspect(&self, column: &Column) -> bool {
        column.id.as_ref().is_some_and(|id| self.suspects.contains_key(id))
    }

    /// Returns the column that has the name of `column`.
    pub(super) fn namesake(&self, column: &Column) -> Option<&Column> {
        self.position(&column.name).map(|at| &self.columns[at])
    }

    /// Marks the columns that may be a restricted column of `prior`, judged by their names and order.
    /// Each column that kept its name and its place must already have its id from `prior`.
    pub(super) fn with_suspects_by_name(self, prior: &Self, origin: &str) -> Self {
        if self.has_names_of(prior) {
            return self;
        }

        let dropped_count = prior.visible().count().saturating_sub(self.visible().count());
        self.with_suspects(prior, origin, |table, column, hidden| {
            // A column with a new name may always be the hidden one.
            let Some(earlier) = prior.namesake(column) else { return true };
            // The column has the hidden column's kind of type, or has lost its own.
            let is_alike = column.may_share_type(hidden) || !column.may_share_type(earlier);
            let has_moved = prior.by_id(column).is_none();
            let [earlier_neighbor, neighbor] = [prior, table].map(|side| side.name_before(hidden));
            // If the hidden column seems to be in place, only a change of order is suspicious.
            if table.by_id(hidden).is_some() {
                return is_alike && (has_moved || earlier_neighbor != neighbor);
            }
            // Dropping earlier columns shifts the hidden column to the left, whatever its new type.
            let places = table.position(&column.name).zip(prior.position(&hidden.name));
            let is_in_reach =
                places.is_some_and(|(at, was)| (at..=at + dropped_count).contains(&was));
            is_alike || has_moved || is_in_reach
        })
    }

    /// Marks each column that has taken the type of a restricted column of `prior`. Such a change can
    /// be a drop, a rename and an addition that leave all names in their places.
    pub(crate) fn with_suspects_by_type(self, prior: &Self, origin: &str) -> Self {
        self.with_suspects(prior, origin, |_, column, hidden| {
            prior.namesake(column).is_some_and(|earlier| {
                let is_like_hidden =
                    |other: &Column| discriminant(&other.kind) == discriminant(&hidden.kind);
                // The statement that renames a column can also change its length.
                column.kind == hidden.kind && earlier.kind != hidden.kind
                    || is_like_hidden(column) && !is_like_hidden(earlier)
            })
        })
    }

    /// Returns the lower-case name of the column that precedes the one with the name of `column`.
    fn name_before(&self, column: &Column) -> Option<String> {
        let before = self.position(&column.name)?.checked_sub(1)?;
        Some(self.columns[before].name.to_lowercase())
    }

    /// Marks each column for which `may_be(self, column, hidden)` is true, where `hidden` is a
    /// restricted column of `prior`. The suspect and the column with the name of `hidden` get new ids,
    /// because either may be `hidden`.
    fn with_suspects(
        mut self,
        prior: &Self,
        origin: &str,
        may_be: impl Fn(&Self, &Column, &Column) -> bool,
    ) -> Self {
        let is_restricted =
            |column: &&Column| column.id.as_ref().is_some_and(|id| prior.restricted.contains(id));
        let mut suspects = Vec::new();
        let mut namesakes = Vec::new();
        for hidden in prior.visible().filter(is_restricted) {
            for column in self.visible() {
                // Keys are written to the log, so withholding one would stop the task.
                if !self.key.contains(&column.name)
                    && !is_same_name(&column.name, &hidden.name)
                    && may_be(&self, column, hidden)
                {
                    suspects.push(column.name.clone());
                    namesakes.extend(self.namesake(hidden).map(|own| own.name.clone()));
                }
            }
        }

        for column in &mut self.columns {
            let is_suspect = suspects.contains(&column.name);
            if is_suspect || namesakes.contains(&column.name) {
                column.id = Some(new_id(&[origin, &column.name]));
            }
            if is_suspect || prior.namesake(column).is_some_and(|old| prior.is_suspect(old)) {
                self.suspects.extend(column.id.clone().map(|id| (id, prior.restricted.clone())));
            }
        }

        self.suspects
            .retain(|id, _| self.columns.iter().any(|column| column.id.as_ref() == Some(id)));
        self
    }
}

#[cfg(test)]
mod tests {
    use crate::schema::Definition;
    use crate::schema::alter::tests::{alteration, table};

    /// Returns a table with the restricted column `s` after unlogged DDL has left these columns.
    fn after(columns: &str) -> Definition {
        let prior = Definition {
            restricted: vec!["s".to_owned()],
            ..table("k INT KEY, a TEXT, n INT, m INT, s TEXT, z INT")
        };
        table(&format!("k INT KEY, {columns}")).adopt(&prior, "").with_suspects_by_type(&prior, "")
    }

    fn suspects(table: &Definition) -> String {
        let suspects = table.visible().filter(|column| table.is_suspect(column));
        suspects.map(|column| column.name.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_restricted_column_is_suspected_wherever_unlogged_ddl_can_leave_it() {
        for (columns, expected) in [
            // The column seems untouched.
            ("a TEXT, n BIGINT, m INT, s TEXT", ""),
            ("a TEXT, n INT, m INT, s TEXT, z INT, x TEXT", "x"),
            ("x INT, a TEXT, n INT, m INT, s TEXT, z INT", "x"),
            ("n INT, a TEXT, m INT, s TEXT, z INT", "a"),
            ("a TEXT, n TEXT, m INT, s TEXT, z INT", "n"),
            ("a TEXT, n INT, m INT, s TEXT, z TEXT", "z"),
            ("a TEXT, n INT, m VARCHAR(40), s TEXT, z INT", "m"),
            // It follows another column.
            ("a TEXT, n INT, m INT, x TEXT, s TEXT, z INT", "a x"),
            ("a TEXT, n INT, s TEXT, z INT", "a"),
            ("a TEXT, n INT, m INT, z INT, s TEXT", "a z"),
            // Its name is gone.
            ("a TEXT, n INT, m INT, x TEXT, z INT", "a x"),
            ("a TEXT, n INT, m INT, z INT", "a m z"),
            ("a TEXT, n TEXT, m INT, x INT, y INT", "a n x y"),
        ] {
            assert_eq!(suspects(&after(columns)), expected, "{columns}");
        }
    }

    #[test]
    fn only_a_rename_to_the_same_name_clears_a_suspect() {
        let old = after("a TEXT, n INT, m INT, s TEXT, z INT, x TEXT");
        for (clause, expected) in
            [("RENAME COLUMN x TO x", ""), ("RENAME COLUMN x TO y", "y"), ("CHANGE x x TEXT", "x")]
        {
            let statement = alteration(&format!("ALTER TABLE t {clause}"));
            let new = old.altered(&statement, "later").unwrap();
            assert_eq!(suspects(&new), expected, "{clause}");
            assert!(!expected.is_empty() || old.invalidated_by(&new, &statement).is_some());
        }
    }
}
