//! Reads an event from an outbox row or from a message.
//!
//! Both are read as an [`Image`]: a list of names, each with the JSON of its value. An
//! [`EventField`] is the column or member in which the setting expects one part of the event.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use highwater_connector::TableDescription;
use serde_json::Value;
use serde_json::value::RawValue;

use super::message::TrailMessage;
use super::{EventField, EventSource, Outbox};
use crate::apply::decode_binary;
use crate::decode::{ChangeEvent, Image};
use crate::schema::described_types::unresolved_kind;
use crate::types::DataType;

/// The content of an event, as the application wrote it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Payload {
    /// No payload.
    Null,
    /// A JSON document. It is never parsed into values, so no number is rounded and no null dropped.
    Json(String),
    /// Text that is not JSON.
    Text(String),
    /// The bytes of a binary column or message.
    Binary(Vec<u8>),
}

impl Payload {
    fn of_text(text: String) -> Self {
        let is_json = serde_json::from_str::<&RawValue>(&text).is_ok();
        if is_json { Self::Json(text) } else { Self::Text(text) }
    }

    /// Reads the JSON of a column or a member. A trail has a JSON column's document as a string.
    fn of_value(json: &str) -> Self {
        match serde_json::from_str::<Option<String>>(json) {
            Ok(text) => text.map_or(Self::Null, Self::of_text),
            Err(_) => Self::Json(json.to_owned()),
        }
    }

    /// Reads the JSON of a binary column, which has `\x00ff` or Base64, unless a mask replaced it.
    fn of_binary_value(json: &str) -> Self {
        let bytes = text_of(json).and_then(|text| {
            decode_binary(None, &text).or_else(|| BASE64_STANDARD.decode(&text).ok())
        });
        bytes.map_or_else(|| Self::of_value(json), Self::Binary)
    }

    fn of_content(content: &[u8]) -> Self {
        match str::from_utf8(content) {
            Ok(text) => Self::of_text(text.to_owned()),
            Err(_) => Self::Binary(content.to_vec()),
        }
    }

    /// Returns the payload as JSON: other text becomes a string, and binary data a string in Base64.
    pub fn to_json(&self) -> String {
        match self {
            Self::Null => Value::Null.to_string(),
            Self::Json(json) => json.clone(),
            Self::Text(text) => Value::from(text.as_str()).to_string(),
            Self::Binary(bytes) => Value::from(BASE64_STANDARD.encode(bytes)).to_string(),
        }
    }

    /// Returns the bytes that the application wrote.
    pub fn into_bytes(self) -> Option<Bytes> {
        match self {
            Self::Null => None,
            Self::Json(text) | Self::Text(text) => Some(text.into()),
            Self::Binary(bytes) => Some(bytes.into()),
        }
    }
}

/// One event of an outbox. The texts are the application's, so they can have any character.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutboxEvent {
    /// The application's id of the event.
    pub id: Option<String>,
    /// The kind of entity that the event is about.
    pub aggregate_type: Option<String>,
    /// Events with the same value are delivered in order.
    pub aggregate_id: Option<String>,
    /// The application's name for the kind of event.
    pub event_type: Option<String>,
    /// The event's content.
    pub payload: Payload,
}

/// Returns a string without its quotes, any other value as its JSON, and `None` for null.
fn text_of(json: &str) -> Option<String> {
    serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()))
}

fn column_names<'a>(row: &'a Image<'_>) -> Vec<&'a str> {
    row.0.iter().map(|(name, _)| &**name).collect()
}

impl EventField {
    fn value<'a>(&self, row: &Image<'a>) -> Option<&'a str> {
        row.value(self.find(&column_names(row))?)
    }

    fn text(&self, row: &Image<'_>) -> Option<String> {
        self.value(row).and_then(text_of)
    }
}

fn is_binary(table: &TableDescription, name: &str) -> bool {
    let column = table.columns.iter().find(|column| column.name == name);
    column.is_some_and(|column| matches!(unresolved_kind(table, column), DataType::Binary { .. }))
}

impl Outbox {
    /// Reads the new row of a change to which the destination's masks and exclusions were applied.
    ///
    /// # Errors
    /// If the row lacks a needed value. The text continues a sentence about the record.
    pub fn event_of_row(
        &self,
        change: &ChangeEvent<'_>,
        table: Option<&TableDescription>,
    ) -> Result<OutboxEvent, String> {
        let row = change.envelope.after.and_then(Image::parse).ok_or("has no row")?;
        let columns = column_names(&row);

        // A column that the source could not read has a placeholder, which the receiver would take for a value.
        let mut found = self.fields().into_iter().filter_map(|field| field.find(&columns));
        if let Some(column) = found.find(|column| change.lacks(column)) {
            return Err(format!("lacks the value of {column}, which the source could not read"));
        }
        // `Outbox::topic` reports a value that only the topic needs.
        let needs_topic = false;
        self.check_columns(&columns, needs_topic).map_err(|it| {
            format!("is no outbox event, because {} ({})", it.cause, it.suggestion)
        })?;

        let json = self.payload.value(&row).unwrap_or("null");
        let payload = match table.zip(self.payload.find(&columns)) {
            Some((table, column)) if is_binary(table, column) => Payload::of_binary_value(json),
            _ => Payload::of_value(json),
        };
        Ok(self.event(&row, payload))
    }

    /// Reads a message. Content that is a JSON object is read like a row. If it has no payload member,
    /// the whole content is the payload. Returns `None` for a message with another prefix.
    ///
    /// # Errors
    /// If the message is not transactional. The text continues a sentence about the record.
    pub fn event_of_message(
        &self,
        message: &TrailMessage<'_>,
    ) -> Result<Option<OutboxEvent>, String> {
        let prefix = match &self.source {
            EventSource::Messages(prefix) if prefix.as_bytes() == message.prefix => prefix,
            _ => return Ok(None),
        };
        if !message.is_transactional {
            return Err(
                "is a message that is not transactional, so its transaction may have been \
                        rolled back (pass true as the first argument of pg_logical_emit_message)"
                    .to_owned(),
            );
        }

        let row = serde_json::from_slice(message.content).unwrap_or(Image(Vec::new()));
        let payload = match self.payload.value(&row) {
            Some(json) => Payload::of_value(json),
            None => Payload::of_content(message.content),
        };
        let mut event = self.event(&row, payload);
        event.aggregate_type.get_or_insert_with(|| prefix.clone());
        Ok(Some(event))
    }

    fn event(&self, row: &Image<'_>, payload: Payload) -> OutboxEvent {
        OutboxEvent {
            id: self.id.text(row),
            aggregate_type: self.aggregate_type.text(row),
            aggregate_id: self.aggregate_id.text(row),
            event_type: self.event_type.text(row),
            payload,
        }
    }
}
