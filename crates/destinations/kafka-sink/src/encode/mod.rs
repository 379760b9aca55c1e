//! Encodes the changes of a trail as the records of per-table topics.
//!
//! `describe` builds a table's `layout`, which converts the trail's rows. `source_block` reads the rest
//! of the envelope. The encoders of `highwater_cdc` then write the keys and values. `events` encodes
//! what only `mode: events` has. `simple` writes the format of that name,
//! and `message_key` replaces the keys. `added_field` extends keys and rows, and `side` encodes heartbeats and
//! transaction records.

mod added_field;
mod describe;
mod events;
mod layout;
mod message_key;
mod side;
mod simple;
mod source_block;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::decode::{ChangeEvent, Operation, key_columns};
use highwater_cdc::encode::{Encoder as _, Format, JsonEncoder, TimeMode, ValuesEncoder};
use highwater_cdc::schema::TableSchema;
use highwater_cdc::task::now_us;
use highwater_cdc::{Cell, Change, Op, ValueError};
use highwater_connect_data::{Converter, DataError, JsonConverter, JsonOptions, Role};
use highwater_connector::{
    ColumnStates, Hw, LogRecord, NEW_KEY_HEADER, OLD_KEY_HEADER, Problem, STATES_HEADER,
    SchemaAndValue, TableDescription, Value,
};
use highwater_kafka_client::OutgoingRecord;

use self::added_field::with_text;
use self::describe::LayoutContext;
pub(crate) use self::layout::{ChangedRows, TopicLayout};
pub(crate) use self::side::SideEncoder;
use self::source_block::{DEBEZIUM_SOURCES, SQL_SERVER, TrailSource};
use crate::author::{SINK_HEADER, signature};
use crate::error::{CODES, Result, invalid_setting};
use crate::settings::keys::FORMAT;
use crate::settings::{KafkaSinkSettings, PartFormat};
use crate::state::TopicState;
use crate::trail_change::TrailChange;

/// The header with a record's id. A redelivered record has the same id.
pub(crate) const ID_HEADER: &str = "hw.id";

pub(crate) const NEEDS_ROW_FORMAT: &str = "must be simple or row, because the format debezium needs a PostgreSQL, MySQL, MariaDB or SQL Server source";

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

type RowChange<'a> = Change<'a, &'a [Cell<'a>], &'a TrailSource<'a>>;
type EncodeResult<T> = Result<T, DataError>;

fn unfit(error: ValueError) -> DataError {
    DataError::unfit(error.to_string())
}

/// Returns the id of the record with the index `part` among those of one change.
fn record_id(hw: &Hw, part: u32) -> String {
    if part == 0 { hw.record_id_text() } else { Hw { part, ..hw.clone() }.record_id_text() }
}

/// Returns a converter that writes JSON without a schema, and keeps NULL.
pub(crate) fn plain_json() -> Result<JsonConverter> {
    let options = JsonOptions {
        schemas_enable: false,
        replace_null_with_default: false,
        ..JsonOptions::default()
    };
    JsonConverter::new(options).map_err(|error| CODES.interrupted(error.to_string()))
}

fn plain_converter(
    class: &str,
    options: &BTreeMap<String, String>,
    role: Role,
) -> Result<Converter> {
    let converter = Converter::new(class, options, role).ok();
    converter.ok_or_else(|| CODES.interrupted(format!("the converter {class} is not available")))
}

/// Returns the converter of keys or values, or `None` for JSON.
fn converter_of(settings: &KafkaSinkSettings, role: Role) -> Result<Option<Converter>> {
    if role == Role::Key && settings.key_format == PartFormat::Text {
        return plain_converter(STRING_CONVERTER, &BTreeMap::new(), role).map(Some);
    }
    let avro = settings.avro(role).map_err(invalid_setting)?;
    Ok(avro.map(Box::new).map(Converter::Avro))
}

