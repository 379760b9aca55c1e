//! Merges the three records of a primary key change into one update. A per-table topic represents a
//! key change as a delete, a tombstone and a create.
//!
//! The update keeps unchanged column values, and makes foreign keys act as they did in the source.

use std::collections::HashSet;

use highwater_connector::remedy::DISCARDS;
use highwater_connector::{advice, remedy};

use super::{Entry, Item};
use crate::error::{SinkError, bad_record};
use crate::shared::record::{Action, Cell, Change, Row, Shape};

/// Merges the delete record and the create record of a primary key change into one update, if the
/// create lacks a column value. The update keeps that value from the old row.
///
/// The delete must directly precede the create. Otherwise the old row may be gone or outdated, so
/// the create is marked as a bad record.
pub(super) fn join_key_changes(batch: &mut [Entry]) {
    for at in 0..batch.len() {
        let (earlier, [Entry { item: create, .. }, ..]) = batch.split_at_mut(at) else { continue };
        let Some(id) = &create.key_change else { continue };
        // A create that lacks values was decoded as a partial update without an old row.
        let Some(Change { shape, action, is_partial: true }) = &mut create.change else { continue };
        let Action::Update { before: before @ None, inserts, .. } = action else { continue };

        match take_old_key(earlier, id, shape) {
            Some(key) => *before = Some(key),
            None => create.problem = inserts.then(|| Box::new(lost_value_error())),
        }
    }
}

/// Merges the delete record and the create record of a primary key change into one update, if the
/// create has all column values.
///
/// The target table of each entry must already be resolved.
pub(super) fn join_whole_rows(batch: &mut [Entry]) {
    for at in 0..batch.len() {
        let (earlier, [Entry { item: create, .. }, ..]) = batch.split_at_mut(at) else { continue };
        let Item { key_change: Some(id), binding: Some(binding), problem: None, .. } = create
        else {
            continue;
        };
        let Some(Change { shape, action, .. }) = &mut create.change else { continue };

        if let Action::Upsert(after) = action
            && binding.can_move_rows()
            && let Some(key) = take_old_key(earlier, id, shape)
        {
            *action =
                Action::Update { before: Some(key), after: std::mem::take(after), inserts: true };
        }
    }
}

/// Flags the SQL Server deletes that are really the first half of an update, because the same
/// transaction writes their key again.
///
/// SQL Server logs some updates as a delete and an insert. Such a delete does not affect child
/// rows.
pub(super) fn mark_replaced_rows(batch: &mut [Entry]) {
    // The batch is read backwards, so this holds the keys that are written after the current entry.
    let mut written_later = HashSet::new();
    for Entry { hw, item: Item { change, is_replaced, .. }, .. } in batch.iter_mut().rev() {
        let Some(Change { shape, action, .. }) = &*change else { continue };
        let Some(row) = action.row() else { continue };
        if !shape.is_from_sql_server() {
            continue;
        }

        let key: Vec<_> = shape.key.iter().map(|at| &row[*at]).collect();
        let identity = (&shape.table, hw.as_ref().map(|hw| &hw.position), key);
        match action {
            Action::Delete(_) => *is_replaced = written_later.contains(&identity),
            _ => drop(written_later.insert(identity)),
        }
    }
}

/// Removes the delete record of the primary key change `id` from `earlier`. Returns the deleted key
/// as a row with the columns of `shape`.
fn take_old_key(earlier: &mut [Entry], id: &str, shape: &Shape) -> Option<Row> {
    let is_part = |it: &&mut Entry| it.key_change.as_deref() == Some(id);
    let is_same = |old: &mut Change| old.shape.table == shape.table && old.shape.key == shape.key;

    // A tombstone and a boundary can lie in between.
    let mut near = earlier.iter_mut().rev().take(3).filter(|it| it.change.is_some());
    let delete = near.next().filter(is_part).filter(|it| it.problem.is_none())?;
    let old = delete.change.take_if(is_same)?;
    let row = old.action.row()?;

    let mut key = vec![Cell::Missing; shape.columns.len()];
    for &at in &shape.key {
        key[at] = row[at].clone();
    }
    Some(key)
}

fn lost_value_error() -> SinkError {
    let what = "it changes the key and lacks an unchanged value, which cannot be taken from the old row \
                because the delete is in another partition or is not applied with it";
    let remedy = advice!(
        "skip such records: {}; then restore their rows with a snapshot of the table, {DISCARDS}. To prevent \
         this, read a trail, or make the source log whole rows",
        remedy::Action::set("errors.tolerance", "all")
    );
    bad_record(what).with_remedy(remedy)
}
