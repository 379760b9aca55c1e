//! The options of Apicurio's converters.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_config::{Config, ConfigDef, ConfigKey, Importance, KeyType, Problem};
use highwater_net::Backoff;

use super::Language;
use super::framing::Framing;
use crate::json::{DecimalFormat, JsonOptions};
use crate::registry::apicurio::{Apicurio, Artifact, DEFAULT_GROUP, IdKind, Version};
use crate::registry::{Login, Registry, RequestPolicy, Server};
use crate::role::Role;
use crate::schema::Schema;

/// The option that holds the registry's address.
pub(crate) const URL: &str = "apicurio.registry.url";
const CLIENT: &str = "apicurio.client.version";
const AUTO_REGISTER: &str = "apicurio.registry.auto-register";
const IF_EXISTS: &str = "apicurio.registry.auto-register.if-exists";
const FIND_LATEST: &str = "apicurio.registry.find-latest";
const STRATEGY: &str = "apicurio.registry.artifact-resolver-strategy";
const GROUP: &str = "apicurio.registry.artifact.group-id";
const ARTIFACT: &str = "apicurio.registry.artifact.artifact-id";
const ARTIFACT_VERSION: &str = "apicurio.registry.artifact.version";
const HEADERS: &str = "apicurio.registry.headers.enabled";
const USE_ID: &str = "apicurio.registry.use-id";
const AS_CONFLUENT: &str = "apicurio.registry.as-confluent";
const ID_HANDLER: &str = "apicurio.registry.id-handler";
const RETRIES: &str = "apicurio.registry.retry-count";
const RETRY_WAIT: &str = "apicurio.registry.retry-backoff-ms";
const DECIMALS: &str = "decimal.format";
const REPLACE_NULL: &str = "replace.null.with.default";

// Each of these options has one name in version 2 of the client and another in version 3.
const USER: [&str; 2] = ["apicurio.auth.username", "apicurio.registry.auth.username"];
const PASSWORD: [&str; 2] = ["apicurio.auth.password", "apicurio.registry.auth.password"];
const TRUST: [&str; 2] = [
    "apicurio.registry.request.ssl.truststore.location",
    "apicurio.registry.tls.truststore.location",
];

const TIMEOUT: Duration = Duration::from_secs(60);

/// Options that are supported with only one value. An empty value means that the option must not be
/// set.
const FIXED_OPTIONS: &[(&str, &str)] = &[
    ("apicurio.registry.avro.encoding", "BINARY"),
    ("apicurio.registry.request.ssl.truststore.type", "PEM"),
    ("apicurio.registry.tls.truststore.type", "PEM"),
    ("apicurio.auth.service.url", ""),
    ("apicurio.auth.service.token.endpoint", ""),
    ("apicurio.registry.auth.service.token.endpoint", ""),
    ("connect.meta.data", "true"),
    ("enhanced.avro.schema.support", "false"),
];

/// Options that are accepted but have no effect. They configure the Java client's caches, or how it
/// splits a schema into artifacts.
const IGNORED_OPTIONS: &[&str] = &[
    "apicurio.registry.check-period-ms",
    "apicurio.registry.cache-latest",
    "apicurio.registry.fault-tolerant-refresh",
    "apicurio.registry.dereference-schema",
    "apicurio.registry.serializer.dereference-schema",
    "apicurio.registry.deserializer.dereference-schema",
    "schemas.cache.config",
];

/// Option names that appear in published examples but do not exist in Apicurio. They are accepted,
/// and reported as having no effect.
pub(crate) const MISSPELT: &[&str] = &["apicurio.use-id"];

const STRATEGIES: &[&str] = &[
    "io.apicurio.registry.serde.strategy.TopicIdStrategy",
    "io.apicurio.registry.serde.strategy.SimpleTopicIdStrategy",
    "io.apicurio.registry.serde.avro.strategy.RecordIdStrategy",
    "io.apicurio.registry.serde.avro.strategy.QualifiedRecordIdStrategy",
    "io.apicurio.registry.serde.avro.strategy.TopicRecordIdStrategy",
];

const ID_HANDLERS: &[&str] = &[
    "",
    "io.apicurio.registry.serde.DefaultIdHandler",
    "io.apicurio.registry.serde.Legacy8ByteIdHandler",
    "io.apicurio.registry.serde.Default4ByteIdHandler",
    "io.apicurio.registry.serde.Legacy4ByteIdHandler",
];

/// Returns the names of all accepted options.
pub(crate) fn names(language: Language) -> impl Iterator<Item = &'static str> {
    let own = keys(language).into_iter().map(|key| key.name);
    own.chain(FIXED_OPTIONS.iter().map(|(name, _)| *name)).chain(IGNORED_OPTIONS.iter().copied())
}

