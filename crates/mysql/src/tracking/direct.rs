//! Decides whether the sinks of a direct copy may apply an event after all of its rows. No I/O.
//!
//! The sinks load every chunk before they apply the events that were logged between the chunks. An
//! event may therefore be applied to rows that are newer than the event.

use crate::name::TableName;

/// The events that were logged while a table is copied directly.
#[derive(Debug)]
pub(crate) struct DirectWatch {
    table: TableName,
    /// Whether the changes of unread rows are skipped, so that no change is older than its own row.
    is_exact: bool,
    /// The reason that the table must take the trail.
    pub(crate) conflict: Option<&'static str>,
}

impl DirectWatch {
    pub(crate) fn new(table: &TableName, is_exact: bool) -> Self {
        Self { table: table.clone(), is_exact, conflict: None }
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
        if !self.is_exact && *table == self.table && !is_repeatable() {
            self.conflict = Some("an update during the copy changed a key or was not logged whole");
        }
    }

    /// Notes that a change of `origin` may reach `child` through foreign keys. `has_rows` tells
    /// whether consumers may have rows of `child`.
    pub(crate) fn note_cascade(&mut self, origin: &TableName, child: &TableName, has_rows: bool) {
        // A sink looks up the parent's row to repeat an action.
        let has_newer_parent = !self.is_exact && *origin == self.table && has_rows;

        if *child == self.table || has_newer_parent {
            self.conflict = Some("a foreign key action ran during the copy");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `event` ends an exact copy of the table `t`, and one that is not exact.
    fn conflicts(event: impl Fn(&mut DirectWatch)) -> [bool; 2] {
        [true, false].map(|is_exact| {
            let mut watch = DirectWatch::new(&TableName::new("d", "t"), is_exact);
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
