//! Leaves out the rows of stopped tables, and keeps the records with which each is probed. No I/O.
//!
//! A change of columns waits for the next probe, because the target may reject it. Other schema changes
//! pass, so that a stopped copy still follows renames and drops, and still loses the values that a rule
//! has come to hide.
//!
//! A table is *stopped* after the target has rejected one of its records. A *probe* tries that record
//! again. The table resumes at the begin mark of a *read*, which is a new snapshot of it. Each writer
//! starts from the checkpoint, so it sees the rejected record and some earlier ones again.

use std::time::Instant;

use super::decision::{changes_only_columns, is_separable};
use crate::shared::record::{Action, Cell, Change, Shape, TableName};
use crate::write::Entry;

/// A table whose rows the writer leaves out.
pub(super) struct StoppedTable {
    /// The id of the table's mapping.
    pub(super) id: String,
    /// The name of the copy. After a rename, `CatchUp` updates it from the mapping at its next check.
    pub(super) name: TableName,
    /// The offset of the rejected record, if it is known.
    pub(super) offset: Option<i64>,
    /// The rejected row, in its newest complete version.
    pub(super) probe: Option<Entry>,
    /// The newest record whose columns the copy may not have yet. Columns are matched by their ids, so
    /// it includes the effect of earlier ones.
    pub(super) schema_change: Option<Entry>,
    /// The time before which the table is not probed again.
    pub(super) rests_until: Option<Instant>,
}

impl StoppedTable {
    pub(super) const fn new(id: String, name: TableName, offset: Option<i64>) -> Self {
        Self { id, name, offset, probe: None, schema_change: None, rests_until: None }
    }

    /// Returns true if a record that is kept for the probe has not been committed yet.
    pub(super) fn is_ahead_of(&self, next_offset: i64) -> bool {
        self.probe.iter().chain(&self.schema_change).any(|it| it.record.offset >= next_offset)
    }

    /// Returns true if following `shape` alters at most the columns of the copy, under its present name.
    /// The shape's `identity` describes the change, such as a drop or the table's earlier name.
    fn alters_only_columns(&self, shape: &Shape) -> bool {
        shape.table == self.name && changes_only_columns(shape)
    }

    /// Returns true if the record would alter the copy's columns, and must wait for the next probe.
    fn defers(&self, entry: &Entry, Change { shape, action, .. }: &Change) -> bool {
        let is_rejected = self.offset == Some(entry.record.offset);
        let may_alter = match action {
            Action::Alter => true,
            // A truncate also brings the copy's columns up to date, so it waits while they are in
            // doubt. The read then removes the rows instead.
            Action::Truncate => is_rejected || self.schema_change.is_some(),
            // A begin mark waits only if the target has rejected its columns. A later one resumes.
            Action::SnapshotBegin => is_rejected,
            _ => false,
        };
        may_alter && self.alters_only_columns(shape)
    }

    /// Keeps a record for the probes if they need it. Returns true if the writer must apply it.
    fn admit(&mut self, entry: &Entry, change: &Change) -> bool {
        self.update_probe(entry, change);
        let is_newest =
            self.schema_change.as_ref().is_none_or(|it| it.record.offset < entry.record.offset);

        if self.defers(entry, change) {
            if is_newest {
                let mut deferred = entry.clone();
                make_begin_mark_alter_table(&mut deferred);
                self.schema_change = Some(deferred);
            }
            return false;
        }

        // A schema change that is applied now includes the deferred one, unless it is an older record
        // that is seen again, or lacks the ids by which columns are matched.
        let may_alter = matches!(change.action, Action::Alter | Action::Truncate);
        if may_alter && is_newest && change.shape.identity.is_some() {
            self.schema_change = None;
        }
        // A gap passes, because it only records that the copy has missed changes.
        may_alter || change.action == Action::Gap
    }

    /// Returns true if the rejected record precedes `entry`, or if its offset is unknown.
    fn was_stopped_before(&self, entry: &Entry) -> bool {
        self.offset.is_none_or(|offset| offset < entry.record.offset)
    }

    /// Returns true if the writer must stop leaving out this table's rows, from `entry` on.
    fn resumes_at(&self, entry: &Entry, Change { shape, action, .. }: &Change) -> bool {
        let has_id = shape.identity.as_ref().is_some_and(|it| it.table_id == self.id);
        if *action == Action::SnapshotBegin {
            // The stored state is found by the name, and a reset of the source can change the id.
            return (has_id || shape.table == self.name) && self.was_stopped_before(entry);
        }
        // The rows can no longer be left out, because other tables have come to depend on them, or the key
        // is gone.
        has_id && action.row().is_some() && !is_separable(shape)
    }

    /// Returns true for a change of this table. The id decides, because it survives a rename.
    pub(super) fn owns(&self, Change { shape, .. }: &Change) -> bool {
        shape.identity.as_ref().map_or(shape.table == self.name, |it| it.table_id == self.id)
    }

