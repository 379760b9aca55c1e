//! Avro container files, built on the `data` crate's codec for single values.

use std::io::{Read, Write as _};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use highwater_connect_data::{AvroSchema, Schema, Struct, Type, Value};
use serde_json::{Value as Json, json};
use uuid::Uuid;

use super::datum::Datum;
use crate::error::{Error, Result};

const MAGIC: &[u8] = b"Obj\x01";
const HEADER_SCHEMA: &str = r#"{"type": "map", "values": "bytes"}"#;
const BLOCK_SCHEMA: &str = r#"{"type": "record", "name": "block", "fields": [
    {"name": "count", "type": "long"}, {"name": "data", "type": "bytes"}]}"#;
const MARKER_BYTES: usize = 16;
const RECORDS_PER_BLOCK: usize = 256;
/// The limit for the decompressed content of a file.
const MAX_CONTENT_BYTES: usize = 256 << 20;

/// Returns the Avro schema of a required field. `id` is the field id from Iceberg's specification.
pub(super) fn required(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

pub(super) fn optional(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

pub(super) fn record(name: &str, fields: &[Json]) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

pub(super) fn list(element_id: i32, element: impl Into<Json>) -> Json {
    json!({"type": "array", "items": element.into(), "element-id": element_id})
}

/// Encodes a file. `to_value` represents each Avro record as an array of its fields' values.
pub(super) fn write<T>(
    schema: &Json,
    header: &[(&str, String)],
    items: &[T],
    to_value: impl Fn(&T) -> Value,
) -> Result<Vec<u8>> {
    let text = schema.to_string();
    let schema = AvroSchema::parse(&text)?;
    let block_schema = AvroSchema::parse(BLOCK_SCHEMA)?;

    let standard = [("avro.schema", text), ("avro.codec", "deflate".to_owned())];
    let entries = standard.iter().chain(header);
    let entries =
        entries.map(|(key, value)| (Value::text(*key), Value::Bytes(value.clone().into())));
    let header = AvroSchema::parse(HEADER_SCHEMA)?.encode(&Value::map(entries))?;
    let marker = Uuid::new_v4().into_bytes();
    let mut file = [MAGIC, &header, &marker].concat();

    for items in items.chunks(RECORDS_PER_BLOCK) {
        let mut data = DeflateEncoder::new(Vec::new(), Compression::fast());
        for item in items {
            data.write_all(&schema.encode(&with_structs(schema.schema(), &to_value(item))?)?)?;
        }
        let count = Value::Int64(items.len() as i64);
        let block = Value::array(vec![count, Value::Bytes(data.finish()?.into())]);
        file.extend(block_schema.encode(&with_structs(block_schema.schema(), &block)?)?);
        file.extend(marker);
    }
    Ok(file)
}

/// Converts the arrays that represent records into structs.
fn with_structs(schema: Option<&Schema>, value: &Value) -> Result<Value> {
    let (Some(schema), Value::Array(values)) = (schema, value) else { return Ok(value.clone()) };
    match (schema.kind(), Struct::new(schema)) {
        (Type::Struct(fields), Some(mut row)) => {
            for (place, (field, value)) in fields.iter().zip(values.iter()).enumerate() {
                row.put_at(place, with_structs(Some(&field.schema), value)?)?;
            }
            Ok(row.into())
        }
        (Type::Array(element), _) => {
            let values = values.iter().map(|value| with_structs(element.as_ref(), value));
            values.collect::<Result<_>>().map(Value::array)
        }
        _ => Ok(value.clone()),
    }
}

/// Decodes a file with the schema in its header, and converts each record.
pub(super) fn read<T>(file: &[u8], convert: impl Fn(Record<'_>) -> Result<T>) -> Result<Vec<T>> {
    let mut rest = file.strip_prefix(MAGIC).ok_or_else(|| invalid("it has no Avro header"))?;
    let header = AvroSchema::parse(HEADER_SCHEMA)?.decode_next(&mut rest)?;
    let schema = header_text(&header, "avro.schema").ok_or_else(|| invalid("it has no schema"))?;
    let schema = AvroSchema::parse(schema)?;
    let block_schema = AvroSchema::parse(BLOCK_SCHEMA)?;
    let codec = header_text(&header, "avro.codec").unwrap_or("null");
    let marker = rest.split_off(..MARKER_BYTES).ok_or_else(|| invalid("it is truncated"))?;

    let mut items = Vec::new();
    let mut budget = MAX_CONTENT_BYTES;
    while !rest.is_empty() {
        let block = block_schema.decode_next(&mut rest)?;
        rest = rest.strip_prefix(marker).ok_or_else(|| invalid("a block has no sync marker"))?;
        let data = decompress(codec, &Record(&block).get::<Vec<u8>>("data")?, budget)?;
        budget -= data.len();
        let mut records = data.as_slice();
        for _ in 0..Record(&block).get::<i64>("count")? {
            items.push(convert(Record(&schema.decode_next(&mut records)?))?);
        }
        if !records.is_empty() {
            return Err(invalid("a block has more records than it declares"));
        }
    }
    Ok(items)
}

fn header_text<'a>(header: &'a Value, key: &str) -> Option<&'a str> {
    let Value::Map(entries) = header else { return None };
    let Value::Bytes(value) = entries.get(&Value::text(key))? else { return None };
    std::str::from_utf8(value).ok()
}

fn decompress(codec: &str, data: &[u8], limit: usize) -> Result<Vec<u8>> {
    let too_large = || invalid(format!("its content exceeds {} MiB", MAX_CONTENT_BYTES >> 20));
    let reader: Box<dyn Read> = match codec {
        "null" => Box::new(data),
        "deflate" => Box::new(DeflateDecoder::new(data)),
        "zstandard" => Box::new(zstd::Decoder::with_buffer(data).map_err(invalid)?),
        "snappy" => {
            // A checksum follows the data. Snappy expands its input at most 22 times.
            let data = &data[..data.len().saturating_sub(4)];
            if snap::raw::decompress_len(data).map_err(invalid)? > limit.min(data.len() * 22) {
                return Err(invalid("a block declares an excessive size"));
            }
            return snap::raw::Decoder::new().decompress_vec(data).map_err(invalid);
        }
        _ => return Err(invalid(format!("the codec {codec:?} is not supported"))),
    };
    let mut content = Vec::new();
    // Read one byte more than the limit, to detect an excess.
    reader.take(limit as u64 + 1).read_to_end(&mut content).map_err(invalid)?;
    if content.len() > limit { Err(too_large()) } else { Ok(content) }
}

pub(super) fn invalid(reason: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("the Avro file cannot be read: {reason}"))
}

/// Typed access to the fields of a decoded record.
#[derive(Clone, Copy)]
pub(super) struct Record<'a>(pub(super) &'a Value);

impl<'a> Record<'a> {
    /// Returns a field's value, or null if the writer's schema lacks the field.
    pub(super) fn value(self, name: &str) -> &'a Value {
        let Value::Struct(row) = self.0 else { return &Value::Null };
        row.get(name).unwrap_or(&Value::Null)
    }

    pub(super) fn get<T: Datum>(self, name: &str) -> Result<T> {
        T::from_value(self.value(name))
            .ok_or_else(|| invalid(format!("{name} is missing or has the wrong type")))
    }

    pub(super) fn get_or<T: Datum>(self, name: &str, default: T) -> Result<T> {
        Ok(self.get::<Option<T>>(name)?.unwrap_or(default))
    }
}
