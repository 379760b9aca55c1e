//! Converts a ServiceNow row into a record value. The value is either a map, or a struct whose
//! schema gains a field for each new column.

use highwater_connector::{Config, Problem, Schema, SchemaAndValue, Struct, Type, Value};
use indexmap::IndexMap;
use serde_json::Value as Json;

use super::table::{Cells, Table};
use super::{keys, typed};
use crate::keys::{choice, needed};
use crate::row::{Row, stored};

/// The prefix of record schema names. OSO's ServiceNow connector uses the same prefix, so schema
/// registry subjects stay valid after a migration from it.
pub(super) const NAMESPACE: &str = "sh.oso.servicenow";

/// Maximum number of fields in a struct.
const MAX_FIELDS: usize = 10_000;

#[derive(Clone, Debug)]
pub(super) enum Mode {
    Schemaless,
    Strings,
    Typed(IndexMap<String, Schema>, Evolution),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Evolution {
    Fail,
    Backward,
    Permissive,
}

impl Mode {
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        match config.text(keys::SCHEMA_MODE) {
            "schemaless" => return Ok(Self::Schemaless),
            "strings" => return Ok(Self::Strings),
            _ => needed(config, keys::TYPED_FIELDS, keys::SCHEMA_MODE)?,
        };
        let field = |item: &str| {
            let (column, kind) = item.split_once(':').unwrap_or_default();
            let wrong = || {
                Problem::new(
                    keys::TYPED_FIELDS,
                    format!(
                        "contains {item}, which is not of the form \
                     column:type"
                    ),
                )
            };
            Ok((column.trim().to_owned(), typed::schema(kind.trim()).ok_or_else(wrong)?))
        };
        let evolution = choice(config, keys::EVOLUTION)?;
        let fields = config.list(keys::TYPED_FIELDS).into_iter().map(field);
        Ok(Self::Typed(fields.collect::<Result<_, Problem>>()?, evolution))
    }

    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Schemaless => "schemaless",
            Self::Strings => "strings",
            Self::Typed(..) => "typed",
        }
    }
}

/// The schema of a table's rows, covering the columns seen so far.
pub(super) struct RowSchema {
    fields: IndexMap<String, Schema>,
    evolution: Evolution,
    /// The cached schema. `None` after a field was added, until the schema is rebuilt.
    schema: Option<Schema>,
    pub(super) version: u16,
}

impl RowSchema {
    pub(super) fn new(mode: &Mode) -> Self {
        let (fields, evolution) = match mode {
            Mode::Typed(fields, evolution) => (fields.clone(), *evolution),
            _ => (IndexMap::new(), Evolution::Backward),
        };
        Self { fields, evolution, schema: None, version: 0 }
    }

    pub(super) fn value(&mut self, row: &Row, table: &Table) -> Result<SchemaAndValue, String> {
        if matches!(table.mode, Mode::Schemaless) {
            let schemaless_cell =
                if table.has_oso_shapes { schemaless_cell_as_oso } else { schemaless_cell };
            let entry =
                |(name, it): (&String, _)| (Value::text(&**name), schemaless_cell(name, it, table));
            return Ok(SchemaAndValue::schemaless(Value::map(row.0.iter().map(entry))));
        }

        let mut values = Vec::new();
        for (name, cell) in &row.0 {
            let is_declared =
                self.fields.contains_key(name) || table.version_columns().contains(&&**name);
            if !is_declared && self.evolution == Evolution::Fail {
                return Err(format!("column {name} is not declared"));
            }
            values.push(self.field(name, displayed(name, cell, table).unwrap_or(stored(cell)))?);
            // The display value gets a field of its own. OSO's format has it only in `strings` mode, and only if it
            // does not already replace the stored value.
            let has_companion = !table.has_oso_shapes
                || (table.cells != Cells::Displayed && matches!(table.mode, Mode::Strings));
            if let Some(displayed) = cell.get("display_value").filter(|_| has_companion) {
                values.push(self.field(&format!("{name}_display_value"), displayed)?);
            }
        }
        structure(self.schema(table), values)
    }

    /// Converts a cell to the type of the schema field `name`. Returns the field's index and the
    /// converted value. An unknown field is first added to the schema as a string.
    fn field(&mut self, name: &str, cell: &Json) -> Result<(usize, Value), String> {
        if !self.fields.contains_key(name) && self.fields.len() < MAX_FIELDS {
            self.fields.insert(name.to_owned(), Schema::new(Type::String).optional(true));
            self.schema = None;
        }

        let (place, _, schema) =
            self.fields.get_full(name).ok_or("the row has too many columns")?;
        let value = match cell {
            Json::Null => Some(Value::Null),
            Json::String(text) => typed::value(schema, text),
            other => typed::value(schema, &other.to_string()),
        };
        let value = value.or((self.evolution == Evolution::Permissive).then_some(Value::Null));
        Ok((
            place,
            value.ok_or_else(|| format!("the value of {name} does not match its declared type"))?,
        ))
    }

    fn schema(&mut self, table: &Table) -> &Schema {
        self.schema.get_or_insert_with(|| {
            self.version += 1;
            Schema::of_fields(self.fields.clone())
                .named(Some(format!("{NAMESPACE}.{}", table.name).into()))
                .versioned(Some(self.version.into()))
                .optional(true)
        })
    }
}

/// Builds a struct from pairs of field index and value.
pub(super) fn structure(
    schema: &Schema,
    values: impl IntoIterator<Item = (usize, Value)>,
) -> Result<SchemaAndValue, String> {
    let mut filled = Struct::new(schema).ok_or("the schema is not a struct")?;
    for (place, value) in values {
        filled.put_at(place, value).map_err(|error| error.to_string())?;
    }
    Ok(SchemaAndValue::of(schema.clone(), filled.into()))
}

/// Returns a cell's display value if the table is configured with `display.value=true`. Returns
/// `None` for the timestamp, ID and `sys_mod_count` columns, which keep their stored values.
fn displayed<'a>(column: &str, cell: &'a Json, table: &Table) -> Option<&'a Json> {
    let is_replaced = table.cells == Cells::Displayed && !table.version_columns().contains(&column);
    cell.get("display_value").filter(|it| is_replaced && !it.is_null())
}

/// Converts a cell into a value of a schemaless record, in the format that OSO's ServiceNow
/// connector writes.
fn schemaless_cell_as_oso(column: &str, cell: &Json, table: &Table) -> Value {
    let is_bare = cell["display_value"].is_null() && cell["link"].is_null();
    if is_bare || table.cells == Cells::Displayed {
        return plain(displayed(column, cell, table).unwrap_or(stored(cell)));
    }
    Value::map(["value", "display_value", "link"].map(|it| (Value::text(it), plain(&cell[it]))))
}

/// Converts a cell into a value of a schemaless record. With `display.value=true`, the response
/// contains both the stored and the display value, and only the display value is kept.
fn schemaless_cell(column: &str, cell: &Json, table: &Table) -> Value {
    match (cell.get("display_value").filter(|_| table.cells == Cells::Displayed), cell.get("link"))
    {
        (None, _) => plain(cell),
        _ if table.version_columns().contains(&column) => plain(stored(cell)),
        (Some(text), None) => plain(text),
        (Some(text), Some(link)) => {
            plain(&serde_json::json!({ "display_value": text, "link": link }))
        }
    }
}

fn plain(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::String(text) => Value::text(&**text),
        Json::Object(parts) => {
            Value::map(parts.iter().map(|(it, part)| (Value::text(&**it), plain(part))))
        }
        other => Value::text(other.to_string()),
    }
}
