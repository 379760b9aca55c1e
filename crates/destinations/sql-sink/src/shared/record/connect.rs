//! Decodes Kafka Connect records into change events. Supports Debezium's envelopes, plain rows and
//! tombstones.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use highwater_cdc::decode::{Operation, SOURCE_HEADER, TABLE_HEADER};
use highwater_connector::{Schema, SchemaAndValue, SinkRecord, Type, Value};

use super::connect_value::{column_type, is_placeholder, text};
use super::shape::{COORDINATES, RecordFields};
use super::tombstone::TopicTables;
use super::{Cell, DecodedEvent, Provenance, Row, Shape};
use crate::error::{Result, unreadable};
use crate::shared::settings::naming::EnvelopeNames;
use crate::shared::settings::{KeyMode, Settings, WriteMode};
use crate::shared::types::{ColumnType, SqlType};

/// Maximum number of table shapes (column layouts) cached for one topic. Records without a schema
/// can have any number of shapes.
const MAX_SHAPES: usize = 2_000;

/// The suffixes of the schema names of Debezium records that have no row data, such as heartbeats
/// and schema changes.
const SIDE_RECORDS: [&str; 5] = [
    "SchemaChangeValue",
    ".Heartbeat",
    "TransactionMetadataValue",
    "MessageValue",
    ".Notification",
];

/// A field's name, schema and value.
type ConnectMember<'a> = (&'a str, Option<&'a Schema>, &'a Value);

/// Returns the fields of a struct, or of a map that was read without a schema.
fn members(value: &Value) -> Option<Vec<ConnectMember<'_>>> {
    match value {
        Value::Struct(row) => Some(
            row.entries()
                .map(|(field, value)| (&*field.name, Some(&field.schema), value))
                .collect(),
        ),
        Value::Map(entries) => {
            entries.iter().map(|(name, value)| Some((as_text(name)?, None, value))).collect()
        }
        _ => None,
    }
}

/// Removes Debezium's logical type from a field's schema, to emulate Confluent's sink, which
/// ignores these types. A date, for example, is then stored as a number of days.
fn remove_logical_type(member: &mut ConnectMember<'_>) {
    static PLAIN: LazyLock<[Schema; 4]> =
        LazyLock::new(|| [Type::Int32, Type::Int64, Type::String, Type::Bytes].map(Schema::new));

    let (_, schema, _) = member;
    let name = schema.and_then(Schema::name);
    if name.is_some_and(|name| name.starts_with("io.debezium.")) {
        let kind = schema.map(Schema::kind);
        *schema = PLAIN.iter().find(|plain| Some(plain.kind()) == kind).or(*schema);
    }
}

pub(super) fn member<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    match value {
        Value::Struct(row) => row.get(name),
        Value::Map(entries) => entries.get(&Value::text(name)),
        _ => None,
    }
}

fn as_text(value: &Value) -> Option<&str> {
    match value {
        Value::String(text) => Some(text),
        _ => None,
    }
}

/// Returns the `op` field of a change event envelope, or `None` if `value` is a plain row without
/// an envelope.
pub(super) fn envelope_op(value: &Value) -> Option<&str> {
    members(member(value, "source")?)?;
    member(value, "before").or_else(|| member(value, "after"))?;
    as_text(member(value, "op")?)
}

fn source_names(source: &Value) -> EnvelopeNames {
    let [connector, name, db, schema, table, pdb] =
        ["connector", "name", "db", "schema", "table", "pdb"].map(|name| {
            member(source, name).and_then(as_text).filter(|it| !it.is_empty()).map(str::to_owned)
        });
    EnvelopeNames { connector, name, db, schema, table, pdb }
}

/// A cached table shape, with the source names and columns from which it was built.
struct CachedShape {
    source: EnvelopeNames,
    /// Each column's name, schema and type.
    columns: Vec<(String, Option<Schema>, SqlType)>,
    key_length: usize,
    shape: Arc<Shape>,
}

/// A reader of Kafka Connect records. It caches each topic's table shapes (column layouts).
#[derive(Default)]
pub(super) struct ConnectReader {
    shapes: HashMap<Arc<str>, Vec<CachedShape>>,
    pub(super) tables: TopicTables,
}

