//! Applies `format: simple` and `message.key` to finished messages. No I/O.
//!
//! A message is one entry of the queue. `format: simple` replaces its body.
//! `message.key` names the columns, such as a customer's id, that replace the primary key as its
//! *order key*: messages with equal order keys are sent in order, and a message without one stays
//! in order with all others.
//!
//! Both read the message's own record, to which the shape (the rules for a table's rows, columns
//! and names) has been applied. So neither sees a value that a rule hides.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::apply::is_source_envelope;
use highwater_cdc::decode::{ChangeEvent, Envelope, Operation, stated_format};
use highwater_cdc::rules::Aliases;
use highwater_cdc::rules::events::{
    FilterTransition, MessageKeyError, OrderColumns, SimpleEvent, SimpleTable,
};
use highwater_cdc::rules::shape::{ShapeError, TableShape};
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::LogRecord;

use super::schemas::Schemas;
use super::{EncodeError, Encoder, decode};
use crate::message::Message;
use crate::settings::{EventSettings, Mode};

/// One table version, as the receiver sees it.
struct EventTable {
    /// The version's description and former names. The entry is rebuilt for a record that comes
    /// with a different `Arc`, or with none.
    aliases: Option<Arc<Aliases>>,
    shape: Option<Arc<TableShape>>,
    /// Writes the simple bodies of the table's records.
    simple: SimpleTable,
    /// The columns of the message key. `Ok(None)` if the table has none, and an error if the
    /// setting does not fit the table.
    order: Result<Option<OrderColumns>, MessageKeyError>,
}

/// The version of each table that was used last, by the source's name.
#[derive(Default)]
pub(super) struct EventTables(HashMap<String, EventTable>);

impl EventTables {
    /// Returns a warning for each table whose message key does not fit.
    pub(super) fn warnings(&self) -> impl Iterator<Item = CodedWarning> {
        self.0.values().filter_map(|table| table.order.as_ref().err()).map(|error| {
            let text = format!("{error}, so its events are sent one at a time; {}", error.remedy());
            CodedWarning::general(warning_code::RULE_OUTDATED, text)
        })
    }
}

