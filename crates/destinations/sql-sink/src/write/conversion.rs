//! Converts the values of bound records to the types of their target columns.

use std::sync::Arc;

use super::key_change::{join_whole_rows, mark_replaced_rows};
use super::{Entry, Item};
use crate::error::{Result, unreadable};
use crate::shared::record::{Action, Cell, Membership, Shape};
use crate::shared::settings::{Settings, WriteMode};
use crate::shared::sql::Binding;
use crate::shared::types::Conversions;

/// Converts the values of each change, and joins the records that belong together.
pub(super) fn convert_batch(settings: &Settings, batch: &mut [Entry]) {
    for entry in &mut *batch {
        convert_entry(settings, entry);
    }

    if settings.write_mode == WriteMode::Mirror {
        join_whole_rows(batch);
        mark_replaced_rows(batch);
    }
}

/// Converts the values of a change to the types of its target columns, unless that has been done.
/// Removes a change that has no target table.
pub(super) fn convert_entry(settings: &Settings, entry: &mut Item) {
    if entry.problem.is_some() || std::mem::replace(&mut entry.is_converted, true) {
        return;
    }

    let Some(change) = &mut entry.change else { return };
    match (&entry.binding, entry.absent.take()) {
        (Some(binding), _) => {
            if change.shape.id != binding.shape.id {
                change.shape = Arc::clone(&binding.shape);
            }
            name_partition(&binding.shape, &mut change.action);
            match fit_action(settings, binding, &mut change.action) {
                Ok(conversions) => entry.conversions = conversions,
                Err(error) => entry.problem = Some(Box::new(error)),
            }
        }
        // The target table is absent. The change keeps a shape that names it.
        (None, Some(shape)) if change.action != Action::Alter => change.shape = shape,
        (None, _) => entry.change = None,
    }
}

fn fit_action(settings: &Settings, binding: &Binding, action: &mut Action) -> Result<Conversions> {
    let (old, new) = action.rows_mut();
    let mut conversions = Conversions::default();

    // Only the conversions of the new row are counted.
    for (row, is_old) in [(old, true), (new, false)] {
        let Some(row) = row else { continue };
        let converted = binding.fit(settings, row, is_old)?;
        if !is_old {
            conversions = converted;
        }

        if row.iter().all(|cell| *cell == Cell::Missing) && !binding.needs_no_values() {
            return Err(unreadable("it has neither a key nor a value of any column"));
        }
    }
    Ok(conversions)
}

/// Stores the source partition's id in the `__source_partition` column of the action's rows, if the
/// table has that column.
fn name_partition(shape: &Shape, action: &mut Action) {
    let Some(partition) = shape.partition().filter(|own| own.membership == Membership::Column)
    else {
        return;
    };

    let (old, new) = action.rows_mut();
    for row in old.into_iter().chain(new) {
        row.push(Cell::Text(partition.id.as_str().into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, delete, row, settings, upsert};

    fn converted<const N: usize>(mut batch: [Entry; N]) -> [Entry; N] {
        convert_batch(&settings(&[]), &mut batch);
        batch
    }

    #[test]
    fn a_record_without_values_is_bad_and_one_without_a_table_is_left_out() {
        let orders = binding("orders");
        let mut unbound = upsert(&orders, ["1", "1"]);
        unbound.binding = None;

        let [empty, unbound] = converted([upsert(&orders, ["?", "?"]), unbound]);

        assert!(empty.problem.is_some());
        assert!(unbound.change.is_none() && unbound.problem.is_none());
    }

    #[test]
    fn the_halves_of_a_key_change_become_one_update() {
        let orders = binding("orders");
        let mut batch = [delete(&orders, ["1", "5"]), upsert(&orders, ["2", "5"])];
        for entry in &mut batch {
            entry.key_change = Some("first".to_owned());
        }

        let [old, new] = converted(batch);

        let before = Some(row(["1", "?"]));
        let update = Action::Update { before, after: row(["2", "5"]), inserts: true };
        assert!(old.change.is_none());
        assert_eq!(new.action().unwrap().1, &update);
    }

    #[test]
    fn the_halves_of_different_key_changes_stay_apart() {
        let orders = binding("orders");
        let mut batch = [delete(&orders, ["1", "5"]), upsert(&orders, ["2", "5"])];
        batch[0].key_change = Some("first".to_owned());
        batch[1].key_change = Some("second".to_owned());

        let [old, new] = converted(batch);

        assert!(old.change.is_some());
        assert_eq!(new.action().unwrap().1, &Action::Upsert(row(["2", "5"])));
    }
}
