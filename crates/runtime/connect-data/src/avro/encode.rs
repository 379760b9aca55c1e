//! Encodes values as Avro binary data.

use super::node::{Node, Shape};
use crate::error::DataError;
use crate::logical::Logical;
use crate::value::Value;

/// Appends the encoding of a value to `out`.
pub(super) fn value(
    node: &Node,
    value: &Value,
    keep_null: bool,
    out: &mut Vec<u8>,
) -> Result<(), DataError> {
    if let Shape::Optional(other, null_index) = &node.shape {
        // The union has two branches, and the index of the chosen one precedes the value.
        let branch = if value.is_null() { *null_index } else { 1 - *null_index };
        long(out, i64::from(branch == 1));
        return if value.is_null() { Ok(()) } else { self::value(other, value, keep_null, out) };
    }
    let schema = node.schema.as_ref();
    match schema.and_then(|schema| Some((Logical::of(schema)?, schema))) {
        Some((logical, schema)) => plain(node, &logical.to_plain(schema, value)?, keep_null, out),
        None => plain(node, value, keep_null, out),
    }
}

/// Appends a value whose logical type, if any, has been converted to its base type.
fn plain(node: &Node, value: &Value, keep_null: bool, out: &mut Vec<u8>) -> Result<(), DataError> {
    match (&node.shape, value) {
        (Shape::Boolean, Value::Boolean(value)) => out.push(u8::from(*value)),
        (Shape::Int, Value::Int8(value)) => long(out, i64::from(*value)),
        (Shape::Int, Value::Int16(value)) => long(out, i64::from(*value)),
        (Shape::Int, Value::Int32(value)) => long(out, i64::from(*value)),
        (Shape::Long, Value::Int64(value)) => long(out, *value),
        (Shape::Float, Value::Float32(value)) => out.extend_from_slice(&value.to_le_bytes()),
        (Shape::Double, Value::Float64(value)) => out.extend_from_slice(&value.to_le_bytes()),
        (Shape::Bytes, Value::Bytes(value)) => bytes(out, value),
        (Shape::String, Value::String(value)) => bytes(out, value.as_bytes()),
        (Shape::Array(items), Value::Array(values)) => {
            block(out, &**values, |out, value| self::value(items, value, keep_null, out))?;
        }
        (Shape::Map(values), Value::Map(entries)) => {
            block(out, &**entries, |out, (key, value)| {
                let Value::String(key) = key else {
                    return Err(DataError::unfit("a map key is not a string"));
                };
                bytes(out, key.as_bytes());
                self::value(values, value, keep_null, out)
            })?
        }
        (Shape::Entries(keys, values), Value::Map(entries)) => {
            block(out, &**entries, |out, (key, value)| {
                self::value(keys, key, keep_null, out)?;
                self::value(values, value, keep_null, out)
            })?;
        }
        (Shape::Record(parts), Value::Struct(row)) => {
            for (part, (field, value)) in parts.iter().zip(row.entries()) {
                let uses_default = value.is_null() && !(keep_null && field.schema.is_optional());
                let value = if uses_default { field.schema.default_value() } else { value };
                self::value(part, value, keep_null, out).map_err(|error| {
                    DataError::unfit(format!("field {:?}: {error}", field.name))
                })?;
            }
        }
        (_, value) => {
            let wanted = node.schema.as_ref().map_or("null", |schema| schema.kind().name());
            return Err(DataError::unfit(format!(
                "expected {wanted}, found {}",
                value.kind_name()
            )));
        }
    }
    Ok(())
}

/// Writes all items as one block, followed by the terminating empty block.
fn block<'a, T: 'a>(
    out: &mut Vec<u8>,
    items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    mut write_item: impl FnMut(&mut Vec<u8>, T) -> Result<(), DataError>,
) -> Result<(), DataError> {
    let items = items.into_iter();
    if items.len() > 0 {
        long(out, i64::try_from(items.len()).unwrap_or(i64::MAX));
        for part in items {
            write_item(out, part)?;
        }
    }
    long(out, 0);
    Ok(())
}

fn bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    long(out, i64::try_from(bytes.len()).unwrap_or(i64::MAX));
    out.extend_from_slice(bytes);
}

/// Writes a zigzag varint.
fn long(out: &mut Vec<u8>, value: i64) {
    let mut bits = ((value << 1) ^ (value >> 63)).cast_unsigned();
    loop {
        let payload = u8::try_from(bits & 0x7f).unwrap_or_default();
        bits >>= 7;
        if bits == 0 {
            out.push(payload);
            return;
        }
        out.push(payload | 0x80);
    }
}
