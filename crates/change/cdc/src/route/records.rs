//! Builds the records that a source task hands to the worker.

use std::sync::Arc;

use bytes::Bytes;
use highwater_connect_data::{JsonConverter, JsonOptions};
use highwater_connector::{
    ColumnStates, Generation, Header, Hw, NEW_KEY_HEADER, OLD_KEY_HEADER, OtherKey, Position,
    RecordKind, RecordPath, RecordValues, SchemaAndValue, SourceRecord, TableDescription, Type,
    Value,
};

use super::{Message, Route};
use crate::change::{Change, Op, Row, SnapshotMark, SourceFields, ValueError};
use crate::debezium::Options;
use crate::encode::{Format, JsonEncoder, ValuesEncoder};

/// The part of a key change that creates the row under its new key (rule R3).
const CREATE_PART: u32 = 2;

/// Turns one connector's changes into records.
#[derive(Debug)]
pub struct RecordFactory {
    /// The encoder for records that are written directly as JSON, without converters.
    pub encoder: JsonEncoder,
    /// The distribution of changes over topics.
    pub route: Route,
    /// The source generation, which is written to each record. Consumers compare positions only
    /// within one generation (rule P4).
    pub generation: Generation,
    values: ValuesEncoder,
    /// The envelope's `source.connector`.
    pub(super) connector: &'static str,
    /// The envelope's `source.name`.
    pub(super) server: String,
    path: RecordPath,
    has_debezium_defaults: bool,
    /// Whether the JSON key of a heartbeat or a similar record includes its schema.
    has_key_schema: bool,
    /// Whether the JSON value of a heartbeat or a similar record includes its schema.
    has_value_schema: bool,
    /// The `__debezium.context` headers of records that are written directly as JSON.
    direct_context: Vec<(&'static str, Bytes)>,
    /// The same headers, for records that go through converters.
    connect_context: Vec<Header>,
}

impl RecordFactory {
    /// Creates the record factory for one run of a source task.
    pub fn new(format: Format, route: Route, generation: Generation, options: &Options) -> Self {
        let context = [
            ("__debezium.context.connectorLogicalName", format.server.clone()),
            ("__debezium.context.taskId", "0".to_owned()),
            ("__debezium.context.connectorName", format.connector.to_owned()),
            ("__debezium.context.runId", uuid::Uuid::new_v4().to_string()),
        ];
        let mut direct_context = Vec::new();
        let mut connect_context = Vec::new();
        if options.has_context_headers {
            for (name, text) in context {
                let value = SchemaAndValue::of(Type::String, Value::text(text.as_str()));
                direct_context.push((name, Bytes::from(text)));
                connect_context.push(Header { name: name.into(), value });
            }
        }

        let modes = format.modes.unwrap_or_default();
        Self {
            direct_context,
            connect_context,
            has_key_schema: modes.key_schema,
            has_value_schema: modes.value_schema,
            connector: format.connector,
            server: format.server.clone(),
            values: ValuesEncoder::new(format.clone()),
            encoder: JsonEncoder::new(format),
            route,
            generation,
            path: options.path,
            has_debezium_defaults: options.has_defaults,
        }
    }

