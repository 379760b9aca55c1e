//! Reads the captured tables with their columns and keys, from the views of all containers.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::definitions::{Column, Delivery, Name, Table};
use highwater_oracle::schema::is_system_column;
use highwater_oracle::settings::Settings;
use highwater_oracle::{
    ColumnLayout, SessionError, SupplementalLogging, TableLayout, TableName, UniqueIndex,
};

use crate::cells::Cells;
use crate::containers::Containers;
use crate::dictionary;
use crate::link::Link;
use crate::statement::{Statement, is_in, literal};

/// Queries that return rows for many tables at once.
struct BulkViews<'a> {
    link: &'a mut Link,
    containers: &'a Containers,
    /// The owners of the tables, as literals.
    owners: Vec<String>,
    in_list_max: usize,
}

impl<'a> BulkViews<'a> {
    fn new<'b>(
        link: &'a mut Link,
        containers: &'a Containers,
        settings: &Settings,
        owners: impl Iterator<Item = &'b String>,
    ) -> Self {
        let owners = Vec::from_iter(BTreeSet::from_iter(owners.map(|name| literal(name))));
        Self { link, containers, owners, in_list_max: settings.queries.in_list_max }
    }

    /// Returns the rows of a view by table. `owner` is the view's column for the table's owner, and
    /// `rest` follows the condition on it.
    fn by_table<T>(
        &mut self,
        [view, owner, columns, rest]: [&str; 4],
        read: impl Fn(&mut Cells) -> Result<T, SessionError>,
    ) -> Result<BTreeMap<Name, Vec<T>>, SessionError> {
        let from = format!("{view} WHERE {} {rest}", is_in(owner, &self.owners, self.in_list_max));
        let query = Statement::select(&format!("CON_ID, {owner}, TABLE_NAME, {columns}"), &from);
        let mut all = BTreeMap::<_, Vec<_>>::new();
        self.link.list(query, |row| {
            let name = Name::new(self.containers.name_of(row.number()?), row.text()?, row.text()?);
            all.entry(name).or_default().push(read(row)?);
            Ok(())
        })?;
        Ok(all)
    }
}

/// A row of `CDB_TAB_COLS`.
struct CatalogColumn {
    layout: ColumnLayout,
    /// `None` for an invisible column.
    position: Option<u32>,
    is_hidden: bool,
    is_virtual: bool,
}

fn read_catalog_column(row: &mut Cells) -> Result<CatalogColumn, SessionError> {
    let name = row.text()?;
    let type_name = row.text()?;
    let characters = row.number_or_zero()?;
    let bytes = row.number_or_zero()?;
    let length = Some(if type_name == "RAW" { bytes } else { characters }).filter(|it| *it > 0);
    let precision = row.optional_number()?;
    let scale = row.optional_number()?;
    let is_nullable = row.is("Y")?;
    let position = row.optional_number()?;
    let is_hidden = row.is("YES")?;
    // Oracle lists an XMLTYPE column as virtual, although its values are stored.
    let is_virtual = row.is("YES")? && type_name != "XMLTYPE";
    let layout = ColumnLayout { name, type_name, length, precision, scale, is_nullable };
    Ok(CatalogColumn { layout, position, is_hidden, is_virtual })
}

fn table_name(name: &Name) -> TableName {
    TableName { pdb: name.container.clone(), owner: name.schema.clone(), table: name.name.clone() }
}

