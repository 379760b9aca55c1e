//! Converts the stored data of earlier releases to today's form. No I/O.

use highwater_cdc::columns::ColumnName;
use highwater_cdc::schema::At;

use crate::inventory::{Attribute, Inventory};
use crate::schema::identity::{column_id, unproven_id};
use crate::tracking::state::TableState;

/// Assigns ids to the columns of a table schema that Highwater 0.2.0 stored without ids.
///
/// The ids are derived from the column numbers in `state`, which may be older or newer than the
/// schema. If a column's number cannot be found and the column may have been renamed, its name is
/// returned.
pub(crate) fn assign_column_ids(
    columns: &mut [ColumnName],
    oid: u32,
    state: &TableState,
    inventory: &Inventory,
    at: At<'_>,
) -> Option<String> {
    let table = inventory.tables.get(&oid);
    let live = table.map_or(&[][..], |table| &table.columns);
    let stored = |name: &str| state.columns.iter().find(|it| it.name == name).map(|it| it.number);
    let former = |name: &str| {
        let column = state.columns.iter().find(|it| it.former_name.as_deref() == Some(name));
        column.map(|column| column.number)
    };
    let is_current = columns.iter().map(|it| &it.name).eq(state.columns.iter().map(|it| &it.name));
    // Look up each column's number by its former name, then in the state, then in the catalog.
    let mut numbers: Vec<Option<i16>> =
        columns.iter().map(|column| former(&column.name).filter(|_| !is_current)).collect();
    let in_catalog = |name: &str| live.iter().find(|it| it.name == name).map(|it| it.number);
    for find in [&stored as &dyn Fn(&str) -> Option<i16>, &in_catalog] {
        for (index, column) in columns.iter().enumerate() {
            let free = find(&column.name).filter(|number| !numbers.contains(&Some(*number)));
            numbers[index] = numbers[index].or(free);
        }
    }

    // Columns never change their order, so some matches are wrong. Keep those at the same position.
    if !numbers.iter().flatten().is_sorted() {
        let is_in_place = |(index, number): (usize, &Option<i16>)| {
            number.filter(|number| state.columns.get(index).is_some_and(|it| it.number == *number))
        };
        numbers = numbers.iter().enumerate().map(is_in_place).collect();
    }

    let root = table.map_or(oid, |table| inventory.root(table).oid);
    let in_root = |number: i16| match (table, live.iter().find(|column| column.number == number)) {
        (Some(table), Some(column)) => Some(inventory.number_in_root(table, column)),
        _ => (root == oid).then_some(number),
    };
    for (column, number) in columns.iter_mut().zip(&numbers) {
        column.id = Some(match number.and_then(in_root) {
            Some(number) => column_id(root, number),
            None => unproven_id(root, &column.name, at),
        });
    }

    let may_be_renamed = |column: &Attribute| {
        let stored = state.column(column.number);
        !numbers.contains(&Some(column.number))
            && (columns.iter().any(|described| described.name == column.name)
                || stored.is_none_or(|it| it.former_name.is_some() || it.name != column.name))
    };
    let unnumbered = numbers.iter().position(Option::is_none).and_then(|index| columns.get(index));
    unnumbered.filter(|_| live.iter().any(may_be_renamed)).map(|column| column.name.clone())
}
