//! Decodes the records of a trail, and those of the plain ServiceNow source.
//!
//! That source describes no tables. Each field of a row becomes a string column, and `sys_id` is the key.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::batch::{TableChange, TableVersion};
use highwater_cdc::decode::{ChangeEvent, Image};
use highwater_connector::{
    Column, Hw, LogRecord, SinkContext, SinkRecord, TableDescription, qualified_name,
};
use highwater_sink_task::{Decoded, Reader, TrailItem, TrailReader};

use super::errors::{Result, not_a_trail};

const SERVICENOW_KEY: &str = "sys_id";

/// The schema of the plain ServiceNow source's tables, as in a ServiceNow trail.
const SERVICENOW_SCHEMA: &str = "public";

pub(crate) struct LakeReader {
    trail: TrailReader,
    placeholder: String,
    /// The fields of each plain ServiceNow table's last row.
    plain_tables: HashMap<String, Arc<TableVersion>>,
}

/// Returns the version of a plain ServiceNow table that has these fields.
pub(super) fn plain_table(table: &str, fields: impl IntoIterator<Item = String>) -> TableVersion {
    let column = |name: String| {
        let key = name == SERVICENOW_KEY;
        Column { name, key, nullable: !key, ..Column::default() }
    };
    let columns = fields.into_iter().map(column).collect();
    let description =
        TableDescription { table: table.to_owned(), columns, ..TableDescription::default() };
    TableVersion::new(description, None, false)
}

impl LakeReader {
    pub(super) fn new(context: &Arc<dyn SinkContext>, placeholder: &str) -> Self {
        Self {
            trail: TrailReader::with_placeholder(context, placeholder),
            placeholder: placeholder.to_owned(),
            plain_tables: HashMap::new(),
        }
    }

    /// Returns `None` unless the record is an envelope of the plain ServiceNow source.
    fn decode_plain(&mut self, record: &LogRecord) -> Option<TableChange> {
        let LogRecord { offset, key, value, headers, .. } = record;
        headers.iter().find(|(name, _)| name == "snow.source.operation")?;
        let event = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers);
        let mut event = event.ok().filter(|event| event.server().is_none())?;

        event.table = event.table.map(|table| qualified_name(SERVICENOW_SCHEMA, &table));
        let table = self.table_of_plain(&event);
        Some(TableChange::of_table(record, &event, table, &self.placeholder))
    }

    /// Returns `None` if the event has no row with a key.
    fn table_of_plain(&mut self, event: &ChangeEvent<'_>) -> Option<Arc<TableVersion>> {
        let name = event.qualified_table()?;
        let row = Image::parse(event.envelope.after.or(event.envelope.before)?)?;
        row.value(SERVICENOW_KEY)?;

        let fields = || row.0.iter().map(|(field, _)| &**field);
        let last = self.plain_tables.get(name);
        if last.is_none_or(|last| !fields().eq(last.names.iter().map(String::as_str))) {
            let table = plain_table(name, fields().map(str::to_owned));
            self.plain_tables.insert(name.to_owned(), Arc::new(table));
        }
        self.plain_tables.get(name).cloned()
    }
}

impl Reader for LakeReader {
    type Item = TrailItem;

    fn start_generation(&mut self) {
        self.trail.start_generation();
    }

    async fn read(&mut self, record: &SinkRecord, hw: Option<&Hw>) -> Result<Decoded<TrailItem>> {
        // The original record would still have the values that a transform hides.
        if !record.is_raw() {
            return Err(not_a_trail("the Iceberg sink does not support transforms".to_owned()));
        }
        match self.decode_plain(&record.original) {
            Some(change) => Ok(Decoded::new(Some(Ok(change)))),
            None => self.trail.read(record, hw).await,
        }
    }
}
