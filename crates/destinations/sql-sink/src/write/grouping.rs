//! Divides a batch into the groups of records that are applied together, and halves a group that the
//! target rejects.

use std::ops::Range;
use std::sync::Arc;

use super::{Entry, is_cleanup};
use crate::shared::record::Action;
use crate::shared::sql::Binding;

/// The category of a queued record. Only records of the same category are applied together.
#[derive(PartialEq, Eq)]
pub(super) enum EntryKind {
    Rows,
    Cleanups,
    Truncates,
    Alone,
}

impl EntryKind {
    pub(super) fn of(entry: &Entry) -> Self {
        if entry.problem.is_some() || entry.follows_skip {
            return Self::Alone;
        }

        match entry.change.as_ref().map(|change| &change.action) {
            Some(Action::SnapshotBegin | Action::SnapshotEnd | Action::Gap) => Self::Alone,
            Some(Action::Truncate) => Self::Truncates,
            _ if is_cleanup(entry) => Self::Cleanups,
            _ => Self::Rows,
        }
    }
}

/// Returns the table of a snapshot's row, if that table has no key.
pub(super) fn keyless_read(entry: &Entry) -> Option<&Binding> {
    let binding = entry.binding.as_deref().filter(|binding| binding.shape.key.is_empty())?;
    // Only a change from the source's log has a lane.
    let is_read = entry.hw.as_ref().is_some_and(|hw| hw.lane.is_none());
    let has_row = entry.change.as_ref().is_some_and(|change| change.action.row().is_some());
    (is_read && has_row).then_some(binding)
}

/// Returns true if a record is a row change that may leave its place among similar records.
pub(super) fn is_movable(entry: &Entry) -> bool {
    EntryKind::of(entry) == EntryKind::Rows && keyless_read(entry).is_none()
}

/// Returns true if neither record triggers a foreign key action, or both are deletes from the same
/// table.
pub(super) fn have_same_actions(first: &Entry, second: &Entry) -> bool {
    match (&first.parent_change, &second.parent_change) {
        (Some(first), Some(second)) => {
            Arc::ptr_eq(&first.cascades, &second.cascades)
                && first.new.is_none()
                && second.new.is_none()
        }
        (first, second) => first.is_none() && second.is_none(),
    }
}

/// Returns true if two adjacent records can be applied in one group.
fn belong_together(first: &Entry, second: &Entry) -> bool {
    let kind = EntryKind::of(first);
    // The rows of a snapshot without a key are written or declined together.
    let read_table = |entry: &Entry| keyless_read(entry).map(|binding| binding.shape.id);

    kind != EntryKind::Alone
        && kind == EntryKind::of(second)
        && have_same_actions(first, second)
        && read_table(first) == read_table(second)
}

/// The groups of a batch that are still to be applied, as ranges of its indexes.
pub(super) struct PendingGroups {
    /// The groups, with the next one last.
    ranges: Vec<Range<usize>>,
    /// The end of the last group that has failed.
    failed_until: usize,
}

impl PendingGroups {
    /// Groups the entries of `batch` from the index `start`.
    pub(super) fn new(batch: &[Entry], mut start: usize) -> Self {
        let mut ranges = Vec::new();
        for group in batch[start..].chunk_by(belong_together) {
            ranges.push(start..start + group.len());
            start += group.len();
        }

        ranges.reverse();
        Self { ranges, failed_until: 0 }
    }

    pub(super) fn pop(&mut self) -> Option<Range<usize>> {
        self.ranges.pop()
    }

    /// Returns true if the entry at `index` is part of a group that has failed.
    pub(super) fn has_failed(&self, index: usize) -> bool {
        index < self.failed_until
    }

    /// Queues the halves of a failed group. Returns false if the group cannot be split.
    ///
    /// Splitting finds the bad record. It also ends in the source's order of statements, in case
    /// grouping caused the error.
    pub(super) fn split(&mut self, batch: &[Entry], group: Range<usize>) -> bool {
        let kind = EntryKind::of(&batch[group.start]);
        if group.len() < 2 || !matches!(kind, EntryKind::Rows | EntryKind::Cleanups) {
            return false;
        }

        let middle = group.start + group.len() / 2;
        self.failed_until = self.failed_until.max(group.end);
        self.ranges.extend([middle..group.end, group.start..middle]);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{
        binding, delete, keyless_binding, snapshot_row, streamed, upsert,
    };

    #[test]
    fn marks_truncates_cleanups_and_reads_without_a_key_end_a_group() {
        let orders = binding("orders");
        let mut half_of_key_change = delete(&orders, ["2", "?"]);
        half_of_key_change.key_change = Some("1".to_owned());
        let batch = [
            upsert(&orders, ["1", "1"]),
            delete(&binding("users"), ["1", "?"]),
            half_of_key_change,
            streamed(&orders, Action::Truncate),
            streamed(&binding("users"), Action::Truncate),
            streamed(&orders, Action::SnapshotBegin),
            streamed(&orders, Action::SnapshotEnd),
            snapshot_row(&keyless_binding("log"), ["1", "1"]),
            snapshot_row(&keyless_binding("notes"), ["1", "1"]),
        ];

        let mut groups = PendingGroups::new(&batch, 0);
        let ranges: Vec<_> = std::iter::from_fn(|| groups.pop()).collect();

        assert_eq!(ranges, [0..2, 2..3, 3..5, 5..6, 6..7, 7..8, 8..9]);
    }

    #[test]
    fn halving_finds_the_bad_record_and_keeps_the_order() {
        let orders = binding("orders");
        let mut batch = vec![upsert(&orders, ["1", "1"]); 7];
        batch.push(streamed(&orders, Action::Truncate));

        let mut groups = PendingGroups::new(&batch, 1);
        let mut handled = Vec::new();
        while let Some(range) = groups.pop() {
            if !range.contains(&5) || !groups.split(&batch, range.clone()) {
                handled.push(range);
            }
        }

        assert_eq!(handled, [1..4, 4..5, 5..6, 6..7, 7..8]);
        assert!(groups.has_failed(6));
        assert!(!groups.has_failed(7));
    }

    #[test]
    fn the_tables_of_one_truncate_are_never_split() {
        let batch = ["orders", "users"].map(|name| streamed(&binding(name), Action::Truncate));
        assert!(!PendingGroups::new(&batch, 0).split(&batch, 0..2));
    }
}