/// Returns the definitions of the options that have an effect.
pub(crate) fn keys(language: Language) -> Vec<ConfigKey> {
    use KeyType::{Boolean, Choice, Int, Password, String};
    let key = |name, kind, default, text| {
        ConfigKey::new(name, kind, Some(default), Importance::Low, text)
    };
    let url = "Registry URL, ending in /apis/registry/v2 or /apis/registry/v3.";
    let mut keys = vec![
        ConfigKey::new(URL, String, None, Importance::High, url),
        key(
            CLIENT,
            Choice(&["", "2", "3"]),
            "",
            "Major version of Apicurio's Java client whose defaults and record format apply. Empty: the version in the URL.",
        ),
        key(
            AUTO_REGISTER,
            Boolean,
            "false",
            "Whether to register a schema that is not in the registry.",
        ),
        key(
            IF_EXISTS,
            Choice(&["RETURN_OR_UPDATE", "FIND_OR_CREATE_VERSION"]),
            "RETURN_OR_UPDATE",
            "Both values add a version only if the artifact does not have the schema.",
        ),
        key(
            FIND_LATEST,
            Boolean,
            "false",
            "Without auto-register: whether records use the artifact's latest version, which must have their fields and types.",
        ),
        key(
            STRATEGY,
            Choice(STRATEGIES),
            STRATEGIES[0],
            "The rule that names a record's artifact.",
        ),
        key(GROUP, String, "", "Group of all artifacts. Empty: the strategy's group."),
        key(ARTIFACT, String, "", "Artifact of all records. Empty: the strategy's artifact."),
        key(ARTIFACT_VERSION, String, "", "Version of the artifact to use."),
        key(USER[0], String, "", "User for basic authentication."),
        key(PASSWORD[0], Password, "", "Password for basic authentication."),
        key(
            TRUST[0],
            String,
            "",
            "PEM file with the trusted CA certificates. Empty: the system's.",
        ),
        key(USER[1], String, "", "Version 3's name of apicurio.auth.username."),
        key(PASSWORD[1], Password, "", "Version 3's name of apicurio.auth.password."),
        key(TRUST[1], String, "", "Version 3's name of the trust store option."),
        key(
            RETRIES,
            Int { min: 0, max: 100 },
            "3",
            "Number of retries for a request that gets no response.",
        ),
        key(
            RETRY_WAIT,
            Int { min: 0, max: 600_000 },
            "300",
            "Delay in milliseconds between retries.",
        ),
    ];
    keys.extend(match language {
        Language::Avro => vec![
            key(
                HEADERS,
                Choice(&["", "true", "false"]),
                "",
                "Whether the schema id is in a record header instead of before the data. Empty: true in version 2, false in version 3.",
            ),
            key(
                USE_ID,
                Choice(&["", "globalId", "contentId"]),
                "",
                "The kind of schema id. Empty: globalId in version 2, contentId in version 3.",
            ),
            key(AS_CONFLUENT, Boolean, "false", "Whether an id before the data has 4 bytes, as in Confluent's format."),
            key(
                ID_HANDLER,
                Choice(ID_HANDLERS),
                "",
                "Selects the size of an id before the data. Empty: 8 bytes in version 2, 4 bytes in version 3.",
            ),
        ],
        Language::Json => vec![
            key(DECIMALS, Choice(&["BASE64", "NUMERIC"]), "BASE64", "Output format of decimals."),
            key(REPLACE_NULL, Boolean, "false", "Whether a field's default replaces null."),
        ],
    });
    keys
}

/// The validated options of one converter.
#[derive(Debug)]
pub(super) struct Options {
    config: Config,
    pub(super) framing: Framing,
    api: Version,
    language: Language,
}

