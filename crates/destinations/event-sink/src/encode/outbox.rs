//! Builds the requests of an outbox's events. No I/O.
//!
//! An application publishes an event by inserting a row into its outbox table, or by writing a
//! logical decoding message. The aggregate is the entity that the event is about, and its events
//! stay in order.
//!
//! A message is the payload alone if its address carries the event's attributes. Otherwise it is an
//! object with the attributes and the payload.
//!
//! A `Message` is one entry of the queue, and a `TrailMessage` is a logical decoding
//! message. `Aliases` has a table version's description and its former names, so that rules still
//! match after a rename.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::events::outbox::message::TrailMessage;
use highwater_cdc::rules::events::outbox::{Outbox, OutboxEvent};
use highwater_cdc::rules::{Aliases, RowFormat};
use highwater_connector::{LogRecord, SinkRecord};
use serde_json::Value;
use serde_json::value::RawValue;

use super::rewrite::object;
use super::simple::bad_record;
use super::{EncodeError, Encoder, decode};
use crate::addressing::{OutboxFacts, Route};
use crate::message::Message;

/// Writes an event as an object with its attributes and its payload.
fn with_attributes(id: &str, event: &OutboxEvent) -> String {
    let members = [
        ("id", Some(id)),
        ("operation", Some("outbox")),
        ("event_id", event.id.as_deref()),
        ("type", event.event_type.as_deref()),
        ("aggregate_type", event.aggregate_type.as_deref()),
        ("aggregate_id", event.aggregate_id.as_deref()),
    ];
    let members = members.into_iter().map(|(name, value)| (name, Value::from(value).to_string()));
    object(members.chain([("payload", event.payload.to_json())]))
}

/// Returns [`Message::order_key`]. An event without an aggregate stays in order with all others.
fn order_key(event: &OutboxEvent) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    event.aggregate_id.as_ref()?.hash(&mut hasher);
    Some(hasher.finish())
}

