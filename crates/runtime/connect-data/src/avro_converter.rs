//! The AvroConverter. Its wire format is a zero byte, the schema's four-byte registry id, and the
//! Avro-encoded value.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_config::{Config, ConfigDef, ConfigKey, Importance, KeyType, Problem};
use highwater_net::Backoff;

use crate::avro::{AvroSchema, continued};
use crate::cache::{Cache, new_cache};
use crate::error::DataError;
use crate::registry::{Login, Registry, RequestPolicy, Server, SubjectAccess};
use crate::role::Role;
use crate::schema::Schema;
use crate::value::{SchemaAndValue, Value};

/// The class name of the Avro converter.
pub(crate) const AVRO_CONVERTER: &str = "io.confluent.connect.avro.AvroConverter";

pub(crate) const URL: &str = "schema.registry.url";
const LOGIN_SOURCE: &str = "basic.auth.credentials.source";
const LOGIN: &str = "basic.auth.user.info";
const TRUST: &str = "schema.registry.ssl.truststore.location";
const TRUST_TYPE: &str = "schema.registry.ssl.truststore.type";
const AUTO_REGISTER: &str = "auto.register.schemas";
const KEEP_NULL: &str = "ignore.default.for.nullables";
const CACHE: &str = "schemas.cache.config";
const CONNECT_TIMEOUT: &str = "http.connect.timeout.ms";
const READ_TIMEOUT: &str = "http.read.timeout.ms";
const RETRIES: &str = "max.retries";
const RETRY_WAIT: &str = "retries.wait.ms";
const RETRY_WAIT_MAX: &str = "retries.max.wait.ms";

/// Options of Confluent's converter that change the output, each with its only accepted value.
const FIXED: &[(&str, &str)] = &[
    ("use.latest.version", "false"),
    ("use.schema.id", "-1"),
    ("normalize.schemas", "false"),
    ("connect.meta.data", "true"),
    ("enhanced.avro.schema.support", "false"),
    ("scrub.invalid.names", "false"),
    ("allow.optional.map.keys", "false"),
    ("flatten.unions", "false"),
    ("flatten.singleton.unions", "false"),
    ("generalized.sum.type.support", "false"),
    ("key.subject.name.strategy", TOPIC_NAME),
    ("value.subject.name.strategy", TOPIC_NAME),
    ("bearer.auth.credentials.source", ""),
    ("discard.type.doc.default", "false"),
    ("propagate.schema.tags", "false"),
    ("context.name.strategy", NO_CONTEXT),
    ("use.latest.with.metadata", ""),
];
const NO_CONTEXT: &str = "io.confluent.kafka.serializers.context.NullContextNameStrategy";
const TOPIC_NAME: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";

/// Options of Confluent's converter that are accepted but have no effect. They configure its
/// caches, Java classes, or features that Highwater does not support (see [`FIXED`]).
const IGNORED_OPTIONS: &[&str] = &[
    "max.schemas.per.subject",
    "latest.cache.size",
    "latest.cache.ttl.sec",
    "latest.compatibility.strict",
    "id.compatibility.strict",
    "specific.avro.reader",
    "schema.reflection",
    "avro.reflection.allow.null",
    "avro.use.logical.type.converters",
    "avro.remove.java.properties",
];

/// Returns the names of all accepted options.
pub(crate) fn options() -> impl Iterator<Item = &'static str> {
    let own = keys().into_iter().map(|key| key.name);
    own.chain(FIXED.iter().map(|(name, _)| *name)).chain(IGNORED_OPTIONS.iter().copied())
}

/// The magic byte that precedes the schema id.
const MAGIC: u8 = 0;
/// The initial capacity of a record's buffer, which fits a typical row.
const RECORD_BYTES: usize = 256;

