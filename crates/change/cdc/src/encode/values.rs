//! Encodes record keys and values as Kafka Connect values, for connectors that use transforms or
//! converters.

use highwater_connect_data::{Logical, Schema, SchemaAndValue, Struct, Type, Value};
use highwater_connector::ColumnStates;

use super::datum::{Datum, binary};
use super::{Encoder, Format, ValueError};
use crate::change::{Change, FieldWriter, Op, Row, Scratch, SourceFields};
use crate::schema::{Key, TableSchema};

/// Encodes changes as Connect values. NULL stays NULL, whatever the column's default.
#[derive(Debug)]
pub struct ValuesEncoder {
    format: Format,
    scratch: Scratch,
}

impl ValuesEncoder {
    /// Returns an encoder for one connector.
    pub fn new(format: Format) -> Self {
        Self { format, scratch: Scratch::default() }
    }

    fn image<R: Row>(
        &mut self,
        table: &TableSchema,
        row: Option<R>,
        states: &mut ColumnStates,
    ) -> Result<Value, R::Error> {
        let Some(row) = row else { return Ok(Value::Null) };
        let mut image = StructBuilder::new(&self.format.schemas(table).row);
        for (place, (index, column)) in table.captured().enumerate() {
            let cell = row.cell(index, &mut self.scratch)?;
            // A struct always has a schema, so `has_schema` is true.
            let datum = self.format.datum(column, cell, true, states)?;
            image.datum_at(place, &column.name, datum.unwrap_or(Datum::Null));
        }
        Ok(image.finish()?)
    }

    /// Lists the columns that a deleted row lacks as unavailable. A struct has NULL in them, which
    /// a reader would take for their value.
    pub(crate) fn note_absent<R: Row>(
        &mut self,
        table: &TableSchema,
        row: R,
        states: &mut ColumnStates,
    ) -> Result<(), R::Error> {
        for (index, column) in table.captured().filter(|(_, column)| column.is_optional) {
            if row.cell(index, &mut self.scratch)? == crate::Cell::Absent {
                states.unavailable.push(column.name.clone());
            }
        }
        Ok(())
    }

    /// Encodes a PostgreSQL logical decoding message as a record key and value. The value's
    /// `source` block is taken from `change`.
    pub(crate) fn message<R, S: SourceFields>(
        &self,
        change: &Change<'_, R, S>,
        prefix: &str,
        content: &[u8],
    ) -> Result<[SchemaAndValue; 2], ValueError> {
        let [key_schema, block_schema, value_schema] = self.format.message_schemas(change.table);
        let [mut key, mut block, mut value] =
            [&key_schema, &block_schema, &value_schema].map(StructBuilder::new);

        key.text("prefix", Some(prefix));
        block.text("prefix", Some(prefix));
        block.datum("content", binary(content.into(), self.format.binary_mode()));
        value.text("op", Some("m"));
        value.times(change.now_us, false);
        value.put("source", Some(self.source(change)?));
        value.put("transaction", Some(self.transaction(change)?));
        value.put("message", Some(block.finish()?));
        Ok([
            SchemaAndValue::of(key_schema, key.finish()?),
            SchemaAndValue::of(value_schema, value.finish()?),
        ])
    }

    /// Encodes a DDL statement as the key and value of a record in Debezium's schema change topic.
    pub(crate) fn schema_change<R, S: SourceFields>(
        &self,
        change: &Change<'_, R, S>,
        statement: &str,
    ) -> Result<[SchemaAndValue; 2], ValueError> {
        let [key_schema, value_schema] = self.format.schema_change_schemas(change.table);
        let [mut key, mut value] = [&key_schema, &value_schema].map(StructBuilder::new);
        let database = Some(change.table.names[0].as_str());

        key.text("databaseName", database);
        value.put("source", Some(self.source(change)?));
        value.times(change.now_us, false);
        value.text("databaseName", database);
        value.text("ddl", Some(statement));
        value.datum("tableChanges", Datum::Array(Vec::new()));
        Ok([
            SchemaAndValue::of(key_schema, key.finish()?),
            SchemaAndValue::of(value_schema, value.finish()?),
        ])
    }

    fn transaction<R, S>(&self, change: &Change<'_, R, S>) -> Result<Value, ValueError> {
        let Some(table_order) = change.origin.table_order else { return Ok(Value::Null) };
        let mut block = StructBuilder::new(&self.format.schemas(change.table).transaction);
        let (id, total_order) = change.origin.transaction();
        block.text("id", Some(id));
        block.integer("total_order", Some(total_order));
        block.integer("data_collection_order", Some(table_order));
        block.finish()
    }

