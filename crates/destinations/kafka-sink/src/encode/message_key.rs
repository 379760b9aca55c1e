//! Replaces the keys of a table's records with its `message_key`: the columns that choose a record's
//! partition instead of the primary key. The records are first encoded under their primary key.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::Cell;
use highwater_cdc::decode::Operation;
use highwater_cdc::rules::events::{MessageKeyError, OrderColumns};
use highwater_cdc::schema::{Key, TableSchema};
use highwater_connect_data::DataError;
use highwater_kafka_client::OutgoingRecord;

use super::layout::TrailRow;
use super::{ChangedRows, EncodeResult, TopicEncoder, TopicLayout};

const LOG_WHOLE_ROWS: &str =
    "the source must log whole rows for that (in PostgreSQL, with REPLICA IDENTITY FULL)";

/// The message key of one table version.
pub(super) enum RecordKey {
    Primary,
    /// The table's schema, with the message key as its key.
    Columns(Box<TableSchema>),
    /// The version has no such key, so none of its rows can be sent.
    Unfit(MessageKeyError),
}

impl TopicLayout {
    /// Sets the message key of this version. `Ok(None)` means that the table has none.
    pub(crate) fn set_message_key(&mut self, found: Result<Option<OrderColumns>, MessageKeyError>) {
        self.record_key = match found {
            Ok(None) => RecordKey::Primary,
            Ok(Some(columns)) => RecordKey::Columns(Box::new(self.schema_with_key(&columns.names))),
            Err(error) => RecordKey::Unfit(error),
        };
    }

    fn schema_with_key(&self, names: &[String]) -> TableSchema {
        let key = names.iter().filter_map(|name| self.names.iter().position(|own| own == name));
        // Every column allows NULL and has no default, so that no constraint changes a key's bytes.
        let mut columns = self.schema.columns().to_vec();
        for column in &mut columns {
            column.is_optional = true;
            column.default = None;
        }

        let topic = Arc::clone(self.schema.topic());
        // A key does not name its database, schema or table.
        TableSchema::new(
            [""; 3],
            topic,
            self.schema.version(),
            columns,
            Key::Columns(key.collect()),
        )
    }
}

impl TopicEncoder {
    /// Returns the records of one change under its message key.
    pub(super) async fn with_message_keys(
        &mut self,
        layout: &TopicLayout,
        rows: &ChangedRows<'_>,
        mut records: Vec<OutgoingRecord>,
    ) -> EncodeResult<Vec<OutgoingRecord>> {
        // A truncate and a gap have no row, and go to every partition.
        let Some(latest) = rows.after.as_ref().or(rows.before.as_ref()) else { return Ok(records) };
        let schema = match &layout.record_key {
            RecordKey::Primary => return Ok(records),
            RecordKey::Columns(schema) => &**schema,
            RecordKey::Unfit(error) => {
                return Err(DataError::unfit(format!("{error}; {}", error.remedy())));
            }
        };

        // Several rows share the key, so a tombstone would claim that all of them are gone.
        records.retain(|record| record.value.is_some());
        // A change of the primary key can be a delete and an insert. The delete has the old row's key.
        let begins_with_delete = rows.is_key_changed
            && self.settings.splits_key_changes()
            && !self.settings.records.skips(Operation::Delete);
        for (at, record) in records.iter_mut().enumerate() {
            let mut row = match &rows.before {
                Some(old) if begins_with_delete && at == 0 => old.clone(),
                _ => latest.clone(),
            };
            // A value that an update has left alone may be only in the old row.
            for (cell, old) in row.iter_mut().zip(rows.before.iter().flatten()) {
                if cell.is_missing() {
                    cell.clone_from(old);
                }
            }
            record.key = Some(self.message_key(layout, schema, &row).await?);
        }
        Ok(records)
    }

