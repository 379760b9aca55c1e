//! Debezium's CloudEventsConverter: change events in the structured mode of CloudEvents 1.0.
//! It uses `json`, and the Avro converter.

mod attributes;
pub(crate) mod options;

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_config::{ConfigDef, Problem};

use crate::avro_converter::{self, AvroConverter};
use crate::cache::{Cache, new_cache};
use crate::error::DataError;
use crate::json::JsonConverter;
use crate::plain;
use crate::registry::Registry;
use crate::role::Role;
use crate::schema::{Fields, Schema, Type};
use crate::value::{Header, Struct, Value};

use attributes::{TRANSACTION_FIELDS, extension_name, extension_value, source_text};
use options::{AVRO_PREFIX, FromHeaders, JSON_PREFIX};

/// The class name of [`CloudEventsConverter`].
pub const CLOUD_EVENTS_CONVERTER: &str = "io.debezium.converters.CloudEventsConverter";

const CACHED_SCHEMAS: usize = 2000;

/// Writes change events as CloudEvents.
#[derive(Debug)]
pub struct CloudEventsConverter {
    /// The JSON converter for the event. `None` if the event is written as Avro.
    event_json: Option<JsonConverter>,
    data: DataFormat,
    from_headers: FromHeaders,
    extensions: bool,
    tracing: bool,
    schema_name: Option<String>,
    adjustment: String,
    event_schemas: DerivedSchemas,
    data_schemas: DerivedSchemas,
}

#[derive(Debug)]
enum DataFormat {
    Json(Box<JsonConverter>),
    Avro { converter: Box<AvroConverter>, registry_urls: String },
}

/// A cache of derived schemas, keyed by the original schema's memory address and a name. Each entry
/// keeps the original alive, so that the address cannot be reused.
#[derive(Debug)]
struct DerivedSchemas(Cache<(usize, String), [Schema; 2]>);

impl DerivedSchemas {
    fn new() -> Self {
        Self(new_cache(CACHED_SCHEMAS))
    }

    fn get(
        &self,
        origin: &Schema,
        name: String,
        derive: impl FnOnce(&str) -> Result<Schema, DataError>,
    ) -> Result<Schema, DataError> {
        let key = (origin.identity(), name);
        if let Some([_, derived]) = self.0.lock().get(&key) {
            return Ok(derived.clone());
        }
        let derived = derive(&key.1)?;
        self.0.lock().put(key, [origin.clone(), derived.clone()]);
        Ok(derived)
    }
}

/// A change event record that is being converted to a CloudEvent.
struct Change<'a> {
    headers: &'a [Header],
    row: &'a Struct,
    source: &'a Struct,
    operation: &'a Value,
    transaction: Option<&'a Struct>,
    connector: String,
    id_fields: &'static [&'static str],
}

impl CloudEventsConverter {
    pub(crate) fn new(given: &BTreeMap<String, String>) -> Result<Self, Vec<Problem>> {
        let config = ConfigDef::new(options::own_keys()).parse_known(given)?;
        let json = |given: &BTreeMap<String, String>| {
            options::nested(given, JSON_PREFIX, |own| {
                plain::json(&ConfigDef::new(plain::json_keys()).parse_known(own)?)
            })
        };
        let is_json = config.text(options::FORMAT) == "json";
        let data = match config.text(options::DATA_FORMAT) {
            "json" if is_json => DataFormat::Json(Box::new(json(given)?)),
            "json" => {
                let message = format!("must be avro if {} is avro", options::FORMAT);
                return Err(vec![Problem::new(options::DATA_FORMAT, message)]);
            }
            _ => options::nested(given, AVRO_PREFIX, |own| {
                let converter = Box::new(AvroConverter::new(own, Role::Value)?);
                let urls = own.get(avro_converter::URL).map_or("", String::as_str).split(',');
                let registry_urls = urls.map(without_credentials).collect::<Vec<_>>().join(",");
                Ok(DataFormat::Avro { converter, registry_urls })
            })?,
        };

        // The event itself is always written without a schema envelope.
        let mut schemaless = given.clone();
        schemaless.insert(format!("{JSON_PREFIX}{}", plain::SCHEMAS_ENABLE), "false".to_owned());
        Ok(Self {
            event_json: is_json.then(|| json(&schemaless)).transpose()?,
            data,
            from_headers: FromHeaders::parse(&config)?,
            extensions: config.flag(options::EXTENSIONS),
            tracing: config.flag(options::TRACING),
            schema_name: config.given(options::SCHEMA_NAME).map(ToOwned::to_owned),
            adjustment: config.text(options::ADJUSTMENT).to_owned(),
            event_schemas: DerivedSchemas::new(),
            data_schemas: DerivedSchemas::new(),
        })
    }