    /// Encodes a change, and appends its records to `out`.
    ///
    /// `position` returns the position from which to restart after each record. Its argument is
    /// true for the change's last record. Until that record is durable, a restart must deliver the
    /// whole change again.
    ///
    /// Snapshot records are marked as transaction boundaries. For other changes, the caller marks
    /// the boundaries.
    ///
    /// # Errors
    /// When a column value cannot be read or represented. Nothing is appended then.
    pub fn records<R: Row, S: SourceFields>(
        &mut self,
        change: &Change<'_, R, S>,
        mut position: impl FnMut(bool) -> Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), R::Error> {
        // Marks, DDL and gaps keep their form, because streams depend on it.
        let is_mark = || {
            matches!(
                change.op,
                Op::Ddl { .. } | Op::SnapshotBegin(_) | Op::SnapshotEnd(_) | Op::Gap { .. }
            )
        };
        if self.path != RecordPath::Direct && !is_mark() {
            return self.value_records(change, position, out);
        }

        let mut messages = self.route.messages(&mut self.encoder, change)?;
        let last = messages.iter().rposition(Option::is_some);
        for (part, message) in (0..).zip(&mut messages) {
            let Some(Message { key, value, states, mut other_key }) = message.take() else {
                continue;
            };
            if self.has_debezium_defaults {
                other_key = other_key.map(|key| self.encoder.payload(change.table, &key));
            }

            let mut headers = with_baseline(self.direct_context.clone(), change.origin.snapshot);
            if value.is_none() {
                // A tombstone has no envelope that could name its table.
                headers.push(self.source_header(change));
            }

            out.push(SourceRecord {
                // A keyless record stays in one partition, where a repeat of it is recognised.
                partition: if self.route.is_per_table() && key.is_some() { None } else { Some(0) },
                key,
                value,
                other_key: other_key.map(if part == CREATE_PART {
                    OtherKey::Old
                } else {
                    OtherKey::New
                }),
                headers,
                ..self.base_record(change, part, states, position(last == Some(part as usize)))
            });
        }
        Ok(())
    }

    /// Like [`Self::records`], but builds Connect values for transforms and converters.
    #[inline(never)]
    fn value_records<R: Row, S: SourceFields>(
        &mut self,
        change: &Change<'_, R, S>,
        mut position: impl FnMut(bool) -> Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), R::Error> {
        let mut messages = self.route.messages(&mut self.values, change)?;
        // The first message is a delete if the change has no new row, or has changed the key.
        if let ((Some(row), after), Some(delete)) = (change.op.images(), &mut messages[0])
            && (after.is_none() || delete.other_key.is_some())
        {
            self.values.note_absent(change.table, row, &mut delete.states)?;
        }

        let last = messages.iter().rposition(Option::is_some);
        for (part, message) in (0..).zip(&mut messages) {
            let Some(Message { key, value, states, other_key }) = message.take() else { continue };
            let name = if part == CREATE_PART { OLD_KEY_HEADER } else { NEW_KEY_HEADER };
            let other_key = other_key.map(|value| Header { name: name.into(), value });
            let headers =
                other_key.into_iter().chain(self.connect_context.iter().cloned()).collect();

            // These headers bypass the transforms and converters.
            let mut raw_headers = Vec::new();
            if value.is_none() {
                raw_headers.push(self.source_header(change));
            }

            let [key, value] =
                [key, value].map(|it| it.unwrap_or(SchemaAndValue::schemaless(Value::Null)));
            out.push(SourceRecord {
                partition: if self.route.is_per_table() { None } else { Some(0) },
                values: Some(Box::new(RecordValues { key, value, headers })),
                headers: with_baseline(raw_headers, change.origin.snapshot),
                ..self.base_record(change, part, states, position(last == Some(part as usize)))
            });
        }
        Ok(())
    }

    /// Builds a record with the change's topic and position. The caller fills in the key, value and
    /// headers.
    #[inline(always)]
    fn base_record<R, S>(
        &self,
        Change { origin, table, .. }: &Change<'_, R, S>,
        part: u32,
        states: ColumnStates,
        position: Arc<dyn Position>,
    ) -> SourceRecord {
        let hw = Hw {
            generation: self.generation,
            lane: origin.lane.map(str::to_owned),
            position: origin.position.to_owned(),
            index: origin.index,
            part,
            commit_time_us: Some(origin.time_us),
            table_version: Some(table.version),
            xid: origin.xid.map(str::to_owned),
            count: origin.count,
            repeats_from_us: None,
        };
        SourceRecord {
            kind: RecordKind::Event,
            topic: Arc::clone(&table.topic),
            partition: None,
            key: None,
            value: None,
            other_key: None,
            headers: Vec::new(),
            hw: Some(hw),
            states,
            position,
            boundary: origin.snapshot.is_some(),
            values: None,
        }
    }

