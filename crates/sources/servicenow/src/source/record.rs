//! Builds the record for a row: key, headers and envelope.

use std::sync::Arc;

use highwater_connector::text::row_data;
use highwater_connector::{
    Generation, Header, Hw, Schema, SchemaAndValue, Type, Value, ValueRecord,
};

use super::feeds::{Feed, deleted_id};
use super::offset::Offset;
use super::page::PositionedRow;
use super::schema::{NAMESPACE, RowSchema, structure};
use super::table::Table;
use crate::clock::Second;
use crate::error::Error;
use crate::row::Row;

const ENVELOPE: [&str; 5] = ["before", "after", "source", "op", "ts_ms"];
const SOURCE: [&str; 2] = ["table", "instance"];

/// Builds the Kafka Connect records for one table's rows. It reuses its `Schema` objects, because
/// converters cache their work for each schema object.
pub(super) struct Records {
    table: Arc<Table>,
    generation: Generation,
    rows: RowSchema,
    text: Schema,
    number: Schema,
    source: Schema,
    /// The cached schema of the change event envelope, paired with the version of the row schema
    /// that it was built from.
    envelope: Option<(u16, Schema)>,
}

impl Records {
    pub(super) fn new(table: Arc<Table>, generation: Generation) -> Self {
        let text = Schema::new(Type::String);
        let number = Schema::new(Type::Int64);
        let source = Schema::of_fields(SOURCE.map(|name| (name, text.clone())));
        let source = source.named(Some(format!("{NAMESPACE}.Source").into()));
        Self {
            rows: RowSchema::new(&table.mode),
            table,
            generation,
            text,
            number,
            source,
            envelope: None,
        }
    }

    pub(super) fn schema_version(&self) -> usize {
        self.rows.version.into()
    }

    /// Builds the record for a row. `repeats_from` is the earliest row timestamp that a restart
    /// could read again.
    pub(super) fn make(
        &mut self,
        feed: Feed,
        row: &PositionedRow,
        offset: Offset,
        repeats_from: Second,
    ) -> Result<ValueRecord, Error> {
        let second = row.cursor.second;
        let is_delete = matches!(feed, Feed::Deletes | Feed::ClassChanges);
        let id = if feed == Feed::Deletes { deleted_id(row) } else { row.cursor.id.clone() };
        let now = Value::Int64(jiff::Timestamp::now().as_millisecond());
        let time =
            if self.table.has_oso_shapes { Value::Int64(second.millis()) } else { now.clone() };
        let cells = match is_delete {
            true => Row([(self.table.id_column.clone(), id.as_str().into())].into_iter().collect()),
            false => row.row(),
        };
        let value = match is_delete && !self.table.has_envelope {
            true => Ok(SchemaAndValue::schemaless(Value::Null)),
            false => self
                .rows
                .value(&cells, &self.table)
                .and_then(|it| self.wrap_in_envelope(it, is_delete, &time)),
        };
        let hw = Hw {
            generation: self.generation,
            lane: None,
            position: format!("{:012}/{:032x}", second.0, row.version),
            index: 0,
            part: 0,
            commit_time_us: Some(second.millis() * 1000),
            table_version: None,
            xid: None,
            count: Some(1),
            repeats_from_us: Some(repeats_from.millis() * 1000),
        };
        Ok(ValueRecord {
            topic: Arc::clone(&self.table.topic),
            partition: None,
            key: self.text(&id),
            value: value.map_err(|why| Error::Schema { id: row_data(id), why: row_data(why) })?,
            headers: self.headers(is_delete, now),
            timestamp: Some(second.millis()),
            hw: Some(hw),
            position: Arc::new(offset),
            boundary: true,
        })
    }

    fn text(&self, text: &str) -> SchemaAndValue {
        SchemaAndValue::of(self.text.clone(), Value::text(text))
    }

    fn headers(&self, is_delete: bool, now: Value) -> Vec<Header> {
        let headers = [
            ("snow.table", self.text(&self.table.name)),
            ("snow.instance", self.text(&self.table.instance)),
            // Not `snow.operation`, which a sink would treat as a command.
            ("snow.source.operation", self.text(if is_delete { "DELETE" } else { "UPSERT" })),
            ("snow.extracted_at", SchemaAndValue::of(self.number.clone(), now)),
            ("snow.schema.mode", self.text(self.table.mode.name())),
        ];
        headers.map(|(name, value)| Header { name: name.into(), value }).into()
    }

    /// Wraps a row in a change event envelope, if the table is configured to have one.
    fn wrap_in_envelope(
        &mut self,
        row: SchemaAndValue,
        is_delete: bool,
        time: &Value,
    ) -> Result<SchemaAndValue, String> {
        if !self.table.has_envelope {
            return Ok(row);
        }
        let source = [&self.table.name, &self.table.instance].map(|it| Value::text(&**it));
        let parts = |source| match is_delete {
            true => [row.value, Value::Null, source, Value::text("d"), time.clone()],
            false => [Value::Null, row.value, source, Value::text("u"), time.clone()],
        };
        let Some(schema) = row.schema else {
            let source = Value::map(SOURCE.map(Value::text).into_iter().zip(source));
            let envelope = ENVELOPE.map(Value::text).into_iter().zip(parts(source));
            return Ok(SchemaAndValue::schemaless(Value::map(envelope)));
        };
        let source = structure(&self.source, source.into_iter().enumerate())?.value;
        structure(self.envelope(&schema), parts(source).into_iter().enumerate())
    }

    fn envelope(&mut self, row: &Schema) -> &Schema {
        // Discard the cached schema if the row schema has changed.
        self.envelope.take_if(|(version, _)| *version != self.rows.version);
        let (_, schema) = self.envelope.get_or_insert_with(|| {
            let schemas = [row, row, &self.source, &self.text, &self.number].map(Schema::clone);
            let name = format!("{NAMESPACE}.{}.Envelope", self.table.name).into();
            (
                self.rows.version,
                Schema::of_fields(ENVELOPE.into_iter().zip(schemas)).named(Some(name)),
            )
        });
        schema
    }
}
