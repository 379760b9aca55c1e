//! Recognizes the records of a trail, and finds the descriptions of their tables.

use std::collections::HashMap;

use highwater_connector::{ConnectorError, SinkContext, TableDescription, TableKey};
use serde_json::value::RawValue;

use crate::decode::{ChangeEvent, key_columns};

/// The name of the record key field that identifies rows of an Oracle table without a primary key.
pub const ROW_ID: &str = "ROWID";

/// Returns true if `value` is a change envelope whose column values are in the source database's
/// text form.
///
/// Returns false for an envelope with Debezium's value formats, which ends with a `ts_ns` field.
pub fn has_source_text(value: &[u8]) -> bool {
    let tail = &value[value.len().saturating_sub(32)..];
    value.starts_with(br#"{"before":"#) && !tail.array_windows().any(|name| name == br#""ts_ns":"#)
}

/// Returns the record's key if it is Oracle's ROWID, which the row images lack.
pub fn row_id<'a>(event: &ChangeEvent<'a>) -> Option<&'a RawValue> {
    event.key.filter(|key| key.starts_with(br#"{"ROWID":"#)).and_then(key_columns)
}

/// A cache of the table descriptions in schema topics. Discard it when the source's generation
/// changes, because table versions can start again.
#[derive(Default)]
pub struct Descriptions(HashMap<String, HashMap<TableKey, TableDescription>>);

impl Descriptions {
    /// Returns the descriptions in a schema topic. Reads the topic if `wanted` is not cached.
    ///
    /// # Errors
    /// If the topic cannot be read.
    pub async fn including(
        &mut self,
        context: &dyn SinkContext,
        topic: &str,
        wanted: Option<&TableKey>,
    ) -> Result<&HashMap<TableKey, TableDescription>, ConnectorError> {
        let known = self.0.entry(topic.to_owned()).or_default();
        if wanted.is_some_and(|key| !known.contains_key(key)) {
            let all = context.table_descriptions(topic).await?;
            *known = all.into_iter().map(|description| (description.key(), description)).collect();
        }
        Ok(known)
    }
}
