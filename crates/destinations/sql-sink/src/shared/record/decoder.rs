//! Decodes a record in any supported format, and converts it to the row change that `write.mode`
//! calls for.

use std::borrow::Cow;
use std::sync::Arc;

use highwater_cdc::apply::is_source_envelope;
use highwater_cdc::decode::{Image, Operation, SOURCE_HEADER, key_columns, stated_format};
use highwater_cdc::rules::shape::is_cascade_only;
use highwater_connector::{
    ColumnStates, HW_HEADER, Header, Hw, LogRecord, NEW_KEY_HEADER, NO_CASCADE_HEADER,
    OLD_KEY_HEADER, STATES_HEADER, SchemaAndValue, SinkContext, SinkRecord, Value, ValueFormat,
};

use super::action::{action, remove_placeholders};
use super::connect::{ConnectReader, envelope_op, member};
use super::connect_value::json;
use super::pattern::RecentPatterns;
use super::trail::{self, EnvelopeReader};
use super::{Change, DecodedEvent, ParentChange, servicenow};
use crate::error::{Result, unreadable};
use crate::shared::settings::{Settings, WriteMode};

/// A decoded record: the change to apply to the target, if any.
#[derive(Default)]
pub(crate) struct DecodedRecord {
    pub(crate) change: Option<Change>,
    /// Whether the record comes from a trail: a topic that has whole source transactions in order.
    pub(crate) is_trail: bool,
    pub(crate) is_delete: bool,
    pub(crate) is_insert: bool,
    /// The parent row's delete or update, if it triggered foreign key actions that the source did
    /// not log.
    pub(crate) parent_change: Option<Box<ParentChange>>,
}

/// A decoder that converts a sink task's records into row changes. It reads both Highwater's own
/// envelopes and Kafka Connect values.
pub(crate) struct ChangeDecoder {
    pub(super) patterns: RecentPatterns,
    trail: EnvelopeReader,
    connect: ConnectReader,
}

pub(super) fn header<'a>(record: &'a LogRecord, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().find(|(own, _)| own == name).map(|(_, value)| &value[..])
}

/// Returns true for a key or value that Apicurio's `ExtJsonConverter` has written.
fn has_schema_id(json: &[u8]) -> bool {
    json.strip_prefix(br#"{"schemaId":"#).is_some_and(|rest| {
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        rest[digits..].starts_with(br#","payload":{"#)
    })
}

