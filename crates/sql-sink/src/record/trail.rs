//! Reads Highwater's own record format, in which values are the source's text (rule R1).

use std::collections::HashMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_cdc::decode::{ChangeEvent, Image, key_columns};
use highwater_connector::{SinkContext, TableDescription, TableKey, schema_topic};
use memchr::memmem;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::action::remove_placeholders;
use super::naming::SourceNames;
use super::shape::Fields;
use super::{Cell, Event, Provenance, Row, Shape};
use crate::error::{Result, unreadable};
use crate::settings::{KeyMode, Settings};
use crate::types::{ColumnType, Origin, SqlType};

/// The key field of an Oracle table that has no key.
const ROW_ID: &str = "ROWID";

/// Returns true if `value` is a change envelope whose column values are in the source database's
/// text form. An envelope with Debezium's value formats is recognized by its final `ts_ns`.
pub(super) fn has_source_text(value: &[u8]) -> bool {
    let tail = &value[value.len().saturating_sub(32)..];
    value.starts_with(br#"{"before":"#) && memmem::find(tail, br#""ts_ns":"#).is_none()
}

/// Returns true for an envelope without row images. Such an envelope is JSON regardless of the
/// source's converter.
pub(super) fn is_table_event(value: &[u8]) -> bool {
    value.starts_with(b"{")
        && memmem::find(value, br#"{"before":null,"after":null,"source":"#).is_some()
}

/// Returns a JSON value without the `schema`/`payload` wrapper that `schemas.enable=true` adds.
pub(super) fn payload(value: &[u8]) -> &[u8] {
    let wrapped = value.starts_with(br#"{"schema":"#).then(|| key_columns(value)).flatten();
    wrapped.map_or(value, |payload| payload.get().as_bytes())
}

/// The cache key of a table shape: topic, table, version, whether records are keyed by ROWID, and
/// whether they contain rows.
type ShapeKey = (Arc<str>, String, Option<u32>, bool, bool);

/// A reader of Highwater's own envelopes. It caches the table descriptions from schema topics, and
/// the target table shapes derived from them.
#[derive(Default)]
pub(super) struct TrailReader {
    descriptions: HashMap<String, HashMap<TableKey, TableDescription>>,
    /// Each shape, and whether its binary values are in base64.
    shapes: HashMap<ShapeKey, (Arc<Shape>, bool)>,
}

impl TrailReader {
    pub(super) async fn read(
        &mut self,
        (settings, context): (&Settings, &dyn SinkContext),
        topic: &Arc<str>,
        event: &mut ChangeEvent<'_>,
        value: &[u8],
    ) -> Result<Event> {
        let row_id = event.key.filter(|key| key.starts_with(br#"{"ROWID":"#));
        let version = event.hw.table_version.filter(|_| has_source_text(value));
        let table = event.table.take().unwrap_or_default();
        let has_rows = event.envelope.before.or(event.envelope.after).is_some();
        let key = (Arc::clone(topic), table, version, row_id.is_some(), has_rows);
        let (shape, is_base64) = match self.shapes.get(&key) {
            Some(known) => known.clone(),
            None => {
                let fields = self.fields(settings, context, &key, value).await?;
                let is_base64 = fields.source.connector.as_deref() == Some("oracle");
                let known = (Shape::new(settings, topic, fields)?, is_base64);
                self.shapes.entry(key).or_insert(known).clone()
            }
        };
        let image = |image: Option<&RawValue>| -> Result<Option<Row>> {
            let Some(image) = image else { return Ok(None) };
            let mut row = shape.empty_row();
            for image in [Some(image), row_id.and_then(key_columns)].into_iter().flatten() {
                fill(&mut row, &shape, image)?;
            }
            Ok(Some(row))
        };
        let (before, after) = (image(event.envelope.before)?, image(event.envelope.after)?);
        let mut read = Event {
            shape,
            operation: event.operation,
            before,
            after,
            is_trail: false,
            is_partial: !event.states.is_empty(),
        };
        if !event.states.is_empty() {
            remove_placeholders(&mut read, &event.states, &settings.placeholder);
        }
        if is_base64 {
            decode_binary(&mut read)?;
        }
        Ok(read)
    }

    async fn fields(
        &mut self,
        settings: &Settings,
        context: &dyn SinkContext,
        (_, table, version, has_row_id, has_rows): &ShapeKey,
        value: &[u8],
    ) -> Result<Fields> {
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
        let source = SourceNames::deserialize(source).map_err(invalid)?;
        let mut fields =
            Fields { source, provenance, columns: Vec::new(), key: Vec::new(), is_complete: false };
        let topic = schema_topic(fields.source.name.as_deref().unwrap_or_default());
        let key = TableKey { table: table.clone(), version: version.unwrap_or_default() };
        let known = self.descriptions.entry(topic.clone()).or_default();
        if version.is_some() && !known.contains_key(&key) {
            let all = context.table_descriptions(&topic).await?;
            *known = all.into_iter().map(|description| (description.key(), description)).collect();
        }
        let Some(description) = known.get(&key) else {
            let what =
                format!("topic {topic} does not describe version {} of {table}", key.version);
            return if *has_rows { Err(unreadable(what)) } else { Ok(fields) };
        };
        let origin = fields.source.connector.as_deref().and_then(Origin::of_connector);
        for column in &description.columns {
            let column_type = column_type(origin, &column.source_type, &column.json_type);
            fields.columns.push((column.name.clone(), column_type));
            if column.key || settings.key_mode == KeyMode::RecordValue {
                fields.key.push(column.name.clone());
            }
        }
        if *has_row_id && fields.key.is_empty() {
            fields.columns.push((ROW_ID.to_owned(), SqlType::Text(Some(255)).into()));
            fields.key.push(ROW_ID.to_owned());
        }
        // A mark does not show whether Oracle's rows are keyed by ROWID.
        let is_complete = *has_rows || origin != Some(Origin::Oracle) || !fields.key.is_empty();
        Ok(Fields { is_complete, ..fields })
    }
}

fn column_type(origin: Option<Origin>, source_type: &str, json_type: &str) -> ColumnType {
    let parsed = origin.map_or(SqlType::Other.into(), |it| ColumnType::parse(it, source_type));
    match (parsed.kind, json_type) {
        // A domain, whose base type the description does not name.
        (SqlType::Other, "boolean") => SqlType::Boolean.into(),
        (SqlType::Other, "number") => SqlType::Decimal(None).into(),
        // MySQL's time can be negative or longer than a day.
        (SqlType::Time(digits), _) if origin == Some(Origin::MySql) => {
            ColumnType { kind: SqlType::Interval(digits), ..parsed }
        }
        _ => parsed,
    }
}

/// Stores the members of a JSON object in their columns.
fn fill(row: &mut Row, shape: &Shape, image: &RawValue) -> Result<()> {
    let invalid = || unreadable("a row image is not a JSON object of valid text");
    for (guess, (field, json)) in Image::parse(image).ok_or_else(invalid)?.0.into_iter().enumerate()
    {
        let Some(at) = shape.column_of(&field, guess)? else { continue };
        row[at] = match json.strip_prefix('"').and_then(|text| text.strip_suffix('"')) {
            Some(text) if !text.contains('\\') => Cell::Text(text.to_owned()),
            Some(_) => Cell::Text(serde_json::from_str(json).map_err(|_| invalid())?),
            None if json == "null" => Cell::Null,
            None => Cell::Text(json.to_owned()),
        };
    }
    Ok(())
}

fn decode_binary(event: &mut Event) -> Result<()> {
    let rows = event.before.iter_mut().chain(&mut event.after);
    for (cell, column) in rows.flat_map(|row| row.iter_mut().zip(&event.shape.columns)) {
        if let (Cell::Text(text), SqlType::Binary(_)) = (cell, column.column_type.kind) {
            let invalid = |_| unreadable(format!("column {} is not in base64", column.name));
            let bytes = STANDARD.decode(&*text).map_err(invalid)?;
            *text = format!("\\x{}", base16ct::lower::encode_string(&bytes));
        }
    }
    Ok(())
}
