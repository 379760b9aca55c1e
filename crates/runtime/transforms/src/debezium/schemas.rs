//! Helpers for building, naming and caching the schemas that transforms derive from their input.

use std::collections::VecDeque;
use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{DataError, Fields, Schema, Struct, Type};
use parking_lot::Mutex;

use crate::options::optional;
use crate::record_part::{new_struct, value_or_default};

/// A field of a schema that is being built.
pub(super) type NewField = (Arc<str>, Schema);

/// Returns the fields of a struct schema.
pub(super) fn fields_of(schema: &Schema) -> impl Iterator<Item = NewField> {
    let fields = schema.fields().map(Fields::iter).unwrap_or_default();
    fields.map(|field| (Arc::clone(&field.name), field.schema.clone()))
}

/// Builds a required struct schema with the name, version, description and parameters of `like`.
pub(super) fn struct_like(
    like: &Schema,
    fields: impl IntoIterator<Item = NewField>,
) -> Result<Schema, DataError> {
    let mut all = Fields::default();
    for (name, schema) in fields {
        if !all.add(Arc::clone(&name), schema) {
            return Err(DataError::unfit(format!("field {name:?} already exists")));
        }
    }
    Ok(Schema::like(Type::Struct(all), like))
}

/// Copies the values of `row` into a new struct of `schema`, which must start with the fields of
/// `row`. Any additional fields are left unset.
pub(super) fn widened(
    row: &Struct,
    schema: &Schema,
    replace_null: bool,
) -> Result<Struct, DataError> {
    let mut new = new_struct(schema)?;
    for (index, (field, value)) in row.entries().enumerate() {
        let value = value_or_default(field, value, replace_null);
        if !value.is_null() {
            new.put_at(index, value)?;
        }
    }
    Ok(new)
}

/// Maximum number of schemas in a [`SchemaPool`].
const POOL_SIZE: usize = 64;

/// A cache of recently built schemas, so that equal schemas share one instance. Converters and
/// later transforms cache by instance.
///
/// It is for schemas that depend on a record's data, which a `SchemaMemo` cannot cache.
#[derive(Debug, Default)]
pub(super) struct SchemaPool(Mutex<VecDeque<Schema>>);

impl SchemaPool {
    /// Returns the pooled instance of a schema.
    pub(super) fn intern(&self, schema: Schema) -> Schema {
        let mut recent = self.0.lock();
        let index = recent.iter().position(|other| *other == schema);
        let schema = index.and_then(|index| recent.remove(index)).unwrap_or(schema);
        recent.truncate(POOL_SIZE - 1);
        recent.push_front(schema.clone());
        schema
    }
}

/// A way to turn names into valid Avro names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NameAdjustment {
    None,
    Avro,
    AvroUnicode,
}

impl NameAdjustment {
    /// Defines the option `name`, which selects an adjustment.
    pub(super) const fn key(name: &'static str) -> ConfigKey {
        optional(
            name,
            KeyType::Choice(&["none", "avro", "avro_unicode"]),
            "none",
            "Replacement for characters that Avro does not allow in names: none, an underscore (avro) or _uXXXX (avro_unicode).",
        )
    }

    pub(super) fn of(config: &Config, key: &str) -> Self {
        match config.text(key) {
            "avro" => Self::Avro,
            "avro_unicode" => Self::AvroUnicode,
            _ => Self::None,
        }
    }

    pub(super) fn schema_name(self, name: &str) -> String {
        self.adjust(name, true)
    }

    pub(super) fn field_name(self, name: &str) -> String {
        self.adjust(name, false)
    }

    fn adjust(self, name: &str, allows_dots: bool) -> String {
        if self == Self::None {
            return name.to_owned();
        }

        let mut new = String::new();
        for (index, unit) in name.encode_utf16().enumerate() {
            let letter = char::from_u32(unit.into()).unwrap_or_default();
            let is_valid_after_start = letter.is_ascii_digit() || allows_dots && letter == '.';
            if letter.is_ascii_alphabetic() || is_valid_after_start && index > 0 {
                new.push(letter);
            } else if self == Self::AvroUnicode {
                // Debezium pads only codes of one or two digits.
                new.push_str(&format!("_u{}{unit:x}", if unit < 0x100 { "00" } else { "" }));
            } else {
                new.push('_');
                new.extend(letter.is_ascii_digit().then_some(letter));
            }
        }
        new
    }
}
