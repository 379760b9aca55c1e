//! The names, types and values of the attributes that derive from a change event's metadata.

use std::fmt::Write;

use crate::error::DataError;
use crate::schema::{Field, Schema, Type};
use crate::text;
use crate::value::{Struct, Value};

/// The fields of an envelope's `transaction` that become attributes.
pub(super) const TRANSACTION_FIELDS: [&str; 3] = ["id", "total_order", "data_collection_order"];

/// Returns a field of a change event's `source` struct as text, formatted as Java would. A null
/// value gives the string `null`.
pub(super) fn source_text(source: &Struct, name: &str) -> Result<String, DataError> {
    let missing = || DataError::unfit(format!("the record's source has no field {name:?}"));
    text::java(source.read(name, true).ok_or_else(missing)?)
}

/// Returns the names of the `source` fields that make up the CloudEvents `id` for this type of
/// connector, such as `mysql`.
pub(super) fn id_fields(connector: &str) -> Result<&'static [&'static str], DataError> {
    match connector {
        "postgresql" => Ok(&["name", "lsn", "txId", "sequence"]),
        "mysql" | "mariadb" => Ok(&["name", "file", "pos"]),
        "oracle" => Ok(&["name", "scn", "commit_scn", "lcr_position"]),
        "sqlserver" => Ok(&["name", "change_lsn", "commit_lsn", "event_serial_no"]),
        _ => Err(DataError::unfit(format!(
            "CloudEventsConverter supports postgresql, mysql, mariadb, oracle and sqlserver events, not {connector:?}"
        ))),
    }
}

/// Builds the `id` attribute: `name:value` for each of `fields`, separated by semicolons.
pub(super) fn id(source: &Struct, fields: &[&str]) -> Result<Value, DataError> {
    let mut id = String::new();
    for name in fields {
        let separator = if id.is_empty() { "" } else { ";" };
        id.extend([separator, name, ":", &source_text(source, name)?]);
    }
    Ok(Value::text(id))
}

pub(super) fn time(source: &Struct) -> Result<Value, DataError> {
    let time = match (source.get("ts_ms"), text::FORMS.as_ref()) {
        (Some(Value::Int64(ms)), Some(forms)) => forms.timestamp.format(*ms),
        _ => None,
    };
    time.map(Value::text).ok_or_else(|| DataError::unfit("the record's source has no valid ts_ms"))
}

pub(super) fn extension_name(field: &str) -> String {
    "iodebezium".chars().chain(field.chars().filter(char::is_ascii_alphanumeric)).collect()
}

/// Returns the schema of an extension attribute. CloudEvents has only 32-bit integers, so an int64
/// becomes a string.
pub(super) fn extension_schema(Field { name, schema }: &Field) -> Result<Schema, DataError> {
    let kind = match schema.kind() {
        Type::Boolean => Type::Boolean,
        Type::Int8 | Type::Int16 | Type::Int32 => Type::Int32,
        Type::Int64 | Type::String => Type::String,
        other => {
            return Err(DataError::unfit(format!(
                "source field {name:?} has type {}, which a CloudEvents attribute cannot have",
                other.name()
            )));
        }
    };
    Ok(Schema::new(kind).optional(schema.is_optional()))
}

pub(super) fn extension_value(value: &Value) -> Value {
    match value {
        Value::Int8(number) => Value::Int32((*number).into()),
        Value::Int16(number) => Value::Int32((*number).into()),
        Value::Int64(number) => Value::text(number.to_string()),
        other => other.clone(),
    }
}

/// Applies a `schema.name.adjustment.mode` to a schema name.
pub(super) fn adjust_name(name: &str, mode: &str) -> String {
    if mode == "none" {
        return name.to_owned();
    }

    let unicode = mode == "avro_unicode";
    let mut out = String::new();
    // Debezium replaces each UTF-16 unit.
    for (index, unit) in name.encode_utf16().enumerate() {
        let letter = char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER);
        let valid =
            letter.is_ascii_alphabetic() || index > 0 && (letter.is_ascii_digit() || letter == '.');
        if valid {
            out.push(letter);
        } else if unicode {
            let _ = write!(out, "_u{}{unit:x}", if unit < 0x100 { "00" } else { "" });
        } else {
            out.push('_');
            // A digit is invalid only at the start, where it is kept after the underscore.
            out.extend(letter.is_ascii_digit().then_some(letter));
        }
    }
    out
}
