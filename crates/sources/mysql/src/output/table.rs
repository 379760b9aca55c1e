//! Applies column exclusions, masks and key settings to a table definition, and stores the result
//! as a table description.

use std::sync::Arc;

use highwater_cdc::Cell;
use highwater_cdc::columns::{ColumnName, Followed, SourceTable};
use highwater_cdc::encode::json_type;
use highwater_cdc::filter::{Engine, WorkTable};
use highwater_cdc::generated::Inputs;
use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_cdc::schema::{
    At, ColumnSchema, Key, ObservedColumns, SchemaChange, SchemaHistory, TableSchema,
};
use highwater_cdc::source::{Name as _, Output};
use highwater_connector::{Cascade, Column, ConnectorError, Position, TableIdentity};
use highwater_database::mysql::Flavor;

use crate::binlog::rows::Field;
use crate::error::{DIALECT, Result};
use crate::name::TableName;
use crate::schema::{Definition, Image, Kind, Layout};
use crate::settings::Settings;
use crate::source::Context;

/// One version of a table's schema, prepared for encoding the table's rows as records.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) name: TableName,
    pub(crate) schema: TableSchema,
    /// Whether Debezium's value modes, such as `decimal.handling.mode`, apply.
    has_modes: bool,
}

impl Table {
    /// Returns a `Table` for records without row data, such as `ddl` and gap records.
    ///
    /// Its schema version is 0 if no schema was published under `name`, or if the newest one
    /// belongs to a table that has since been renamed.
    pub(crate) fn without_columns(cx: &mut Context, name: &TableName) -> Result<Self> {
        let output = &mut cx.output;
        let current = cx.state.tables().get(name);
        let id = current.and_then(|known| known.definition()).map(|table| &table.id);
        let newest = output.history.newest(&name.to_string());
        // The newest version counts only if it describes this table, or a dropped one if none has the name.
        let version = newest.filter(|newest| match id {
            Some(id) => newest.identity.id.is_none() || newest.identity.id == *id,
            None => newest.identity.is_dropped,
        });
        let version = version.map_or(0, |newest| newest.version);
        let names = [&name.database, "", &name.table];
        let schema = TableSchema::new(names, topic(output, name)?, version, Vec::new(), Key::None);
        Ok(Self { name: name.clone(), schema: schema.of_binlog(), has_modes: false })
    }

    /// Wraps `fields` as a row image for the record encoder. `absent` is the cell to report for a
    /// column that the row event omits.
    #[inline]
    pub(crate) const fn image<'a>(
        &self,
        layout: &'a Layout,
        fields: &'a [Field<'a>],
        absent: Cell<'static>,
    ) -> Image<'a> {
        Image { layout, fields, absent, has_modes: self.has_modes }
    }
}

/// Returns the topic of a table's records.
pub(crate) fn topic(output: &mut Output, name: &TableName) -> Result<Arc<str>> {
    // The binary log keeps the old name, so a rename alone does not help.
    let remedy = "exclude the table from capture, and to capture it, rename it afterwards; \
                  or set topic.routing=trail";
    output.topic(name).map_err(|error| ConnectorError { remedy: remedy.into(), ..error })
}

/// The columns and record key of a table as consumers see them, after the settings that exclude
/// columns, mask columns or choose the key are applied.
pub(crate) struct TableShape<'a> {
    name: &'a TableName,
    definition: &'a Definition,
    pub(crate) columns: Vec<ColumnSchema>,
    pub(crate) key: Vec<usize>,
    pub(crate) followed: Followed,
}

/// A version of a table's schema, and its difference from the version that consumers last received.
pub(crate) struct Described {
    pub(crate) table: Table,
    pub(crate) change: Option<SchemaChange>,
    /// Whether this schema version is new, so that its table description has just been written.
    pub(crate) is_fresh: bool,
}

impl<'a> TableShape<'a> {
    /// Applies the configured column rules to `definition`. A column that was excluded or masked
    /// under an earlier name stays hidden after a rename (rule R10).
    pub(crate) fn new(
        settings: &Settings,
        history: &SchemaHistory,
        name: &'a TableName,
        definition: &'a Definition,
        at: At<'_>,
    ) -> Self {
        let rules = &settings.shared.options.columns;
        let plain = name.plain();
        let named = definition.visible().map(|column| ColumnName {
            id: column.id.clone(),
            name: column.name.clone(),
            computed_from: column.inputs.clone(),
            may_be: column
                .id
                .as_ref()
                .and_then(|id| definition.suspects.get(id))
                .cloned()
                .unwrap_or_default(),
            ..ColumnName::default()
        });
        let mut related = related_tables(name, definition);
        // The column rules call a renamed table what the include list calls it.
        related.extend(settings.filter.listed.renames().other_names(&plain).map(str::to_owned));
        let table = SourceTable {
            table: &name.to_string(),
            names: std::slice::from_ref(&plain),
            related: &related,
            identity: &identity(definition),
            columns: &named.collect::<Vec<_>>(),
        };
        let followed = rules.follow(history, &table, at);

        let columns = definition.columns.iter().map(|column| {
            let mut schema = column.schema(settings.is_bigint_precise);
            let length = if let Kind::Text(length) = column.kind { length } else { None };
            schema.is_excluded |=
                column.id.as_ref().is_some_and(|id| definition.withheld.contains(id));
            followed.rules.apply(
                &plain,
                &mut schema,
                length.and_then(|length| length.try_into().ok()),
            );
            rules.types.apply(std::slice::from_ref(&plain), &mut schema, || column.declared_type());
            schema
        });
        let columns = columns.collect();
        let key = rules.key(&plain, definition.columns.iter().map(|column| column.name.as_str()));
        let key = key.unwrap_or_else(|| definition.key_indexes());
        Self { name, definition, columns, key, followed }
    }

