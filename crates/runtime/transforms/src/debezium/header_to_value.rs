//! HeaderToValue: copies or moves headers into fields of the value.

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{DataError, Schema, SchemaAndValue, Struct, Type, Value};

use super::schemas::{SchemaPool, fields_of, struct_like};
use crate::options::{Problems, required, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, new_struct, struct_of, value_or_default};
use crate::transform::{Applied, Transform};

const HEADERS: &str = "headers";
const FIELDS: &str = "fields";
const OPERATION: &str = "operation";

/// Maximum number of names in a field's path, which limits recursion.
const MAX_DEPTH: usize = 32;

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        required(HEADERS, KeyType::List, "Names of the headers to copy or move."),
        required(
            FIELDS,
            KeyType::List,
            "Field names, one for each header. Dots select nested structs.",
        ),
        required(
            OPERATION,
            KeyType::Choice(&["move", "copy"]),
            "move removes the headers; copy keeps them.",
        ),
    ]
}

#[derive(Debug)]
struct HeaderToValue {
    /// Header names and their field paths.
    targets: Vec<(String, String)>,
    moves: bool,
    schemas: SchemaPool,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let headers = config.list(HEADERS);
    let fields = config.list(FIELDS);
    for (key, names) in [(HEADERS, &headers), (FIELDS, &fields)] {
        if names.is_empty() || names.iter().any(|name| name.contains(' ')) {
            return Err(wrong(key, "must contain at least one name, and no spaces in names"));
        }
    }

    if headers.len() != fields.len() {
        return Err(wrong(FIELDS, format!("must have as many entries as {HEADERS}")));
    }
    if fields.iter().any(|path| path.split('.').count() > MAX_DEPTH) {
        return Err(wrong(FIELDS, format!("has a path of more than {MAX_DEPTH} names")));
    }

    let targets = headers.iter().zip(fields).map(|(header, path)| ((*header).into(), path.into()));
    Ok(Box::new(HeaderToValue {
        targets: targets.collect(),
        moves: config.text(OPERATION) == "move",
        schemas: SchemaPool::default(),
    }))
}

/// A header value to insert, with the dot-separated path of its field relative to the struct being
/// built.
type Insertion<'a> = (&'a str, &'a SchemaAndValue);

impl Transform for HeaderToValue {
    fn apply(&self, mut record: Record) -> Applied {
        if record.value.value.is_null() {
            return Ok(Some(record));
        }

        let row = struct_of(&record.value.value)?;
        let path = |name: &str| {
            self.targets.iter().find(|(header, _)| header == name).map(|(_, path)| path.as_str())
        };
        let insertions: Vec<Insertion<'_>> = record
            .headers
            .iter()
            .filter_map(|header| Some((path(&header.name)?, &header.value)))
            .collect();
        if !insertions.is_empty() {
            let schema = self.schemas.intern(extended_schema(row.schema(), &insertions)?);
            let value = extended_value(Some(row), &schema, &insertions)?;
            record.value = SchemaAndValue::of(schema, value);
        }
        if self.moves {
            record.headers.retain(|header| path(&header.name).is_none());
        }
        Ok(Some(record))
    }
}

/// Returns the insertions inside the field `parent`, with their paths made relative to it.
fn insertions_below<'a>(insertions: &[Insertion<'a>], parent: &str) -> Vec<Insertion<'a>> {
    let inner = |&(path, header): &Insertion<'a>| {
        Some((path.strip_prefix(parent)?.strip_prefix('.')?, header))
    };
    insertions.iter().filter_map(inner).collect()
}

/// Returns the schema with the inserted fields added. The order is Debezium's: existing fields, new
/// fields, then new parent structs.
fn extended_schema(schema: &Schema, insertions: &[Insertion<'_>]) -> Result<Schema, DataError> {
    let mut fields: Vec<_> = fields_of(schema).collect();
    for (name, schema) in &mut fields {
        let inner = insertions_below(insertions, name);
        if !inner.is_empty() {
            if schema.fields().is_none() {
                return Err(DataError::unfit(format!("field {name:?} is not a struct")));
            }
            *schema = extended_schema(schema, &inner)?;
        }
    }

    for (path, header) in insertions.iter().filter(|(path, _)| !path.contains('.')) {
        if fields.iter().all(|(name, _)| **name != **path) {
            let missing =
                || DataError::unfit(format!("the header for field {path:?} has no schema"));
            fields.push(((*path).into(), header.schema.clone().ok_or_else(missing)?));
        }
    }

    for (parent, _) in insertions.iter().filter_map(|(path, _)| path.split_once('.')) {
        if fields.iter().all(|(name, _)| **name != *parent) {
            let empty = Schema::new(Type::Struct(Default::default()));
            let schema = extended_schema(&empty, &insertions_below(insertions, parent))?;
            fields.push((parent.into(), schema.optional(true)));
        }
    }
    struct_like(schema, fields)
}

/// Builds a struct of the extended `schema` from the values of `old` and the inserted headers.
fn extended_value(
    old: Option<&Struct>,
    schema: &Schema,
    insertions: &[Insertion<'_>],
) -> Result<Value, DataError> {
    let mut row = new_struct(schema)?;
    let mut old_values = old.into_iter().flat_map(Struct::entries);
    for (index, (name, schema)) in fields_of(schema).enumerate() {
        // The old fields come first in the schema, so `old` is `None` for a new field.
        let old = old_values.next().map(|(field, value)| value_or_default(field, value, true));
        let inner = insertions_below(insertions, &name);
        let value = match (insertions.iter().rfind(|(path, _)| **path == *name), old) {
            (Some((_, header)), _) => header.value.clone(),
            // A null stays null, even if it is a struct into which headers were to be inserted.
            (None, Some(Value::Null)) => continue,
            (None, Some(value)) if inner.is_empty() => value,
            (None, old) => {
                extended_value(old.as_ref().map(struct_of).transpose()?, &schema, &inner)?
            }
        };
        row.put_at(index, value)?;
    }
    Ok(row.into())
}
