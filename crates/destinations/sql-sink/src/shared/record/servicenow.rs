//! Reads the envelopes of the plain ServiceNow source. They have no table description, and their
//! key is the row's `sys_id` as a bare string.

use std::sync::LazyLock;

use highwater_connect_data::{JsonConverter, JsonOptions};
use highwater_connector::{LogRecord, SchemaAndValue, SinkRecord, Value};

use super::connect::{envelope_op, member};
use super::decoder::header;
use crate::error::{Result, unreadable};

const ID: &str = "sys_id";

pub(super) fn is_plain_record(record: &LogRecord) -> bool {
    header(record, "snow.source.operation").is_some()
}

/// Returns the record as Connect values, with a key that names its column.
pub(super) fn with_named_key(record: &SinkRecord, is_raw: bool) -> Result<SinkRecord> {
    static JSON: LazyLock<Option<JsonConverter>> = LazyLock::new(|| {
        JsonConverter::new(JsonOptions { schemas_enable: false, ..JsonOptions::default() }).ok()
    });
    let mut record = record.clone();
    if is_raw {
        let value =
            JSON.as_ref().and_then(|it| it.to_connect(record.original.value.as_deref()).ok());
        record.value = value.ok_or_else(|| unreadable("the record's value is not JSON"))?;
    }

    // A transform has already named the key's columns.
    if matches!(record.key.value, Value::Map(_) | Value::Struct(_)) {
        return Ok(record);
    }

    let value = &record.value.value;
    let id = ["after", "before"].into_iter().find_map(|image| member(member(value, image)?, ID));
    // With display values, a cell is a map.
    let id = id.map(|cell| member(cell, "value").unwrap_or(cell).clone());
    match id {
        Some(id) if envelope_op(value).is_some() => {
            record.key = SchemaAndValue::schemaless(Value::map([(Value::text(ID), id)]));
        }
        _ if is_raw => return Err(unreadable("the ServiceNow row has no sys_id")),
        _ => {}
    }
    Ok(record)
}
