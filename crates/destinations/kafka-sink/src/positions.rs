//! The offsets of the tables that are behind the others. No I/O.
//!
//! While a table is held, the checkpoint stays before its first undelivered record. The next task reads
//! the trail from there, and these offsets tell it which records each table already has.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The next offset of each table. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TablePositions {
    /// The next offset of all other tables. Zero if none is behind, because the checkpoint then decides.
    head: i64,
    behind: BTreeMap<String, i64>,
}

impl TablePositions {
    pub(crate) fn is_empty(&self) -> bool {
        self.behind.is_empty()
    }

    /// Returns true if the record at `offset` has not been delivered.
    pub(crate) fn is_due(&self, table: Option<&str>, offset: i64) -> bool {
        let own = table.and_then(|table| self.behind.get(table));
        offset >= own.copied().unwrap_or(self.head)
    }

    /// Notes that a table lacks its records from `offset` on. That must be its first undelivered
    /// record, because it replaces an earlier offset. The other tables get their offset from
    /// [`Self::advance`], which must be called before the positions are stored.
    pub(crate) fn hold(&mut self, table: &str, offset: i64) {
        self.behind.insert(table.to_owned(), offset);
    }

    /// Notes that every table that is not held has all records before `next_offset`.
    pub(crate) fn advance(&mut self, next_offset: i64, is_held: impl Fn(&str) -> bool) {
        let head = self.head.max(next_offset);
        self.behind.retain(|table, offset| {
            if is_held(table) {
                return true;
            }
            *offset = next_offset.max(*offset);
            *offset < head
        });
        self.head = if self.behind.is_empty() { 0 } else { head };
    }
}

#[cfg(test)]
mod tests {
    use super::TablePositions;

    fn due(positions: &TablePositions, table: &str) -> Vec<i64> {
        (0..6).filter(|offset| positions.is_due(Some(table), *offset)).collect()
    }

    #[test]
    fn only_the_held_table_gets_earlier_records() {
        let mut positions = TablePositions::default();
        positions.hold("notes", 2);
        positions.advance(5, |table| table == "notes");

        let stored = serde_json::to_string(&positions).unwrap();
        assert_eq!(stored, r#"{"head":5,"behind":{"notes":2}}"#);
        assert_eq!(due(&positions, "notes"), [2, 3, 4, 5]);
        assert_eq!(due(&positions, "orders"), [5]);
    }

    #[test]
    fn tables_catch_up_independently() {
        let mut positions = TablePositions::default();
        positions.hold("notes", 1);
        positions.hold("orders", 3);
        positions.advance(5, |_| true);

        positions.advance(2, |table| table == "notes");
        assert_eq!(due(&positions, "orders"), [3, 4, 5]);
        positions.advance(4, |table| table == "notes");
        assert_eq!(due(&positions, "orders"), [4, 5]);
        assert_eq!(due(&positions, "notes"), [1, 2, 3, 4, 5]);
        assert_eq!(due(&positions, "other"), [5]);

        positions.advance(5, |_| false);
        assert_eq!(positions, TablePositions::default());
    }
}
