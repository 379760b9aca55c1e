//! Writes values as JSON, byte for byte as Jackson does.

use std::fmt::Display;
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{DecimalFormat, JsonOptions};
use crate::error::DataError;
use crate::fit::of_kind;
use crate::float_text;
use crate::json_string::{self, Escapes};
use crate::logical::{self, Logical};
use crate::schema::{Schema, Type};
use crate::value::{Map, Struct, Value};

type Written = Result<(), DataError>;

/// Writes values under the options of a converter.
pub(super) struct Writer {
    decimal_format: DecimalFormat,
    replace_null: bool,
}

impl Writer {
    pub(super) const fn new(options: &JsonOptions) -> Self {
        Self {
            decimal_format: options.decimal_format,
            replace_null: options.replace_null_with_default,
        }
    }

    pub(super) fn value(
        &self,
        out: &mut Vec<u8>,
        schema: Option<&Schema>,
        value: &Value,
    ) -> Written {
        let Some(schema) = schema else { return self.schemaless(out, value) };
        if value.is_null() {
            return self.null(out, schema);
        }
        match Logical::of(schema) {
            Some(Logical::Decimal) => self.decimal(out, schema, value),
            Some(logical) => self.plain(out, schema, &logical.to_plain(schema, value)?),
            None => self.plain(out, schema, value),
        }
    }

    fn null(&self, out: &mut Vec<u8>, schema: &Schema) -> Written {
        if self.replace_null && !schema.default_value().is_null() {
            self.value(out, Some(schema), schema.default_value())
        } else if schema.is_optional() {
            out.extend_from_slice(b"null");
            Ok(())
        } else {
            Err(DataError::unfit("a required value is null and has no default"))
        }
    }

    fn decimal(&self, out: &mut Vec<u8>, schema: &Schema, value: &Value) -> Written {
        match (self.decimal_format, value) {
            (DecimalFormat::Numeric, Value::Decimal(decimal)) => {
                // Only checks that the schema has a scale.
                logical::scale(schema)?;
                out.extend_from_slice(decimal.to_string().as_bytes());
                Ok(())
            }
            _ => self.plain(out, schema, &Logical::Decimal.to_plain(schema, value)?),
        }
    }

    fn plain(&self, out: &mut Vec<u8>, schema: &Schema, value: &Value) -> Written {
        match (schema.kind(), value) {
            (Type::Array(item), Value::Array(items)) => self.array(out, item.as_ref(), items),
            (Type::Map(key, value_schema), Value::Map(entries)) => {
                let has_string_keys = key.as_ref().is_some_and(|key| *key.kind() == Type::String);
                self.map(out, has_string_keys, (key.as_ref(), value_schema.as_ref()), entries)
            }
            (Type::Struct(_), Value::Struct(row)) => self.fields(out, schema, row),
            (kind, value) if of_kind(kind, value) => self.schemaless(out, value),
            (kind, value) => {
                let wanted = kind.name();
                let found = value.kind_name();
                Err(DataError::unfit(format!("expected {wanted}, found {found}")))
            }
        }
    }

    fn schemaless(&self, out: &mut Vec<u8>, value: &Value) -> Written {
        match value {
            Value::Null => out.extend_from_slice(b"null"),
            Value::Boolean(value) => display(out, value),
            Value::Int8(value) => display(out, value),
            Value::Int16(value) => display(out, value),
            Value::Int32(value) => display(out, value),
            Value::Int64(value) => display(out, value),
            Value::Float32(value) => float(out, value.is_finite(), &float_text::of_f32(*value)),
            Value::Float64(value) => float(out, value.is_finite(), &float_text::of_f64(*value)),
            Value::String(value) => text(out, value),
            Value::Bytes(value) => text(out, &STANDARD.encode(value)),
            Value::Array(items) => return self.array(out, None, items),
            Value::Map(entries) => {
                let has_string_keys = entries.keys().all(|key| matches!(key, Value::String(_)));
                return self.map(out, has_string_keys, (None, None), entries);
            }
            Value::Decimal(_) | Value::Moment(_) | Value::Struct(_) => {
                let kind = value.kind_name();
                return Err(DataError::unfit(format!(
                    "cannot write {kind} as JSON without a schema"
                )));
            }
        }
        Ok(())
    }

    fn array(&self, out: &mut Vec<u8>, item: Option<&Schema>, items: &[Value]) -> Written {
        out.push(b'[');
        for (index, value) in items.iter().enumerate() {
            comma(out, index);
            self.value(out, item, value)?;
        }
        out.push(b']');
        Ok(())
    }

    /// Writes a map as an object if its keys are strings (`has_string_keys`), otherwise as an array of pairs.
    fn map(
        &self,
        out: &mut Vec<u8>,
        has_string_keys: bool,
        (key, value_schema): (Option<&Schema>, Option<&Schema>),
        entries: &Map,
    ) -> Written {
        out.push(if has_string_keys { b'{' } else { b'[' });
        for (index, (name, value)) in entries.iter().enumerate() {
            comma(out, index);
            match name {
                Value::String(name) if has_string_keys => {
                    text(out, name);
                    out.push(b':');
                    self.value(out, value_schema, value)?;
                }
                _ if has_string_keys => return Err(DataError::unfit("a map key is not a string")),
                _ => {
                    out.push(b'[');
                    self.value(out, key, name)?;
                    out.push(b',');
                    self.value(out, value_schema, value)?;
                    out.push(b']');
                }
            }
        }
        out.push(if has_string_keys { b'}' } else { b']' });
        Ok(())
    }

    fn fields(&self, out: &mut Vec<u8>, schema: &Schema, row: &Struct) -> Written {
        if !row.schema().same_struct(schema) {
            return Err(DataError::unfit("the struct does not match the expected schema"));
        }
        out.push(b'{');
        for (index, (field, value)) in row.entries().enumerate() {
            comma(out, index);
            text(out, &field.name);
            out.push(b':');
            self.value(out, Some(&field.schema), value)?;
        }
        out.push(b'}');
        Ok(())
    }
}

fn display(out: &mut Vec<u8>, value: impl Display) {
    // Writing to a vector cannot fail.
    let _ = write!(out, "{value}");
}

/// Writes the comma that precedes every item but the first.
pub(super) fn comma(out: &mut Vec<u8>, index: usize) {
    if index > 0 {
        out.push(b',');
    }
}

/// Writes a float. Like Jackson, quotes NaN and the infinities, which JSON numbers cannot express.
fn float(out: &mut Vec<u8>, finite: bool, number: &str) {
    if finite {
        out.extend_from_slice(number.as_bytes());
    } else {
        text(out, number);
    }
}

pub(super) fn text(out: &mut Vec<u8>, text: &str) {
    json_string::write(out, text, Escapes::Jackson);
}