    /// Keeps the rejected row as the probe, and follows later changes of that row, so that a
    /// correction in the source is noticed.
    fn update_probe(&mut self, entry: &Entry, change: &Change) {
        let is_rejected = self.offset == Some(entry.record.offset);
        if is_rejected && self.probe.is_none() && change.action.row().is_some() {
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

/// Makes a begin mark bring the copy's columns up to date, which other marks do not. The flag
/// `resumes_table` has no other effect, so a deferred mark gets it too. Other records are left unchanged.
fn make_begin_mark_alter_table(entry: &mut Entry) {
    let Some(Change { shape, action: Action::SnapshotBegin, .. }) = &mut entry.change else {
        return;
    };
    *shape = shape.modified(|shape| {
        if let Some(identity) = &mut shape.identity {
            identity.resumes_table = true;
        }
    });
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

/// Removes the changes of `stopped` tables from a batch. A table that resumes is removed from `stopped`.
///
/// The end of a batch can be offered again, so a second call must change nothing.
pub(super) fn leave_out(stopped: &mut Vec<StoppedTable>, batch: &mut [Entry]) {
    if stopped.is_empty() {
        return;
    }

    for entry in batch {
        let Some(change) = &entry.change else { continue };
        let resumed: Vec<_> =
            stopped.extract_if(.., |table| table.resumes_at(entry, change)).collect();

        if let Some(table) = stopped.iter_mut().find(|table| table.owns(change)) {
            if !table.admit(entry, change) {
                entry.change = None;
            }
        } else if resumed.iter().any(|table| table.alters_only_columns(&change.shape)) {
            // A restart may have lost the deferred schema change, and the read may have no row.
            make_begin_mark_alter_table(entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, identity, row, shape, streamed, table_name};

    fn record(table: &str, action: Action) -> Entry {
        let mut entry = streamed(&binding(table), action);
        entry.change.as_mut().unwrap().shape = shape(table, identity("1"));
        entry
    }

    /// Filters records of the table `orders`, whose record at offset 1 was rejected.
    fn filter(batch: &mut [Entry]) -> Option<StoppedTable> {
        for (offset, entry) in (0..).zip(&mut *batch) {
            entry.record.offset = offset;
        }

        let mut stopped = vec![StoppedTable::new("1".into(), table_name("orders"), Some(1))];
        leave_out(&mut stopped, batch);
        leave_out(&mut stopped, batch);
        stopped.pop()
    }

    fn remaining(batch: &[Entry]) -> Vec<i64> {
        batch.iter().filter(|it| it.change.is_some()).map(|it| it.record.offset).collect()
    }

    /// Returns the offsets that remain, and that of the probe.
    fn filtered(actions: Vec<Action>) -> (Vec<i64>, Option<i64>) {
        let mut batch: Vec<_> = actions.into_iter().map(|it| record("orders", it)).collect();
        let probe = filter(&mut batch).and_then(|table| table.probe);
        (remaining(&batch), probe.map(|entry| entry.record.offset))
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
        let after = |action| filtered(vec![Action::Gap, write("1", "1"), action]);

        assert_eq!(after(write("2", "2")), (vec![0], Some(1)));
        assert_eq!(after(write("1", "?")), (vec![0], None));
        assert_eq!(after(write("1", "2")), (vec![0], Some(2)));
        assert_eq!(after(Action::Delete(row(["1", "?"]))), (vec![0], Some(2)));
        assert_eq!(after(Action::Truncate), (vec![0, 2], None));
        assert_eq!(after(Action::Alter), (vec![0], None));
    }

    #[test]
    fn the_newest_change_of_columns_waits_and_a_rename_replaces_it() {
        let after = |table, action| {
            let mut batch = [Action::Gap, Action::Alter].map(|it| record("orders", it)).to_vec();
            batch.push(record(table, action));
            let deferred = filter(&mut batch).unwrap().schema_change;
            (remaining(&batch), deferred.map(|entry| entry.record.offset))
        };

        assert_eq!(after("orders", write("1", "1")), (vec![0], Some(1)));
        assert_eq!(after("orders", Action::Alter), (vec![0], Some(2)));
        assert_eq!(after("orders", Action::Truncate), (vec![0], Some(2)));
        assert_eq!(after("sales", Action::Alter), (vec![0, 2], None));
    }

    #[test]
    fn the_mark_that_resumes_a_table_brings_its_columns() {
        let actions = [Action::Gap, Action::Alter, Action::SnapshotBegin];
        let mut batch = actions.map(|it| record("orders", it));

        assert!(filter(&mut batch).is_none());
        let mark = batch[2].change.as_ref().unwrap();
        assert!(mark.shape.identity.as_ref().unwrap().resumes_table);
    }
}