impl ConnectReader {
    /// Decodes a Connect record into a change event. Returns `None` for a record that is not about
    /// a table.
    ///
    /// `has_states` is true if the record's headers show that no column value is unavailable. Text
    /// that equals `unavailable.value.placeholder` is then treated as a real value.
    pub(super) fn read(
        &mut self,
        settings: &Settings,
        record: &SinkRecord,
        has_states: bool,
    ) -> Result<Option<DecodedEvent>> {
        let SchemaAndValue { schema, value } = &record.value;
        let name =
            schema.as_ref().and_then(Schema::name).filter(|it| it.starts_with("io.debezium."));
        if name.is_some_and(|name| SIDE_RECORDS.iter().any(|end| name.ends_with(end))) {
            return Ok(None);
        }

        let image = |name| member(value, name).and_then(members);
        let (operation, mut before, mut after) = match envelope_op(value) {
            Some("c") => (Operation::Insert, None, image("after")),
            Some("r") => (Operation::SnapshotRow, None, image("after")),
            Some("u") => (Operation::Update, image("before"), image("after")),
            Some("d") => (Operation::Delete, Some(image("before").unwrap_or_default()), None),
            Some("t") => (Operation::Truncate, None, None),
            Some(_) => return Err(unreadable("the envelope has an unknown op")),
            None if value.is_null() => (Operation::Tombstone, Some(Vec::new()), None),
            None => {
                let what = format!("the record's value is {}, not a row", value.kind_name());
                (Operation::Insert, None, Some(members(value).ok_or_else(|| unreadable(what))?))
            }
        };

        let mut key = key_members(settings, record, after.as_ref().or(before.as_ref()))?;
        if settings.confluent.is_some() {
            before
                .iter_mut()
                .chain(&mut after)
                .flatten()
                .chain(&mut key)
                .for_each(remove_logical_type);
        }
        if operation == Operation::Tombstone && key.is_empty() {
            return Ok(None);
        }

        let source = if operation == Operation::Tombstone {
            let Some(source) = self.tables.of_tombstone(settings, record)? else { return Ok(None) };
            source
        } else {
            envelope_op(value).and(member(value, "source")).map(source_names).unwrap_or_default()
        };

        let is_trail = source.name.as_deref() == Some(&record.original.from.topic);

        // The columns are the key's, followed by the row's other fields.
        let mut columns = key.clone();
        let row = after.iter().chain(&before).next().into_iter().flatten();
        columns.extend(row.filter(|column| key.iter().all(|it| it.0 != column.0)));

        // Only a new row, or a delete that a history table appends, is sure to have all columns.
        let is_appended =
            operation == Operation::Delete && settings.write_mode == WriteMode::History;
        let is_complete = after.is_some() || is_appended;
        let shape = self.shape(settings, record, source, &columns, key.len(), is_complete)?;
        let placeholder = if has_states { None } else { Some(&*settings.placeholder) };

        // The record's key is the new row's key, unless the record is a delete.
        let old_key = if after.is_some() { &[][..] } else { &key };
        let before = before.map(|row| cells(&shape, row.iter().chain(old_key), placeholder));
        let after = after.map(|row| cells(&shape, row.iter().chain(&key), placeholder));
        let before = before.transpose()?;
        let after = after.transpose()?;
        let coordinates = if settings.key_mode == KeyMode::Kafka { COORDINATES.len() } else { 0 };
        let is_partial = after
            .as_ref()
            .is_some_and(|row| row[coordinates..shape.fields.len()].contains(&Cell::Missing));
        Ok(Some(DecodedEvent { shape, operation, before, after, is_trail, is_partial }))
    }

