//! On a per-table topic, a key change is a delete, a tombstone and a create. If the create lacks an
//! unchanged value, the three become one update, so that the value survives.

use super::Entry;
use crate::record::{Action, Cell, Change};

/// Joins the parts of each key change that lie in one partition.
pub(super) fn join_key_changes(batch: &mut [Entry]) {
    for at in 0..batch.len() {
        let (earlier, [create, ..]) = batch.split_at_mut(at) else { continue };
        let Some(id) = &create.key_change else { continue };
        let Some(Change { shape, action: Action::Update { before, after, .. }, is_partial: true }) =
            &mut create.change
        else {
            continue;
        };
        let is_delete = |it: &&mut Entry| it.change.is_some() && it.key_change.as_ref() == Some(id);
        let Some(delete) = earlier.iter_mut().rev().take(2).find(is_delete) else { continue };
        let is_same =
            |old: &mut Change| old.shape.table == shape.table && old.shape.key == shape.key;
        let Some(old) = delete.change.take_if(is_same) else { continue };
        *before = old.action.row().map(|row| {
            let mut key = vec![Cell::Missing; after.len()];
            shape.key.iter().for_each(|at| key[*at] = row[*at].clone());
            key
        });
    }
}
