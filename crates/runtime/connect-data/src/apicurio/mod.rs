//! Apicurio's `AvroConverter` and `ExtJsonConverter`, which keep their schemas in Apicurio Registry.
//! Uses `avro`, `json` and `registry`.

mod framing;
pub(crate) mod options;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_config::Problem;

use crate::avro::AvroSchema;
use crate::cache::{Cache, new_cache};
use crate::error::DataError;
use crate::json::JsonConverter;
use crate::logical;
use crate::registry::Registry;
use crate::registry::apicurio::{Apicurio, Artifact, SchemaId};
use crate::role::Role;
use crate::schema::{Schema, Type};
use crate::value::{SchemaAndValue, Value};

use framing::JsonRecord;
use options::Options;

/// The class name of Apicurio's Avro converter.
pub(crate) const AVRO_CLASS: &str = "io.apicurio.registry.utils.converter.AvroConverter";

/// The class name of Apicurio's JSON converter.
pub(crate) const JSON_CLASS: &str = "io.apicurio.registry.utils.converter.ExtJsonConverter";

/// The capacity of each schema cache, for serialization and for deserialization.
const CACHED_SCHEMAS: usize = 1_000;

/// The serialization format of an Apicurio converter: Avro or JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Language {
    Avro,
    /// JSON data, with schemas in the notation of Kafka Connect's `JsonConverter`.
    Json,
}

impl Language {
    /// Returns the language of a converter class, or `None` if the class is not Apicurio's.
    pub(crate) fn of_class(class: &str) -> Option<Self> {
        match class {
            AVRO_CLASS => Some(Self::Avro),
            JSON_CLASS | "ExtJsonConverter" | "ExtJson" => Some(Self::Json),
            _ => None,
        }
    }
}

/// A schema in the form in which the registry stores it.
#[derive(Clone, Debug)]
enum StoredSchema {
    Avro(AvroSchema),
    Json(Arc<str>),
}

impl StoredSchema {
    fn text(&self) -> &Arc<str> {
        match self {
            Self::Avro(avro) => avro.text(),
            Self::Json(text) => text,
        }
    }

    /// Returns the equivalent Connect schema, if there is one.
    fn to_connect_schema(&self) -> Option<Schema> {
        match self {
            Self::Avro(avro) => avro.schema().cloned(),
            Self::Json(text) => JsonConverter::parse_schema(text).ok()?,
        }
    }
}

/// A schema in the registry and its id, as used to serialize the values of one Connect schema.
#[derive(Clone, Debug)]
struct Registered {
    id: SchemaId,
    stored: StoredSchema,
}

/// A converter between Connect values and Avro or JSON, with schemas in Apicurio Registry.
#[derive(Debug)]
pub struct ApicurioConverter {
    language: Language,
    options: Options,
    client: Apicurio,
    json_writer: JsonConverter,
    json_reader: JsonConverter,
    /// A cache of registered schemas, keyed by topic and the Connect schema's memory address. Each
    /// entry keeps its Connect schema alive, so that the address cannot be reused.
    by_identity: Cache<(String, usize), (Schema, Registered)>,
    /// A cache of registered schemas, keyed by topic and schema text. It is needed because some
    /// transforms build a new schema instance for every record.
    by_text: Cache<(String, Arc<str>), Registered>,
    by_id: Cache<SchemaId, StoredSchema>,
}

impl ApicurioConverter {
    pub(crate) fn new(
        language: Language,
        given: &BTreeMap<String, String>,
        role: Role,
    ) -> Result<Self, Vec<Problem>> {
        let options = Options::new(given, language, role)?;
        let json = |has_schemas| {
            JsonConverter::new(options.json(has_schemas))
                .map_err(|error| vec![Problem::new("", error.to_string())])
        };
        Ok(Self {
            language,
            client: options.client()?,
            json_writer: json(false)?,
            json_reader: json(true)?,
            options,
            by_identity: new_cache(CACHED_SCHEMAS),
            by_text: new_cache(CACHED_SCHEMAS),
            by_id: new_cache(CACHED_SCHEMAS),
        })
    }

