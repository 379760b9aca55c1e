//! Decodes Highwater's own record format, in which each column value is the text that the source
//! database prints.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::apply::{
    Cell as ImageCell, Descriptions, Members, decode_binary, is_source_envelope, row_id,
};
use highwater_cdc::decode::{ChangeEvent, Operation, key_columns, stated_format};
use highwater_cdc::defaults;
use highwater_connector::{Generation, SinkContext, SinkRecord, TableKey, schema_topic};
use memchr::memmem;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::action::remove_placeholders;
use super::decoder::header;
use super::described::ShapeInputs;
use super::{Cell, DecodedEvent, Provenance, Row, Shape};
use crate::error::{Result, code, stop, unreadable};
use crate::shared::settings::Settings;
use crate::shared::settings::naming::EnvelopeNames;
use crate::shared::types::{Origin, SqlType};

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
    version: Option<u32>,
    has_row_id: bool,
    has_rows: bool,
}

/// A reader of Highwater's own envelopes. It caches the table descriptions from schema topics, and
/// the target table shapes derived from them.
#[derive(Default)]
pub(super) struct EnvelopeReader {
    descriptions: Descriptions,
    shapes: HashMap<ShapeKey, Arc<Shape>>,
}

impl EnvelopeReader {
    pub(super) async fn read(
        &mut self,
        settings: &Settings,
        context: &dyn SinkContext,
        record: &SinkRecord,
        event: &mut ChangeEvent<'_>,
        is_trail: bool,
        value: &[u8],
    ) -> Result<DecodedEvent> {
        let row_id = row_id(event);
        let format = stated_format(&record.original.headers);
        let version = if is_source_envelope(format, value) { event.hw.table_version } else { None };
        let table = event.table.take().unwrap_or_default();
        let has_rows = event.envelope.before.or(event.envelope.after).is_some();
        let key = ShapeKey {
            topic: Arc::clone(&record.topic),
            generation: event.hw.generation,
            table,
            version,
            has_row_id: row_id.is_some(),
            has_rows,
        };

        let change =
            event.schema_change().map_err(|_| unreadable("the schema change is not readable"))?;
        let shape = match (change, self.shapes.get(&key)) {
            (Some(change), _) => {
                let shape =
                    shape_inputs(settings, &key, event, is_trail, value)?.changed_shape(&change)?;
                match header(&record.original, defaults::HEADER) {
                    Some(json) if settings.is_exact_copy() && record.is_raw() => {
                        with_defaults(&shape, json)?
                    }
                    _ => shape,
                }
            }
            // The source has no ids, so the next row shows the change.
            _ if event.operation == Operation::Ddl => {
                shape_inputs(settings, &key, event, is_trail, value)?.bare_shape()?
            }
            (None, Some(known)) => Arc::clone(known),
            (None, None) => {
                let inputs = shape_inputs(settings, &key, event, is_trail, value)?;
                let shape = self.shape(context, &inputs, &key.table, version).await?;
                Arc::clone(self.shapes.entry(key).or_insert(shape))
            }
        };

        let is_base64 = shape.is_from_oracle();
        let image = |image: Option<&RawValue>| -> Result<Option<Row>> {
            let Some(image) = image else { return Ok(None) };
            let mut row = shape.empty_row();
            // Oracle's ROWID comes from the record's key.
            for image in [Some(image), row_id].into_iter().flatten() {
                fill_row(&mut row, &shape, image)?;
            }
            Ok(Some(row))
        };

        let before = image(event.envelope.before)?;
        let after = image(event.envelope.after)?;
        let mut decoded = DecodedEvent {
            shape,
            operation: event.operation,
            before,
            after,
            is_trail,
            is_partial: !event.states.is_empty(),
        };
        if !event.states.is_empty() {
            remove_placeholders(&mut decoded, &event.states, &settings.placeholder);
        }

        if is_base64 {
            binary_as_hex(&mut decoded)?;
        }
        Ok(decoded)
    }

    /// Returns the column layout for one version of a source table, from its description in the
    /// schema topic. A missing description is an error only if the record contains rows.
    async fn shape(
        &mut self,
        context: &dyn SinkContext,
        inputs: &ShapeInputs<'_>,
        table: &str,
        version: Option<u32>,
    ) -> Result<Arc<Shape>> {
        let topic = schema_topic(inputs.source.name.as_deref().unwrap_or_default());
        let key = TableKey { table: table.to_owned(), version: version.unwrap_or_default() };
        let known = self.descriptions.including(context, &topic, version.map(|_| &key)).await?;
        match known.get(&key) {
            Some(description) => {
                if inputs.has_rows && !inputs.is_trail {
                    inputs.check_earlier_names(description, known.values())?;
                }
                inputs.shape(description)
            }
            None if inputs.has_rows => Err(unreadable(format!(
                "topic {topic} does not describe version {} of {table}",
                key.version
            ))),
            None => inputs.bare_shape(),
        }
    }
}

/// Collects the record metadata that is needed to build a `Shape`, such as the source table's names
/// and the log position.
fn shape_inputs<'a>(
    settings: &'a Settings,
    key: &'a ShapeKey,
    event: &ChangeEvent<'_>,
    is_trail: bool,
    value: &[u8],
) -> Result<ShapeInputs<'a>> {
    #[derive(Deserialize)]
    struct Envelope {
        source: Value,
    }
    let invalid = |_| unreadable("the envelope's source is not readable");
    let Envelope { source } = serde_json::from_slice(value).map_err(invalid)?;
    let provenance = Provenance::read(|name| match source.get(name)? {
        Value::Number(number) => Some(number.to_string()),
        other => other.as_str().map(str::to_owned),
    });
    Ok(ShapeInputs {
        settings,
        topic: &key.topic,
        source: EnvelopeNames::deserialize(source).map_err(invalid)?,
        provenance,
        generation: event.hw.generation.to_string(),
        is_trail,
        has_row_id: key.has_row_id,
        has_rows: key.has_rows,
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
    fill_row(&mut row, shape, after).map_err(|_| invalid())?;
    let cells = shape.columns.iter().zip(row);
    let values = cells.filter_map(|(column, cell)| Some((column.id.clone()?, cell.text()?.into())));
    Ok(shape.modified(|shape| {
        if let Some(identity) = &mut shape.identity {
            identity.defaults = values.collect();
        }
    }))
}

/// Copies each member of the JSON row `image` into the cell of the matching column in `row`.
fn fill_row(row: &mut Row, shape: &Shape, image: &RawValue) -> Result<()> {
    for (guess, member) in Members::of(image).enumerate() {
        let (field, cell) = member.map_err(|invalid| unreadable(invalid.to_string()))?;
        if let Some(at) = shape.column_of(&field, guess)? {
            row[at] = match cell {
                ImageCell::Missing => Cell::Missing,
                ImageCell::Null => Cell::Null,
                ImageCell::Text(text) => Cell::Text(text.into()),
            };
        }
    }
    Ok(())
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