    /// Returns the schema registry, if the data is written as Avro.
    pub(crate) const fn registry(&self) -> Option<&Registry> {
        match &self.data {
            DataFormat::Json(_) => None,
            DataFormat::Avro { converter, .. } => Some(converter.registry()),
        }
    }

    /// Returns the event's bytes, or `None` for a record that is not a change event.
    pub(crate) async fn write(
        &self,
        topic: &str,
        headers: &[Header],
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<Option<Bytes>, DataError> {
        let Some(change) = self.change(headers, schema, value)? else { return Ok(None) };
        let (data_schema, data) = self.data(&change)?;
        match &self.data {
            DataFormat::Json(converter) => {
                let data = converter.from_connect(Some(&data_schema), &data)?.unwrap_or_default();
                let (schema, event) = self.event(&change, None)?;
                let writer = self.event_json.as_ref().unwrap_or(converter);
                let event = writer.from_connect(Some(&schema), &event)?.unwrap_or_default();
                // The data is written separately because only it may include a schema.
                let attributes = event.strip_suffix(b"}").unwrap_or_default();
                Ok(Some([attributes, b",\"data\":", &data[..], b"}"].concat().into()))
            }
            DataFormat::Avro { converter, registry_urls } => {
                // An Avro event takes the topic's subject, so its data needs another one.
                let suffix = if self.event_json.is_some() { "" } else { "-data" };
                let data_topic = [topic, suffix].concat();
                let (id, data) = converter.encode(&data_topic, &data_schema, &data).await?;
                let url = format!("{registry_urls}/schemas/ids/{id}");
                let (schema, event) = self.event(&change, Some((url, data)))?;
                match &self.event_json {
                    Some(writer) => writer.from_connect(Some(&schema), &event),
                    None => converter.from_connect(topic, Some(&schema), &event).await,
                }
            }
        }
    }

    /// Extracts the change metadata from the value or the headers. Returns `None` if the record is not a change event.
    fn change<'a>(
        &self,
        headers: &'a [Header],
        schema: Option<&Schema>,
        value: &'a Value,
    ) -> Result<Option<Change<'a>>, DataError> {
        let Some(schema) = schema.filter(|_| !value.is_null()) else { return Ok(None) };
        let is_change = if self.from_headers.envelope {
            header(headers, "source").is_some() && header(headers, "op").is_some()
        } else {
            let name = schema.name().ok_or_else(|| {
                DataError::unfit(
                    "the value is not a change event envelope; after a transform that removes the \
                     envelope, CloudEventsConverter requires metadata.source=header",
                )
            })?;
            name.ends_with(".Envelope")
        };
        if !is_change {
            return Ok(None);
        }

        let Value::Struct(row) = value else {
            return Err(DataError::unfit(format!(
                "CloudEventsConverter requires a struct, found {}; for an outbox, set \
                 table.expand.json.payload=true",
                value.kind_name()
            )));
        };

        let part = |name: &str| {
            let part =
                if self.from_headers.envelope { header(headers, name) } else { row.get(name) };
            part.unwrap_or(&Value::Null)
        };
        let Value::Struct(source) = part("source") else {
            return Err(DataError::unfit("the record's source is not a struct"));
        };

