//! EventRouter: turns inserts into an outbox table into the messages that they describe.

use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{DataError, Header, Schema, SchemaAndValue, Struct, Value};

use super::envelope::{AFTER, OP, child, copy, envelope, mistyped, source_text, stored, text};
use super::json_payload::JsonExpander;
use super::schemas::{NameAdjustment, SchemaPool};
use crate::options::{Problems, optional, reject_obsolete, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, new_struct};
use crate::rewrite::Rewrite;
use crate::transform::{Applied, Transform};

const ID: &str = "table.field.event.id";
const KEY: &str = "table.field.event.key";
const PAYLOAD: &str = "table.field.event.payload";
const TIMESTAMP: &str = "table.field.event.timestamp";
const VERSION: &str = "table.field.event.schema.version";
const PLACEMENT: &str = "table.fields.additional.placement";
const MISSING: &str = "table.field.additional.missing";
const ON_UPDATE: &str = "table.op.invalid.behavior";
const EXPAND: &str = "table.expand.json.payload";
const NULLS: &str = "table.json.payload.null.behavior";
const ADJUSTMENT: &str = "field.name.adjustment.mode";
const ROUTE_BY: &str = "route.by.field";
const REGEX: &str = "route.topic.regex";
const REPLACEMENT: &str = "route.topic.replacement";
const TOMBSTONES: &str = "route.tombstone.on.empty.payload";
const OLD_MISSING: &str = "table.fields.additional.error.on.missing";

/// Pairs of an obsolete option name and the option that replaced it.
const RENAMED: [(&str, &str); 3] = [
    ("table.field.event.payload.id", KEY),
    ("debezium.op.invalid.behavior", ON_UPDATE),
    ("debezium.expand.json.payload", EXPAND),
];