pub(crate) struct TopicEncoder {
    settings: Arc<KafkaSinkSettings>,
    format: Format,
    json: JsonEncoder,
    values: ValuesEncoder,
    plain_json: JsonConverter,
    key_converter: Option<Converter>,
    avro_values: Option<Converter>,
    /// The headers that every record has.
    pub(crate) headers: Vec<(Cow<'static, str>, Bytes)>,
}

impl TopicEncoder {
    /// Creates the encoder for the source that wrote `record`.
    pub(crate) fn new(settings: &Arc<KafkaSinkSettings>, record: &LogRecord) -> Result<Self> {
        let format = format_of(settings, record)?;
        let mut headers = Vec::new();
        if format.modes.is_some() {
            headers = vec![
                ("__debezium.context.connectorLogicalName", format.server.clone()),
                ("__debezium.context.taskId", "0".to_owned()),
                ("__debezium.context.connectorName", format.connector.to_owned()),
                ("__debezium.context.runId", uuid::Uuid::new_v4().to_string()),
            ];
        }
        headers.push((SINK_HEADER, signature(settings, &record.from.topic)));

        Ok(Self {
            settings: Arc::clone(settings),
            json: JsonEncoder::new(format.clone()),
            values: ValuesEncoder::new(format.clone()),
            plain_json: plain_json()?,
            key_converter: converter_of(settings, Role::Key)?,
            avro_values: converter_of(settings, Role::Value)?,
            headers: headers.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            format,
        })
    }

    /// Returns true if `error` is the registry's verdict on one schema, and not on the login or the URL.
    pub(crate) fn is_refused_schema(&self, error: &DataError) -> bool {
        let mut converters = self.key_converter.iter().chain(&self.avro_values);
        matches!(error, DataError::RegistryRefused(_))
            && !converters.any(Converter::has_misconfigured_registry)
    }

    pub(crate) fn layout(
        &self,
        trail: &str,
        event: &ChangeEvent<'_>,
        table: TableDescription,
        states: &BTreeMap<String, TopicState>,
    ) -> Result<TopicLayout> {
        let [database, ..] = event.name_parts();
        let database = database.unwrap_or_default();
        LayoutContext { settings: &self.settings, format: &self.format, trail, database, states }
            .layout(table)
    }

    /// Returns the records of a row change or a truncate. A key change is a delete and a create.
    pub(crate) async fn encode(
        &mut self,
        layout: &TopicLayout,
        event: &TrailChange<'_>,
        rows: &ChangedRows<'_>,
    ) -> EncodeResult<Vec<OutgoingRecord>> {
        let records = match &layout.simple {
            Some(table) => self.encode_simple(layout, table, event, rows).await?,
            None => self.encode_change(layout, event, rows).await?,
        };
        self.with_message_keys(layout, rows, records).await
    }

    /// Encodes a change in the format `debezium` or `row`.
    async fn encode_change(
        &mut self,
        layout: &TopicLayout,
        event: &TrailChange<'_>,
        rows: &ChangedRows<'_>,
    ) -> EncodeResult<Vec<OutgoingRecord>> {
        let record = event.record;
        let source = match (&record.value, self.format.modes) {
            (Some(value), Some(_)) => TrailSource::parse(value, self.format.source_fields),
            _ => Some(TrailSource::default()),
        };
        let source = source.ok_or_else(|| DataError::unfit("its source block is invalid"))?;

        let before = rows.before.as_ref().map(|row| {
            layout.cells(row, |column| if column.is_optional { Cell::Null } else { Cell::Absent })
        });
        let after = rows.after.as_ref().map(|row| layout.cells(row, |_| Cell::Unchanged));
        let op = match (event.operation(), before.as_deref(), after.as_deref()) {
            (Operation::Insert, _, Some(row)) => Op::Create(row),
            (Operation::SnapshotRow, _, Some(row)) => Op::Read(row),
            (Operation::Update, before, Some(after)) => {
                Op::Update { before, after, key_changed: rows.is_key_changed }
            }
            // An update that leaves a `where` has no new row, and is encoded from its delete.
            (Operation::Delete | Operation::Update, Some(row), _) => Op::Delete(row),
            (Operation::Truncate, ..) => Op::Truncate,
            _ => return Err(DataError::unfit("it has no row")),
        };
        let mut change = Change {
            op,
            table: layout.schema_for(rows),
            row_id: None,
            origin: source.origin(event.commit_time_us.unwrap_or_default()),
            source: &source,
            now_us: now_us(),
        };
        if let Some(block) = &rows.block {
            change.origin.block = Some((block.id.as_str(), block.total_order));
            change.origin.table_order = Some(block.table_order);
        }

        let mut records = Vec::with_capacity(1);
        if let Op::Update { before: Some(old), after: new, key_changed: true } = op {
            let halves =
                [(Op::Delete(old), NEW_KEY_HEADER, new), (Op::Create(new), OLD_KEY_HEADER, old)];
            for (op, header, other) in halves {
                let is_delete = matches!(op, Op::Delete(_));
                let operation = if is_delete { Operation::Delete } else { Operation::Insert };
                if self.settings.records.skips(operation) {
                    continue;
                }

                let other_key = self.key_header(layout, other)?;
                let first = records.len();
                self.append(layout, &Change { op, ..change }, &mut records).await?;
                for record in &mut records[first..] {
                    record.headers.insert(0, (header.into(), other_key.clone()));
                }
                self.state_operation(&mut records[first..], events::letter_of(&op));

                // Each half counts as one event of its transaction.
                change.origin.block = change.origin.block.map(|(id, order)| (id, order + 1));
                change.origin.table_order = change.origin.table_order.map(|order| order + 1);
            }
        } else if self.settings.is_log() {
            self.append_event(layout, &change, record, &mut records).await?;
        } else {
            self.append(layout, &change, &mut records).await?;
        }

        for (part, record) in (0..).zip(&mut records) {
            record.headers.push((ID_HEADER.into(), record_id(event.hw, part).into()));
        }
        Ok(records)
    }

