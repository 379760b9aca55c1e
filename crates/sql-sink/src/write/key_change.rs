//! On a per-table topic, a key change is a delete, a tombstone and a create. If the create lacks an
//! unchanged value, the three become one update, so that the value survives.

use highwater_connector::ConnectorError;

use super::Entry;
use crate::error::{bad_record, patch};
use crate::record::{Action, Cell, Change};

/// Joins the parts of each key change. A create whose delete does not directly precede it is a bad
/// record: the old row may be gone, or may still lack earlier changes from its own partition.
pub(super) fn join_key_changes(batch: &mut [Entry]) {
    for at in 0..batch.len() {
        let (earlier, [create, ..]) = batch.split_at_mut(at) else { continue };
        let Some(id) = &create.key_change else { continue };
        let Some(Change { shape, action, is_partial: true }) = &mut create.change else { continue };
        let Action::Update { before, after, inserts } = action else { continue };
        let is_delete = |it: &&mut Entry| it.change.is_some() && it.key_change.as_ref() == Some(id);
        let is_same =
            |old: &mut Change| old.shape.table == shape.table && old.shape.key == shape.key;
        // A tombstone and a boundary can lie in between.
        let delete = earlier.iter_mut().rev().take(3).find(is_delete);
        let Some(old) = delete.and_then(|delete| delete.change.take_if(is_same)) else {
            create.problem = inserts.then(|| Box::new(value_lost()));
            continue;
        };
        *before = old.action.row().map(|row| {
            let mut key = vec![Cell::Missing; after.len()];
            shape.key.iter().for_each(|at| key[*at] = row[*at].clone());
            key
        });
    }
}

fn value_lost() -> ConnectorError {
    let what = "it changes the key and lacks an unchanged value, which cannot be taken from the old row \
                because the delete is in another partition or is not applied with it";
    let remedy = format!(
        "skip such records: {}; then request a snapshot of the table, which restores their rows. To prevent \
         this, read a trail, or make the source log whole rows",
        patch("errors.tolerance=all")
    );
    ConnectorError { remedy, ..bad_record(what) }
}