    fn shape(
        &mut self,
        settings: &Settings,
        record: &SinkRecord,
        source: EnvelopeNames,
        columns: &[ConnectMember<'_>],
        key_length: usize,
        is_complete: bool,
    ) -> Result<Arc<Shape>> {
        let topic = &record.topic;
        let cached = self.shapes.entry(Arc::clone(topic)).or_default();

        // Columns are equal in name and schema. Without a schema, the inferred type must be equal too.
        let is_same = |(old, new): (&(String, Option<Schema>, SqlType), &ConnectMember<'_>)| {
            (&*old.0, old.1.as_ref()) == (new.0, new.1)
                && (new.1.is_some() || old.2 == column_type(None, new.2).kind)
        };
        let matches = |it: &CachedShape| {
            (&it.source, it.key_length, it.columns.len(), it.shape.is_complete)
                == (&source, key_length, columns.len(), is_complete)
                && it.columns.iter().zip(columns).all(is_same)
        };
        if let Some(found) = cached.iter().rev().find(|it| matches(it)) {
            return Ok(Arc::clone(&found.shape));
        }

        let typed: Vec<(String, ColumnType)> =
            columns.iter().map(|it| (it.0.to_owned(), column_type(it.1, it.2))).collect();
        let key: Vec<_> = typed.iter().take(key_length).map(|it| it.0.clone()).collect();
        let signature = typed
            .iter()
            .zip(columns)
            .map(|(it, member)| (it.0.clone(), member.1.cloned(), it.1.kind));
        let signature = signature.collect();

        let provenance = Provenance::read(|name| {
            let value = member(member(&record.value.value, "source")?, name)?;
            text(None, Some(value).filter(|it| !it.is_null())?)
        });
        let fields = RecordFields {
            source: source.clone(),
            provenance,
            columns: typed,
            key,
            is_complete,
            ..RecordFields::default()
        };

        let shape = Shape::new(settings, topic, fields)?;
        if cached.len() >= MAX_SHAPES {
            cached.clear();
        }
        cached.push(CachedShape {
            source,
            columns: signature,
            key_length,
            shape: Arc::clone(&shape),
        });
        Ok(shape)
    }
}

/// Returns the record's fields that form the target table's key, according to `primary.key.mode`
/// and `primary.key.fields`.
fn key_members<'a>(
    settings: &'a Settings,
    record: &'a SinkRecord,
    row: Option<&Vec<ConnectMember<'a>>>,
) -> Result<Vec<ConnectMember<'a>>> {
    let SchemaAndValue { schema, value } = &record.key;
    let of_key = || match (members(value), &settings.key_fields[..]) {
        (Some(members), _) => Ok(members),
        (None, _) if value.is_null() => Ok(Vec::new()),
        (None, [name]) => Ok(vec![(name.as_str(), schema.as_ref(), value)]),
        (None, _) => Err(unreadable(
            "the record's key is a single value, so primary.key.fields must name its column",
        )),
    };

    let mut key = match (settings.key_mode, row) {
        (KeyMode::None | KeyMode::Kafka, _) | (_, None) => Vec::new(),
        (KeyMode::RecordValue, Some(row)) if !row.is_empty() => row.clone(),
        (KeyMode::RecordKey | KeyMode::RecordValue, _) => of_key()?,
        (KeyMode::RecordHeader, _) => {
            let headers = record.headers.iter().filter(|it| {
                !matches!(&*it.name, "hw" | "hw.states" | TABLE_HEADER | SOURCE_HEADER)
            });
            headers.map(|it| (&*it.name, it.value.schema.as_ref(), &it.value.value)).collect()
        }
    };

    key.retain(|it| {
        settings.key_fields.is_empty() || settings.key_fields.iter().any(|name| name == it.0)
    });
    Ok(key)
}

fn cells<'a>(
    shape: &Shape,
    members: impl Iterator<Item = &'a ConnectMember<'a>>,
    placeholder: Option<&str>,
) -> Result<Row> {
    let mut row = shape.empty_row();
    for (likely_index, (name, schema, value)) in members.enumerate() {
        // Without schemas, the old row can have fields that the new one lacks.
        let Ok(Some(at)) = shape.column_of(name, likely_index) else { continue };
        let out_of_range = || unreadable(format!("the value of field {name} is out of range"));
        row[at] = match value {
            Value::Null => Cell::Null,
            _ if placeholder.is_some_and(|it| is_placeholder(value, it)) => Cell::Missing,
            _ => Cell::Text(text(*schema, value).ok_or_else(out_of_range)?.into()),
        };
    }
    Ok(row)
}
