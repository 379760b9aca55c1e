//! One schema version of a captured table, with the configured column exclusions and masks applied.

use std::collections::BTreeSet;
use std::iter::successors;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use highwater_cdc::columns::{ColumnName, ColumnRules, SourceTable};
use highwater_cdc::encode::{TimeMode, json_type};
use highwater_cdc::generated::Inputs;
use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_cdc::schema::{
    ColumnSchema, Key, ObservedColumns, Resolved, SchemaHistory, TableSchema,
};
use highwater_cdc::source::{Name as _, Output};
use highwater_cdc::{Op, Origin, has_dropped_column};
use highwater_connector::{Position, TableDescription, TableIdentity};
use tiberius::ColumnData;

use super::SourceBlock;
use crate::client::{Page, sql};
use crate::error::Result;
use crate::schema::{ChangeRow, Column, Image, Instance, Layout, TableName};
use crate::settings::{DIALECT, Settings};

/// A captured table, prepared for encoding its rows as records.
pub(crate) struct Table {
    pub(crate) name: TableName,
    pub(crate) instance: Instance,
    pub(crate) layout: Arc<Layout>,
    pub(crate) schema: TableSchema,
    /// The select list for the change table.
    pub(crate) change_list: String,
    /// The select list for the source table.
    pub(crate) source_list: String,
    pub(crate) is_signal_table: bool,
    /// Whether this schema version still includes dropped columns. They are kept while unread
    /// changes may have values for them.
    pub(crate) has_dropped_columns: bool,
    /// See [`Image::once_nullable`].
    once_nullable: Vec<i32>,
    /// The `time.precision.mode` setting. `None` unless the connector writes Debezium's record
    /// formats.
    time_mode: Option<TimeMode>,
    /// Whether a timestamp overflowed when encoded as nanoseconds. The flag is cleared when the
    /// warning is raised.
    pub(crate) has_wrapped: AtomicBool,
    /// The estimated size of a row in bytes, from the last page that was read.
    row_bytes: AtomicUsize,
}

/// The inputs from which [`Table::describe`] builds a table's schema version.
pub(crate) struct TableSource<'a> {
    pub(crate) name: &'a TableName,
    pub(crate) instance: &'a Instance,
    pub(crate) layout: &'a Arc<Layout>,
    pub(crate) topic: Arc<str>,
    /// The table's name before a rename. Column exclusions and masks configured for that name still
    /// apply.
    pub(crate) former_name: Option<String>,
    /// Whether all changes that precede the table's last DDL statement have been delivered.
    pub(crate) is_past_ddl: bool,
}

/// A table's schema version as built by [`Table::describe`], with the column changes and warnings
/// found.
pub(crate) struct Version {
    pub(crate) table: Table,
    pub(crate) resolved: Resolved,
    /// The columns that were excluded or masked in the previous schema version, and are delivered
    /// in this one.
    pub(crate) revealed: Vec<String>,
    /// Warnings about columns that remain excluded or masked because a rule matches their former
    /// name.
    pub(crate) warnings: Vec<String>,
}

impl Table {
    /// Builds the table's schema version that applies from `position` onward, and adds it to the
    /// schema history if it is new.
    pub(crate) fn describe(
        settings: &Settings,
        history: &mut SchemaHistory,
        source: &TableSource<'_>,
        position: &str,
    ) -> Result<Version> {
        let TableSource { name, instance, layout, .. } = *source;
        let id = settings.table_id(instance.source);
        let qualified = name.to_string();
        let at = (position, 0);
        let previous = history.by_id(&id);
        let present = present_columns(source, history, &id);
        let is_present = |column: &Column| has_id(&present, &column.id.to_string());
        let dropped_columns = dropped_columns(layout, previous.as_deref(), &present);
        let mut identity =
            TableIdentity { id: Some(id), dropped_columns, ..TableIdentity::default() };
        let followed = settings.source.options.columns.follow(
            history,
            &SourceTable {
                table: &qualified,
                names: &[name.plain()],
                related: source.former_name.as_slice(),
                identity: &identity,
                columns: &present,
            },
            at,
        );
        identity.hidden = followed.hidden;
        let (mut columns, key) = delivered_columns(settings, &followed.rules, name, layout)?;
        for (schema, column) in columns.iter_mut().zip(&layout.columns) {
            schema.is_excluded |= !is_present(column);
        }

        let is_listed = |index: usize| !columns[index].is_excluded || key.contains(&index);
        let listed = layout.columns.iter().enumerate().filter(|(index, _)| is_listed(*index));
        let listed = listed.map(|(index, column)| highwater_connector::Column {
            id: Some(column.id.to_string()),
            name: column.name.clone(),
            source_type: column.sql_type.to_string(),
            json_type: json_type(&columns[index].logical_type, settings.source.modes.as_ref())
                .to_owned(),
            nullable: column.is_nullable,
            key: key.contains(&index),
            type_id: column.sql_type.to_string()
                + if column.is_nullable { "" } else { " not null" },
        });
        let observed = ObservedColumns {
            columns: listed.collect(),
            keys_certain: true,
            nulls_certain: true,
            identity,
        };

        let once_nullable = once_nullable(history, previous, layout);
        let mut types = DescribedTypes::new(highwater_connector::Dialect::SqlServer);
        types.add_schemas(&observed.columns, &columns, &key);
        let resolved = history.resolve_typed(&qualified, observed, Inputs::default(), types, at);

        let is_signal_table = settings.is_signal_table(name);
        let [change_list, source_list] = sql::select_lists(layout, |index| {
            is_listed(index) || layout.key.contains(&index) || is_signal_table
        });
        let key = if key.is_empty() { Key::None } else { Key::Columns(key) };
        let names = [settings.login.database.as_str(), &name.schema, &name.table];
        let version = resolved.description.version + settings.version_base;
        let has_large = layout.columns.iter().any(|column| column.sql_type.is_large());
        let table = Self {
            schema: TableSchema::new(names, Arc::clone(&source.topic), version, columns, key),
            name: name.clone(),
            instance: instance.clone(),
            layout: Arc::clone(layout),
            change_list,
            source_list,
            is_signal_table,
            has_dropped_columns: layout
                .columns
                .iter()
                .any(|column| column.source.is_none() && is_present(column)),
            once_nullable,
            time_mode: settings.source.modes.as_ref().map(|modes| modes.time),
            has_wrapped: false.into(),
            row_bytes: if has_large { 64 << 10 } else { 2 << 10 }.into(),
        };
        Ok(Version { table, resolved, revealed: followed.revealed, warnings: followed.warnings })
    }

