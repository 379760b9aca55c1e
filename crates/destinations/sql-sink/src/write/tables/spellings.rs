//! Caches the kinds of characters that the text columns of foreign keys hold.
//!
//! Reading them scans the table, so the cache is kept current with the rows that the sink writes.

use std::collections::HashMap;

use crate::shared::record::{Cell, TableName};
use crate::shared::sql::CharacterKinds;
use crate::write::Entry;

/// The [`CharacterKinds`] of the columns that have been scanned, by table and column name.
#[derive(Default)]
pub(crate) struct ColumnSpellings {
    by_table: HashMap<TableName, HashMap<String, CharacterKinds>>,
}

impl ColumnSpellings {
    pub(crate) fn get(&self, table: &TableName, column: &str) -> Option<CharacterKinds> {
        self.by_table.get(table)?.get(column).copied()
    }

    pub(crate) fn set(&mut self, table: &TableName, column: &str, spelling: CharacterKinds) {
        self.by_table.entry(table.clone()).or_default().insert(column.to_owned(), spelling);
    }

    /// Adds the values of written entries to the columns that are in the cache.
    pub(crate) fn observe(&mut self, entries: &[Entry]) {
        if self.by_table.is_empty() {
            return;
        }

        for (binding, action) in entries.iter().filter_map(|entry| entry.action()) {
            let Some(columns) = self.by_table.get_mut(&binding.table.name) else { continue };
            let Some(row) = action.row() else { continue };

            for at in binding.written() {
                if let Some(column) = binding.column(at)
                    && let Some(spelling) = columns.get_mut(&column.name)
                    && let Some(text) = row.get(at).and_then(Cell::text)
                {
                    *spelling |= CharacterKinds::of(text);
                }
            }
        }
    }

    pub(crate) fn forget_table(&mut self, table: &TableName) {
        self.by_table.remove(table);
    }

    pub(super) fn clear(&mut self) {
        self.by_table.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, table_name, upsert};

    #[test]
    fn written_values_extend_only_the_columns_that_were_scanned() {
        let orders = table_name("orders");
        let mut spellings = ColumnSpellings::default();
        spellings.set(&orders, "n", CharacterKinds::of("abc"));

        spellings.observe(&[upsert(&binding("users"), ["x", "ABC"])]);
        assert!(!spellings.get(&orders, "n").unwrap().is_ambiguous());

        spellings.observe(&[upsert(&binding("orders"), ["x", "ABC"])]);
        assert!(spellings.get(&orders, "n").unwrap().is_ambiguous());
        assert_eq!(spellings.get(&orders, "id"), None);
    }
}
