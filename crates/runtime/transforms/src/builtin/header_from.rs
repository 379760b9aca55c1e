//! HeaderFrom: copies or moves fields of the key or value to headers.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{
    DataError, Fields, Header, Map, Schema, SchemaAndValue, SchemaMemo, Struct, Type, Value,
};

use crate::options::{Problems, REPLACE_NULL, non_empty_list, replace_null, required, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, map_of, name, new_struct, struct_of, value_or_default};
use crate::transform::{Applied, Transform};

const FIELDS: &str = "fields";
const HEADERS: &str = "headers";
const OPERATION: &str = "operation";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        required(FIELDS, KeyType::List, "Names of the fields to copy or move to headers."),
        required(HEADERS, KeyType::List, "Header names, one for each field and in the same order."),
        required(
            OPERATION,
            KeyType::String,
            "move removes the fields from the key or value; copy keeps them.",
        ),
        replace_null(),
    ]
}

#[derive(Debug)]
struct HeaderFrom {
    part: RecordPart,
    fields: Vec<String>,
    headers: Vec<Arc<str>>,
    moves: bool,
    replace_null: bool,
    memo: SchemaMemo,
}

pub(crate) fn make(part: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let fields = non_empty_list(config, FIELDS)?;
    let headers = non_empty_list(config, HEADERS)?;
    if fields.len() != headers.len() {
        return Err(wrong(HEADERS, format!("must have as many entries as {FIELDS}")));
    }
    let moves = match config.text(OPERATION) {
        "move" => true,
        "copy" => false,
        _ => return Err(wrong(OPERATION, "must be move or copy")),
    };
    let headers = headers.into_iter().map(Arc::from).collect();
    let replace_null = config.flag(REPLACE_NULL);
    let memo = SchemaMemo::default();
    Ok(Box::new(HeaderFrom { part, fields, headers, moves, replace_null, memo }))
}

impl Transform for HeaderFrom {
    fn apply(&self, mut record: Record) -> Applied {
        let old = self.part.of(&record).clone();
        let (found, rest) = match &old.schema {
            None => self.extract_from_map(map_of(&old.value)?),
            Some(schema) => self.extract_from_struct(schema, struct_of(&old.value)?)?,
        };
        let headers = self.headers.iter().cloned().zip(found);
        record.headers.extend(headers.map(|(name, value)| Header { name, value }));
        Ok(Some(match rest {
            Some(rest) => self.part.put(record, rest),
            None => record,
        }))
    }
}

/// The values extracted for the headers, and the key or value without those fields. The second
/// element is `None` if the fields are copied instead of moved.
type Extracted = (Vec<SchemaAndValue>, Option<SchemaAndValue>);

impl HeaderFrom {
    fn extract_from_map(&self, map: &Map) -> Extracted {
        let value = |field: &String| map.get(&name(field)).cloned().unwrap_or_default();
        let found =
            self.fields.iter().map(|field| SchemaAndValue::schemaless(value(field))).collect();
        let rest = self.moves.then(|| {
            let mut rest = map.clone();
            self.fields.iter().for_each(|field| drop(rest.shift_remove(&name(field))));
            SchemaAndValue::schemaless(Value::Map(rest.into()))
        });
        (found, rest)
    }

    fn extract_from_struct(&self, schema: &Schema, row: &Struct) -> Result<Extracted, DataError> {
        let mut found = Vec::new();
        for name in &self.fields {
            let field = row.schema().fields().and_then(|fields| fields.get(name));
            let field =
                field.ok_or_else(|| DataError::unfit(format!("field {name:?} does not exist")))?;
            let value = row.read(name, self.replace_null).cloned().unwrap_or_default();
            found.push(SchemaAndValue::of(field.schema.clone(), value));
        }

        if !self.moves {
            return Ok((found, None));
        }

        let new = self.memo.get(schema, || Ok(self.schema_without_fields(schema)))?;
        let mut rest = new_struct(&new)?;
        for (field, value) in row.entries().filter(|(field, _)| !self.is_listed(&field.name)) {
            rest.put(&field.name, value_or_default(field, value, self.replace_null))?;
        }
        Ok((found, Some(SchemaAndValue::of(new, rest.into()))))
    }

    fn is_listed(&self, field: &str) -> bool {
        self.fields.iter().any(|name| name == field)
    }

    fn schema_without_fields(&self, schema: &Schema) -> Schema {
        let mut fields = Fields::default();
        for field in schema.fields().map(Fields::iter).unwrap_or_default() {
            if !self.is_listed(&field.name) {
                fields.add(field.name.clone(), field.schema.clone());
            }
        }
        Schema::like(Type::Struct(fields), schema)
    }
}