    /// Builds the record for a PostgreSQL logical decoding message, given as its prefix and
    /// content. The topic and log position are taken from `change`.
    ///
    /// # Errors
    /// When the source's fields do not fit their schema.
    pub fn message<R, S: SourceFields>(
        &self,
        change: &Change<'_, R, S>,
        message: (&str, &[u8]),
        position: Arc<dyn Position>,
    ) -> Result<SourceRecord, ValueError> {
        let (prefix, content) = message;
        let values = self.values.message(change, prefix, content)?;
        let record = self.side(&change.table.topic, values, position);
        let hw =
            self.base_record(change, 0, ColumnStates::default(), Arc::clone(&record.position)).hw;
        Ok(SourceRecord { hw, ..record })
    }

    /// Returns the record of a statement in Debezium's schema change topic.
    ///
    /// # Errors
    /// When the source's fields do not fit their schema.
    pub fn schema_change<R, S: SourceFields>(
        &self,
        topic: &Arc<str>,
        (change, statement): (&Change<'_, R, S>, &str),
        position: Arc<dyn Position>,
    ) -> Result<SourceRecord, ValueError> {
        let mut record = self.side(topic, self.values.schema_change(change, statement)?, position);
        match &mut record.values {
            Some(values) => values.headers.clone_from(&self.connect_context),
            None => record.headers.clone_from(&self.direct_context),
        }
        Ok(SourceRecord { partition: Some(0), ..record })
    }

    /// Builds a record that is not a change, such as a heartbeat. As in Debezium, the record passes
    /// through the transforms and converters. It is not a transaction boundary.
    pub fn side(
        &self,
        topic: &Arc<str>,
        [key, value]: [SchemaAndValue; 2],
        position: Arc<dyn Position>,
    ) -> SourceRecord {
        let json = |part: &SchemaAndValue, schemas_enable| {
            let options = JsonOptions { schemas_enable, ..JsonOptions::default() };
            let converter = JsonConverter::new(options).ok()?;
            converter.from_connect(part.schema.as_ref(), &part.value).ok()?
        };

        let plain = plain_record(topic, Bytes::new(), Bytes::new(), position);
        let record =
            SourceRecord { partition: None, key: None, value: None, boundary: false, ..plain };
        if self.path == RecordPath::Direct {
            let key = json(&key, self.has_key_schema);
            let value = json(&value, self.has_value_schema);
            return SourceRecord { key, value, ..record };
        }

        let values = RecordValues { key, value, headers: Vec::new() };
        SourceRecord { values: Some(Box::new(values)), ..record }
    }
}

/// Adds the header that marks a baseline's records.
#[inline]
fn with_baseline(
    mut headers: Vec<(&'static str, Bytes)>,
    mark: Option<SnapshotMark>,
) -> Vec<(&'static str, Bytes)> {
    if mark == Some(SnapshotMark::Baseline) {
        headers.push((crate::baseline::HEADER, Bytes::from_static(b"1")));
    }
    headers
}

/// Builds a record for partition 0 of `topic` from an already encoded key and value. It is used for
/// metadata, such as table descriptions and connector state.
pub fn plain_record(
    topic: &Arc<str>,
    key: Bytes,
    value: Bytes,
    position: Arc<dyn Position>,
) -> SourceRecord {
    SourceRecord {
        kind: RecordKind::Event,
        topic: Arc::clone(topic),
        partition: Some(0),
        key: Some(key),
        value: Some(value),
        other_key: None,
        headers: Vec::new(),
        hw: None,
        states: ColumnStates::default(),
        position,
        boundary: true,
        values: None,
    }
}

/// Returns the record that stores a table description in the schema topic (rule R4).
pub fn description_record(
    topic: &Arc<str>,
    description: &TableDescription,
    position: Arc<dyn Position>,
) -> SourceRecord {
    // Strings and numbers always serialise.
    let key = serde_json::to_vec(&description.key()).unwrap_or_default();
    let value = serde_json::to_vec(description).unwrap_or_default();
    let record = plain_record(topic, key.into(), value.into(), position);
    SourceRecord { kind: RecordKind::TableDescription, boundary: false, ..record }
}