    /// Fails if a value is missing. As NULL, it would send the record to the wrong partition.
    async fn message_key(
        &mut self,
        layout: &TopicLayout,
        schema: &TableSchema,
        row: &TrailRow<'_>,
    ) -> EncodeResult<Bytes> {
        if let Some((_, column)) = schema.key_columns().find(|(at, _)| row[*at].is_missing()) {
            let name = &column.name;
            return Err(DataError::unfit(format!(
                "it lacks {name} of message_key; {LOG_WHOLE_ROWS}"
            )));
        }

        let cells = layout.cells(row, |_| Cell::Absent);
        let key = self.key_in(schema, &layout.target, &cells).await?;
        key.ok_or_else(|| {
            DataError::unfit("its message_key has a value that the format cannot express")
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_cdc::batch::{TableChange, TableVersion};
    use highwater_cdc::decode::ChangeEvent;
    use highwater_cdc::rules::events::MESSAGE_KEY;
    use highwater_cdc::schema::described_types::DescribedTypes;
    use highwater_connector::{Column, Dialect, LogRecord, TableDescription, TopicPartition};
    use highwater_sink_task::Entry;
    use serde_json::Value;

    use super::*;
    use crate::settings::KafkaSinkSettings;
    use crate::settings::access::Caller;
    use crate::settings::keys::{FORMAT, MODE, SERVERS, SKIPPED, definition};
    use crate::trail_change::TrailChange;

    fn lines() -> TableDescription {
        let columns = ["id", "order_id"].map(|name| Column {
            name: name.to_owned(),
            source_type: "integer".to_owned(),
            json_type: "number".to_owned(),
            key: name == "id",
            ..Column::default()
        });
        let mut table = TableDescription {
            table: "s.lines".to_owned(),
            version: 1,
            columns: columns.into(),
            ..TableDescription::default()
        };
        DescribedTypes::new(Dialect::Postgres).store_in(&mut table);
        table
    }

    /// Returns an update that changes the primary key, and moves the line from order 10 to order 20.
    fn key_change() -> LogRecord {
        let value = concat!(
            r#"{"before":{"id":1,"order_id":10},"after":{"id":2,"order_id":20},"#,
            r#""source":{"connector":"postgresql","db":"shop","schema":"s","table":"lines"},"#,
            r#""op":"u"}"#
        );
        let hw = r#"{"v":1,"g":"07","lane":"pg","pos":"1","i":0,"tv":1}"#;
        LogRecord {
            from: TopicPartition::new("shop", 0),
            offset: 0,
            timestamp: 0,
            key: Some(r#"{"id":2}"#.into()),
            value: Some(value.into()),
            headers: vec![("hw".to_owned(), hw.into())],
        }
    }

    /// Returns the order in the key of each record that [`key_change`] becomes.
    async fn orders_in_keys(format: &str, mode: &str, skipped: &str) -> Vec<i64> {
        let values = [
            (SERVERS, "broker:9092"),
            (FORMAT, format),
            (MODE, mode),
            (SKIPPED, skipped),
            (MESSAGE_KEY, r#"{"lines":["order_id"]}"#),
            ("kafka.topic.config.cleanup.policy", "delete"),
        ];
        let values = values.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let config = definition().parse(&values, &[]).unwrap();
        let settings = Arc::new(KafkaSinkSettings::read(&config, Caller::Command).unwrap());

        let record = key_change();
        let LogRecord { key, value, headers, .. } = &record;
        let event = ChangeEvent::decode(0, key.as_deref(), value.as_deref(), headers).unwrap();
        let mut encoder = TopicEncoder::new(&settings, &record).unwrap();
        let mut layout = encoder.layout("shop", &event, lines(), &BTreeMap::new()).unwrap();
        let names = vec!["order_id".to_owned()];
        layout.set_message_key(Ok(Some(OrderColumns { names, is_in_primary_key: false })));

        let table = Arc::new(TableVersion::new(lines(), None, false));
        let mut entry = Entry::boundary(record.from.clone(), 1);
        entry.item = Some(Ok(TableChange::of_table(&record, &event, Some(table), "")));
        entry.hw = Some(event.hw);
        entry.record = record.clone();

        let change = TrailChange::of(&entry).unwrap();
        let rows = layout.rows(&change).unwrap();
        let mut orders = Vec::new();
        for outgoing in encoder.encode(&layout, &change, &rows).await.unwrap() {
            let key: Value = serde_json::from_slice(&outgoing.key.unwrap()).unwrap();
            orders.push(key["order_id"].as_i64().unwrap());
        }
        orders
    }

    #[tokio::test]
    async fn each_half_of_a_key_change_has_the_message_key_of_its_row() {
        for (format, mode) in [("simple", "copy"), ("debezium", "copy"), ("debezium", "events")] {
            assert_eq!(orders_in_keys(format, mode, "none").await, [10, 20], "{format} {mode}");
            assert_eq!(orders_in_keys(format, mode, "c").await, [10], "{format} {mode}");
            assert_eq!(orders_in_keys(format, mode, "d").await, [20], "{format} {mode}");
        }
    }

    #[tokio::test]
    async fn a_key_change_that_stays_an_update_has_the_new_message_key() {
        assert_eq!(orders_in_keys("simple", "events", "none").await, [20]);
    }
}