pub(crate) fn keys() -> Vec<ConfigKey> {
    use KeyType::{Boolean, Choice, List, String};
    const NO_EFFECT: &str = "Has no effect.";
    const OBSOLETE: &str = "Obsolete. Accepted only if it agrees with the option that replaced it.";
    let mut keys = vec![
        optional(ID, String, "id", "Column for the id header."),
        optional(KEY, String, "aggregateid", "Column for the key."),
        optional(PAYLOAD, String, "payload", "Column for the value."),
        optional(TIMESTAMP, String, "", "Column for the timestamp, instead of the event's ts_ms."),
        optional(VERSION, String, "", "Column for the version of the envelope's schema."),
        optional(PLACEMENT, List, "", "More columns, as column:header|envelope|partition[:name]."),
        optional(
            MISSING,
            Choice(&["error", "ignore"]),
            "error",
            "Handling of such a column if it does not exist.",
        ),
        optional(
            ON_UPDATE,
            Choice(&["warn", "error", "fatal"]),
            "warn",
            "Level at which a dropped update is logged; fatal fails the record.",
        ),
        optional(EXPAND, Boolean, "false", "Whether to expand a JSON object into a struct."),
        optional(NULLS, Choice(&["ignore", "optional_bytes"]), "ignore", "Handling of JSON nulls."),
        NameAdjustment::key(ADJUSTMENT),
        optional(ROUTE_BY, String, "aggregatetype", "Column that the topic name is derived from."),
        optional(REGEX, String, "(?<routedByValue>.*)", "Regular expression for that column."),
        optional(REPLACEMENT, String, "outbox.event.${routedByValue}", "Topic name."),
        optional(TOMBSTONES, Boolean, "false", "Whether an empty payload becomes a tombstone."),
        optional("table.field.event.type", String, "type", NO_EFFECT),
        optional("tracing.span.context.field", String, "tracingspancontext", NO_EFFECT),
        optional("tracing.operation.name", String, "debezium-read", NO_EFFECT),
        optional("tracing.with.context.field.only", Boolean, "false", NO_EFFECT),
        optional(OLD_MISSING, Choice(&["", "true", "false"]), "", OBSOLETE),
    ];
    keys.extend(RENAMED.map(|(old, _)| optional(old, String, "", OBSOLETE)));
    keys
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Placement {
    Header,
    Envelope,
    Partition,
}

/// An entry of `table.fields.additional.placement`.
#[derive(Debug)]
struct AdditionalField {
    column: String,
    placement: Placement,
    name: Arc<str>,
}

impl AdditionalField {
    fn parse(entry: &str) -> Option<Self> {
        let mut parts = entry.split(':').map(str::trim);
        let column = parts.next()?;
        let placement = match parts.next()?.to_ascii_lowercase().as_str() {
            "header" => Placement::Header,
            "envelope" => Placement::Envelope,
            "partition" => Placement::Partition,
            _ => return None,
        };
        let name = parts.next().filter(|name| !name.is_empty()).unwrap_or(column).into();
        parts.next().is_none().then(|| Self { column: column.to_owned(), placement, name })
    }
}

/// The names of the columns that every outbox table has.
#[derive(Debug)]
struct OutboxColumns {
    id: String,
    key: String,
    payload: String,
    route: String,
}

impl OutboxColumns {
    /// Reads the outbox table's column names from the configuration. If `is_oracle` is true, the
    /// default names are converted to upper case.
    fn new(config: &Config, is_oracle: bool) -> Self {
        let keys = keys();
        let [id, key, payload, route] = [ID, KEY, PAYLOAD, ROUTE_BY].map(|option| {
            let name = config.text(option);
            let is_default = keys.iter().any(|key| key.name == option && key.default == Some(name));
            if is_oracle && is_default { name.to_ascii_uppercase() } else { name.to_owned() }
        });
        Self { id, key, payload, route }
    }
}

#[derive(Debug)]
struct EventRouter {
    columns: OutboxColumns,
    oracle_columns: OutboxColumns,
    timestamp: Option<String>,
    version: Option<String>,
    additional: Vec<AdditionalField>,
    ignore_missing: bool,
    on_update: String,
    expander: Option<JsonExpander>,
    topic: Rewrite,
    tombstones: bool,
    schemas: SchemaPool,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    for (old, new) in RENAMED {
        reject_obsolete(config, old, new, config.text(old) == config.text(new))?;
    }

    let ignore_missing = config.text(MISSING) == "ignore";
    reject_obsolete(config, OLD_MISSING, MISSING, config.flag(OLD_MISSING) != ignore_missing)?;
    let parse = |entry| {
        AdditionalField::parse(entry).ok_or_else(|| {
            wrong(
                PLACEMENT,
                format!(
                    "has the entry {entry:?}; expected column:header|envelope|partition[:name]"
                ),
            )
        })
    };
    Ok(Box::new(EventRouter {
        columns: OutboxColumns::new(config, false),
        oracle_columns: OutboxColumns::new(config, true),
        timestamp: config.given(TIMESTAMP).map(str::to_owned),
        version: config.given(VERSION).map(str::to_owned),
        additional: config.list(PLACEMENT).into_iter().map(parse).collect::<Result<_, _>>()?,
        ignore_missing,
        on_update: config.text(ON_UPDATE).to_owned(),
        expander: config.flag(EXPAND).then(|| JsonExpander {
            keep_nulls: config.text(NULLS) == "optional_bytes",
            adjustment: NameAdjustment::of(config, ADJUSTMENT),
            schemas: SchemaPool::default(),
        }),
        topic: Rewrite::new(config, REGEX, REPLACEMENT)?,
        tombstones: config.flag(TOMBSTONES),
        schemas: SchemaPool::default(),
    }))
}

impl Transform for EventRouter {
    fn apply(&self, record: Record) -> Applied {
        if record.value.value.is_null() {
            return Ok(None);
        }

        let Some(envelope) = envelope(&record) else { return Ok(Some(record)) };
        let topic = &*record.topic;
        // Deletes (`d`) and updates (`u`) of outbox rows produce no message.
        match (text(&envelope, OP)?, self.on_update.as_str()) {
            (Some("d"), _) => {}
            (Some("u"), "warn") => tracing::warn!(topic, "an update of an outbox row was dropped"),
            (Some("u"), "error") => {
                tracing::error!(topic, "an update of an outbox row was dropped")
            }
            (Some("u"), _) => {
                return Err(DataError::unfit(format!(
                    "an outbox row was updated, and {ON_UPDATE} is fatal"
                )));
            }
            _ => return self.route(record, &envelope).map(Some),
        }
        Ok(None)
    }

    fn reroutes(&self) -> bool {
        true
    }
}

impl EventRouter {
    fn route(&self, mut record: Record, envelope: &Struct) -> Result<Record, DataError> {
        let row = child(envelope, AFTER)?.ok_or_else(|| {
            DataError::unfit("the event has no new row; skip truncates of the outbox table")
        })?;
        let is_oracle = source_text(envelope, "connector") == Some("oracle");
        let columns = if is_oracle { &self.oracle_columns } else { &self.columns };
        let route = text(row, &columns.route)?
            .ok_or_else(|| mistyped(&columns.route, "a string", &Value::Null))?;
        let payload = self.payload(row, &columns.payload, &record.topic)?;
        record.topic = self.topic.apply(route).as_deref().unwrap_or(route).into();
        record.partition = None;
        record.timestamp = self.timestamp(envelope, row)?;
        record.key = copy(row, &columns.key)?;
        record.headers.push(Header { name: "id".into(), value: copy(row, &columns.id)? });

        // Like Java's `trim`, this treats every character up to U+0020 as blank.
        let is_payload_empty = match &payload.value {
            Value::String(text) => text.chars().all(|letter| letter <= ' '),
            other => other.is_null(),
        };
        let mut fields = vec![(Arc::from("payload"), payload.clone())];
        for AdditionalField { column, placement, name } in &self.additional {
            if self.ignore_missing && row.get(column).is_none() {
                continue;
            }
            let name = Arc::clone(name);
            match placement {
                Placement::Header => {
                    record.headers.push(Header { name, value: copy(row, column)? })
                }
                Placement::Envelope => fields.push((name, copy(row, column)?)),
                Placement::Partition => record.partition = int32(row, column)?,
            }
        }

        record.value = if is_payload_empty && self.tombstones {
            SchemaAndValue::default()
        } else if self.additional.iter().any(|field| field.placement == Placement::Envelope) {
            self.wrap(row, route, fields)?
        } else {
            payload
        };
        Ok(record)
    }

    fn payload(
        &self,
        row: &Struct,
        column: &str,
        topic: &str,
    ) -> Result<SchemaAndValue, DataError> {
        let payload = copy(row, column)?;
        let Some(expander) = self.expander.as_ref().filter(|_| !payload.value.is_null()) else {
            return Ok(payload);
        };
        if let Value::String(text) = &payload.value
            && let Some(expanded) = expander.expand(column, text)
        {
            return Ok(expanded);
        }
        tracing::warn!(topic, column, "an outbox payload cannot be expanded and is sent unchanged");
        Ok(payload)
    }

    fn timestamp(&self, envelope: &Struct, row: &Struct) -> Result<Option<i64>, DataError> {
        if let Some(column) = &self.timestamp {
            let (schema, value) = stored(row, column)?;
            match (schema.name().map(|name| &**name), value) {
                (_, Value::Null) => {}
                (Some("io.debezium.time.Timestamp"), Value::Int64(time)) => return Ok(Some(*time)),
                (Some("io.debezium.time.MicroTimestamp"), Value::Int64(time)) => {
                    return Ok(Some(time / 1_000));
                }
                (Some("io.debezium.time.NanoTimestamp"), Value::Int64(time)) => {
                    return Ok(Some(time / 1_000_000));
                }
                _ => {
                    return Err(mistyped(
                        column,
                        "a Timestamp, MicroTimestamp or NanoTimestamp",
                        value,
                    ));
                }
            }
        }

        Ok(match stored(envelope, "ts_ms")?.1 {
            Value::Int64(time) => Some(*time),
            _ => None,
        })
    }

    /// Builds the outgoing record's value: a struct with the outbox payload and the additional
    /// columns whose placement is `envelope`.
    fn wrap(
        &self,
        row: &Struct,
        route: &str,
        fields: Vec<(Arc<str>, SchemaAndValue)>,
    ) -> Result<SchemaAndValue, DataError> {
        // Insert the route before the last part of the row's schema name.
        let name = match row.schema().name().map(|name| (name, name.rsplit_once('.'))) {
            Some((_, Some((namespace, last)))) => format!("{namespace}.{route}.{last}"),
            Some((name, None)) => format!("{route}.{name}"),
            None => route.to_owned(),
        };
        let version = self.version.as_ref().map(|column| int32(row, column)).transpose()?.flatten();
        let schemas = fields
            .iter()
            .filter_map(|(name, field)| Some((Arc::clone(name), field.schema.clone()?)));
        let schema = Schema::of_fields(schemas).named(Some(name.into())).versioned(version);
        let schema = self.schemas.intern(schema);
        let mut value = new_struct(&schema)?;
        // Putting by position makes a duplicate name fail instead of replacing a value.
        for (index, (_, field)) in fields.into_iter().enumerate() {
            value.put_at(index, field.value)?;
        }
        Ok(SchemaAndValue::of(schema, value.into()))
    }
}

fn int32(row: &Struct, column: &str) -> Result<Option<i32>, DataError> {
    match stored(row, column)?.1 {
        Value::Null => Ok(None),
        Value::Int32(number) => Ok(Some(*number)),
        other => Err(mistyped(column, "an int32", other)),
    }
}