pub(crate) fn keys() -> Vec<ConfigKey> {
    let high = Importance::High;
    let medium = Importance::Medium;
    let low = Importance::Low;
    let text = KeyType::String;
    let count = |max| KeyType::Int { min: 0, max };
    let hour = KeyType::Int { min: 1, max: 3_600_000 };
    let key = ConfigKey::new;
    vec![
        key(
            URL,
            KeyType::List,
            None,
            high,
            "Schema registry URLs (http or https), tried in order.",
        ),
        key(
            LOGIN_SOURCE,
            KeyType::Choice(&["URL", "USER_INFO"]),
            Some("URL"),
            medium,
            "Source of the credentials: URL (https://user:password@host) or USER_INFO.",
        ),
        key(LOGIN, KeyType::Password, Some(""), medium, "Credentials in the form user:password."),
        key(
            TRUST,
            text,
            Some(""),
            medium,
            "PEM file with the trusted CA certificates. If empty, the system trust store is used.",
        ),
        key(
            TRUST_TYPE,
            KeyType::Choice(&["PEM"]),
            Some("PEM"),
            low,
            "Format of the trust store file.",
        ),
        key(
            AUTO_REGISTER,
            KeyType::Boolean,
            Some("true"),
            medium,
            "Whether to register a schema that is not in the registry. If false, such a schema is rejected.",
        ),
        key(
            KEEP_NULL,
            KeyType::Boolean,
            Some("true"),
            medium,
            "Whether null in an optional field stays null. If false, the field's default is written.",
        ),
        key(
            CACHE,
            count(1_000_000),
            Some("1000"),
            low,
            "Number of schemas cached in each direction.",
        ),
        key(CONNECT_TIMEOUT, hour, Some("60000"), low, "Connection timeout in milliseconds."),
        key(READ_TIMEOUT, hour, Some("60000"), low, "Response timeout in milliseconds."),
        key(
            RETRIES,
            count(100),
            Some("3"),
            low,
            "Number of retries for a request that gets no response.",
        ),
        key(
            RETRY_WAIT,
            count(600_000),
            Some("1000"),
            low,
            "Delay in milliseconds before the first retry; doubled for each further retry.",
        ),
        key(
            RETRY_WAIT_MAX,
            count(600_000),
            Some("20000"),
            low,
            "Maximum delay in milliseconds between retries.",
        ),
    ]
}

/// A converter between Connect values and Avro, with schemas stored in a schema registry.
#[derive(Debug)]
pub struct AvroConverter {
    registry: Registry,
    role: Role,
    auto_register: bool,
    continues_subjects: bool,
    keep_null: bool,
    /// A cache of registered schemas, keyed by topic and the Connect schema's memory address. Each
    /// entry keeps its Connect schema alive, so that the address cannot be reused.
    by_identity: Cache<(String, usize), Registered>,
    /// The schema last registered for each topic. This cache serves transforms that build a new but
    /// equal schema for every record.
    latest: Cache<String, Registered>,
    /// A cache of the registry's schemas and their ids, keyed by topic and the wanted Avro schema's
    /// text. It serves transforms that build a new schema for every record and alternate between
    /// several schemas.
    ids: Cache<(String, Arc<str>), StoredSchema>,
    /// A cache of the schemas for deserialization, keyed by registry id.
    by_id: Cache<u32, AvroSchema>,
}

/// A schema that the registry has.
#[derive(Clone, Debug)]
struct StoredSchema {
    avro: AvroSchema,
    id: u32,
}

#[derive(Clone, Debug)]
struct Registered {
    schema: Schema,
    avro: AvroSchema,
    id: u32,
}

