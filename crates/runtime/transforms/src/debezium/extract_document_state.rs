//! ExtractNewDocumentState: replaces a change event of Debezium's MongoDB connector with its
//! document.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_config::{Config, ConfigDef, ConfigKey, KeyType};
use highwater_connect_data::{DataError, Header, SchemaAndValue, Struct, Type, Value};
use serde_json::Value as Json;

use super::bson::{Document, Encoding, document};
use super::envelope::{AFTER, BEFORE, OP, envelope, find, text};
use super::extract_new_state::{self, ADD_FIELDS, ADD_HEADERS, MODE, check_obsolete};
use super::metadata_field::{MetadataField, copy_schema};
use super::schemas::{NameAdjustment, SchemaPool, fields_of, struct_like, widened};
use crate::builtin::flatten;
use crate::options::{Problems, REPLACE_NULL, optional};
use crate::record::Record;
use crate::record_part::{RecordPart, struct_of};
use crate::transform::{Applied, Transform};

const ARRAYS: &str = "array.encoding";
const FLATTEN: &str = "flatten.struct";
const DELIMITER: &str = "flatten.struct.delimiter";
const WITH_ID: &str = "delete.tombstone.handling.mode.rewrite-with-id";
const NAMES: &str = "field.name.adjustment.mode";

pub(crate) fn keys() -> Vec<ConfigKey> {
    use KeyType::{Boolean, Choice, String};
    let mut keys = extract_new_state::keys();
    keys.retain(|key| {
        !key.name.starts_with("drop.fields.")
            && ![REPLACE_NULL, "route.by.field"].contains(&key.name)
    });
    keys.extend([
        optional(
            ARRAYS,
            Choice(&["array", "document"]),
            "array",
            "Whether an array is a list or a struct.",
        ),
        optional(FLATTEN, Boolean, "false", "Whether to move nested fields to the top level."),
        optional(DELIMITER, String, "_", "Delimiter between the names of flattened fields."),
        optional(WITH_ID, Boolean, "false", "Whether a rewritten delete has the field _id."),
        NameAdjustment::key(NAMES),
    ]);
    keys
}

#[derive(Debug)]
struct ExtractNewDocumentState {
    /// The value of `delete.tombstone.handling.mode`.
    mode: String,
    adds_id: bool,
    encoding: Encoding,
    fields: Vec<MetadataField>,
    headers: Vec<MetadataField>,
    /// The Flatten transform and its delimiter, if nested fields are flattened.
    flatten: Option<(Box<dyn Transform>, String)>,
    schemas: SchemaPool,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    check_obsolete(config)?;
    let delimiter = config.text(DELIMITER).to_owned();
    let options = BTreeMap::from([("delimiter".to_owned(), delimiter.clone())]);
    let options = ConfigDef::new(flatten::keys()).parse_known(&options)?;
    let flatten = flatten::make(RecordPart::Value, &options)?;
    Ok(Box::new(ExtractNewDocumentState {
        mode: config.text(MODE).to_owned(),
        adds_id: config.flag(WITH_ID),
        encoding: Encoding {
            has_array_structs: config.text(ARRAYS) == "document",
            names: NameAdjustment::of(config, NAMES),
        },
        fields: MetadataField::list(config, ADD_FIELDS)?,
        headers: MetadataField::list(config, ADD_HEADERS)?,
        flatten: config.flag(FLATTEN).then_some((flatten, delimiter)),
        schemas: SchemaPool::default(),
    }))
}

