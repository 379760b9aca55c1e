//! Decides how a snapshot removes the rows that consumers have and the table no longer has (rule R7).

use highwater_connector::RecordPath;

use crate::settings::Skipped;

/// The way in which a repeated snapshot makes consumers remove the rows that the table no longer
/// has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Removal {
    /// No records remove vanished rows, so consumers keep them.
    Nothing,
    /// The rows are written between `snapshot_begin` and `snapshot_end`, which void earlier ones.
    Marks,
    /// Each vanished key gets a tombstone.
    Tombstones,
}

/// The facts about one snapshot of a table.
#[derive(Clone, Copy, Debug)]
pub struct TableRead {
    /// Whether the table has its own topic.
    pub is_per_table: bool,
    /// The connector's `skipped.operations`.
    pub skipped: Skipped,
    /// The path of the connector's records.
    pub path: RecordPath,
    /// Whether a condition leaves out rows.
    pub is_partial: bool,
    /// Whether consumers may have rows of the table from before this snapshot.
    pub is_repeat: bool,
}

impl TableRead {
    /// Returns the records that remove vanished rows, whatever caused the snapshot.
    pub fn removal(self) -> Removal {
        // With deletes skipped, consumers keep the deleted rows on purpose.
        if self.is_partial || self.is_repeat && self.skipped.delete {
            Removal::Nothing
        } else if !self.is_per_table {
            Removal::Marks
        } else if self.is_repeat && self.path != RecordPath::Transformed {
            Removal::Tombstones
        } else {
            // Transforms may merge tables into one topic, or change the keys.
            Removal::Nothing
        }
    }
}

/// Returns the warning for a second read that neither replaces nor overwrites the earlier rows.
pub fn repeated_rows(table: &impl std::fmt::Display) -> String {
    format!("{table} has no key and deletes are skipped, so its new snapshot repeated rows")
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGAIN: TableRead = TableRead {
        is_per_table: true,
        skipped: Skipped { insert: false, update: false, delete: false, truncate: true },
        path: RecordPath::Direct,
        is_partial: false,
        is_repeat: true,
    };

    #[test]
    fn only_a_whole_read_that_is_no_archive_removes_rows() {
        let trail = TableRead { is_per_table: false, ..AGAIN };
        let skipped = Skipped { delete: true, ..Skipped::default() };
        for (read, expected) in [
            (AGAIN, Removal::Tombstones),
            (TableRead { path: RecordPath::Converted, ..AGAIN }, Removal::Tombstones),
            (TableRead { path: RecordPath::Transformed, ..AGAIN }, Removal::Nothing),
            (TableRead { is_repeat: false, ..AGAIN }, Removal::Nothing),
            (TableRead { is_partial: true, ..AGAIN }, Removal::Nothing),
            (TableRead { skipped, ..AGAIN }, Removal::Nothing),
            (trail, Removal::Marks),
            (TableRead { is_partial: true, ..trail }, Removal::Nothing),
            (TableRead { skipped, ..trail }, Removal::Nothing),
            (TableRead { skipped, is_repeat: false, ..trail }, Removal::Marks),
        ] {
            assert_eq!(read.removal(), expected, "{read:?}");
        }
    }
}