impl AvroConverter {
    /// Creates a converter with these options.
    ///
    /// # Errors
    /// Fails for invalid values, and for unsupported options of Confluent's converter.
    pub fn new(options: &BTreeMap<String, String>, role: Role) -> Result<Self, Vec<Problem>> {
        for (key, value) in FIXED {
            if options.get(*key).is_some_and(|given| !given.trim().eq_ignore_ascii_case(value)) {
                return Err(vec![Problem::new(
                    key,
                    format!("must be {value:?}; no other value is supported"),
                )]);
            }
        }

        let config = ConfigDef::new(keys()).parse_known(options)?;
        let registry = registry(&config)?;
        let size = usize::try_from(config.int(CACHE)).unwrap_or(0);
        Ok(Self {
            registry,
            role,
            auto_register: config.flag(AUTO_REGISTER),
            continues_subjects: false,
            by_identity: new_cache(size),
            keep_null: config.flag(KEEP_NULL),
            latest: new_cache(size),
            ids: new_cache(size),
            by_id: new_cache(size),
        })
    }

    /// Makes the converter continue what a subject already has. It uses a version that can hold the
    /// values, and otherwise registers a schema that is fitted to the latest version.
    #[must_use]
    pub const fn continuing_subjects(mut self) -> Self {
        self.continues_subjects = true;
        self
    }

    /// Tests the registry's URL and login by reading the subject of a topic.
    ///
    /// # Errors
    /// Fails if no registry answers at the URL, or if it rejects the login.
    pub async fn subject_access(&self, topic: &str) -> Result<SubjectAccess, DataError> {
        self.registry.access_to(&self.subject(topic)).await
    }

    fn subject(&self, topic: &str) -> String {
        let role = if self.role == Role::Key { "key" } else { "value" };
        format!("{topic}-{role}")
    }

