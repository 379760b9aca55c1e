//! The columns that describe a change in an append-only history table.

use super::{Cell, Rows, key_text};
use crate::decode::Operation;
use crate::types::SqlType;

/// The columns that `write.mode=history` adds.
pub const HISTORY_COLUMNS: [(&str, SqlType); 6] = [
    ("__op", SqlType::Text(Some(1))),
    ("__committed_at", SqlType::ZonedTimestamp(6)),
    ("__partition", SqlType::Integer(32)),
    ("__offset", SqlType::Integer(64)),
    ("__old_key", SqlType::Text(None)),
    ("__unchanged", SqlType::Text(None)),
];

/// The values of those [`HISTORY_COLUMNS`] that are derived from a change's rows.
pub struct HistoryEntry {
    /// `c`, `u`, `d`, `r` or `t`.
    pub operation: &'static str,
    /// The previous key, if the change replaced it.
    pub old_key: Option<String>,
    /// The columns that the new row lacks, separated by commas.
    pub unchanged: Option<String>,
}

impl HistoryEntry {
    /// Describes a change. `key` has the indexes of the key columns in `names`.
    pub fn of<T: AsRef<str>>(
        operation: Operation,
        rows: &Rows<T>,
        names: &[String],
        key: &[usize],
    ) -> Self {
        let before = rows.before.as_deref();
        let after = rows.after.as_deref();
        let has_key = |row: &&[Cell<T>]| key.iter().all(|at| row[*at].text().is_some());
        let keyed_rows = before.filter(has_key).zip(after.filter(has_key));
        let rows_with_changed_key =
            keyed_rows.filter(|(old, new)| key.iter().any(|at| old[*at].text() != new[*at].text()));
        let missing_columns =
            names.iter().zip(after.unwrap_or_default()).filter(|(_, cell)| cell.is_missing());
        let unchanged =
            missing_columns.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(",");

        Self {
            operation: match operation {
                Operation::Insert => "c",
                Operation::Update => "u",
                Operation::SnapshotRow => "r",
                Operation::Truncate => "t",
                _ => "d",
            },
            old_key: rows_with_changed_key.map(|(old, _)| key_text(names, key, old)),
            unchanged: Some(unchanged).filter(|names| !names.is_empty()),
        }
    }
}