    /// Appends the record of a change that keeps its key, and the tombstone of a delete.
    async fn append(
        &mut self,
        layout: &TopicLayout,
        change: &RowChange<'_>,
        records: &mut Vec<OutgoingRecord>,
    ) -> EncodeResult<()> {
        let key = match change.op {
            Op::Create(row) | Op::Read(row) | Op::Delete(row) | Op::Update { after: row, .. } => {
                self.key(layout, row).await?
            }
            _ => None,
        };
        let has_tombstone = key.is_some()
            && matches!(change.op, Op::Delete(_))
            && self.settings.records.has_tombstones;

        let mut states = ColumnStates::default();
        let value = match change.op {
            _ if self.format.modes.is_some() => self.envelope(layout, change, &mut states).await?,
            Op::Create(row) | Op::Read(row) => self.row(layout, change, row, &mut states).await?,
            Op::Update { after, .. } if key.is_some() => {
                self.row(layout, change, after, &mut states).await?
            }
            Op::Delete(old) if layout.marked.is_some() => {
                self.row(layout, change, old, &mut states).await?
            }
            _ if has_tombstone => None,
            _ => {
                return Err(DataError::unfit(
                    "without a key, the format row can express only inserts",
                ));
            }
        };

        if value.is_some() {
            let mut record = self.record(layout, key.clone(), value);
            if !states.is_empty() {
                record.headers.push((STATES_HEADER.into(), states.encode().into()));
            }
            records.push(record);
        }
        if has_tombstone {
            records.push(self.record(layout, key, None));
        }
        Ok(())
    }

    fn record(
        &self,
        layout: &TopicLayout,
        key: Option<Bytes>,
        value: Option<Bytes>,
    ) -> OutgoingRecord {
        let mut headers = Vec::with_capacity(self.headers.len() + 1);
        headers.extend_from_slice(&self.headers);
        OutgoingRecord { topic: Arc::clone(&layout.target), partition: None, key, value, headers }
    }

