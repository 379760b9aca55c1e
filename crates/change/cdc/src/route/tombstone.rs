//! Names the table of a tombstone, which has no envelope. The delete before it cannot name the table,
//! because there may be none, or compaction may remove it.

use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::{Position, SourceRecord, qualified_name};
use serde::Serialize;

use super::RecordFactory;
use crate::change::{Change, FieldWriter, Row, SourceFields};
use crate::decode::{SOURCE_HEADER, TABLE_HEADER};

/// The fields of an envelope's `source` that identify a table.
#[derive(Serialize)]
struct TombstoneSource<'a> {
    connector: &'a str,
    name: &'a str,
    db: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<&'a str>,
    table: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pdb: Option<String>,
}

impl FieldWriter for TombstoneSource<'_> {
    fn text(&mut self, name: &'static str, value: Option<&str>) {
        if name == "pdb" {
            self.pdb = value.map(str::to_owned);
        }
    }

    fn integer(&mut self, _: &'static str, _: Option<u64>) {}
}

impl RecordFactory {
    /// Appends the tombstone of a row that a snapshot did not find. `truncate` supplies the table
    /// and the origin. `partition` and `key` are those of the row's last record.
    ///
    /// # Errors
    /// When the source's fields do not fit their schema.
    pub fn tombstone<R: Row, S: SourceFields>(
        &mut self,
        truncate: &Change<'_, R, S>,
        (partition, key): (i32, Bytes),
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), R::Error> {
        // Encode a TRUNCATE to get the topic and the headers, then turn that record into the tombstone.
        self.records(truncate, |_| Arc::clone(position), out)?;
        let Some(record) = out.last_mut() else { return Ok(()) };
        record.partition = Some(partition);
        record.key = Some(key);

        // The key is already converted, so the record bypasses the converters.
        record.value = None;
        record.values = None;

        // A tombstone is the second part of a delete. This also distinguishes its identity from
        // that of a row with the same index.
        if let Some(hw) = &mut record.hw {
            hw.part = 1;
        }

        let [db, schema, table] = &truncate.table.names;
        let name = qualified_name(if schema.is_empty() { db } else { schema }, table);
        record.headers.extend([(TABLE_HEADER, name.into()), self.source_header(truncate)]);
        Ok(())
    }

    pub(super) fn source_header<R, S: SourceFields>(
        &self,
        change: &Change<'_, R, S>,
    ) -> (&'static str, Bytes) {
        let [db, schema, table] = &change.table.names;
        let schema = Some(schema.as_str()).filter(|name| !name.is_empty());
        let mut names = TombstoneSource {
            connector: self.connector,
            name: &self.server,
            db,
            schema,
            table,
            pdb: None,
        };
        change.source.write(&mut names);
        (SOURCE_HEADER, serde_json::to_vec(&names).unwrap_or_default().into())
    }
}
