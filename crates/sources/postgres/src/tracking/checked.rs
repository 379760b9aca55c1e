//! Converts a table's columns, as read from the catalog, to the form that stored table schemas use,
//! including column ids.

use highwater_cdc::columns::ColumnName;
use highwater_cdc::schema::At;
use highwater_connector::{Column, TableDescription};

use super::state::TableState;
use crate::inventory::{Attribute, Inventory, Table};
use crate::schema::column_type::{ColumnFacts, json_type, type_id};
use crate::schema::identity::{column_id, unproven_id};
use crate::schema::table_schema::TableFacts;

/// The published columns of a table, as read from the catalog, with their column ids.
#[derive(Debug)]
pub(crate) struct CheckedColumns {
    pub(crate) columns: Vec<Column>,
    /// The id of each column. For a generated column, also the ids of the columns from which it is
    /// computed.
    pub(crate) origins: Vec<ColumnName>,
    /// The numbers (`attnum`) of the table's dropped columns. For a partition, these are the
    /// dropped columns of the topmost partitioned table.
    pub(crate) dropped: Vec<i16>,
}

impl CheckedColumns {
    pub(crate) fn of(inventory: &Inventory, table: &Table) -> Self {
        let root = inventory.root(table);
        let id = |column: &Attribute| column_id(root.oid, inventory.number_in_root(table, column));
        let published = || table.columns.iter().filter(|column| inventory.publishes(table, column));
        // Part of a key does not identify a row.
        let has_key = table.key.iter().all(|name| published().any(|column| column.name == *name));
        let column = |column: &Attribute| Column {
            id: Some(id(column)),
            name: column.name.clone(),
            source_type: column.type_name.clone(),
            json_type: json_type(column.base_type).to_owned(),
            nullable: column.is_nullable,
            key: has_key && table.key.contains(&column.name),
            type_id: type_id(column.type_oid, column.type_modifier),
        };
        let origin = |column: &Attribute| {
            let sources =
                table.columns.iter().filter(|it| column.computed_from.contains(&it.number));
            ColumnName {
                id: Some(id(column)),
                name: column.name.clone(),
                computed_from: sources.map(id).collect(),
                ..ColumnName::default()
            }
        };
        let is_dropped = |number: &i16| root.columns.iter().all(|column| column.number != *number);
        Self {
            columns: published().map(column).collect(),
            origins: published().map(origin).collect(),
            dropped: (1..=root.last_column).filter(is_dropped).collect(),
        }
    }

    /// Builds a table schema, without ids, from the published columns that also appear in `state`.
    /// The column names are taken from `state`.
    pub(crate) fn as_stored(
        inventory: &Inventory,
        table: &Table,
        state: &TableState,
    ) -> TableDescription {
        let published = table.columns.iter().filter(|column| inventory.publishes(table, column));
        let stored = |(attribute, column): (&Attribute, Column)| {
            Some(Column { id: None, name: state.column(attribute.number)?.name.clone(), ..column })
        };
        let columns =
            published.zip(Self::of(inventory, table).columns).filter_map(stored).collect();
        TableDescription { table: state.name.to_string(), columns, ..TableDescription::default() }
    }

    /// Returns true if the stored schema `description` has the same column ids, names, types and
    /// key as these columns.
    pub(crate) fn equal(&self, description: &TableDescription) -> bool {
        let [own, described] = [&self.columns, &description.columns]
            .map(|columns| columns.iter().map(|it| (&it.id, &it.name, &it.type_id, it.key)));
        own.eq(described)
    }

    /// Returns the table's key and column types in the form needed to build a schema version. The
    /// types are included only if Debezium's value formats are in use (`has_modes`).
    pub(crate) fn facts(&self, table: &Table, has_modes: bool) -> TableFacts {
        let column = |column: &Attribute| {
            let facts = ColumnFacts {
                oid: column.base_type,
                modifier: column.type_modifier,
                money_scale: 2,
                ..ColumnFacts::default()
            };
            (column.name.clone(), facts)
        };
        let with_type_id = |attribute: &Attribute| {
            let (name, facts) = column(attribute);
            let type_id = self.columns.iter().find(|it| it.name == name)?.type_id.clone();
            Some((name, ColumnFacts { type_id, ..facts }))
        };

        TableFacts {
            description_columns: table.columns.iter().filter_map(with_type_id).collect(),
            description_key: table.key.clone(),
            columns: table.columns.iter().filter(|_| has_modes).map(column).collect(),
            key: table.key.clone(),
            lacks_key: self.columns.iter().all(|column| !column.key),
            ..TableFacts::default()
        }
    }
}

/// Assigns ids to the columns of a table schema that Highwater 0.2.0 stored without ids.
///
/// The ids are derived from the column numbers in `state`, which may be older or newer than the
/// schema. If a column's number cannot be found and the column may have been renamed, its name is
/// returned.
pub(crate) fn assign_legacy_ids(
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
