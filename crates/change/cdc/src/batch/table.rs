//! The columns and key of one version of a table, by which the cells of its rows are numbered.

use std::sync::Arc;

use highwater_connector::{Column, Dialect, TableDescription};

use crate::apply::ROW_ID;
use crate::schema::is_excluded;

/// One version of a source table, with the columns that its rows have.
#[derive(Debug)]
pub struct TableVersion {
    /// The description as the schema topic has it.
    pub stored: Arc<TableDescription>,
    /// The description by which cells are numbered. It lacks the excluded columns. With `has_row_id`, its last column is the ROWID.
    pub description: TableDescription,
    /// The kind of the source, if its records name a known one.
    pub dialect: Option<Dialect>,
    /// Whether the table has no key, and Oracle's ROWID serves as one.
    pub has_row_id: bool,
    /// The name of each column.
    pub names: Vec<String>,
    /// The indexes of the key columns.
    pub key: Vec<usize>,
}

impl TableVersion {
    /// Creates a version. `is_keyed_by_row_id` says that the keys of its records are ROWIDs.
    pub fn new(
        stored: impl Into<Arc<TableDescription>>,
        dialect: Option<Dialect>,
        is_keyed_by_row_id: bool,
    ) -> Self {
        let stored = stored.into();
        let mut description = TableDescription::clone(&stored);
        let columns = &mut description.columns;
        columns.retain(|column| !is_excluded(&stored.identity, column));

        let has_row_id = is_keyed_by_row_id && !columns.iter().any(|column| column.key);
        if has_row_id {
            columns.push(Column { name: ROW_ID.to_owned(), key: true, ..Column::default() });
        }
        let names = columns.iter().map(|column| column.name.clone()).collect();
        let key = (0..columns.len()).filter(|at| columns[*at].key).collect();
        Self { stored, description, dialect, has_row_id, names, key }
    }

    /// Returns the index of each of `names` among the columns, for
    /// [`TableChange::rows_in`](super::TableChange::rows_in).
    pub fn positions(&self, names: &[String]) -> Vec<Option<usize>> {
        let mut next = 0;
        let mut positions = Vec::with_capacity(names.len());
        for name in names {
            let position = self.position(name, next);
            next = position.map_or(next, |at| at + 1);
            positions.push(position);
        }
        positions
    }

    /// Finds a column. The search begins at `likely`, because names mostly come in the table's order.
    #[inline]
    pub(super) fn position(&self, name: &str, likely: usize) -> Option<usize> {
        if self.names.get(likely).is_some_and(|own| own == name) {
            return Some(likely);
        }
        (likely..self.names.len()).chain(0..likely).find(|at| self.names[*at] == name)
    }

    /// Returns true if the description has the column, even as an excluded one.
    pub(super) fn describes(&self, name: &str) -> bool {
        self.stored.columns.iter().any(|column| column.name == name)
    }
}