    async fn key(&mut self, layout: &TopicLayout, row: &[Cell<'_>]) -> EncodeResult<Option<Bytes>> {
        let Some(shared) = &layout.shared_key else {
            return self.key_in(&layout.schema, &layout.target, row).await;
        };
        self.key_in(&shared.schema, &layout.target, &with_text(row, &shared.origin)).await
    }

    async fn key_in(
        &mut self,
        schema: &TableSchema,
        topic: &Arc<str>,
        row: &[Cell<'_>],
    ) -> EncodeResult<Option<Bytes>> {
        let Some(converter) = &self.key_converter else {
            return self.json.key(schema, row, None).map_err(unfit);
        };
        let Some(key) = self.values.key(schema, row, None).map_err(unfit)? else {
            return Ok(None);
        };
        converter.write(topic, key.schema.as_ref(), &key.value).await
    }

    /// Returns a key as JSON without its schema, as Kafka Connect's header converter writes it.
    fn key_header(&mut self, layout: &TopicLayout, row: &[Cell<'_>]) -> EncodeResult<Bytes> {
        let key = self.json.key(&layout.schema, row, None).map_err(unfit)?.unwrap_or_default();
        Ok(key_columns(&key).map(|it| key.slice_ref(it.get().as_bytes())).unwrap_or_default())
    }

    async fn envelope(
        &mut self,
        layout: &TopicLayout,
        change: &RowChange<'_>,
        states: &mut ColumnStates,
    ) -> EncodeResult<Option<Bytes>> {
        // Debezium fills the required columns that an old row lacks. Without a schema in the record,
        // the direct encoder would leave them out.
        let needs_fillers = !layout.content.has_value_schema
            && matches!(change.op, Op::Delete(old) | Op::Update { before: Some(old), .. } if layout.lacks_required(old));
        if self.avro_values.is_none() && !needs_fillers {
            return self.json.value(change, states).map(Some).map_err(unfit);
        }

        let SchemaAndValue { schema, value } = self.values.value(change, states).map_err(unfit)?;
        match &self.avro_values {
            Some(Converter::Avro(avro)) => {
                avro.from_connect(&layout.target, schema.as_ref(), &value).await
            }
            _ => self.plain_json.from_connect(schema.as_ref(), &value),
        }
    }

    async fn row<'a>(
        &mut self,
        layout: &TopicLayout,
        change: &RowChange<'a>,
        row: &'a [Cell<'a>],
        states: &mut ColumnStates,
    ) -> EncodeResult<Option<Bytes>> {
        const BEFORE_ROW: &str = r#"{"before":null,"after":"#;

        let marked_row;
        let (table, row) = match &layout.marked {
            Some(marked) => {
                let is_deleted = matches!(change.op, Op::Delete(_));
                marked_row = with_text(row, if is_deleted { "true" } else { "false" });
                (marked, marked_row.as_slice())
            }
            None => (change.table, row),
        };

        let op = Op::Read(row);
        let Some(Converter::Avro(avro)) = &self.avro_values else {
            let omitted =
                row.iter().zip(&layout.names).filter(|(cell, _)| **cell == Cell::Unchanged);
            states.unchanged.extend(omitted.map(|(_, name)| name.clone()));
            let images = self.json.rows(table, &op).map_err(unfit)?;
            return Ok(Some(images.slice(BEFORE_ROW.len()..images.len() - 1)));
        };

        let envelope =
            self.values.value(&Change { op, table, ..*change }, states).map_err(unfit)?;
        if let Value::Struct(envelope) = &envelope.value
            && let Some(after @ Value::Struct(fields)) = envelope.get("after")
        {
            return avro.from_connect(&layout.target, Some(fields.schema()), after).await;
        }
        Err(DataError::unfit("it has no row"))
    }
}

fn format_of(settings: &KafkaSinkSettings, record: &LogRecord) -> Result<Format> {
    let mut server = settings.template.server_name(&record.from.topic);
    let Some(mut modes) = settings.modes else {
        return Ok(Format {
            connector: "row",
            server,
            source_fields: &[],
            placeholder: None,
            modes: None,
        });
    };

    let source =
        TrailSource::parse(record.value.as_deref().unwrap_or_default(), &[]).unwrap_or_default();
    let known =
        DEBEZIUM_SOURCES.into_iter().find(|(name, _)| source.text("connector") == Some(name));
    let (connector, source_fields) =
        known.ok_or_else(|| invalid_setting(Problem::new(FORMAT, NEEDS_ROW_FORMAT)))?;

    // Debezium's topics for SQL Server have the database after the prefix.
    if connector == SQL_SERVER
        && let Some((prefix, database)) = server.rsplit_once('.')
        && source.text("db") == Some(database)
    {
        server = prefix.to_owned();
    }
    if matches!(connector, "mysql" | "mariadb") && modes.time == TimeMode::Adaptive {
        modes.time = TimeMode::AdaptiveMicros;
    }

    let placeholder = Some(settings.records.placeholder.clone());
    Ok(Format { connector, server, source_fields, placeholder, modes: Some(modes) })
}