impl Transform for ExtractNewDocumentState {
    fn apply(&self, mut record: Record) -> Applied {
        let event = envelope(&record);
        let is_tombstone = record.value.value.is_null();
        if event.is_none() && !is_tombstone {
            return Ok(Some(record));
        }

        let id: Json = text(struct_of(&record.key.value)?, "id")?
            .and_then(|id| serde_json::from_str(id).ok())
            .ok_or_else(|| DataError::unfit("the key's field id is not JSON"))?;
        record.key = self.to_struct(&Document::from_iter([("id".to_owned(), id.clone())]), None)?;
        let Some(event) = event else {
            return Ok((self.mode == "rewrite-with-tombstone").then_some(record));
        };

        for header in &self.headers {
            if let Some((schema, value)) = header.read(&event)? {
                let value = SchemaAndValue::of(copy_schema(schema), value.clone());
                record.headers.push(Header { name: Arc::clone(&header.name), value });
            }
        }

        let is_delete = text(&event, OP)? == Some("d");
        let rewrites = self.mode.starts_with("rewrite");
        if is_delete && !rewrites {
            record.value = SchemaAndValue::default();
            return Ok((self.mode != "drop").then_some(record));
        }

        let mut state = match parse_document_field(&event, if is_delete { BEFORE } else { AFTER })?
        {
            Some(state) => state,
            None if is_delete => Document::new(),
            None => self.updated_fields(&event, &id)?,
        };
        if rewrites {
            state.insert("__deleted".to_owned(), is_delete.into());
            if self.adds_id {
                state.entry("_id").or_insert(id);
            }
        }

        let name = event.schema().name().map(|name| name.trim_end_matches(".Envelope"));
        record.value = self.with_metadata(self.to_struct(&state, name)?, &event)?;
        match &self.flatten {
            Some((flatten, _)) => flatten.apply(record),
            None => Ok(Some(record)),
        }
    }

    /// Returns true, because tombstones or deletes can be dropped.
    fn reroutes(&self) -> bool {
        true
    }
}

impl ExtractNewDocumentState {
    fn to_struct(&self, state: &Document, name: Option<&str>) -> Result<SchemaAndValue, DataError> {
        let name = name.map(|name| self.encoding.names.schema_name(name));
        let (schema, value) = self.encoding.convert(state, name.as_deref())?;
        Ok(SchemaAndValue::of(self.schemas.intern(schema), value))
    }

    /// Returns the fields that an update without a full document has changed. A removed field is
    /// null, so that a sink does not keep its old value.
    fn updated_fields(&self, event: &Struct, id: &Json) -> Result<Document, DataError> {
        let Some((_, Value::Struct(update))) = find(event, "updateDescription") else {
            return Err(DataError::unfit("the event has neither a document nor an update"));
        };
        let mut state = parse_document_field(update, "updatedFields")?.unwrap_or_default();
        if let Some((_, Value::Array(removed))) = find(update, "removedFields") {
            state.extend(removed.iter().filter_map(|name| match name {
                Value::String(name) => Some((name.to_string(), Json::Null)),
                _ => None,
            }));
        }
        state.entry("_id").or_insert_with(|| id.clone());
        let Some((_, delimiter)) = &self.flatten else { return Ok(state) };
        Ok(state.into_iter().map(|(name, value)| (name.replace('.', delimiter), value)).collect())
    }

    /// Appends the fields of `add.fields` to a converted document.
    fn with_metadata(
        &self,
        state: SchemaAndValue,
        event: &Struct,
    ) -> Result<SchemaAndValue, DataError> {
        if self.fields.is_empty() {
            return Ok(state);
        }

        let row = struct_of(&state.value)?;
        let mut fields = fields_of(row.schema()).collect::<Vec<_>>();
        let mut values = Vec::new();
        for field in &self.fields {
            if let Some((schema, value)) = field.read(event)? {
                fields.push((Arc::clone(&field.name), copy_schema(schema)));
                values.push((&field.name, value));
            }
        }

        let schema = self.schemas.intern(struct_like(row.schema(), fields)?);
        let mut row = widened(row, &schema, false)?;
        values.into_iter().try_for_each(|(name, value)| row.put(name, value.clone()))?;
        Ok(SchemaAndValue::of(schema, row.into()))
    }
}

/// Parses a field that holds a document as text. Returns `None` if it is null or missing.
fn parse_document_field(parent: &Struct, name: &str) -> Result<Option<Document>, DataError> {
    match find(parent, name) {
        Some((_, Value::String(text))) => document(text).map(Some),
        Some((schema, _)) if *schema.kind() != Type::String => {
            Err(DataError::unfit(format!("field {name:?} is not the text of a MongoDB document")))
        }
        _ => Ok(None),
    }
}