impl Encoder {
    /// Gives the messages of one record their simple bodies and the order of their message keys.
    pub(super) fn finish_events(
        &mut self,
        messages: Vec<Message>,
        decoded: (&LogRecord, &ChangeEvent<'_>),
        aliases: Option<&Arc<Aliases>>,
    ) -> Result<Vec<Message>, EncodeError> {
        if !self.settings.reads_events() {
            return Ok(messages);
        }

        let mut finished = Vec::with_capacity(messages.len());
        for message in messages {
            if message.route.is_notice {
                finished.push(message);
            } else {
                finished.extend(self.finish_event(message, decoded, aliases)?);
            }
        }
        Ok(finished)
    }

    /// Returns `None` for a record that the format leaves out.
    fn finish_event(
        &mut self,
        mut message: Message,
        (original, original_change): (&LogRecord, &ChangeEvent<'_>),
        aliases: Option<&Arc<Aliases>>,
    ) -> Result<Option<Message>, EncodeError> {
        let settings = &*self.settings;
        // Only a record that the rules have changed must be decoded again.
        let changed;
        let change = if message.record == *original {
            original_change
        } else {
            changed = decode(&message.record);
            let Some(change) = &changed else { return Ok(Some(message)) };
            change
        };

        // A tombstone repeats its delete.
        if settings.is_simple() && change.operation == Operation::Tombstone {
            return Ok(None);
        }

        let name = change.qualified_table().unwrap_or_default();
        let tables = &mut self.event_tables.0;
        if !tables.get(name).is_some_and(|table| table.is_built_from(aliases)) {
            let table = EventTable::new(settings, &self.schemas, &message.record, change, aliases)?;
            tables.insert(name.to_owned(), table);
        }
        let table = &tables[name];

        if settings.is_simple() {
            let json = table.body(settings, &message.id, &message.record, change);
            let json = json.map_err(|why| bad_record(settings, &message.record, why))?;
            message.json = json.into();
        }

        message.order_key = table.order_key(settings, change, message.order_key);
        Ok(Some(message))
    }
}

/// Returns the simple body of a gap that the sink itself reports.
pub(super) fn own_gap(message: &Message) -> Option<String> {
    if let Some(change) = decode(&message.record) {
        let table = SimpleTable::undescribed(change.qualified_table());
        return table.write(&SimpleEvent::new(&message.id, &change)).ok();
    }

    let envelope: Envelope<'_> = serde_json::from_slice(message.record.value.as_deref()?).ok()?;
    Some(SimpleTable::undescribed(None).write_gap(&message.id, &envelope.code?, &envelope.what?))
}

/// Returns the error for a record. If rules apply, the error carries the shaped record, so that a
/// dead letter has no hidden value.
pub(super) fn bad_record(settings: &EventSettings, record: &LogRecord, why: String) -> EncodeError {
    if settings.shape.is_empty() {
        EncodeError::BadRecord(why)
    } else {
        EncodeError::BadShaped(Box::new(record.clone()), why)
    }
}

impl Schemas {
    /// Returns the shape that was applied to a record, if its table has one.
    pub(super) fn shape_of(
        &self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> Result<Option<Arc<TableShape>>, ShapeError> {
        let trail = change.server().unwrap_or(&record.from.topic);
        let Some((shaper, lineage)) = self.shaper(trail) else { return Ok(None) };

        // A shaped record no longer has the source's column names. Without its rows and its schema
        // change, the shaper finds the table by the version in the header.
        let mut rowless = change.clone();
        rowless.key = None;
        rowless.envelope.before = None;
        rowless.envelope.after = None;
        rowless.envelope.schema_change = None;
        shaper.table(lineage, &rowless)
    }
}

impl EventTable {
    fn new(
        settings: &EventSettings,
        schemas: &Schemas,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        aliases: Option<&Arc<Aliases>>,
    ) -> Result<Self, ShapeError> {
        let trail = change.server().unwrap_or(&record.from.topic);
        let lineage = schemas.shaper(trail).map(|(_, lineage)| lineage);
        let shape = schemas.shape_of(record, change)?;
        let renamed = shape.as_ref().and_then(|shape| shape.qualified_target_name());
        let name = renamed.as_deref().or(change.qualified_table());
        // These defaults remain for a record without a table description, which has no rows.
        let mut table = Self {
            aliases: aliases.cloned(),
            shape: shape.clone(),
            simple: SimpleTable::undescribed(name),
            order: Ok(None),
        };
        let Some(aliases) = aliases else { return Ok(table) };

        let shaped = shape.as_ref().map_or_else(|| Arc::clone(aliases), |it| it.aliases(aliases));
        if let Some(description) = &shaped.description {
            let unmasked = SimpleTable::new(name.unwrap_or_default(), description);
            table.simple = unmasked.with_masks(&settings.masks, name, &shaped);
        }
        // The lineage has all versions of the tables in the source.
        if let Some((lineage, source)) = lineage.zip(aliases.description.as_deref()) {
            let shape = shape.as_deref();
            table.order =
                settings.message_keys.order_columns(lineage, source, shape, &table.simple);
        }
        Ok(table)
    }

    fn is_built_from(&self, aliases: Option<&Arc<Aliases>>) -> bool {
        self.aliases.as_ref().zip(aliases).is_some_and(|(own, other)| Arc::ptr_eq(own, other))
    }

    /// Returns the order key of a change. `by_primary_key` is its order key without `message.key`.
    fn order_key(
        &self,
        settings: &EventSettings,
        change: &ChangeEvent<'_>,
        by_primary_key: Option<u64>,
    ) -> Option<u64> {
        // A tombstone has no row, so it cannot follow its delete under a message key.
        if change.operation == Operation::Tombstone {
            return None;
        }

        // If the receiver keeps a copy, a row can take the primary key of an earlier row with
        // another message key. The delete or key change that frees the primary key therefore gets
        // no order key, and so stays in order with all messages. A key change arrives here without
        // one.
        let may_free_key = change.operation == Operation::Delete || by_primary_key.is_none();
        match &self.order {
            Ok(None) => by_primary_key,
            Ok(Some(columns)) if settings.mode == Some(Mode::Events) || !may_free_key => {
                columns.order_of(&self.simple, change)
            }
            Ok(Some(_)) | Err(_) => None,
        }
    }

    /// Returns a record's JSON. The error is a predicate whose subject is the record.
    fn body(
        &self,
        settings: &EventSettings,
        id: &str,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> Result<String, String> {
        let value = record.value.as_deref().unwrap_or_default();
        if change.table_key().is_some()
            && !is_source_envelope(stated_format(&record.headers), value)
        {
            return Err("has the values of a converter, which the format simple cannot read".into());
        }

        // A migration is shown with the receiver's name of the table, and with the masks applied.
        let mut schema_change = None;
        if change.operation == Operation::Ddl {
            let renamed = self.shape.as_ref().map(|shape| shape.with_target_name(record.clone()));
            let shown = decode(renamed.as_ref().unwrap_or(record));
            schema_change = shown.and_then(|shown| settings.masks.schema_change(&shown));
        }

        let event = SimpleEvent {
            transition: FilterTransition::of(&record.headers),
            schema_change: schema_change.as_deref(),
            ..SimpleEvent::new(id, change)
        };
        self.simple.write(&event).map_err(|error| error.to_string())
    }
}