        let transaction = match part("transaction") {
            Value::Struct(transaction) => Some(&**transaction),
            _ => None,
        };
        let connector = source_text(source, "connector")?;
        let id_fields = attributes::id_fields(&connector)?;
        let operation = part("op");
        Ok(Some(Change { headers, row, source, operation, transaction, connector, id_fields }))
    }

    /// Builds the CloudEvent's `data` attribute from the record's `before` and `after` fields. If
    /// the change metadata is in record headers, the whole record value is used instead.
    fn data(&self, change: &Change<'_>) -> Result<(Schema, Value), DataError> {
        let name = if self.from_headers.data_name {
            text_header(change.headers, "dataSchemaName")?.to_owned()
        } else {
            format!("io.debezium.connector.{}.Data", change.connector)
        };
        let row = change.row;
        let schema = self.data_schemas.get(row.schema(), name, |name| {
            let all = row.schema().fields().cloned().unwrap_or_default();
            let image = |name: &'static str| {
                let missing = || DataError::unfit(format!("the envelope has no field {name:?}"));
                all.get(name).map(|field| (name, field.schema.clone())).ok_or_else(missing)
            };
            let schema = if self.from_headers.envelope {
                Schema::new(Type::Struct(all.clone()))
            } else {
                Schema::of_fields([image("before")?, image("after")?])
            };
            Ok(schema.named(Some(name.into())))
        })?;
        let fields = schema.fields().map(Fields::iter).unwrap_or_default();
        let values = fields.map(|field| row.get(&field.name).cloned().unwrap_or_default());
        let data = build_struct(&schema, values)?;
        Ok((schema, data))
    }

    /// Builds the CloudEvent's schema and value. If the `data` attribute is Avro, `avro_data` holds
    /// its schema URL and its encoded bytes.
    fn event(
        &self,
        change: &Change<'_>,
        avro_data: Option<(String, Bytes)>,
    ) -> Result<(Schema, Value), DataError> {
        let Change { headers, source, connector, .. } = change;
        let server = source_text(source, "name")?;
        let name = match &self.schema_name {
            Some(name) => name.clone(),
            None => format!("{server}.{}.CloudEvents.Envelope", source_text(source, "db")?),
        };
        let schema = self
            .event_schemas
            .get(source.schema(), name, |name| self.event_schema(source, name))?;
        let from_header = |name: &str| text_header(headers, name).map(Value::text);
        let mut values = Vec::with_capacity(schema.fields().map_or(0, Fields::len));
        values.extend([
            if self.from_headers.id {
                from_header("id")?
            } else {
                attributes::id(source, change.id_fields)?
            },
            Value::text(format!("/debezium/{connector}/{server}")),
            Value::text("1.0"),
            if self.from_headers.event_type {
                from_header("type")?
            } else {
                Value::text(format!("io.debezium.connector.{connector}.DataChangeEvent"))
            },
            attributes::time(source)?,
            Value::text(if avro_data.is_some() { "application/avro" } else { "application/json" }),
        ]);
        let (url, data) = avro_data.unzip();
        values.extend(url.map(Value::text));
        if self.tracing {
            values.push(from_header("traceparent")?);
        }

        if self.extensions {
            values.push(change.operation.clone());
            values.extend(source.entries().map(|(field, value)| {
                extension_value(if value.is_null() { field.schema.default_value() } else { value })
            }));
            values.extend(TRANSACTION_FIELDS.map(|name| {
                let value = change.transaction.and_then(|transaction| transaction.get(name));
                value.map(extension_value).unwrap_or_default()
            }));
        }

        values.extend(data.map(Value::Bytes));
        let event = build_struct(&schema, values)?;
        Ok((schema, event))
    }

    /// Builds the CloudEvent's schema. Its fields must be in the order in which [`Self::event`]
    /// supplies their values.
    fn event_schema(&self, source: &Struct, name: &str) -> Result<Schema, DataError> {
        let is_avro = matches!(self.data, DataFormat::Avro { .. });
        let text = Schema::new(Type::String);
        let mut fields: Vec<_> = ["id", "source", "specversion", "type", "time", "datacontenttype"]
            .into_iter()
            .chain(is_avro.then_some("dataschema"))
            .chain(self.tracing.then_some("traceparent"))
            .map(|name| (name.to_owned(), text.clone()))
            .collect();
        if self.extensions {
            fields.push((extension_name("op"), text.clone()));
            for (field, _) in source.entries() {
                fields.push((extension_name(&field.name), attributes::extension_schema(field)?));
            }
            fields.extend(
                TRANSACTION_FIELDS.map(|name| {
                    (extension_name(&format!("tx{name}")), text.clone().optional(true))
                }),
            );
        }

        fields.extend(is_avro.then(|| ("data".to_owned(), Type::Bytes.into())));
        let mut distinct = Fields::default();
        for (name, schema) in fields {
            if !distinct.add(name.as_str(), schema) {
                return Err(DataError::unfit(format!("two attributes are named {name:?}")));
            }
        }
        let name = attributes::adjust_name(name, &self.adjustment);
        Ok(Schema::new(Type::Struct(distinct)).named(Some(name.into())))
    }
}

/// Builds a struct from values in the order of the schema's fields.
fn build_struct(
    schema: &Schema,
    values: impl IntoIterator<Item = Value>,
) -> Result<Value, DataError> {
    let mut row =
        Struct::new(schema).ok_or_else(|| DataError::unfit("expected a struct schema"))?;
    for (place, value) in values.into_iter().enumerate() {
        row.put_at(place, value)?;
    }
    Ok(row.into())
}

fn header<'a>(headers: &'a [Header], name: &str) -> Option<&'a Value> {
    headers.iter().rfind(|header| &*header.name == name).map(|header| &header.value.value)
}

fn text_header<'a>(headers: &'a [Header], name: &str) -> Result<&'a str, DataError> {
    match header(headers, name) {
        Some(Value::String(text)) => Ok(text),
        _ => Err(DataError::unfit(format!(
            "the record has no string header {name:?}, which metadata.source requires"
        ))),
    }
}

/// Removes `user:password@` from a URL, because every event publishes the URL.
fn without_credentials(url: &str) -> String {
    match (url.split_once("://"), url.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, address))) => format!("{scheme}://{address}"),
        _ => url.to_owned(),
    }
}
