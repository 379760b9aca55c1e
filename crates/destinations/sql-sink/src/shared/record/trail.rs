//! Decodes Highwater's own record format, in which each column value is the text that the source
//! database prints.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::apply::{Rows, decode_binary};
use highwater_cdc::batch::{Descriptions, TableChange, TableEvent, TableVersion, TrailDecoder};
use highwater_cdc::decode::{Image, key_columns};
use highwater_cdc::defaults;
use highwater_connector::{
    Generation, JsonScanner, LogRecord, SinkContext, SinkRecord, schema_topic,
};
use memchr::memmem;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::decoder::header;
use super::described::ShapeInputs;
use super::{Cell, DecodedEvent, Provenance, Shape};
use crate::error::{Result, code, stop, unreadable};
use crate::shared::settings::Settings;
use crate::shared::settings::naming::EnvelopeNames;
use crate::shared::types::{Origin, SqlType, Text};

/// Returns true if `value` is a change envelope for an event without rows, such as a schema change.
/// These envelopes are always JSON, whichever converter the source connector uses.
pub(super) fn is_table_event(value: &[u8]) -> bool {
    value.starts_with(b"{")
        && memmem::find(value, br#"{"before":null,"after":null,"source":"#).is_some()
}

/// Returns a JSON value without the `schema`/`payload` wrapper that `schemas.enable=true` adds.
pub(super) fn payload(value: &[u8]) -> &[u8] {
    if !value.starts_with(br#"{"schema":"#) {
        return value;
    }
    key_columns(value).map_or(value, |payload| payload.get().as_bytes())
}

/// The properties of a record that determine its shape (column layout).
#[derive(PartialEq, Eq, Hash)]
struct ShapeKey {
    topic: Arc<str>,
    /// Distinguishes equally named tables of several sources, whose topics a transform can merge.
    generation: Generation,
    table: String,
    /// `None` if the record names no version that is described.
    version: Option<u32>,
    has_row_id: bool,
    has_rows: bool,
}

/// Returns the event of a change of `table`, with its rows in the columns of `shape`.
fn with_rows(
    change: &TableChange,
    table: &TableVersion,
    shape: Arc<Shape>,
) -> Result<DecodedEvent> {
    let mut positions = table.positions(&shape.fields);
    // The columns that `write.mode` adds follow the record's fields.
    positions.resize(shape.columns.len(), None);
    let rows = change.rows_in(&positions, |value| Text::from(value.text));
    let Rows { before, after } = rows.map_err(unreadable)?;

    let mut event = DecodedEvent { before, after, ..mark(change, shape) };
    if event.shape.is_from_oracle() {
        binary_as_hex(&mut event)?;
    }
    Ok(event)
}

/// Returns the event of a change, without its rows.
fn mark(change: &TableChange, shape: Arc<Shape>) -> DecodedEvent {
    DecodedEvent {
        shape,
        operation: change.operation(),
        before: None,
        after: None,
        is_trail: change.is_from_trail(),
        is_partial: change.lacks_values,
    }
}

/// A reader of Highwater's own envelopes. It caches the shapes of their target tables.
pub(super) struct EnvelopeReader {
    decoder: TrailDecoder,
    /// The descriptions in which the earlier names of columns are looked up.
    descriptions: Descriptions,
    shapes: HashMap<ShapeKey, Arc<Shape>>,
}

impl EnvelopeReader {
    pub(super) fn new(settings: &Settings) -> Self {
        let decoder = TrailDecoder::new(&settings.placeholder);
        Self { decoder, descriptions: Descriptions::default(), shapes: HashMap::new() }
    }

    /// Reads `envelope`, which is the original of `record` with the value that transforms have left.
    pub(super) async fn read(
        &mut self,
        settings: &Settings,
        context: &dyn SinkContext,
        record: &SinkRecord,
        envelope: &LogRecord,
    ) -> Result<DecodedEvent> {
        let change = self.decoder.decode(context, envelope).await?;
        let change = change.map_err(|error| unreadable(error.detail))?;
        let inputs = || shape_inputs(settings, &record.topic, &change, envelope);

        if change.event() == TableEvent::SchemaChange {
            let shape = match change.schema_change().map_err(unreadable)? {
                Some(ddl) => inputs()?.changed_shape(ddl)?,
                // The source has no ids, so the next row shows the change.
                None => return Ok(mark(&change, inputs()?.bare_shape()?)),
            };
            return match header(envelope, defaults::HEADER) {
                Some(json) if settings.is_exact_copy() && record.is_raw() => {
                    Ok(mark(&change, with_defaults(&shape, json)?))
                }
                _ => Ok(mark(&change, shape)),
            };
        }

        let table = change.table();
        let key = ShapeKey {
            topic: Arc::clone(&record.topic),
            generation: change.generation(),
            table: change.table_name().unwrap_or_default().to_owned(),
            version: table.map(|table| table.description.version),
            has_row_id: table.is_some_and(|table| table.has_row_id),
            has_rows: change.has_rows(),
        };
        let shape = match self.shapes.get(&key) {
            Some(known) => Arc::clone(known),
            None => {
                let shape = new_shape(context, &mut self.descriptions, &inputs()?, &change).await?;
                Arc::clone(self.shapes.entry(key).or_insert(shape))
            }
        };

        match table.filter(|_| change.has_rows()) {
            Some(table) => with_rows(&change, table, shape),
            None => Ok(mark(&change, shape)),
        }
    }
}

/// Returns the shape for the version of a table that a record names. A missing description is an
/// error only if the record contains rows.
async fn new_shape(
    context: &dyn SinkContext,
    descriptions: &mut Descriptions,
    inputs: &ShapeInputs<'_>,
    change: &TableChange,
) -> Result<Arc<Shape>> {
    let topic = schema_topic(inputs.source.name.as_deref().unwrap_or_default());
    let Some(table) = change.table() else {
        if !inputs.has_rows {
            return inputs.bare_shape();
        }
        let table = change.table_name().unwrap_or_default();
        return Err(unreadable(format!("topic {topic} does not describe its version of {table}")));
    };

    if inputs.has_rows && !inputs.is_trail && inputs.settings.has_field_lists() {
        let all = descriptions.including(context, &topic, &table.stored.key()).await?;
        inputs.check_earlier_names(&table.stored, all.values().map(Arc::as_ref))?;
    }
    inputs.shape(&table.stored)
}

/// Collects the record metadata that is needed to build a `Shape`, such as the source table's names
/// and the log position.
fn shape_inputs<'a>(
    settings: &'a Settings,
    topic: &'a str,
    change: &TableChange,
    envelope: &LogRecord,
) -> Result<ShapeInputs<'a>> {
    #[derive(Deserialize)]
    struct Envelope {
        source: Value,
    }
    let invalid = |_| unreadable("the envelope's source is not readable");
    let value = envelope.value.as_deref().unwrap_or_default();
    let Envelope { source } = serde_json::from_slice(value).map_err(invalid)?;
    let provenance = Provenance::read(|name| match source.get(name)? {
        Value::Number(number) => Some(number.to_string()),
        other => other.as_str().map(str::to_owned),
    });
    Ok(ShapeInputs {
        settings,
        topic,
        source: EnvelopeNames::deserialize(source).map_err(invalid)?,
        provenance,
        generation: change.generation().to_string(),
        is_trail: change.is_from_trail(),
        has_row_id: change.table().is_some_and(|table| table.has_row_id),
        has_rows: change.has_rows(),
    })
}