    pub(crate) const fn registry(&self) -> &Registry {
        &self.client.registry
    }

    /// Returns true if the converter itself writes and reads the record header of this name.
    pub(crate) fn owns_header(&self, name: &str) -> bool {
        self.language == Language::Avro && self.options.framing.owns(name)
    }

    /// Serializes a value. If `headers` is `None`, the Avro schema id is written before the data
    /// even if record headers are enabled.
    pub(crate) async fn write(
        &self,
        topic: &str,
        schema: Option<&Schema>,
        value: &Value,
        headers: Option<&mut Vec<(Cow<'static, str>, Bytes)>>,
    ) -> Result<Option<Bytes>, DataError> {
        let schema = match (schema, value.is_null()) {
            (None, true) => return Ok(None),
            (None, false) => {
                return Err(DataError::unfit(
                    "the value has no schema, but the registry needs one",
                ));
            }
            (Some(schema), true) if !schema.is_optional() => {
                return Err(DataError::unfit("a required value is null"));
            }
            (Some(_), true) if self.language == Language::Avro => return Ok(None),
            (Some(schema), _) => schema,
        };
        let key = (topic.to_owned(), schema.identity());
        let cached = self.by_identity.lock().get(&key).map(|(_, registered)| registered.clone());
        let Registered { id, stored } = match cached {
            Some(registered) => registered,
            None => {
                // Boxed, so that the futures of records that need no registry stay small.
                let registered = Box::pin(self.resolve_schema(topic, schema)).await?;
                self.by_identity.lock().put(key, (schema.clone(), registered.clone()));
                registered
            }
        };
        let StoredSchema::Avro(avro) = stored else {
            let payload = self.json_writer.from_connect(Some(schema), value)?.unwrap_or_default();
            return Ok(Some(JsonRecord::write(id, &payload).into()));
        };

        let mut data = Vec::new();
        self.options.framing.write(id, headers, &mut data)?;
        // `true`: a null in an optional field stays null instead of becoming the field's default.
        avro.append(value, true, &mut data)?;
        Ok(Some(data.into()))
    }

    /// Returns the registry's schema and id for a Connect schema. Registers it if the options allow that.
    async fn resolve_schema(&self, topic: &str, schema: &Schema) -> Result<Registered, DataError> {
        let record_schema = match self.language {
            Language::Avro => StoredSchema::Avro(AvroSchema::of(schema)?),
            Language::Json => StoredSchema::Json(JsonConverter::schema_json(schema)?.into()),
        };
        let key = (topic.to_owned(), Arc::clone(record_schema.text()));
        let cached = self.by_text.lock().get(&key).cloned();
        if let Some(registered) = cached {
            return Ok(registered);
        }

        let artifact = self.options.artifact(topic, schema);
        let registered = match self.options.auto_registers() {
            true => self.register(&artifact, record_schema).await?,
            false => self.look_up(&artifact, &record_schema).await?,
        };
        self.by_text.lock().put(key, registered.clone());
        Ok(registered)
    }

    /// Registers a schema, unless the artifact's latest version is an equivalent schema. In that
    /// case its id is reused.
    ///
    /// Apicurio's Java converter writes the same schema with different text. Registering it again
    /// would give a new id, which would change the bytes of record keys and thus their partitions.
    async fn register(
        &self,
        artifact: &Artifact,
        record_schema: StoredSchema,
    ) -> Result<Registered, DataError> {
        let kind = self.options.framing.kind;
        if let Some(id) = self.client.ids_of(artifact).await?.map(|ids| ids.of_kind(kind)) {
            match self.fetch_schema(id).await {
                Ok(stored) if stored.to_connect_schema() == record_schema.to_connect_schema() => {
                    return Ok(Registered { id, stored });
                }
                Ok(_) | Err(DataError::Unfit(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let id = self.client.register(artifact, record_schema.text()).await?.of_kind(kind);
        Ok(Registered { id, stored: record_schema })
    }

    /// Looks up an existing schema version in the registry instead of registering one, and checks
    /// that it is compatible with the record's schema `record_schema`.
    async fn look_up(
        &self,
        artifact: &Artifact,
        record_schema: &StoredSchema,
    ) -> Result<Registered, DataError> {
        let mut ids = match self.options.pins_version() {
            true => None,
            false => self.client.search(artifact, record_schema.text()).await?,
        };
        if ids.is_none() {
            ids = self.client.ids_of(artifact).await?;
        }

        if let Some(id) = ids.map(|ids| ids.of_kind(self.options.framing.kind)) {
            let stored = self.fetch_schema(id).await?;
            if is_alike(
                stored.to_connect_schema().as_ref(),
                record_schema.to_connect_schema().as_ref(),
            ) {
                return Ok(Registered { id, stored });
            }
        }

        Err(DataError::RegistryRefused(format!(
            "artifact {} in group {} does not have the record's schema, and \
             apicurio.registry.auto-register is false",
            artifact.id, artifact.group
        )))
    }

    /// Returns the schema with this id, from the cache or else from the registry.
    async fn fetch_schema(&self, id: SchemaId) -> Result<StoredSchema, DataError> {
        let cached = self.by_id.lock().get(&id).cloned();
        if let Some(stored) = cached {
            return Ok(stored);
        }
        let text = Box::pin(self.client.schema_of(id)).await?;
        let stored = match self.language {
            Language::Json => StoredSchema::Json(text.into()),
            Language::Avro => StoredSchema::Avro(match AvroSchema::parse(&text) {
                Ok(avro) => avro,
                // The schema may use named types that other artifacts define.
                Err(_) => AvroSchema::linked(&text, Box::pin(self.client.references(id)).await?)?,
            }),
        };
        self.by_id.lock().put(id, stored.clone());
        Ok(stored)
    }

    /// Deserializes a value. `headers` are those of its record.
    pub(crate) async fn read(
        &self,
        data: Option<&[u8]>,
        headers: &[(String, Bytes)],
    ) -> Result<SchemaAndValue, DataError> {
        let Some(data) = data else { return Ok(SchemaAndValue::default()) };
        let framing = self.options.framing;
        let (id, payload) = match self.language {
            Language::Avro => framing.read(headers, data)?,
            Language::Json => {
                let JsonRecord { schema_id, payload } = JsonRecord::read(data)?;
                (SchemaId { kind: framing.kind, number: schema_id }, payload.get().as_bytes())
            }
        };
        match self.fetch_schema(id).await? {
            StoredSchema::Avro(avro) => avro.decode(payload),
            StoredSchema::Json(schema) => self.json_reader.with_schema(&schema, payload),
        }
    }
}

/// Returns true if two schemas have the same fields, types and units. Their documentation, their
/// defaults and the names of their structs may differ.
fn is_alike(left: Option<&Schema>, right: Option<&Schema>) -> bool {
    let (Some(left), Some(right)) = (left, right) else { return false };
    left.is_optional() == right.is_optional()
        && match (left.kind(), right.kind()) {
            (Type::Struct(own), Type::Struct(other)) => {
                own.len() == other.len()
                    && own.iter().zip(other.iter()).all(|(own, other)| {
                        own.name == other.name && is_alike(Some(&own.schema), Some(&other.schema))
                    })
            }
            (Type::Array(own), Type::Array(other)) => is_alike(own.as_ref(), other.as_ref()),
            (Type::Map(own_keys, own), Type::Map(other_keys, other)) => {
                is_alike(own_keys.as_ref(), other_keys.as_ref())
                    && is_alike(own.as_ref(), other.as_ref())
            }
            (own, other) => {
                own == other
                    && left.name() == right.name()
                    && logical::scale(left).ok() == logical::scale(right).ok()
            }
        }
}
