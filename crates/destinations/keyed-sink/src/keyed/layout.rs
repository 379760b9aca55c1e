//! One version of a table, and the conversion of its rows to documents. No I/O.
//!
//! A row has one *cell* for each column. A cell has a value, is NULL, or is *missing*, because the source
//! did not log it.

use std::borrow::Cow;
use std::sync::Arc;

use highwater_cdc::apply::{Cell, Rows};
use highwater_cdc::batch::{TableChange, TableVersion, TrailValue};
use highwater_cdc::decode::Operation;
use highwater_cdc::rules::events::JsonForm;
use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_connector::TableDescription;
use serde_json::Value;

use super::document::{NULL, delivered_columns, fields_of, text_of};
use super::{Field, FieldType};

pub(super) type Cells<'a> = Vec<Cell<TrailValue<'a>>>;

/// The way in which one column is written.
struct MemberWriter {
    /// The quoted name, with its colon.
    label: String,
    form: JsonForm,
}

/// `fields`, `writers` and the cells of a row all have the order of the columns.
pub(super) struct Layout {
    /// The name of the copy.
    pub(super) name: String,
    /// The description, without the excluded columns.
    pub(super) description: TableDescription,
    /// The description as the schema topic has it.
    stored: Arc<TableDescription>,
    pub(super) fields: Vec<Field>,
    writers: Vec<MemberWriter>,
    key_positions: Vec<usize>,
}

impl Layout {
    pub(super) fn new(name: String, stored: impl Into<Arc<TableDescription>>) -> Self {
        let stored = stored.into();
        let mut description = TableDescription::clone(&stored);
        description.columns = delivered_columns(&description);
        let columns = &description.columns;
        let types = DescribedTypes::of(&description);
        let writers = columns.iter().map(|column| MemberWriter {
            label: format!("{}:", Value::from(column.name.as_str())),
            form: JsonForm::of(&types.column(column), column),
        });
        Self {
            name,
            fields: fields_of(&description),
            writers: writers.collect(),
            key_positions: (0..columns.len()).filter(|at| columns[*at].key).collect(),
            description,
            stored,
        }
    }

    /// Returns true if the layout has the columns by which the cells of `table` are numbered.
    pub(super) fn is_of(&self, table: &TableVersion) -> bool {
        Arc::ptr_eq(&self.stored, &table.stored)
    }

    pub(super) const fn has_key(&self) -> bool {
        !self.key_positions.is_empty()
    }

    /// Returns the rows of a change, or the reason why they are invalid.
    pub(super) fn rows<'a>(&self, change: &'a TableChange) -> Result<Rows<TrailValue<'a>>, String> {
        let mut rows = change.rows(|value| value)?;
        // Oracle's ROWID is no field of a document.
        rows.truncate(self.fields.len());

        // A column that the new row lacks is NULL, unless this is an update or the source has left values out.
        if change.operation() != Operation::Update && !change.lacks_values {
            let absent = rows.after.iter_mut().flatten().filter(|cell| cell.is_missing());
            absent.for_each(|cell| *cell = Cell::Null);
        }
        rows.join_keys(&self.key_positions);
        Ok(rows)
    }

    /// Returns the text that each key column has in the document, so that a reader can build the id.
    pub(super) fn key_of<'a>(&self, row: &Cells<'a>) -> Result<Vec<Cow<'a, str>>, String> {
        self.key_positions.iter().map(|at| self.key_text(*at, &row[*at])).collect()
    }

    fn key_text<'a>(&self, at: usize, cell: &Cell<TrailValue<'a>>) -> Result<Cow<'a, str>, String> {
        let Cell::Text(value) = cell else { return Err("its key has no value".to_owned()) };
        let form = &self.writers[at].form;
        if form.kind == FieldType::Integer && !form.is_array && value.text.parse::<f64>().is_err() {
            return Err(format!("its key column {} is not a number", self.fields[at].name));
        }
        // JSON keeps the trail's text. Once unquoted, the documents `1` and `"1"` would be the same key.
        if form.keeps_text() {
            return Ok(value.text.into());
        }

        let mut json = String::new();
        form.write(value.json, &mut json);
        Ok(text_of(&json).ok_or("its key is not valid text")?.into_owned().into())
    }

    /// Returns a row's document, without the values that the row lacks.
    pub(super) fn document(&self, row: &Cells<'_>) -> String {
        let text_bytes: usize = row.iter().filter_map(Cell::text).map(str::len).sum();
        let label_bytes: usize = self.writers.iter().map(|it| it.label.len() + NULL.len()).sum();
        let mut document = String::with_capacity(text_bytes + label_bytes + 2);

        document.push('{');
        for (writer, cell) in self.writers.iter().zip(row).filter(|(_, it)| !it.is_missing()) {
            if document.len() > 1 {
                document.push(',');
            }
            document.push_str(&writer.label);
            match cell {
                Cell::Text(value) => writer.form.write(value.json, &mut document),
                _ => document.push_str(NULL),
            }
        }
        document.push('}');
        document
    }
}