    /// Returns true if the connector's settings exclude or mask the column at `index`.
    pub(crate) fn hides(&self, index: usize) -> bool {
        self.followed.rules.hides(&self.name.plain(), &self.columns[index])
    }

    /// Returns the warnings about the table's hidden columns. If a column is withheld only because it
    /// may be a hidden one, the last warning has the statement that releases it.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let is_withheld = |name: &str| {
            let mut hidden = self.followed.hidden.iter();
            // The release also forgets a rule that matched one of the column's former names.
            hidden.any(|hidden| {
                hidden.name == name
                    && !hidden.suspected.is_empty()
                    && hidden.matched.is_empty()
                    && hidden.unlisted.is_empty()
            })
        };
        let mut suspects =
            self.definition.visible().filter(|column| self.definition.is_suspect(column));
        let release = suspects.find(|column| is_withheld(&column.name)).map(|column| {
            let name = highwater_database::Engine::MySql.quoted(&column.name);
            format!(
                "to release a withheld column that has no hidden values, rename it to its own name: \
                 ALTER TABLE {} RENAME COLUMN {name} TO {name}",
                self.name.sql()
            )
        });
        self.followed.warnings.iter().cloned().chain(release).collect()
    }

    /// Fails if the settings mask or exclude a column of the record key or of the table's primary
    /// key. The primary key counts because snapshots store its values to track their progress.
    pub(crate) fn check(&self) -> Result<()> {
        let mut keys = self.definition.key_indexes().into_iter().chain(self.key.iter().copied());
        let Some(index) = keys.find(|index| self.hides(*index)) else { return Ok(()) };
        let column = &self.columns[index].name;
        let name = self.name;
        Err(DIALECT.wrong_config(format!(
            "column {column} of {name} is part of a key, so it cannot be masked or excluded"
        )))
    }

    /// Returns the table's schema version at position `at`. If the version is new, also publishes
    /// it by appending a table description record to the output (rule R4).
    pub(crate) fn describe(
        self,
        cx: &mut Context,
        flavor: Flavor,
        cascades: Vec<Cascade>,
        at: At<'_>,
        position: Arc<dyn Position>,
    ) -> Result<Described> {
        let output = &mut cx.output;
        let topic = topic(output, self.name)?;
        self.check()?;
        let Self { name, definition, columns, key, followed } = self;
        let modes = cx.settings.shared.modes;
        let pairs = definition.columns.iter().zip(&columns).enumerate();
        let listed =
            pairs.filter(|(index, (_, schema))| !schema.is_excluded || key.contains(index));
        let mut inputs = Inputs::default();
        for (_, (column, _)) in listed.clone() {
            inputs.add(column.id.as_ref(), &column.inputs);
        }

        let listed = listed.map(|(index, (column, schema))| Column {
            id: column.id.clone(),
            name: column.name.clone(),
            source_type: column.sql_type.clone(),
            json_type: json_type(&schema.logical_type, modes.as_ref()).to_owned(),
            nullable: column.is_nullable,
            key: key.contains(&index),
            type_id: column.sql_type.clone() + if column.is_nullable { "" } else { " not null" },
        });
        let observed = ObservedColumns {
            columns: listed.collect(),
            keys_certain: true,
            nulls_certain: true,
            identity: TableIdentity { hidden: followed.hidden, cascades, ..identity(definition) },
        };

        let mut types = DescribedTypes::of_mysql(flavor == Flavor::MariaDb);
        types.add_schemas(&observed.columns, &columns, &key);
        let resolved = output.history.resolve_typed(&name.to_string(), observed, inputs, types, at);
        if resolved.fresh {
            output.description(&resolved.description, position);
        }

        let key = if key.is_empty() { Key::None } else { Key::Columns(key) };
        let names = [&name.database, "", &name.table];
        let schema = TableSchema::new(names, topic, resolved.description.version, columns, key);
        let table =
            Table { name: name.clone(), schema: schema.of_binlog(), has_modes: modes.is_some() };
        Ok(Described { table, change: resolved.change, is_fresh: resolved.fresh })
    }
}

/// Returns the other table names whose column exclusions and masks also apply to this table.
///
/// One is the name that the table had before it was replaced. A work table of an online schema
/// change also gets the possible names of the original table.
fn related_tables(name: &TableName, definition: &Definition) -> Vec<String> {
    let mut related = Vec::from_iter(definition.former_name.clone());
    if WorkTable::recognize(Engine::MySql, &name.database, &name.table).is_some() {
        // The tools add prefixes and suffixes to the original's name, so any run of its parts may be it.
        let parts: Vec<&str> = name.table.split(['_', '!']).collect();
        for first in 0..parts.len() {
            let runs = (first..parts.len()).map(|last| parts[first..=last].join("_"));
            related.extend(runs.map(|table| format!("{}.{table}", name.database)));
        }
    }
    related
}

fn identity(definition: &Definition) -> TableIdentity {
    let id = definition.id.clone();
    let dropped_columns = definition.dropped_columns.clone();
    TableIdentity { id, dropped_columns, ..TableIdentity::default() }
}