/// Returns the captured tables with their columns, in the order of their names.
pub(crate) fn read(
    link: &mut Link,
    containers: &Containers,
    settings: &Settings,
) -> Result<Vec<Table>, SessionError> {
    let filter = settings.tables.tables.clone().within(settings.database.pdbs.clone());
    let objects = dictionary::table_objects(link, containers)?.into_iter();
    let names: BTreeSet<_> =
        objects.map(|object| object.table).filter(|name| filter.captures(name)).collect();
    let columns = "COLUMN_NAME, DATA_TYPE, CHAR_LENGTH, DATA_LENGTH, DATA_PRECISION, DATA_SCALE, \
                   NULLABLE, COLUMN_ID, HIDDEN_COLUMN, VIRTUAL_COLUMN";
    let mut views =
        BulkViews::new(link, containers, settings, names.iter().map(|name| &name.owner));
    let mut all = views.by_table(["CDB_TAB_COLS", "OWNER", columns, ""], read_catalog_column)?;
    all.retain(|name, _| names.contains(&table_name(name)));

    let table = |(name, mut columns): (Name, Vec<CatalogColumn>)| {
        columns.retain(|own| !(own.is_hidden && is_system_column(&own.layout.name)));
        // Invisible columns have no position, and sort last by name.
        columns.sort_by_key(|own| (own.position.is_none(), own.position, own.layout.name.clone()));
        let own = table_name(&name);
        let column = |CatalogColumn { layout, is_virtual, .. }: CatalogColumn| Column {
            declared: layout.declared_type(),
            is_nullable: layout.is_nullable,
            delivery: match settings.tables.columns.delivery(&own, &layout.name) {
                Delivery::Values | Delivery::Masked if is_virtual => Delivery::Uncaptured,
                delivery => delivery,
            },
            name: layout.name,
            ..Default::default()
        };
        Table {
            columns: columns.into_iter().map(column).collect(),
            name,
            is_captured: true,
            ..Default::default()
        }
    };
    Ok(all.into_iter().map(table).collect())
}

/// Gives each table the key that a task would choose, if there is one.
pub(super) fn add_keys(
    link: &mut Link,
    containers: &Containers,
    settings: &Settings,
    tables: &mut [Table],
) -> Result<(), SessionError> {
    let mut views =
        BulkViews::new(link, containers, settings, tables.iter().map(|it| &it.name.schema));
    let pair = |row: &mut Cells| Ok((row.text()?, row.text()?));
    let is_key = "AND CONSTRAINT_TYPE = 'P' AND STATUS = 'ENABLED'";
    let keys =
        views.by_table(["CDB_CONSTRAINTS", "OWNER", "CONSTRAINT_NAME", is_key], Cells::text)?;

    let columns = "CONSTRAINT_NAME, COLUMN_NAME";
    let order = "AND POSITION IS NOT NULL ORDER BY POSITION";
    let key_columns = views.by_table(["CDB_CONS_COLUMNS", "OWNER", columns, order], pair)?;

    let is_unique = "AND UNIQUENESS = 'UNIQUE' AND STATUS IN ('VALID', 'N/A')";
    let indexes =
        views.by_table(["CDB_INDEXES", "TABLE_OWNER", "INDEX_NAME", is_unique], Cells::text)?;
    let columns = "INDEX_NAME, COLUMN_NAME";
    let order = "ORDER BY COLUMN_POSITION";
    let index_columns = views.by_table(["CDB_IND_COLUMNS", "TABLE_OWNER", columns, order], pair)?;

    for table in tables {
        let columns_of = |all: &BTreeMap<Name, Vec<(String, String)>>, object: &String| {
            let own = all.get(&table.name).into_iter().flatten().filter(|(of, _)| of == object);
            own.map(|(_, column)| column.clone()).collect::<Vec<_>>()
        };
        let stored = table.columns.iter().filter(|it| it.delivery != Delivery::Uncaptured);
        let columns: Vec<_> = stored.map(layout_of).collect();
        let is_required =
            |name: &String| columns.iter().any(|it| it.name == *name && !it.is_nullable);
        let index = |name: &String| UniqueIndex {
            name: name.clone(),
            columns: columns_of(&index_columns, name),
        };
        let unique_indexes = indexes.get(&table.name).into_iter().flatten().map(index);
        let unique_indexes =
            unique_indexes.filter(|it| it.columns.iter().all(is_required)).collect();
        let primary_key = keys.get(&table.name).and_then(|names| names.first());
        let layout = TableLayout {
            name: table_name(&table.name),
            primary_key: primary_key.map(|name| columns_of(&key_columns, name)).unwrap_or_default(),
            columns,
            unique_indexes,
            logging: SupplementalLogging::None,
            last_ddl_us: 0,
        };
        table.key =
            settings.keys.choose(&layout, |_| false).map(|it| it.columns).unwrap_or_default();
    }
    Ok(())
}

/// Returns the facts about a column on which the choice of a key depends.
fn layout_of(column: &Column) -> ColumnLayout {
    ColumnLayout {
        name: column.name.clone(),
        type_name: column.declared.split('(').next().unwrap_or_default().to_owned(),
        length: None,
        precision: None,
        scale: None,
        is_nullable: column.is_nullable,
    }
}
