//! Decides which table changes need no new snapshot when consumers identify tables by id
//! (`consumers.follow.ids`).
//!
//! Such consumers apply a rename from its `ddl` record. They merge all partitions into one table,
//! and use a removed partition's bounds to delete its rows.

use std::collections::HashSet;

use super::Tracker;
use super::compare::{Comparer, DriftKind};
use super::state::{Doubt, FirstSnapshot, TableState};
use crate::inventory::Table;
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::offset::xid::Commit;
use crate::schema::partition::PartitionLink;

const OVERLAPS: &str = "may have rows within the bounds of a removed partition";

impl Tracker {
    /// Marks all partitions of the table `root` for a new snapshot, if `consumers.follow.ids` is
    /// set.
    ///
    /// Called when the stream shows a schema change in a partition that has since been dropped. The
    /// ids of its columns can only be guessed, and consumers apply that guess to all partitions.
    pub(crate) fn doubt_partitions(&mut self, root: u32, commit: Commit) {
        let follows_ids = self.settings.follows_ids;
        let is_below = |(oid, state): &(u32, &TableState)| {
            follows_ids && state.is_output() && state.root(*oid) == root
        };
        let partitions: Vec<u32> = self.tables().filter(is_below).map(|(oid, _)| oid).collect();
        for oid in partitions {
            let cause = "shares its columns with a dropped partition that was altered".to_owned();
            self.note_doubt(oid, Some(commit), cause);
        }
    }

    /// Returns true if no row of a table's first snapshot is newer than the LSN `at`.
    pub(crate) fn has_passed_first_snapshot(&self, name: &TableName, at: Lsn) -> bool {
        let is_passed = |first: &FirstSnapshot| {
            first.is_done() && first.ranges.iter().all(|range| range.point <= at)
        };
        self.snapshots(name).and_then(|it| it.first.as_ref()).is_none_or(is_passed)
    }

    /// Returns true if consumers can handle a table's rename to `name` at the LSN `at` without a
    /// new snapshot.
    ///
    /// This requires `consumers.follow.ids`. Snapshot progress is stored by table name, so there
    /// must also be no unfinished snapshot under the old or the new name.
    pub(super) fn can_follow(&self, old: &TableState, name: &TableName, at: Lsn) -> bool {
        let is_settled = |name: &TableName| {
            let jobs = self.jobs.tables().get(name);
            self.has_passed_first_snapshot(name, at)
                && jobs
                    .is_none_or(|table| !table.has_common_job() && table.stale_reason().is_none())
        };
        let mut names = old.output.iter().chain([name]);
        self.settings.follows_ids
            && old.first_seen.is_none()
            && old.output.is_some()
            && old.other_names.is_empty()
            && names.all(is_settled)
    }
}

impl Comparer<'_> {
    /// Returns true if the table name in a table's records has changed because of a rename, and
    /// consumers can handle the rename without a new snapshot.
    pub(super) fn is_followed(&self, table: &Table) -> bool {
        let output = self.survey.inventory.output_of(table);
        let (Some(old), Some(output)) = (self.tracker.checked(table.oid), output) else {
            return false;
        };
        old.output.as_ref() != Some(&output.name)
            && old.published_as.unwrap_or(table.oid) == output.oid
            && self.tracker.can_follow(old, &output.name, self.survey.barrier)
    }

    /// Handles a renamed, detached or dropped table when consumers identify tables by id
    /// (`consumers.follow.ids`).
    ///
    /// Returns true if the caller has nothing more to report. Either a `ddl` record is enough for
    /// consumers, or this function has requested a new snapshot of the partitioned table.
    pub(super) fn leaves_by_id(&mut self, old: &TableState, new: Option<&TableState>) -> bool {
        let settings = &self.tracker.settings;
        let inventory = &self.survey.inventory;
        if !settings.follows_ids {
            return false;
        }

        // For a table with its own name, a `ddl` record is enough if it is still published, or if a
        // followed rename has taken its name.
        let Some(root) = old.published_as else {
            let holder = old.output.as_ref().and_then(|name| self.named.get(name));
            return !old.is_under_root()
                && (new.is_some_and(|new| new.output.is_some())
                    || holder.is_some_and(|holder| self.is_followed(holder)));
        };

        // If the root has left as well, the root's own change covers its partitions.
        let root = inventory.tables.get(&root).and_then(|root| inventory.output_of(root));
        let Some(root) = root else { return true };
        let has_bounds = old.first_seen.is_none()
            && old.other_names.is_empty()
            && !settings.skipped.delete
            && old.places.iter().all(PartitionLink::is_selectable);
        let has_stayed = new.is_some_and(|new| new.has_same_attachments(old));
        if !has_bounds && !has_stayed {
            let reason = format!("{} was dropped or detached", old.name);
            self.report_whole(&root.name, reason, DriftKind::Changed);
        }
        true
    }

    /// Requests a new snapshot of each partition that may have taken over the key range of a
    /// dropped or detached partition.
    ///
    /// Consumers delete all rows within the removed partition's bounds, including rows that now
    /// belong to another partition.
    pub(super) fn refill_vacated_bounds(&mut self) {
        let tracker = self.tracker;
        let inventory = &self.survey.inventory;
        if !tracker.settings.follows_ids {
            return;
        }

        let has_left = |(oid, old): &(u32, &TableState)| {
            let new = self.result.tables.get(oid);
            !old.places.is_empty()
                && new.is_none_or(|new| old.first_seen.is_none() && !new.has_same_attachments(old))
        };
        let vacated: HashSet<u32> =
            tracker.tables().filter(has_left).map(|(oid, old)| old.root(oid)).collect();
        let may_overlap = |table: &&Table| {
            let Some(new) = self.result.tables.get(&table.oid) else { return false };
            vacated.contains(&new.root(table.oid))
                && !new.is_empty
                && !new.is_partitioned
                && (new.places.iter().any(|place| place.is_default)
                    || tracker.checked(table.oid).is_none_or(|old| !old.has_same_attachments(new)))
        };
        let overlapping: Vec<&Table> = inventory.captured().filter(may_overlap).collect();
        // The stream has already shown these partitions, but the inventory is older than they are.
        for (oid, newer) in &mut self.result.tables {
            if newer.first_seen.is_some() && vacated.contains(&newer.root(*oid)) {
                newer.doubt = Some(Doubt { commit: newer.first_seen, cause: OVERLAPS.to_owned() });
            }
        }

        let kind = match tracker.settings.snapshot.reads_data() {
            true => DriftKind::Added,
            false => DriftKind::Changed,
        };
        for table in overlapping {
            let reason = format!("{} {OVERLAPS}", table.name);
            self.report_table(table, reason, kind);
        }
    }
}