    pub(crate) const fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Serializes a value. Returns `None` for null.
    ///
    /// # Errors
    /// Fails if the value has no schema or does not match it, or if the registry does not accept
    /// the schema.
    pub async fn from_connect(
        &self,
        topic: &str,
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<Option<Bytes>, DataError> {
        if value.is_null() {
            return match schema {
                Some(schema) if !schema.is_optional() => {
                    Err(DataError::unfit("a required value is null"))
                }
                _ => Ok(None),
            };
        }
        let schema = schema
            .ok_or_else(|| DataError::unfit("the value has no schema, but Avro requires one"))?;
        self.encode(topic, schema, value).await.map(|(_, bytes)| Some(bytes))
    }

    /// Serializes a value in Confluent's wire format, and returns its schema's registry id together
    /// with the bytes.
    pub(crate) async fn encode(
        &self,
        topic: &str,
        schema: &Schema,
        value: &Value,
    ) -> Result<(u32, Bytes), DataError> {
        let key = (topic.to_owned(), schema.identity());
        let cached = self.by_identity.lock().get(&key).cloned();
        let Registered { avro, id, .. } = match cached {
            Some(registered) => registered,
            None => {
                // Boxed, so that the futures of records that need no registry stay small.
                let registered = Box::pin(self.register(topic, schema)).await?;
                self.by_identity.lock().put(key, registered.clone());
                registered
            }
        };
        let mut bytes = Vec::with_capacity(RECORD_BYTES);
        bytes.push(MAGIC);
        bytes.extend_from_slice(&id.to_be_bytes());
        avro.append(value, self.keep_null, &mut bytes)?;
        Ok((id, bytes.into()))
    }

    async fn register(&self, topic: &str, schema: &Schema) -> Result<Registered, DataError> {
        let latest = self.latest.lock().get(topic).cloned();
        if let Some(latest) = latest.filter(|latest| latest.schema == *schema) {
            return Ok(Registered { schema: schema.clone(), ..latest });
        }

        let avro = AvroSchema::of(schema)?;
        let key = (topic.to_owned(), Arc::clone(avro.text()));
        let subject = self.subject(topic);
        let cached = self.ids.lock().get(&key).cloned();
        let stored = match cached {
            Some(stored) => stored,
            None if self.continues_subjects => {
                self.continue_subject(&subject, schema, avro).await?
            }
            None => {
                let id = self.registry.id_of(&subject, avro.text(), self.auto_register).await?;
                StoredSchema { avro, id }
            }
        };
        self.ids.lock().put(key, stored.clone());
        let registered = Registered { schema: schema.clone(), avro: stored.avro, id: stored.id };
        self.latest.lock().put(topic.to_owned(), registered.clone());
        Ok(registered)
    }

    /// Returns the version of a subject with which the values of `schema` are written. `avro` is the
    /// schema that a new subject gets.
    async fn continue_subject(
        &self,
        subject: &str,
        schema: &Schema,
        mut avro: AvroSchema,
    ) -> Result<StoredSchema, DataError> {
        // The id is part of a key's bytes, so a schema that is in use comes before the latest one.
        if let Some(id) = self.registry.find(subject, avro.text()).await? {
            return Ok(StoredSchema { avro, id });
        }

        if let Some(version) = self.registry.latest(subject).await?
            && let Ok(latest) = AvroSchema::parse(&version.schema)
            && let Some(earlier) = latest.schema()
        {
            let fitted = continued(schema, earlier);
            if fitted == *earlier {
                return Ok(StoredSchema { avro: latest, id: version.id });
            }

            // Other key columns are a change that the subject's compatibility level must judge.
            if self.role != Role::Key
                && let Ok(fitted) = AvroSchema::of(&fitted)
            {
                avro = fitted;
                if let Some(id) = self.registry.find(subject, avro.text()).await? {
                    return Ok(StoredSchema { avro, id });
                }
            }
        }

        let id = if self.auto_register {
            self.registry.add(subject, avro.text()).await?
        } else {
            self.registry.id_of(subject, avro.text(), false).await?
        };
        Ok(StoredSchema { avro, id })
    }

    /// Deserializes a value.
    ///
    /// # Errors
    /// Fails if the bytes do not begin with a schema id or do not match that schema, or if the
    /// registry does not know the id.
    pub async fn to_connect(&self, bytes: Option<&[u8]>) -> Result<SchemaAndValue, DataError> {
        let Some(bytes) = bytes else { return Ok(SchemaAndValue::default()) };
        let (id, value) = match bytes {
            [MAGIC, a, b, c, d, value @ ..] => (u32::from_be_bytes([*a, *b, *c, *d]), value),
            _ => {
                return Err(DataError::unfit(
                    "the data does not start with magic byte 0 and a schema id",
                ));
            }
        };
        let cached = self.by_id.lock().get(&id).cloned();
        let avro = match cached {
            Some(avro) => avro,
            None => {
                let text = Box::pin(self.registry.schema_of(id)).await?;
                let avro = AvroSchema::parse(&text)?;
                self.by_id.lock().put(id, avro.clone());
                avro
            }
        };
        avro.decode(value)
    }
}

fn registry(config: &Config) -> Result<Registry, Vec<Problem>> {
    let login = match (config.text(LOGIN_SOURCE), config.text(LOGIN)) {
        ("USER_INFO", "") => {
            return Err(vec![Problem::new(LOGIN, "must be set in the form user:password")]);
        }
        ("USER_INFO", login) => Some(Login::new(login)),
        _ => None,
    };
    let mut servers = Vec::new();
    for url in config.list(URL) {
        servers
            .push(Server::new(url, login.clone()).map_err(|what| vec![Problem::new(URL, what)])?);
    }

    if servers.is_empty() {
        return Err(vec![Problem::new(URL, "must contain at least one URL")]);
    }

    let policy = RequestPolicy {
        connect_timeout: config.millis(CONNECT_TIMEOUT),
        response_timeout: config.millis(READ_TIMEOUT),
        retries: u32::try_from(config.int(RETRIES)).unwrap_or(0),
        backoff: Backoff::new(config.millis(RETRY_WAIT), config.millis(RETRY_WAIT_MAX)),
    };
    Registry::new(servers, policy, config.given(TRUST))
        .map_err(|what| vec![Problem::new(TRUST, what)])
}
