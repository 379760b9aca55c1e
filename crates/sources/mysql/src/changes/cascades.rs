//! Notes the foreign key actions that are not logged, and keeps running snapshots correct.

use highwater_cdc::apply::reached_keys;
use highwater_cdc::source::Name as _;
use highwater_connector::{Cascade, CascadeColumn, KeyAction};

use super::transaction::{Delivery, Images};
use crate::binlog::rows::Field;
use crate::name::TableName;
use crate::schema::Layout;
use crate::source::Context;
use crate::tracking::{Job, Reach};

/// Returns true if `change`, a change to a parent row, may trigger the `ON DELETE` or `ON UPDATE`
/// action of the foreign key `key`.
fn may_trigger(key: &Cascade, layout: &Layout, change: Images<'_>) -> bool {
    match change {
        [Some(_), None] => key.on_delete != KeyAction::None,
        [Some(old), Some(new)] => {
            let may_change = |column: &CascadeColumn| {
                let index = layout.definition.index_of(&column.name);
                index.is_none_or(|at| new[at] != Field::Absent && new[at] != old[at])
            };
            key.on_update != KeyAction::None
                && (key.parent_columns.is_empty() || key.parent_columns.iter().any(may_change))
        }
        [None, _] => false,
    }
}

/// Returns true if `ON UPDATE CASCADE` on `key` can change the primary key of a `child` row while
/// that table's snapshot is running. The snapshot could then miss the row.
fn moves_unread_rows(cx: &Context, child: &TableName, key: &Cascade) -> bool {
    let table = cx.state.tables().get(child).and_then(|known| known.definition());
    key.on_update == KeyAction::Cascade
        && cx.jobs.job(child).is_some_and(|job| job.cursor.began.is_some())
        && table
            .is_some_and(|table| key.columns.iter().any(|column| table.key.contains(&column.name)))
}

/// Queues a new snapshot of the table `name`, unless an equivalent one is queued and has not
/// started. A running snapshot is completed first.
fn queue_snapshot(cx: &mut Context, name: &TableName) {
    let reason = "a foreign key changed its rows during a snapshot";
    cx.jobs.fail_baseline(name, reason);
    let condition = cx.settings.snapshot_condition(name);
    cx.jobs.change_table(name, |table| {
        if table.jobs.iter().all(|job| job.cursor.began.is_some() || job.condition != condition) {
            let reason = Some(reason.to_owned());
            table.jobs.push_back(Job { reason, condition, ..Job::default() });
        }
    });
}

impl Delivery<'_> {
    /// Stores the tables that `change` may alter through foreign keys.
    pub(super) fn note_cascades(
        &mut self,
        cascades: &[Cascade],
        layout: &Layout,
        change: Images<'_>,
    ) {
        for (first, key) in cascades.iter().enumerate() {
            if Some(&key.parent_id) != layout.definition.id.as_ref()
                || !may_trigger(key, layout, change)
            {
                continue;
            }
            for index in reached_keys(&Vec::from_iter(cascades), first) {
                let id = &cascades[index].table_id;
                if !self.cx.state.header().own.cascaded.contains(id) {
                    self.cx.state.header_mut().own.cascaded.insert(id.clone());
                }
            }
        }
    }

    /// Queues a new snapshot of each child table for which consumers cannot reproduce the foreign
    /// key actions that `change` triggers.
    ///
    /// Consumers need the parent rows to reproduce an action, and may lack them while snapshots are
    /// unfinished. `is_delivered` is false if `change` is skipped because the parent's first
    /// snapshot has yet to read the row.
    pub(super) fn cascade_during_snapshots(
        &mut self,
        name: &TableName,
        cascades: &[Cascade],
        layout: &Layout,
        change: Images<'_>,
        is_delivered: bool,
    ) {
        let has_this_parent =
            |key: &&Cascade| Some(&key.parent_id) == layout.definition.id.as_ref();
        let direct =
            cascades.iter().filter(has_this_parent).filter(|key| may_trigger(key, layout, change));
        // Each key comes with whether consumers have all parent rows that the change reached.
        let mut pending: Vec<_> = direct.map(|key| (key, is_delivered)).collect();
        let mut followed = Vec::new();
        let is_update = change[1].is_some();
        while let Some((key, has_parents)) = pending.pop() {
            let Some(child) = TableName::parse(&key.table) else { continue };
            self.tracker.unchanged.remove(&child);
            if let Some(window) = self.window.as_mut().filter(|window| window.table == child) {
                window.has_cascades = true;
            }

            // In a cycle, the action passes through rows that a new consumer may not have yet.
            let is_cycle = key.table_id == key.parent_id
                || Some(&key.table_id) == layout.definition.id.as_ref();
            let has_begun = self.cx.jobs.job(&child).is_some_and(|job| job.cursor.began.is_some());
            if is_cycle && has_begun || is_update && moves_unread_rows(self.cx, &child, key) {
                self.cx
                    .jobs
                    .fail_baseline(&child, "a foreign key changed its rows while it was read");
            }

            let job = self.cx.jobs.job(&child);
            let is_complete = has_parents && job.is_none_or(|job| !job.is_first);
            let has_rows = job.is_none_or(|job| job.cursor.reach != Reach::Nothing);
            if let Some(watch) = &mut self.tracker.direct {
                watch.note_cascade(name, &child, has_rows);
            }
            if has_rows && (!has_parents || is_update && moves_unread_rows(self.cx, &child, key)) {
                queue_snapshot(self.cx, &child);
            }
            // Follow the action to the child's own children, at most once for each table and flag.
            if !followed.contains(&(&key.table_id, is_complete)) {
                followed.push((&key.table_id, is_complete));
                let next = cascades.iter().filter(|next| next.parent_id == key.table_id);
                pending.extend(next.map(|next| (next, is_complete)));
            }
        }
    }
}