    /// Appends the records of a row change or a snapshot row; see [`Output::change`].
    pub(crate) fn write(
        &self,
        output: &mut Output,
        op: Op<'_, Image<'_>>,
        origin: Origin<'_>,
        source: SourceBlock,
        position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<()> {
        // Rows from before a column became NOT NULL may have NULL in it, and so may deleted rows.
        let has_nulls = self.time_mode.is_some()
            && match op {
                Op::Create(row) | Op::Read(row) | Op::Delete(row) => row.has_stray_null(),
                Op::Update { before, after, .. } => {
                    before.iter().chain([&after]).any(Image::has_stray_null)
                }
                _ => false,
            };
        let relaxed = has_nulls.then(|| self.schema.relaxed());
        output.change(relaxed.as_ref().unwrap_or(&self.schema), op, origin, source, position)
    }

    pub(crate) fn image<'a>(&'a self, values: &'a [ColumnData<'static>]) -> Image<'a> {
        let layout = &*self.layout;
        let columns = self.schema.columns();
        Image {
            layout,
            columns,
            once_nullable: &self.once_nullable,
            time_mode: self.time_mode,
            has_wrapped: &self.has_wrapped,
            values,
            row: None,
            other: &[],
        }
    }

    pub(crate) fn change_image<'a>(
        &'a self,
        row: &'a ChangeRow,
        other: Option<&'a ChangeRow>,
    ) -> Image<'a> {
        let other = other.map_or(&[][..], |row| &row.values);
        Image { row: Some(row), other, ..self.image(&row.values) }
    }

    /// Returns a column by which consumers find the row that `old` replaces or deletes, if the change
    /// table lacks its value. Without a key, they need every delivered column.
    pub(crate) fn lost_identity(&self, old: &ChangeRow, new: Option<&ChangeRow>) -> Option<&str> {
        let image = self.change_image(old, new);
        let lost = if self.schema.key_columns().next().is_some() {
            self.schema.key_columns().find(|(at, _)| image.has_lost(*at))
        } else {
            let mut columns = self.schema.columns().iter().enumerate();
            columns.find(|(at, column)| !column.is_excluded && image.has_lost(*at))
        };
        lost.map(|(_, column)| &*column.name)
    }

    /// Describes the snapshot's sort order as text: the key columns with their types, collations
    /// and directions. A snapshot can resume only if this text is unchanged.
    pub(crate) fn order_text(&self) -> String {
        let columns = self.layout.order().into_iter().map(|column| {
            let collation = column.sql_type.collation.as_deref().unwrap_or_default();
            format!("{} {} {collation}{}", column.name, column.sql_type, column.direction())
        });
        columns.collect::<Vec<_>>().join(",")
    }

    /// Returns the number of rows, up to `max_rows`, that probably fit into `budget` bytes.
    pub(crate) fn page_rows(&self, max_rows: usize, budget: usize) -> usize {
        let fitting = (budget / self.row_bytes.load(Ordering::Relaxed)).max(4);
        // Round down to a power of two, because the server compiles and caches a plan per row count.
        if fitting < max_rows { 1 << fitting.ilog2() } else { max_rows }
    }

    /// Updates the estimated row size from a page. The estimate falls slowly, because large rows
    /// may follow small ones.
    pub(crate) fn observe(&self, page: &Page) {
        if let Some(average) = page.bytes.checked_div(page.rows.len()) {
            let least = self.row_bytes.load(Ordering::Relaxed) / 4 + 1;
            self.row_bytes.store((average + average / 4).max(least), Ordering::Relaxed);
        }
    }
}

