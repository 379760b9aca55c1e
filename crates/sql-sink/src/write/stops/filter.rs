//! Leaves out the rows of stopped tables, and keeps the row with which each is probed. No I/O.
//!
//! Schema changes, truncates and gaps pass, so that a stopped copy still follows renames and drops,
//! and still loses the values that a rule has come to hide.

use super::decision::is_separable;
use crate::record::{Action, Cell, Change, TableName};
use crate::write::Entry;

/// A table whose rows the writer leaves out.
pub(super) struct StoppedTable {
    /// The id of the table's mapping.
    pub(super) id: String,
    pub(super) name: TableName,
    /// The offset of the rejected record, if it is known.
    pub(super) offset: Option<i64>,
    /// The rejected row, in its newest complete version.
    pub(super) probe: Option<Entry>,
}

impl StoppedTable {
    /// Returns true if `entry` comes after the rejected record. Earlier ones are replayed after a stop.
    fn precedes(&self, entry: &Entry) -> bool {
        self.offset < Some(entry.record.offset)
    }

    /// Returns true if the writer must stop leaving out this table's rows, from `entry` on.
    fn resumes_at(&self, entry: &Entry, Change { shape, action, .. }: &Change) -> bool {
        let has_id = shape.identity.as_ref().is_some_and(|it| it.table_id == self.id);
        if *action == Action::SnapshotBegin {
            // The stored state is found by the name, and a reset of the source can change the id.
            return (has_id || shape.table == self.name) && self.precedes(entry);
        }
        has_id && action.row().is_some() && !is_separable(shape)
    }

    pub(super) fn owns(&self, Change { shape, .. }: &Change) -> bool {
        shape.identity.as_ref().map_or(shape.table == self.name, |it| it.table_id == self.id)
    }

    fn update_probe(&mut self, entry: &Entry, change: &Change) {
        if self.offset == Some(entry.record.offset) && self.probe.is_none() {
            self.probe = Some(entry.clone());
        }

        let Some(probe) = &self.probe else { return };
        if probe.record.offset >= entry.record.offset {
            return;
        }
        if matches!(change.action, Action::Alter | Action::Truncate) {
            // The row is gone, or its layout is outdated.
            self.probe = None;
        } else if probe.change.as_ref().is_some_and(|old| supersedes(change, old)) {
            // Only a read can show whether a change that lacks values has corrected the row.
            self.probe = (!lacks_values(change)).then(|| entry.clone());
        }
    }
}

/// Returns true if `new` changes or deletes the row of `old`.
fn supersedes(new: &Change, old: &Change) -> bool {
    let (Action::Delete(replaced)
    | Action::Upsert(replaced)
    | Action::Update { before: Some(replaced), .. }
    | Action::Update { before: None, after: replaced, .. }) = &new.action
    else {
        return false;
    };
    old.action.row().is_some_and(|row| old.shape.key_text(row) == new.shape.key_text(replaced))
}

fn lacks_values(change: &Change) -> bool {
    match &change.action {
        Action::Upsert(after) | Action::Update { after, .. } => after.contains(&Cell::Missing),
        _ => false,
    }
}

/// Removes the changes of `stopped` tables from a batch, and the tables that resume from `stopped`.
///
/// The end of a batch can be offered again, so a second call must change nothing.
pub(super) fn leave_out(stopped: &mut Vec<StoppedTable>, batch: &mut [Entry]) {
    if stopped.is_empty() {
        return;
    }

    for entry in batch {
        let Some(change) = &entry.change else { continue };
        stopped.retain(|table| !table.resumes_at(entry, change));
        let Some(table) = stopped.iter_mut().find(|table| table.owns(change)) else { continue };

        table.update_probe(entry, change);
        if !matches!(change.action, Action::Alter | Action::Truncate | Action::Gap) {
            entry.change = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, identity, row, shape, streamed, table_name};

    /// Filters records of the table `orders`, whose record at offset 1 was rejected. Returns the
    /// offsets that remain, and that of the probe.
    fn filtered(actions: Vec<Action>) -> (Vec<i64>, Option<i64>) {
        let orders = binding("orders");
        let mut batch = Vec::new();
        for (offset, action) in (0..).zip(actions) {
            let mut entry = streamed(&orders, action);
            entry.record.offset = offset;
            entry.change.as_mut().unwrap().shape = shape("orders", identity("1"));
            batch.push(entry);
        }

        let name = table_name("orders");
        let mut stopped = vec![StoppedTable { id: "1".into(), name, offset: Some(1), probe: None }];
        leave_out(&mut stopped, &mut batch);
        leave_out(&mut stopped, &mut batch);

        let kept = batch.iter().filter(|entry| entry.change.is_some());
        let probe = stopped.pop().and_then(|table| table.probe);
        (kept.map(|entry| entry.record.offset).collect(), probe.map(|entry| entry.record.offset))
    }

    fn write(id: &str, value: &str) -> Action {
        Action::Upsert(row([id, value]))
    }

    #[test]
    fn only_a_read_that_begins_after_the_error_resumes_the_table() {
        let (kept, _) = filtered(vec![
            Action::SnapshotBegin,
            write("1", "1"),
            Action::SnapshotEnd,
            Action::Gap,
            Action::SnapshotBegin,
            write("1", "1"),
            Action::SnapshotEnd,
        ]);
        assert_eq!(kept, [3, 4, 5, 6]);
    }

    #[test]
    fn the_probe_is_the_newest_complete_version_of_the_rejected_row() {
        let after = |action| filtered(vec![Action::Alter, write("1", "1"), action]);

        assert_eq!(after(write("2", "2")), (vec![0], Some(1)));
        assert_eq!(after(write("1", "?")), (vec![0], None));
        assert_eq!(after(write("1", "2")), (vec![0], Some(2)));
        assert_eq!(after(Action::Delete(row(["1", "?"]))), (vec![0], Some(2)));
        assert_eq!(after(Action::Truncate), (vec![0, 2], None));
        assert_eq!(after(Action::Alter), (vec![0, 2], None));
    }
}
