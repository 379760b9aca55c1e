//! The entries of `add.fields` and `add.headers`: `[struct.]field[:name]`.

use std::sync::Arc;

use highwater_config::Config;
use highwater_connect_data::{DataError, Schema, Struct, Value};

use super::envelope::{OP, SOURCE, field, find};
use crate::options::{Problems, wrong};

/// An envelope field to copy into the flattened row or a header.
#[derive(Debug)]
pub(super) struct MetadataField {
    parent: Option<String>,
    field: String,
    /// The name of the output field or header.
    pub(super) name: Arc<str>,
}

impl MetadataField {
    /// Parses the entries of the option `key`, which is `add.fields` or `add.headers`. Output names
    /// get the prefix from the option `<key>.prefix`.
    pub(super) fn list(config: &Config, key: &str) -> Result<Vec<Self>, Problems> {
        let prefix = config.text(&format!("{key}.prefix"));
        let parse = |entry| {
            Self::parse(entry, prefix).ok_or_else(|| {
                wrong(key, format!("has the entry {entry:?}; expected [struct.]field[:name]"))
            })
        };
        config.list(key).into_iter().map(parse).collect()
    }

    fn parse(entry: &str, prefix: &str) -> Option<Self> {
        let (path, alias) = entry.split_once(':').unwrap_or((entry, ""));
        let (parent, field) = match path.split_once('.') {
            Some((parent, field)) => (Some(parent), field),
            // Without a struct name, the field's name decides where it is looked up.
            None => match path {
                OP | "ts_ms" | "ts_us" | "ts_ns" => (None, path),
                "id" | "total_order" | "data_collection_order" => (Some("transaction"), path),
                _ => (Some(SOURCE), path),
            },
        };
        let name = if alias.is_empty() { path.replace('.', "_") } else { alias.to_owned() };
        (!field.is_empty() && !field.contains('.') && !alias.contains(':')).then(|| Self {
            parent: parent.map(str::to_owned),
            field: field.to_owned(),
            name: format!("{prefix}{name}").into(),
        })
    }

    /// Returns true if this is the `op` field, which is the only metadata that is added to
    /// tombstones.
    pub(super) fn is_operation(&self) -> bool {
        self.field == OP
    }

    /// Returns the field's original schema and value; `None` if the envelope has no such field.
    pub(super) fn read<'a>(
        &self,
        envelope: &'a Struct,
    ) -> Result<Option<(&'a Schema, &'a Value)>, DataError> {
        // An earlier transform may have added the field to the envelope itself.
        let outer = || find(envelope, &self.field);
        let Some(parent) = &self.parent else { return Ok(outer()) };
        Ok(match field(envelope, parent)? {
            (_, Value::Struct(parent)) => find(parent, &self.field).or_else(outer),
            // The parent is null, so the value is null, but the field still needs its schema.
            (schema, _) => {
                let inner = schema.fields().and_then(|fields| fields.get(&self.field));
                let schema = inner.map(|field| &field.schema).or_else(|| Some(outer()?.0));
                schema.map(|schema| (schema, &Value::Null))
            }
        })
    }
}

/// Returns `schema` made optional and without a default, for use in the added field or header.
pub(super) fn copy_schema(schema: &Schema) -> Schema {
    Schema::like(schema.kind().clone(), schema).optional(true)
}
