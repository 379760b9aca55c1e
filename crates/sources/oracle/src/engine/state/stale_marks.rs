//! The tables whose rows have changed without change records (rule R7).

use std::collections::{BTreeMap, BTreeSet};

use super::{ChunkSpan, OffsetFields};
use crate::position::table_flags;
use crate::{Scn, TableName};

/// A flag for each table name, which the offset stores as JSON.
type TableFlags = BTreeMap<String, bool>;

/// Stale names that belonged to no captured table at SCN `at`. No snapshot would remove their
/// marks. They are kept until mining reaches `at`, because a RENAME may still pass a mark on.
struct Orphans {
    names: BTreeSet<String>,
    at: Scn,
}

/// Keeps a table stale until a snapshot that began after its mark has delivered all of its rows.
/// A *baseline* is a snapshot for new consumers only, so it does not remove the mark.
///
/// This is the only writer of the offset's fields `stale_tables` and `stale_baselines`.
pub(in crate::engine) struct StaleMarks {
    /// The stale tables. The value is true once a full snapshot of the table has begun.
    marks: TableFlags,
    /// The stale tables of which a baseline has begun. The value is true once that is complete.
    baselines: TableFlags,
    orphans: Option<Orphans>,
}

impl StaleMarks {
    pub(in crate::engine) fn read(offset: &impl OffsetFields) -> Self {
        let base = &offset.position().base;
        Self {
            marks: table_flags(base.stale_tables.as_deref()),
            baselines: table_flags(base.stale_baselines.as_deref()),
            orphans: None,
        }
    }

    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    pub(in crate::engine) fn contains(&self, table: &TableName) -> bool {
        self.marks.contains_key(&table.to_string())
    }

    pub(in crate::engine) fn names(&self) -> BTreeSet<String> {
        self.marks.keys().cloned().collect()
    }

    /// Marks a table as stale. A snapshot or baseline that has already begun no longer counts.
    pub(in crate::engine) fn mark(&mut self, offset: &mut impl OffsetFields, table: &TableName) {
        self.change_marks(offset, |marks| {
            marks.insert(table.to_string(), false);
        });
        self.change_baselines(offset, |baselines| {
            baselines.remove(&table.to_string());
        });
    }

    pub(in crate::engine) fn forget(&mut self, offset: &mut impl OffsetFields, table: &TableName) {
        self.change_marks(offset, |marks| {
            marks.remove(&table.to_string());
        });
    }

    pub(in crate::engine) fn forget_names(
        &mut self,
        offset: &mut impl OffsetFields,
        names: &BTreeSet<String>,
    ) {
        self.change_marks(offset, |marks| marks.retain(|name, _| !names.contains(name)));
    }

    /// Moves a table's mark to its new name, where a snapshot that has begun no longer counts. `to`
    /// is `None` if the table has left the capture.
    pub(in crate::engine) fn follow_rename(
        &mut self,
        offset: &mut impl OffsetFields,
        from: &TableName,
        to: Option<&TableName>,
    ) {
        self.change_marks(offset, |marks| {
            let moved = marks.remove(&from.to_string()).and(to);
            marks.extend(moved.map(|new| (new.to_string(), false)));
        });
    }

    /// Notes a chunk of a snapshot for all consumers, and removes the mark if it completes the
    /// table.
    pub(in crate::engine) fn note_reread(
        &mut self,
        offset: &mut impl OffsetFields,
        chunk: ChunkSpan<'_>,
    ) {
        self.change_marks(offset, |marks| {
            let Some(has_begun) = marks.get_mut(chunk.table) else { return };
            *has_begun = chunk.continues_whole_read(*has_begun);
            if *has_begun && chunk.is_last {
                marks.remove(chunk.table);
            }
        });
    }

    /// Notes the progress of a stale table's baseline. New consumers can start from it only if it
    /// began after the table last became stale.
    pub(in crate::engine) fn note_baseline(
        &mut self,
        offset: &mut impl OffsetFields,
        chunk: ChunkSpan<'_>,
    ) {
        self.change_baselines(offset, |baselines| {
            if chunk.is_first || baselines.contains_key(chunk.table) {
                baselines.insert(chunk.table.to_owned(), chunk.is_last);
            }
        });
    }

    pub(in crate::engine) const fn has_orphans(&self) -> bool {
        self.orphans.is_some()
    }

    /// Notes the stale names that belong to no captured table at SCN `at`.
    pub(in crate::engine) fn note_orphans(&mut self, names: BTreeSet<String>, at: Scn) {
        self.orphans = Some(Orphans { names, at });
    }

    /// Returns the noted names once mining has reached their SCN.
    pub(in crate::engine) fn take_due_orphans(
        &mut self,
        mined_to: Scn,
    ) -> Option<BTreeSet<String>> {
        self.orphans.take_if(|orphans| orphans.at <= mined_to).map(|orphans| orphans.names)
    }

    fn change_marks(
        &mut self,
        offset: &mut impl OffsetFields,
        change: impl FnOnce(&mut TableFlags),
    ) {
        let before = self.marks.clone();
        change(&mut self.marks);
        if self.marks != before {
            offset.base().stale_tables = stored_text(&self.marks);
            // Drops the baselines of the tables that are no longer stale.
            self.change_baselines(offset, |_| {});
        }
    }

    /// Changes the stale tables' baselines, and forgets those of tables that are not stale.
    fn change_baselines(
        &mut self,
        offset: &mut impl OffsetFields,
        change: impl FnOnce(&mut TableFlags),
    ) {
        let before = self.baselines.clone();
        change(&mut self.baselines);
        self.baselines.retain(|table, _| self.marks.contains_key(table));
        if self.baselines != before {
            offset.base().stale_baselines = stored_text(&self.baselines);
        }
    }
}

fn stored_text(flags: &TableFlags) -> Option<String> {
    if flags.is_empty() { None } else { serde_json::to_string(flags).ok() }
}