impl Options {
    pub(super) fn new(
        given: &BTreeMap<String, String>,
        language: Language,
        role: Role,
    ) -> Result<Self, Vec<Problem>> {
        for (key, value) in FIXED_OPTIONS {
            if given.get(*key).is_some_and(|text| !text.trim().eq_ignore_ascii_case(value)) {
                let message = match *value {
                    "" => format!("is not supported; log in with {} and {}", USER[0], PASSWORD[0]),
                    _ => format!("must be {value:?}; no other value is supported"),
                };
                return Err(vec![Problem::new(key, message)]);
            }
        }

        let config = ConfigDef::new(keys(language)).parse_known(given)?;
        // Version 2 sends these names in HTTP headers.
        let is_printable =
            |key: &&str| config.text(key).bytes().all(|byte| byte.is_ascii_graphic());
        if let Some(key) = [ARTIFACT, ARTIFACT_VERSION].into_iter().find(|key| !is_printable(key)) {
            return Err(vec![Problem::new(key, "must be ASCII text without spaces")]);
        }

        let api = match config.text(URL).trim().trim_end_matches('/').rsplit_once("/registry/") {
            Some((_, "v2")) => Version::Two,
            Some((_, "v3")) => Version::Three,
            _ => {
                let message = "must end in /apis/registry/v2 or /apis/registry/v3";
                return Err(vec![Problem::new(URL, message)]);
            }
        };

        // The client version determines the default of each framing option.
        let is_client_v2 = config.given(CLIENT).map_or(api == Version::Two, |client| client == "2");
        let is_global = config.given(USE_ID).map_or(is_client_v2, |kind| kind == "globalId");
        let has_8_byte_ids =
            config.given(ID_HANDLER).map_or(is_client_v2, |class| !class.contains("4Byte"));
        let framing = Framing {
            role,
            uses_headers: config.given(HEADERS).map_or(is_client_v2, |flag| flag == "true"),
            kind: if is_global { IdKind::Global } else { IdKind::Content },
            id_bytes: if has_8_byte_ids && !config.flag(AS_CONFLUENT) { 8 } else { 4 },
        };
        Ok(Self { config, framing, api, language })
    }

    pub(super) fn auto_registers(&self) -> bool {
        self.config.flag(AUTO_REGISTER)
    }

    /// Returns true if the options select the latest or a specific artifact version, so that the
    /// registry is not searched by schema content.
    pub(super) fn pins_version(&self) -> bool {
        self.config.flag(FIND_LATEST) || self.config.given(ARTIFACT_VERSION).is_some()
    }

    /// Returns the options with which the payload of `ExtJsonConverter` is written and read.
    pub(super) fn json(&self, schemas_enable: bool) -> JsonOptions {
        JsonOptions {
            schemas_enable,
            decimal_format: match self.config.text(DECIMALS) {
                "NUMERIC" => DecimalFormat::Numeric,
                _ => DecimalFormat::Base64,
            },
            replace_null_with_default: self.config.flag(REPLACE_NULL),
            ..JsonOptions::default()
        }
    }

    /// Returns the artifact that holds the schemas of a topic's keys or values.
    pub(super) fn artifact(&self, topic: &str, schema: &Schema) -> Artifact {
        let full: &str = schema.name().map_or(schema.kind().name(), |name| name);
        let (namespace, name) = full.rsplit_once('.').unwrap_or((DEFAULT_GROUP, full));
        let role = if self.framing.role == Role::Key { "key" } else { "value" };
        let (group, id) = match self.config.text(STRATEGY).rsplit('.').next() {
            Some("SimpleTopicIdStrategy") => (DEFAULT_GROUP, topic.to_owned()),
            Some("RecordIdStrategy") => (namespace, name.to_owned()),
            Some("QualifiedRecordIdStrategy") => (DEFAULT_GROUP, full.to_owned()),
            Some("TopicRecordIdStrategy") => (namespace, format!("{topic}-{name}")),
            _ => (DEFAULT_GROUP, format!("{topic}-{role}")),
        };
        Artifact {
            group: self.config.given(GROUP).unwrap_or(group).to_owned(),
            id: self.config.given(ARTIFACT).map_or(id, str::to_owned),
            version: self.config.given(ARTIFACT_VERSION).map(str::to_owned),
        }
    }

    /// Creates the registry client.
    pub(super) fn client(&self) -> Result<Apicurio, Vec<Problem>> {
        let either = |names: [&str; 2]| names.into_iter().find_map(|name| self.config.given(name));
        let login = either(USER)
            .map(|user| Login::new(&format!("{user}:{}", either(PASSWORD).unwrap_or_default())));
        let server = Server::new(self.config.text(URL), login)
            .map_err(|what| vec![Problem::new(URL, what)])?;
        let wait = self.config.millis(RETRY_WAIT);
        let policy = RequestPolicy {
            connect_timeout: TIMEOUT,
            response_timeout: TIMEOUT,
            retries: u32::try_from(self.config.int(RETRIES)).unwrap_or(0),
            backoff: Backoff::new(wait, wait),
        };
        let registry = Registry::new(vec![server], policy, either(TRUST))
            .map_err(|what| vec![Problem::new(TRUST[0], what)])?;
        let artifact_type = match self.language {
            Language::Avro => "AVRO",
            Language::Json => "KCONNECT",
        };
        Ok(Apicurio { registry, api: self.api, artifact_type })
    }
}