    fn source<R, S: SourceFields>(&self, change: &Change<'_, R, S>) -> Result<Value, ValueError> {
        let origin = &change.origin;
        let [database, schema, table] = &change.table.names;
        let mut source = StructBuilder::new(&self.format.schemas(change.table).source);
        let sequence = origin.sequence.map(|(first, second)| format!(r#"["{first}","{second}"]"#));

        source.text("version", Some(env!("CARGO_PKG_VERSION")));
        source.text("connector", Some(self.format.connector));
        source.text("name", Some(&self.format.server));
        source.times(origin.time_us, true);
        source.text("snapshot", Some(origin.snapshot_text()));
        source.text("db", Some(database));
        source.text("sequence", sequence.as_deref());
        if !change.table.is_binlog {
            source.text("schema", Some(schema));
        }

        source.text("table", Some(table));
        change.source.write(&mut source);
        source.finish()
    }
}

impl Encoder for ValuesEncoder {
    type Output = SchemaAndValue;

    fn key<R: Row>(
        &mut self,
        table: &TableSchema,
        row: R,
        row_id: Option<&str>,
    ) -> Result<Option<SchemaAndValue>, R::Error> {
        let schema = &self.format.schemas(table).key;
        let mut key = StructBuilder::new(schema);
        match (&table.key, row_id) {
            (Key::Columns(_), _) => {
                for (place, (index, column)) in table.key_columns().enumerate() {
                    let cell = row.key_cell(index, &mut self.scratch)?;
                    let Some(datum) = self.format.value(column, cell)? else { return Ok(None) };
                    key.datum_at(place, &column.name, datum);
                }
            }
            (Key::RowId, Some(_)) => key.text("ROWID", row_id),
            _ => return Ok(None),
        }
        Ok(Some(SchemaAndValue::of(schema.clone(), key.finish()?)))
    }

    fn value<R: Row, S: SourceFields>(
        &mut self,
        change: &Change<'_, R, S>,
        states: &mut ColumnStates,
    ) -> Result<SchemaAndValue, R::Error> {
        let schemas = self.format.schemas(change.table);
        let (before, after) = change.op.images();

        let mut envelope = StructBuilder::new(&schemas.envelope);
        envelope.put("before", Some(self.image(change.table, before, states)?));
        envelope.put("after", Some(self.image(change.table, after, states)?));
        envelope.put("source", Some(self.source(change)?));
        envelope.put("transaction", Some(self.transaction(change)?));
        envelope.text("op", Some(change.op.code()));
        envelope.times(change.now_us, self.format.modes.is_some());

        match change.op {
            Op::Ddl { statement, is_inferred, .. } => {
                envelope.text("ddl", Some(statement));
                let inferred = if is_inferred { Datum::Boolean(true) } else { Datum::Null };
                envelope.datum("ddl_inferred", inferred);
            }
            Op::SnapshotBegin(at) | Op::SnapshotEnd(at) => envelope.text("point", Some(at)),
            Op::Gap { code, what } => {
                envelope.text("code", Some(code));
                envelope.text("what", Some(what));
            }
            _ => {}
        }
        Ok(SchemaAndValue::of(schemas.envelope.clone(), envelope.finish()?))
    }
}

/// Builds a Kafka Connect struct. It keeps the error for the first value that does not match its
/// field's schema.
struct StructBuilder(Result<Struct, ValueError>);

impl StructBuilder {
    fn new(schema: &Schema) -> Self {
        Self(Struct::new(schema).ok_or_else(|| ValueError::SchemaMismatch(String::new())))
    }

    /// Sets the field `name`. A `value` of `None` means that conversion failed, and is recorded as
    /// an error.
    fn put(&mut self, name: &str, value: Option<Value>) {
        if let Ok(row) = &mut self.0
            && value.is_none_or(|value| row.put(name, value).is_err())
        {
            self.0 = Err(ValueError::SchemaMismatch(name.to_owned()));
        }
    }

    fn datum(&mut self, name: &str, datum: Datum<'_>) {
        let place = self.0.as_ref().ok().and_then(|row| row.schema().fields()?.place(name));
        // An unknown name gets an index that no field has, which `datum_at` records as an error.
        self.datum_at(place.unwrap_or(usize::MAX), name, datum);
    }

    /// Sets the struct field at index `place`. `name` is used only in the error.
    fn datum_at(&mut self, place: usize, name: &str, datum: Datum<'_>) {
        let Ok(row) = &mut self.0 else { return };
        let field = row.schema().fields().and_then(|fields| fields.iter().nth(place));
        let value = field.and_then(|field| connect_value(&field.schema, datum));
        if value.is_none_or(|value| row.put_at(place, value).is_err()) {
            self.0 = Err(ValueError::SchemaMismatch(name.to_owned()));
        }
    }

    /// Sets `ts_ms`, and also `ts_us` and `ts_ns` if `is_precise` is true.
    fn times(&mut self, time_us: i64, is_precise: bool) {
        self.datum("ts_ms", Datum::Integer(time_us.div_euclid(1_000).into()));
        if is_precise {
            self.datum("ts_us", Datum::Integer(time_us.into()));
            self.datum("ts_ns", Datum::Integer(i128::from(time_us) * 1_000));
        }
    }

    fn finish(self) -> Result<Value, ValueError> {
        self.0.map(Value::from)
    }
}

impl FieldWriter for StructBuilder {
    fn text(&mut self, name: &'static str, value: Option<&str>) {
        self.put(name, Some(value.map_or(Value::Null, Value::text)));
    }

    fn integer(&mut self, name: &'static str, value: Option<u64>) {
        self.datum(name, value.map_or(Datum::Null, |number| Datum::Integer(number.into())));
    }
}

/// Converts a datum to a value of `schema`. Returns `None` if it is out of range.
pub(super) fn connect_value(schema: &Schema, datum: Datum<'_>) -> Option<Value> {
    let plain = match (schema.kind(), datum) {
        (_, Datum::Null) => return Some(Value::Null),
        (_, Datum::Boolean(value)) => Value::Boolean(value),
        (_, Datum::Float32(number)) => Value::Float32(number),
        (_, Datum::Float64(number)) => Value::Float64(number),
        (_, Datum::Bytes(bytes)) => Value::Bytes(bytes.into_owned().into()),
        (Type::String, Datum::Text(text)) => Value::text(text),
        (kind, Datum::Text(text)) => number(kind, &text)?,
        (kind, Datum::Digits(digits)) => number(kind, digits)?,
        (Type::Int16, Datum::Integer(number)) => Value::Int16(number.try_into().ok()?),
        (Type::Int32, Datum::Integer(number)) => Value::Int32(number.try_into().ok()?),
        (_, Datum::Integer(number)) => Value::Int64(number.try_into().ok()?),
        (_, Datum::VariableDecimal(scale, unscaled)) => {
            let mut decimal = StructBuilder::new(schema);
            decimal.put("scale", scale.try_into().ok().map(Value::Int32));
            decimal.put("value", Some(Value::Bytes(unscaled.into())));
            decimal.finish().ok()?
        }
        (Type::Array(Some(item)), Datum::Array(items)) => Value::array(
            items.into_iter().map(|it| connect_value(item, it)).collect::<Option<_>>()?,
        ),
        (Type::Map(Some(keys), Some(values)), Datum::Map { entries, .. }) => {
            let entry = |(key, value)| connect_value(keys, key).zip(connect_value(values, value));
            Value::map(entries.into_iter().map(entry).collect::<Option<Vec<_>>>()?)
        }
        (_, Datum::Struct(fields)) => {
            let mut built = StructBuilder::new(schema);
            for (name, datum) in fields {
                built.datum(name, datum);
            }
            built.finish().ok()?
        }
        (_, Datum::Array(_) | Datum::Map { .. }) => return None,
    };

    match Logical::of(schema) {
        Some(logical) => logical.from_plain(schema, &plain).ok(),
        None => Some(plain),
    }
}

fn number(kind: &Type, text: &str) -> Option<Value> {
    match kind {
        Type::Int8 => text.parse().ok().map(Value::Int8),
        Type::Int16 => text.parse().ok().map(Value::Int16),
        Type::Int32 => text.parse().ok().map(Value::Int32),
        Type::Int64 => text.parse().ok().map(Value::Int64),
        Type::Float32 => text.parse().ok().map(Value::Float32),
        Type::Float64 => text.parse().ok().map(Value::Float64),
        _ => None,
    }
}
