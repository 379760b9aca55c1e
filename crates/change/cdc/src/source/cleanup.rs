//! Decides how a repeated snapshot makes consumers remove rows that were deleted from the source
//! table (rule R7).

use highwater_connector::RecordPath;

use super::{NoRow, SourceSettings};
use crate::Op;

/// The properties of a table's snapshot that decide how deleted rows are removed from consumers.
#[derive(Clone, Copy, Debug)]
pub struct TableRead {
    /// Whether the snapshot leaves out rows, for example by a condition.
    pub is_partial: bool,
    /// Whether consumers may have rows of the table from before this snapshot.
    pub is_repeat: bool,
    /// Whether the table's records have a key.
    pub has_key: bool,
}

impl TableRead {
    /// Returns true if the snapshot gives consumers duplicate rows. This happens when a table
    /// without a key is read again while deletes are skipped.
    pub const fn repeats_rows(self, settings: &SourceSettings) -> bool {
        self.is_repeat && !self.has_key && settings.skipped.delete
    }

    /// Returns true if transforms keep the snapshot from removing the rows that it did not find.
    pub fn keeps_vanished_rows(self, settings: &SourceSettings) -> bool {
        CleanupRules::of(settings).keeps_vanished_rows(self)
    }
}

/// The records that a snapshot writes before or after a table's rows, so that consumers can remove
/// rows that no longer exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cleanup {
    /// No cleanup record is written.
    Nothing,
    /// A `snapshot_begin` record, which tells consumers to discard their existing rows of the
    /// table.
    BeginMark,
    /// A `snapshot_end` record, which tells consumers that the table's snapshot is complete.
    EndMark,
    /// A truncate record. It is used for a table without a key, whose old rows cannot be removed by
    /// tombstones.
    Truncate,
    /// A tombstone for each key that is in the table's topic but was not in the new snapshot.
    Tombstones,
}

impl Cleanup {
    /// Returns the operation to write for this cleanup, or `None` for `Nothing` and `Tombstones`.
    /// `point` is the snapshot's log position.
    pub const fn op(self, point: &str) -> Option<Op<'_, NoRow>> {
        match self {
            Self::BeginMark => Some(Op::SnapshotBegin(point)),
            Self::EndMark => Some(Op::SnapshotEnd(point)),
            Self::Truncate => Some(Op::Truncate),
            Self::Nothing | Self::Tombstones => None,
        }
    }
}

/// The settings on which the cleanup of a snapshot depends.
#[derive(Clone, Copy, Debug)]
pub struct CleanupRules {
    /// Whether each table has its own topic.
    pub is_per_table: bool,
    /// Whether `skipped.operations` lists deletes.
    pub skips_deletes: bool,
    /// Whether `skipped.operations` lists TRUNCATE.
    pub skips_truncate: bool,
    /// The way that records take to the log.
    pub path: RecordPath,
}

impl CleanupRules {
    const fn of(settings: &SourceSettings) -> Self {
        Self {
            is_per_table: settings.is_per_table,
            skips_deletes: settings.skipped.delete,
            skips_truncate: settings.skipped.truncate,
            path: settings.options.path,
        }
    }

    /// Returns true if the snapshot replaces all rows that consumers have of the table.
    const fn replaces(self, read: TableRead) -> bool {
        // With deletes skipped, consumers keep the deleted rows on purpose.
        !(read.is_partial || read.is_repeat && self.skips_deletes)
    }

    /// Decides as [`TableRead::keeps_vanished_rows`] does.
    pub fn keeps_vanished_rows(self, read: TableRead) -> bool {
        read.is_repeat
            && read.has_key
            && self.replaces(read)
            && self.after_last_row(read) == Cleanup::Nothing
    }

    /// Decides as [`before_first_row`] does.
    pub const fn before_first_row(self, read: TableRead) -> Cleanup {
        if !self.replaces(read) {
            Cleanup::Nothing
        } else if !self.is_per_table {
            Cleanup::BeginMark
        } else if read.is_repeat && !read.has_key && !self.skips_truncate {
            Cleanup::Truncate
        } else {
            Cleanup::Nothing
        }
    }

    /// Decides as [`after_last_row`] does.
    pub fn after_last_row(self, read: TableRead) -> Cleanup {
        if !self.replaces(read) {
            Cleanup::Nothing
        } else if !self.is_per_table {
            Cleanup::EndMark
        } else if read.is_repeat && self.path != RecordPath::Transformed {
            Cleanup::Tombstones
        } else {
            // Transforms may merge tables into one topic, or change the keys.
            Cleanup::Nothing
        }
    }
}

/// Decides which record, if any, to write before a table's snapshot rows so that consumers discard
/// their old rows. The result is `Nothing`, `BeginMark` or `Truncate`.
pub const fn before_first_row(settings: &SourceSettings, read: TableRead) -> Cleanup {
    CleanupRules::of(settings).before_first_row(read)
}

/// Decides which records, if any, to write after a table's snapshot rows. The result is `Nothing`,
/// `EndMark` or `Tombstones`.
///
/// A table without a key also gets `Tombstones`, because it may have had a key earlier.
pub fn after_last_row(settings: &SourceSettings, read: TableRead) -> Cleanup {
    CleanupRules::of(settings).after_last_row(read)
}
