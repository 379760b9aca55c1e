//! Converts a table's columns, as read from the catalog, to the form that stored table schemas use,
//! including column ids.

use highwater_cdc::columns::ColumnName;
use highwater_connector::{Column, TableDescription};

use super::state::TableState;
use crate::inventory::{Attribute, Inventory, Table};
use crate::schema::column_type::{ColumnFacts, json_type, type_id};
use crate::schema::identity::column_id;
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