impl Encoder {
    /// Returns true if a change is not sent because the destination has an outbox.
    pub(super) fn is_ignored_by_outbox(
        &self,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> bool {
        // Other tables are sent beside the outbox only if the settings list tables.
        let lists_tables = !self.settings.rules.is_empty();
        self.settings.outbox.as_ref().is_some_and(|it| it.ignores(change, aliases, lists_tables))
    }

    /// Encodes a logical decoding message. Returns nothing if its prefix is not the outbox's, as
    /// when a dead letter is replayed after the prefix has changed.
    pub(super) fn encode_outbox_message(
        &mut self,
        record: &SinkRecord,
        topic_id: &str,
        message: &TrailMessage<'_>,
    ) -> Result<Vec<Message>, String> {
        let Some(outbox) = &self.settings.outbox else { return Ok(Vec::new()) };
        let event = match outbox.event_of_message(message) {
            Ok(Some(event)) => event,
            Ok(None) => return Ok(Vec::new()),
            // Nobody can correct a message, so a stop would only delay the events after it.
            Err(why) => {
                self.missed.note_left_out(&record.original, &why);
                return Ok(Vec::new());
            }
        };
        Ok(vec![self.with_event(self.message(record, topic_id)?, outbox, &event, None)?])
    }

    /// Encodes a made-up row of the outbox's table. Returns `None` for any other record.
    pub(crate) fn encode_outbox_sample(
        &self,
        record: &SinkRecord,
    ) -> Result<Option<Message>, String> {
        let Some((outbox, change)) = self.settings.outbox.as_ref().zip(decode(&record.original))
        else {
            return Ok(None);
        };
        let table = change.qualified_table();
        if !outbox.has_table(table.unwrap_or_default(), None) {
            return Ok(None);
        }

        let event = outbox.event_of_row(&change, None)?;
        self.with_event(self.message(record, "")?, outbox, &event, table).map(Some)
    }

    /// Gives the messages of one change their final form. New rows of the outbox's table become
    /// events, and its other changes are dropped. Other tables get the ordinary format.
    pub(super) fn finish(
        &mut self,
        messages: Vec<Message>,
        (record, change): (&LogRecord, &ChangeEvent<'_>),
        aliases: Option<&Arc<Aliases>>,
    ) -> Result<Vec<Message>, EncodeError> {
        if self.settings.outbox.is_some() && change.operation == Operation::Gap {
            // A gap is sent as a notice, because the receiver would otherwise take it for a
            // payload.
            let gaps = self.finish_events(messages, (record, change), aliases)?.into_iter();
            return Ok(gaps.map(|gap| gap.into_notice(&*self.settings.addressing)).collect());
        }

        let table = change.qualified_table().unwrap_or_default();
        let names = aliases.map(Arc::as_ref);
        match &self.settings.outbox {
            Some(outbox) if outbox.has_table(table, names) => {
                if !matches!(change.operation, Operation::Insert | Operation::SnapshotRow) {
                    return Ok(Vec::new());
                }
                messages.into_iter().map(|it| self.finish_outbox_row(it, outbox, aliases)).collect()
            }
            _ => self.finish_events(messages, (record, change), aliases),
        }
    }

    /// Reads the event from the message's record. The rules for columns and names (the shape) have
    /// been applied to that record, but the masks have not.
    fn finish_outbox_row(
        &self,
        message: Message,
        outbox: &Outbox,
        aliases: Option<&Arc<Aliases>>,
    ) -> Result<Message, EncodeError> {
        let record = message.record.clone();
        let Some((change, aliases)) = decode(&record).zip(aliases) else {
            let why = "has no table description, which an outbox requires".to_owned();
            return Err(bad_record(&self.settings, &record, why));
        };

        // The masks need the table's and the columns' names as the receiver sees them.
        let shape = self.schemas.shape_of(&record, &change)?;
        let shaped = shape.as_ref().map_or_else(|| Arc::clone(aliases), |it| it.aliases(aliases));
        let renamed = shape.as_ref().and_then(|shape| shape.qualified_target_name());
        let table = renamed.as_deref().or(change.qualified_table());

        // The row is masked first, so that no hidden value reaches the payload or the address.
        let masks = &self.settings.masks;
        let format = RowFormat { masks, typed_values: false, table, aliases: Some(&*shaped) };
        let masked =
            change.envelope.after.and_then(|row| RawValue::from_string(format.write(row)).ok());
        let mut visible = change.clone();
        visible.envelope.after = masked.as_deref();

        let event = outbox.event_of_row(&visible, shaped.description.as_deref());
        event
            .and_then(|event| self.with_event(message, outbox, &event, table))
            .map_err(|why| bad_record(&self.settings, &record, why))
    }

    /// Gives a record's message the body, the route and the order of its event. `table` is `None`
    /// for a logical decoding message. The error is a predicate whose subject is the record.
    fn with_event(
        &self,
        message: Message,
        outbox: &Outbox,
        event: &OutboxEvent,
        table: Option<&str>,
    ) -> Result<Message, String> {
        // An event that names no valid topic fails only if its address needs one.
        let topic = outbox.topic(event, &message.record.from.topic).unwrap_or_default();
        let facts = OutboxFacts { topic: &topic, table, event };
        let route =
            Route { address: self.settings.addressing.of_outbox(&facts)?, ..Route::default() };

        let json = if self.settings.layout().has_outbox_attributes {
            event.payload.to_json()
        } else {
            with_attributes(&message.id, event)
        };
        Ok(Message { json: Bytes::from(json), route, order_key: order_key(event), ..message })
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::events::outbox::Payload;

    use super::*;

    fn event(id: &str, aggregate_id: Option<&str>) -> OutboxEvent {
        OutboxEvent {
            id: Some(id.to_owned()),
            aggregate_type: None,
            aggregate_id: aggregate_id.map(str::to_owned),
            event_type: Some("a\r\nhost: b".to_owned()),
            payload: Payload::Json(r#"{"n":1.10}"#.to_owned()),
        }
    }

    #[test]
    fn the_aggregate_decides_the_order() {
        assert_eq!(order_key(&event("1", Some("a"))), order_key(&event("2", Some("a"))));
        assert_ne!(order_key(&event("1", Some("a"))), order_key(&event("1", Some("b"))));
        assert_eq!(order_key(&event("1", None)), None);
    }

    #[test]
    fn attributes_stay_text_beside_the_payload() {
        let expected = r#"{"id":"m","operation":"outbox","event_id":"1","type":"a\r\nhost: b","aggregate_type":null,"aggregate_id":"a","payload":{"n":1.10}}"#;
        assert_eq!(with_attributes("m", &event("1", Some("a"))), expected);
    }
}
