//! Decides which counter of the target replaces which counter of the source. No I/O.
//!
//! A *counter* is a sequence, or the auto-increment counter of a MySQL table. Its name can differ
//! in the copy, so counters are matched by *roles*. A counter has one role for each column that it
//! feeds, and a sequence has another for its own name.

use super::Counter;
use crate::{TableName, TargetNames};

/// The use of a counter in the target. Two counters correspond if they have a role in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Role {
    is_ascending: bool,
    /// A sequence, or the table of `column`.
    object: TableName,
    /// The column that the counter feeds, in lower case. `None` for a sequence's own name.
    column: Option<String>,
}

impl Counter {
    /// Returns the roles of a counter of the target.
    pub(super) fn roles(&self) -> Vec<Role> {
        let columns =
            self.columns.iter().map(|it| self.role(it.table.clone(), Some(it.name.as_str())));
        columns.chain(self.is_sequence.then(|| self.role(self.name.clone(), None))).collect()
    }

    /// Returns the roles that the copy of a counter of the source would have.
    pub(super) fn roles_of_copy(&self, names: &TargetNames) -> Vec<Role> {
        let columns = self.columns.iter().map(|column| {
            let name = names.column(&column.table, &column.name);
            self.role(names.of(&column.table), Some(name.as_str()))
        });
        columns.chain(self.is_sequence.then(|| self.role(names.of(&self.name), None))).collect()
    }

    fn role(&self, object: TableName, column: Option<&str>) -> Role {
        let column = column.map(str::to_lowercase);
        Role { is_ascending: self.increment > 0, object, column }
    }
}
