//! ExtractChangedRecordState: lists the changed and unchanged columns of an update in headers.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{Header, Schema, SchemaAndValue, Type, Value};

use super::envelope::{AFTER, BEFORE, child, envelope};
use crate::options::{Problems, optional};
use crate::record::Record;
use crate::record_part::RecordPart;
use crate::transform::{Applied, Transform};

const CHANGED: &str = "header.changed.name";
const UNCHANGED: &str = "header.unchanged.name";

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        optional(CHANGED, KeyType::String, "", "Header that lists the changed columns."),
        optional(UNCHANGED, KeyType::String, "", "Header that lists the unchanged columns."),
    ]
}

/// A header that lists column names.
#[derive(Debug)]
struct ColumnList {
    header: Arc<str>,
    schema: Schema,
    /// Whether the header lists the changed columns rather than the unchanged ones.
    changed: bool,
}

#[derive(Debug)]
struct ExtractChangedRecordState(Vec<ColumnList>);

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let list = |(key, changed)| {
        let header: Arc<str> = config.given(key).filter(|name| !name.trim().is_empty())?.into();
        let names = Type::Array(Some(Schema::new(Type::String).optional(true)));
        let schema = Schema::new(names).optional(true).named(Some(Arc::clone(&header)));
        Some(ColumnList { header, schema, changed })
    };
    let lists = [(CHANGED, true), (UNCHANGED, false)].into_iter().filter_map(list).collect();
    Ok(Box::new(ExtractChangedRecordState(lists)))
}

impl Transform for ExtractChangedRecordState {
    fn apply(&self, mut record: Record) -> Applied {
        let Some(envelope) = envelope(&record) else { return Ok(Some(record)) };
        let rows = child(&envelope, BEFORE)?.zip(child(&envelope, AFTER)?);
        for list in &self.0 {
            // Only an update has both rows. Other operations get empty lists.
            let names = rows.into_iter().flat_map(|(before, after)| {
                after
                    .entries()
                    .filter(move |(field, value)| {
                        (before.get(&field.name) != Some(*value)) == list.changed
                    })
                    .map(|(field, _)| Value::String(Arc::clone(&field.name)))
            });
            let value = SchemaAndValue::of(list.schema.clone(), Value::array(names.collect()));
            record.headers.push(Header { name: Arc::clone(&list.header), value });
        }
        Ok(Some(record))
    }
}
