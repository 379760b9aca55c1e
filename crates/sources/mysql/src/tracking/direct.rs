//! Decides whether the sinks of a direct copy may apply an event after all of its rows. No I/O.
//!
//! A *direct copy* sends a table's first snapshot to the sinks without writing it to the trail. The
//! sinks load every chunk before they apply the events that were logged between the chunks. An
//! event may therefore be applied to rows that are newer than the event. If that could give a wrong
//! result, the event is a *conflict*, and the direct copy is abandoned.

use crate::name::TableName;

/// Watches the log for a conflict while a table is copied directly.
#[derive(Debug)]
pub(crate) struct DirectWatch {
    table: TableName,
    /// Whether a row's changes are skipped until the copy has read that row. Each delivered change
    /// is then newer than the copied row. False if only the server can compare the table's keys.
    skips_unread_rows: bool,
    /// The reason to abandon the direct copy, and to write the snapshot to the trail instead.
    pub(crate) conflict: Option<&'static str>,
}

impl DirectWatch {
    pub(crate) fn new(table: &TableName, skips_unread_rows: bool) -> Self {
        Self { table: table.clone(), skips_unread_rows, conflict: None }
    }

    /// Notes DDL, a truncate, or another change of `table` without row events.
    pub(super) fn note_statement(&mut self, table: &TableName) {
        if *table == self.table {
            self.conflict = Some("a statement changed it during the copy");
        }
    }

    /// Notes a delivered update. `is_repeatable` tells whether it keeps the key and has all columns,
    /// so that its result does not depend on the row that it overwrites.
    pub(crate) fn note_update(&mut self, table: &TableName, is_repeatable: impl FnOnce() -> bool) {
        if !self.skips_unread_rows && *table == self.table && !is_repeatable() {
            self.conflict = Some("an update during the copy changed a key or was not logged whole");
        }
    }

    /// Notes that a change of `origin` may reach `child` through foreign keys. `has_rows` tells
    /// whether consumers may have rows of `child`.
    pub(crate) fn note_cascade(&mut self, origin: &TableName, child: &TableName, has_rows: bool) {
        // The log has no row events for a foreign key action, so a sink repeats the action itself.
        // It looks up the parent's row for that, which may have been copied after the change.
        let has_newer_parent = !self.skips_unread_rows && *origin == self.table && has_rows;

        // If the copied table is the child, the action would also reach rows that were read later.
        if *child == self.table || has_newer_parent {
            self.conflict = Some("a foreign key action ran during the copy");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `event` ends a copy of the table `t`, with and without `skips_unread_rows`.
    fn conflicts(event: impl Fn(&mut DirectWatch)) -> [bool; 2] {
        [true, false].map(|skips_unread_rows| {
            let mut watch = DirectWatch::new(&TableName::new("d", "t"), skips_unread_rows);
            event(&mut watch);
            watch.conflict.is_some()
        })
    }

    #[test]
    fn only_an_event_that_would_spoil_newer_rows_is_a_conflict() {
        let own = &TableName::new("d", "t");
        let other = &TableName::new("d", "u");

        assert_eq!(conflicts(|watch| watch.note_statement(own)), [true, true]);
        assert_eq!(conflicts(|watch| watch.note_statement(other)), [false, false]);

        assert_eq!(conflicts(|watch| watch.note_update(own, || true)), [false, false]);
        assert_eq!(conflicts(|watch| watch.note_update(own, || false)), [false, true]);
        assert_eq!(conflicts(|watch| watch.note_update(other, || false)), [false, false]);

        assert_eq!(conflicts(|watch| watch.note_cascade(other, own, false)), [true, true]);
        assert_eq!(conflicts(|watch| watch.note_cascade(own, other, true)), [false, true]);
        assert_eq!(conflicts(|watch| watch.note_cascade(own, other, false)), [false, false]);
        assert_eq!(conflicts(|watch| watch.note_cascade(other, other, true)), [false, false]);
    }
}
