//! One version of a table, and the conversion of its rows to documents. No I/O.
//!
//! An *image* is the old or the new row of a change, as a JSON object. It is parsed into one *cell* for each
//! column. A cell has a value, is NULL, or is *missing*, because the source did not log it. The record's header
//! `hw.states` lists the columns whose values the source has replaced with a placeholder.

use std::borrow::Cow;

use highwater_cdc::apply::{Cell, Images, join_keys, reached_keys, runs_action};
use highwater_cdc::decode::{ChangeEvent, Image, Operation};
use highwater_cdc::rules::events::SimpleType;
use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_connector::{CascadeColumn, TableDescription};
use serde_json::Value;
use serde_json::value::RawValue;

use super::document::{NULL, delivered_columns, fields_of, text_of};
use super::{Field, FieldType};

/// The default of the sources' `unavailable.value.placeholder`.
const PLACEHOLDER: &str = "__debezium_unavailable_value";

const INVALID_IMAGE: &str = "a row image is not a JSON object of valid text";

/// A value of a row image.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct TrailValue<'a> {
    json: &'a str,
    /// The content of a JSON string, or else the same as `json`.
    text: Cow<'a, str>,
}

impl AsRef<str> for TrailValue<'_> {
    fn as_ref(&self) -> &str {
        &self.text
    }
}

pub(super) type Cells<'a> = Vec<Cell<TrailValue<'a>>>;

/// The old and the new row of a change, with a cell for each column.
pub(super) struct ChangedRows<'a> {
    pub(super) before: Option<Cells<'a>>,
    pub(super) after: Option<Cells<'a>>,
}

/// The way in which one column is written.
struct MemberWriter {
    /// The quoted name, with its colon.
    label: String,
    conversion: SimpleType,
}

/// `fields`, `column_names`, `writers` and the cells of a row all have the order of the columns.
pub(super) struct Layout {
    /// The name of the copy.
    pub(super) name: String,
    /// The description, without the excluded columns.
    pub(super) description: TableDescription,
    pub(super) fields: Vec<Field>,
    column_names: Vec<String>,
    writers: Vec<MemberWriter>,
    key_positions: Vec<usize>,
}

impl Layout {
    pub(super) fn new(name: String, mut description: TableDescription) -> Self {
        description.columns = delivered_columns(&description);
        let columns = &description.columns;
        let types = DescribedTypes::of(&description);
        let writers = columns.iter().map(|column| MemberWriter {
            label: format!("{}:", Value::from(column.name.as_str())),
            conversion: SimpleType::of(&types.column(column)),
        });
        Self {
            name,
            fields: fields_of(&description),
            column_names: columns.iter().map(|column| column.name.clone()).collect(),
            writers: writers.collect(),
            key_positions: (0..columns.len()).filter(|at| columns[*at].key).collect(),
            description,
        }
    }

    pub(super) const fn has_key(&self) -> bool {
        !self.key_positions.is_empty()
    }

    /// Reads the rows of an event, or returns the reason why they are invalid.
    pub(super) fn rows<'a>(&self, event: &ChangeEvent<'a>) -> Result<ChangedRows<'a>, String> {
        // A column that the new row lacks is NULL, unless this is an update or `hw.states` lists a column.
        let is_whole = event.operation != Operation::Update && event.states.is_empty();
        let absent = if is_whole { Cell::Null } else { Cell::Missing };
        let mut before =
            event.envelope.before.map(|it| self.parse_image(it, &Cell::Missing)).transpose()?;
        let mut after = event.envelope.after.map(|it| self.parse_image(it, &absent)).transpose()?;

        if !event.states.is_empty() {
            let images = Images { before: before.as_deref_mut(), after: after.as_deref_mut() };
            images.remove_placeholders(&self.column_names, &event.states, PLACEHOLDER);
        }
        if let (Some(before), Some(after)) = (&mut before, &mut after) {
            // A key value that only one of the rows has is unchanged, so the other row gets it too.
            join_keys(&self.key_positions, before, after);
        }
        Ok(ChangedRows { before, after })
    }

    /// Returns an image's cells. A column that the image lacks gets `absent`.
    fn parse_image<'a>(
        &self,
        image: &'a RawValue,
        absent: &Cell<TrailValue<'a>>,
    ) -> Result<Cells<'a>, String> {
        let mut row = vec![absent.clone(); self.column_names.len()];
        let mut next = 0;
        for (name, json) in Image::parse(image).ok_or(INVALID_IMAGE)?.0 {
            // The members are usually in the order of the columns.
            let at = (next..row.len()).chain(0..next).find(|at| self.column_names[*at] == name);
            let at = at.ok_or_else(|| format!("column {name} is not described"))?;
            row[at] = match json {
                NULL => Cell::Null,
                _ => Cell::Text(TrailValue { json, text: text_of(json).ok_or(INVALID_IMAGE)? }),
            };
            next = at + 1;
        }
        Ok(row)
    }

    /// Returns the text that each key column has in the document, so that a reader can build the id.
    pub(super) fn key_of<'a>(&self, row: &Cells<'a>) -> Result<Vec<Cow<'a, str>>, String> {
        self.key_positions.iter().map(|at| self.key_text(*at, &row[*at])).collect()
    }

    fn key_text<'a>(&self, at: usize, cell: &Cell<TrailValue<'a>>) -> Result<Cow<'a, str>, String> {
        let Cell::Text(value) = cell else { return Err("its key has no value".to_owned()) };
        let Field { name, kind, .. } = &self.fields[at];
        match &self.writers[at].conversion {
            SimpleType::Number
                if *kind == FieldType::Integer && value.text.parse::<f64>().is_err() =>
            {
                Err(format!("its key column {name} is not a number"))
            }
            // JSON keeps the trail's text. Once unquoted, the documents `1` and `"1"` would be the same key.
            SimpleType::Number | SimpleType::Text | SimpleType::Json => Ok(value.text.clone()),
            conversion => {
                let mut json = String::new();
                conversion.write(value.json, &mut json);
                Ok(text_of(&json).ok_or(INVALID_IMAGE)?.into_owned().into())
            }
        }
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
                Cell::Text(value) => writer.conversion.write(value.json, &mut document),
                _ => document.push_str(NULL),
            }
        }
        document.push('}');
        document
    }

    /// Returns the tables that a change may have altered through foreign keys, without any record.
    pub(super) fn cascades(&self, rows: &ChangedRows<'_>) -> Vec<&str> {
        let identity = &self.description.identity;
        let Some(before) = &rows.before else { return Vec::new() };

        // The list has the foreign keys that refer to this table, and those that their actions trigger.
        let keys = Vec::from_iter(&identity.cascades);
        let direct = keys.iter().enumerate().filter(|(_, key)| {
            Some(&key.parent_id) == identity.id.as_ref()
                && runs_action(key, before, rows.after.as_deref(), |it| self.position_of(it))
        });
        let reached = direct.flat_map(|(first, _)| reached_keys(&keys, first));
        reached.map(|at| keys[at].table.as_str()).collect()
    }

    fn position_of(&self, wanted: &CascadeColumn) -> Option<usize> {
        self.description.columns.iter().position(|column| column.id.as_ref() == Some(&wanted.id))
    }
}
