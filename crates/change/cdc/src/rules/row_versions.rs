//! Tracks the table versions whose rows the readers of a trail can have.

use std::collections::BTreeMap;

use highwater_connector::TableKey;

/// The offset of the last record of some kind, by table and version.
#[derive(Clone, Debug, Default)]
struct LastOffsets(BTreeMap<String, BTreeMap<u32, i64>>);

impl LastOffsets {
    fn set(&mut self, table: &str, version: u32, offset: i64) {
        match self.0.get_mut(table) {
            Some(versions) => _ = versions.insert(version, offset),
            None => _ = self.0.insert(table.to_owned(), [(version, offset)].into()),
        }
    }

    fn latest_among(&self, versions: &[TableKey]) -> Option<i64> {
        versions.iter().filter_map(|key| self.0.get(&key.table)?.get(&key.version)).max().copied()
    }
}

/// The last row of each table version in a trail, and the marks at which all readers empty a table.
#[derive(Clone, Debug, Default)]
pub struct RowVersions {
    rows: LastOffsets,
    snapshots: LastOffsets,
    has_gap: bool,
}

impl RowVersions {
    pub(crate) fn note_row(&mut self, table: &str, version: u32, offset: i64) {
        self.rows.set(table, version, offset);
    }

    pub(crate) fn note_snapshot(&mut self, table: &str, version: u32, offset: i64) {
        self.snapshots.set(table, version, offset);
    }

    /// Notes that retention has deleted records before they were seen.
    pub(crate) fn note_gap(&mut self) {
        *self = Self { has_gap: true, ..Self::default() };
    }

    /// Returns whether readers have rows from the first `count` of a table's `versions`, or `None`
    /// if the records that were seen do not show that.
    pub(crate) fn has_rows(&self, versions: &[TableKey], count: usize) -> Option<bool> {
        // A mark can have a version that was never described.
        let by_name = self.snapshots.0.get(&versions.last()?.table);
        let by_name = by_name.and_then(|marks| marks.values().max().copied());
        let emptied_at = self.snapshots.latest_among(versions).max(by_name);
        // Readers still have the rows that follow the last snapshot mark. `None` is less than any offset.
        let has_rows = self.rows.latest_among(versions.get(..count)?) > emptied_at;
        if has_rows || emptied_at.is_some() || !self.has_gap { Some(has_rows) } else { None }
    }
}