/// Returns the table version `last` and those before it, from the newest to the oldest.
pub(crate) fn versions_up_to(
    history: &SchemaHistory,
    last: Option<Arc<TableDescription>>,
) -> impl Iterator<Item = Arc<TableDescription>> {
    successors(last, |version| {
        let begin = (version.from_position.as_str(), version.from_index);
        history.previous(&version.table, version.identity.id.as_deref(), begin)
    })
}

/// Returns the ids of the `NOT NULL` columns that allowed NULL in the version `last` or before it.
fn once_nullable(
    history: &SchemaHistory,
    last: Option<Arc<TableDescription>>,
    layout: &Layout,
) -> Vec<i32> {
    let mut nullable = BTreeSet::new();
    for version in versions_up_to(history, last) {
        let columns = version.columns.iter().filter(|column| column.nullable);
        nullable.extend(columns.filter_map(|column| column.id.as_ref()?.parse::<i32>().ok()));
    }
    let required = layout.columns.iter().filter(|column| !column.is_nullable);
    required.map(|column| column.id).filter(|id| nullable.contains(id)).collect()
}

fn has_id(columns: &[ColumnName], id: &str) -> bool {
    columns.iter().any(|column| column.id.as_deref() == Some(id))
}

/// Returns the table's columns as of the last change delivered, including columns that CDC does not
/// capture. A dropped column is included until all changes before the drop are delivered.
///
/// It never returns after that, even if the connector is moved back. A pipeline relies on this when it
/// forgets the exclusion of a dropped column.
fn present_columns(
    source: &TableSource<'_>,
    history: &SchemaHistory,
    table_id: &str,
) -> Vec<ColumnName> {
    let was_dropped = |id: i32| has_dropped_column(history, table_id, &id.to_string());
    let named = |id: i32, name: &String| ColumnName {
        id: Some(id.to_string()),
        name: name.clone(),
        ..ColumnName::default()
    };
    let captured = source.layout.columns.iter();
    let captured = captured.filter(|column| {
        column.source.is_some() || !(source.is_past_ddl || was_dropped(column.id))
    });
    let mut present: Vec<_> = captured.map(|column| named(column.id, &column.name)).collect();
    for column in &source.layout.missing {
        // A new column may have taken the name of a dropped one.
        if present.iter().all(|other| other.name != column.name) {
            present.push(named(column.id, &column.name));
        }
    }
    present
}

/// Returns the ids of the columns that were dropped from the source table. Only columns of the
/// capture instance or of the `previous` table description are considered.
fn dropped_columns(
    layout: &Layout,
    previous: Option<&TableDescription>,
    present: &[ColumnName],
) -> Vec<String> {
    let mut ids: Vec<String> = layout.columns.iter().map(|column| column.id.to_string()).collect();
    if let Some(previous) = previous {
        ids.extend(previous.columns.iter().filter_map(|column| column.id.clone()));
        ids.extend(previous.identity.hidden.iter().filter_map(|column| column.id.clone()));
    }
    let is_uncaptured = |id: &str| layout.missing.iter().any(|column| column.id.to_string() == id);
    ids.retain(|id| !has_id(present, id) && !is_uncaptured(id));
    ids
}

/// Returns the schemas of a layout's columns after applying the exclusion and masking rules, and
/// the indexes of the record key's columns.
pub(crate) fn delivered_columns(
    settings: &Settings,
    rules: &ColumnRules,
    name: &TableName,
    layout: &Layout,
) -> Result<(Vec<ColumnSchema>, Vec<usize>)> {
    let plain = name.plain();
    let names = || layout.columns.iter().map(|column| column.name.as_str());
    let key = rules.key(&plain, names()).or(rules.key(&settings.full_name(&plain), names()));
    let key = key.unwrap_or_else(|| layout.key.clone());
    let mut columns = Vec::new();
    for (index, column) in layout.columns.iter().enumerate() {
        let logical = column.sql_type.logical(settings.source.modes.as_ref());
        let mut schema = ColumnSchema::new(&column.name, logical, column.is_nullable);
        // Snapshots store the table's own key as their progress.
        if (key.contains(&index) || layout.key.contains(&index)) && rules.hides(&plain, &schema) {
            return Err(DIALECT.wrong_config(format!(
                "column {} of {plain} is part of a key, so it cannot be masked or excluded",
                column.name
            )));
        }
        rules.apply(&plain, &mut schema, column.sql_type.length());
        let table_names = [plain.clone(), settings.full_name(&plain)];
        rules.types.apply(&table_names, &mut schema, || column.sql_type.declared());
        columns.push(schema);
    }
    Ok((columns, key))
}