impl ChangeDecoder {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            patterns: RecentPatterns::default(),
            trail: EnvelopeReader::new(settings),
            connect: ConnectReader::default(),
        }
    }

    /// Returns true if the record is in Highwater's own format, so that the sink can decode its
    /// bytes without a Kafka Connect converter.
    pub(crate) fn reads_raw(record: &LogRecord) -> bool {
        let is_plain = |key: &[u8]| key_columns(key).is_some_and(|it| it.get().len() == key.len());
        let Some(hw) = header(record, HW_HEADER) else { return false };
        !record.value.as_ref().or(record.key.as_ref()).is_some_and(|json| has_schema_id(json))
            && match &record.value {
                Some(value) => {
                    is_source_envelope(ValueFormat::of_header(hw), value)
                        || trail::is_table_event(value)
                }
                None => record.key.as_deref().is_some_and(is_plain),
            }
    }

    /// Forgets the table descriptions, whose versions a new generation may use again.
    pub(crate) fn start_generation(&mut self, settings: &Settings) {
        // The generations alternate on a topic that several connectors write.
        let tables = std::mem::take(&mut self.connect.tables);
        *self = Self::new(settings);
        self.connect.tables = tables;
    }

    pub(crate) async fn decode(
        &mut self,
        (settings, context): (&Settings, &dyn SinkContext),
        record: &SinkRecord,
        hw: Option<&Hw>,
    ) -> Result<DecodedRecord> {
        let original = &record.original;
        // A record that resembles an earlier one is decoded by its pattern, without a parse of its envelope.
        let raw_hw = if record.is_raw() { hw } else { None };
        let event = match raw_hw.and_then(|hw| self.patterns.decode(original, hw)) {
            None => Box::pin(self.decode_any_format(settings, context, record, hw)).await?,
            matched => matched,
        };
        let Some(event) = event else { return Ok(DecodedRecord::default()) };
        let shape = Arc::clone(&event.shape);
        let is_trail = event.is_trail;
        let is_partial = event.is_partial && settings.write_mode != WriteMode::History;
        let is_delete = event.operation == Operation::Delete;
        let is_insert = event.operation == Operation::Insert;
        let has_row = event.before.is_some() || event.after.is_some();

        // A trail has no tombstones, unless the sink's transforms create them.
        if has_row && event.operation != Operation::Tombstone && !(is_trail && record.is_raw()) {
            self.connect.tables.note(original, hw, &shape.source_names, is_delete);
        }

        let commit_time_us = hw.and_then(|hw| hw.commit_time_us).or_else(|| source_time_us(record));
        let mut parent_change = None;
        if shape.cascades.is_some() && header(original, NO_CASCADE_HEADER).is_none() {
            parent_change = ParentChange::of(&event, header(original, NEW_KEY_HEADER).is_some());
        }

        if is_cascade_only(original) {
            let Some(parent) = &mut parent_change else {
                return Ok(DecodedRecord { is_trail, ..DecodedRecord::default() });
            };
            parent.is_cascade_only = true;
        }

        let change = action(settings, event, original, commit_time_us)?.map(|action| Change {
            shape,
            action,
            is_partial,
        });
        if change.is_none() {
            parent_change = None;
        }
        Ok(DecodedRecord { change, is_trail, is_delete, is_insert, parent_change })
    }

    async fn decode_any_format(
        &mut self,
        settings: &Settings,
        context: &dyn SinkContext,
        record: &SinkRecord,
        hw: Option<&Hw>,
    ) -> Result<Option<DecodedEvent>> {
        let is_raw = record.is_raw() && Self::reads_raw(&record.original);
        if servicenow::is_plain_record(&record.original) && record.original.value.is_some() {
            return self.decode_converted(
                settings,
                &servicenow::with_named_key(record, is_raw)?,
                hw,
            );
        }

        let envelope = if is_raw {
            record.original.value.clone()
        } else {
            hw.and_then(|_| reserialize_envelope(record))
        };
        match envelope {
            Some(value) => {
                let value = Some(value.slice_ref(trail::payload(&value)));
                let envelope = LogRecord { value, ..record.original.clone() };
                let event = self.trail.read(settings, context, record, &envelope).await?;
                if record.is_raw() {
                    self.patterns.add(&record.original, &event);
                }
                Ok(Some(event))
            }
            None if is_raw => self.connect.read(settings, &with_parsed_key(record), true),
            None => self.decode_converted(settings, record, hw),
        }
    }

    fn decode_converted(
        &mut self,
        settings: &Settings,
        record: &SinkRecord,
        hw: Option<&Hw>,
    ) -> Result<Option<DecodedEvent>> {
        let states = header(&record.original, STATES_HEADER).map(ColumnStates::decode).transpose();
        let states = states.map_err(|_| unreadable("the header hw.states is not readable"))?;
        // A transform may have renamed the columns that the header lists.
        let has_states = hw.is_some() && states.is_none();
        let mut event = self.connect.read(settings, record, has_states)?;
        if let Some((event, states)) = event.as_mut().zip(states) {
            remove_placeholders(event, &states, &settings.placeholder);
            event.is_partial |= event.before.is_none();
        }
        Ok(event)
    }
}

/// Serializes a Kafka Connect value back to JSON if it is a Highwater change envelope that has
/// passed through converters and transforms. Returns `None` for any other value.
fn reserialize_envelope(record: &SinkRecord) -> Option<bytes::Bytes> {
    let value = &record.value.value;
    let has_rows = matches!(envelope_op(value)?, "c" | "r" | "u" | "d");
    let has_source_values = match stated_format(&record.original.headers) {
        Some(format) => format == ValueFormat::Source,
        // Releases up to 0.3.0 state no format, and write this field only with Debezium's.
        None => member(value, "ts_ns").is_none(),
    };
    if has_rows && !has_source_values {
        return None;
    }
    json(record.value.schema.as_ref(), value)
}

/// Returns an id that links the delete record and the create record of one primary key change.
/// Returns `None` if the record is not part of a key change.
pub(crate) fn key_change(record: &SinkRecord, hw: Option<&Hw>) -> Option<String> {
    header(&record.original, NEW_KEY_HEADER)
        .or_else(|| header(&record.original, OLD_KEY_HEADER))?;
    match hw {
        Some(hw) => Some(format!("{}:{}", hw.position, hw.index)),
        None => Some(format!("{:?}", member(&record.value.value, "source")?)),
    }
}

/// Returns a copy of a tombstone whose raw JSON key is parsed into a map from column names to text
/// values.
fn with_parsed_key(record: &SinkRecord) -> SinkRecord {
    let image = record.original.key.as_deref().and_then(key_columns).and_then(Image::parse);
    let column = |(name, json): (Cow<'_, str>, &str)| {
        let text = serde_json::from_str::<String>(json).unwrap_or_else(|_| json.to_owned());
        (Value::text(name), Value::text(text))
    };
    let key = image.map_or(Value::Null, |image| Value::map(image.0.into_iter().map(column)));
    // As on a converted tombstone, this header shows that no transform removes envelopes.
    let value = SchemaAndValue::schemaless(Value::Null);
    let headers = vec![Header { name: SOURCE_HEADER.into(), value }];
    SinkRecord { key: SchemaAndValue::schemaless(key), headers, ..record.clone() }
}

fn source_time_us(record: &SinkRecord) -> Option<i64> {
    match member(member(&record.value.value, "source")?, "ts_ms")? {
        Value::Int64(millis) => millis.checked_mul(1_000),
        _ => None,
    }
}
