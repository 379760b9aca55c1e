//! One version of a captured table, under the connector's rules for columns.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_cdc::schema::{ColumnSchema, TableSchema};
use highwater_connector::{Column, TableDescription};
use tiberius::ColumnData;

use crate::error::{Result, wrong_config};
use crate::schema::{ChangeRow, Image, Instance, Layout, TableName};
use crate::server::{Page, sql};
use crate::settings::Settings;

/// A captured table, prepared for encoding its rows as records.
pub(crate) struct Table {
    pub(crate) name: TableName,
    /// The qualified name.
    pub(crate) id: String,
    pub(crate) instance: Instance,
    pub(crate) layout: Arc<Layout>,
    pub(crate) schema: TableSchema,
    /// The select list for the change table.
    pub(crate) change_list: String,
    /// The select list for the source table.
    pub(crate) source_list: String,
    pub(crate) is_signal_table: bool,
    pub(super) has_modes: bool,
    /// The estimated size of a row in bytes, from the last page that was read.
    pub(super) row_bytes: AtomicUsize,
}

impl Table {
    pub(crate) fn image<'a>(&'a self, values: &'a [ColumnData<'static>]) -> Image<'a> {
        let (layout, columns) = (&*self.layout, self.schema.columns());
        Image { layout, columns, has_modes: self.has_modes, values, row: None, other: &[] }
    }

    pub(crate) fn change_image<'a>(
        &'a self,
        row: &'a ChangeRow,
        other: Option<&'a ChangeRow>,
    ) -> Image<'a> {
        let other = other.map_or(&[][..], |it| &it.values);
        Image { row: Some(row), other, ..self.image(&row.values) }
    }

    /// Returns a description of the snapshot's sort order. A stored frontier (the last key read) is
    /// valid only for the same order.
    pub(crate) fn order_text(&self) -> String {
        let columns = self.layout.order().into_iter().map(|it| {
            let collation = it.sql_type.collation.as_deref().unwrap_or_default();
            format!("{} {} {collation}{}", it.name, it.sql_type, it.direction())
        });
        columns.collect::<Vec<_>>().join(",")
    }

    /// Returns the number of rows, up to `most`, that probably fit into `budget` bytes.
    pub(crate) fn page_rows(&self, most: usize, budget: usize) -> usize {
        let fitting = (budget / self.row_bytes.load(Ordering::Relaxed)).max(4);
        // The server compiles and caches a plan for each number, so few numbers are used.
        if fitting < most { 1 << fitting.ilog2() } else { most }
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

/// Returns the columns and the record key.
pub(crate) fn describe(
    settings: &Settings,
    name: &TableName,
    layout: &Layout,
) -> Result<(Vec<ColumnSchema>, Vec<usize>)> {
    let (rules, plain) = (&settings.options.columns, name.plain());
    let names = || layout.columns.iter().map(|it| it.name.as_str());
    let key = rules.key(&plain, names()).or(rules.key(&settings.full_name(&plain), names()));
    let key = key.unwrap_or_else(|| layout.key.clone());
    let mut columns = Vec::new();
    for (index, column) in layout.columns.iter().enumerate() {
        let logical = column.sql_type.logical(settings.modes.as_ref());
        let mut schema = ColumnSchema::new(&column.name, logical, column.is_nullable);
        // Snapshots store the table's own key as their progress.
        if (key.contains(&index) || layout.key.contains(&index)) && rules.hides(&plain, &schema) {
            return Err(wrong_config(format!(
                "column {} of {plain} is part of a key, so it cannot be masked or excluded",
                column.name
            )));
        }
        rules.apply(&plain, &mut schema, column.sql_type.length());
        columns.push(schema);
    }
    Ok((columns, key))
}

/// Returns the `ALTER TABLE` statements that lead from one version of a table to the next. The
/// result may be empty.
pub(super) fn inferred_ddl(
    name: &TableName,
    before: &TableDescription,
    after: &TableDescription,
) -> String {
    let find = |table: &TableDescription, column: &Column| {
        table.columns.iter().find(|it| it.name == column.name).map(|it| it.type_id.clone())
    };
    let dropped = before.columns.iter().filter(|it| find(after, it).is_none());
    let dropped = dropped.map(|it| format!("DROP COLUMN {}", sql::quoted(&it.name)));
    let others = after.columns.iter().filter_map(|it| {
        let verb = match find(before, it) {
            Some(old) if old == it.type_id => return None,
            Some(_) => "ALTER COLUMN",
            None => "ADD",
        };
        Some(format!("{verb} {} {}", sql::quoted(&it.name), it.type_id))
    });
    let statement = |clause| format!("ALTER TABLE {} {clause}", sql::table(name));
    dropped.chain(others).map(statement).collect::<Vec<_>>().join("; ")
}