/// Returns the shape of a `ddl` record with the values of its `hw.defaults` header.
fn with_defaults(shape: &Shape, json: &[u8]) -> Result<Arc<Shape>> {
    #[derive(Deserialize)]
    struct Defaults<'a> {
        #[serde(borrow)]
        after: &'a RawValue,
    }

    // Skipping the record would leave the column NULL.
    let invalid = || {
        let what = format!("the header {} of a ddl record is not readable", defaults::HEADER);
        stop(code::TABLE, what, "reset the sink's offsets, so that it starts from new snapshots")
    };

    let Defaults { after } = serde_json::from_slice(json).map_err(|_| invalid())?;
    let mut row = shape.empty_row();
    for (field, json) in Image::parse(after).ok_or_else(invalid)?.0 {
        if let Some(at) = shape.column_of(&field, 0).map_err(|_| invalid())? {
            row[at] = Cell::read::<String>(&mut JsonScanner(json)).ok_or_else(invalid)?;
        }
    }
    let cells = shape.columns.iter().zip(row);
    let values = cells.filter_map(|(column, cell)| Some((column.id.clone()?, cell.text()?.into())));
    Ok(shape.modified(|shape| {
        if let Some(identity) = &mut shape.identity {
            identity.defaults = values.collect();
        }
    }))
}

/// Converts Oracle's binary values from base64 to the hexadecimal form that the other sources write.
fn binary_as_hex(event: &mut DecodedEvent) -> Result<()> {
    let rows = event.before.iter_mut().chain(&mut event.after);
    for (cell, column) in rows.flat_map(|row| row.iter_mut().zip(&event.shape.columns)) {
        if let (Cell::Text(text), SqlType::Binary(_)) = (cell, column.column_type.kind) {
            let invalid = || unreadable(format!("column {} is not in base64", column.name));
            let bytes = decode_binary(Some(Origin::Oracle), text).ok_or_else(invalid)?;
            *text = format!("\\x{}", base16ct::lower::encode_string(&bytes)).into();
        }
    }
    Ok(())
}
