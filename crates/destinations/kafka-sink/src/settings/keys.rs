//! The sink's configuration keys.

use highwater_cdc::debezium::destination::{
    DEFAULT_PLACEHOLDER, HEARTBEAT_INTERVAL, KEY_FORMAT, PLACEHOLDER, TOMBSTONES, VALUE_FORMAT,
};
use highwater_cdc::rules::events::{MESSAGE_KEY_KEYS, SIMPLE, WHEN_KEYS, outbox};
use highwater_cdc::rules::shape;
use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, Int, List, Password, Path, String};
use highwater_connector::{ConfigDef, ConfigKey, keys};
use highwater_sink_task::selection;

pub(crate) const SERVERS: &str = "kafka.bootstrap.servers";
pub(crate) const TOPICS: &str = "kafka.topics";
pub(crate) const MODE: &str = "kafka.mode";
pub(crate) const FORMAT: &str = "kafka.format";
pub(crate) const DELIVERY: &str = "kafka.delivery";
pub(crate) const TRANSACTION_TIMEOUT: &str = "kafka.transaction.timeout.ms";
pub(crate) const STATE_TOPIC: &str = "kafka.state.topic";
pub(crate) const ADOPTED_TOPICS: &str = "kafka.adopted.topics";
pub(crate) const COMPRESSION: &str = "kafka.compression.type";
pub(crate) const PARTITIONS: &str = "kafka.topic.partitions";
pub(crate) const REPLICATION: &str = "kafka.topic.replication.factor";
pub(crate) const TOPIC_CONFIG_PREFIX: &str = "kafka.topic.config.";
pub(crate) const KEY_SCHEMAS: &str = "kafka.key.schemas.enable";
pub(crate) const VALUE_SCHEMAS: &str = "kafka.value.schemas.enable";
pub(crate) const REGISTRY_URL: &str = "kafka.schema.registry.url";
pub(crate) const REGISTRY_LOGIN: &str = "kafka.schema.registry.user.info";
pub(crate) const REGISTRY_CA: &str = "kafka.schema.registry.ca.location";
pub(crate) const REGISTRY_REGISTERS: &str = "kafka.schema.registry.auto.register";
pub(crate) const PASSWORD: &str = "kafka.sasl.password";
pub(crate) const TOKEN_URL: &str = "kafka.sasl.oauthbearer.token.endpoint.url";
pub(crate) const AWS_TOKEN_FILE: &str = "kafka.sasl.aws.token.file";
pub(crate) const SKIPPED: &str = "skipped.operations";
pub(crate) const KEY_COLUMNS: &str = "message.key.columns";
pub(crate) const DELETE_HANDLING: &str = "delete.tombstone.handling.mode";
pub(crate) const TRANSACTION_METADATA: &str = "provide.transaction.metadata";
pub(crate) const TRANSACTION_TOPIC: &str = "topic.transaction";
pub(crate) const ROUTE_REGEX: &str = "kafka.route.regex";
pub(crate) const ROUTE_REPLACEMENT: &str = "kafka.route.replacement";
pub(crate) const ROUTE_KEY_FIELD: &str = "kafka.route.key.field";

pub(crate) const DEFAULT_TOPICS: &str = "{trail}.{schema}.{table}";
const NAME_MODES: &[&str] = &["none", "avro", "avro_unicode"];
const TIME_MODES: &[&str] = &[
    "adaptive",
    "adaptive_time_microseconds",
    "connect",
    "isostring",
    "microseconds",
    "nanoseconds",
];

const DELIVERY_KEYS: &[ConfigKey] = &keys! {
    /// The target cluster's brokers, as HOST:PORT. worker.allowed_urls must list them, and every broker
    /// that the cluster announces.
    SERVERS: List, None, High;
    /// The name of each table's topic. It can contain {table}, {schema} and {trail}. Without {table},
    /// tables share a topic.
    TOPICS: String, Some(DEFAULT_TOPICS), High;
    /// Whether the topics are a copy of the tables, or get only the changes that the application made.
    MODE: Choice(&["copy", "events"]), Some("copy"), High;
    /// The value of a record: Debezium's envelope, the plain row, or the event of format: simple.
    FORMAT: Choice(&["debezium", "row", SIMPLE]), Some("debezium"), High;
    /// Whether records commit in Kafka transactions. Without them, a restart can repeat records.
    DELIVERY: Choice(&["exactly_once", "at_least_once"]), Some("exactly_once"), Medium;
    /// The timeout of a Kafka transaction. A source transaction is split after half of it.
    TRANSACTION_TIMEOUT: Int { min: 1_000, max: 900_000 }, Some("60000"), Low;
    /// The compacted topic that has the checkpoint. Its name is also the transactional id. Empty: the
    /// start of kafka.topics, followed by highwater-state and the connector's name.
    STATE_TOPIC: String, Some(""), Low;
    /// The existing topics in which the sink may replace and remove the keys of earlier producers.
    ADOPTED_TOPICS: List, Some(""), Medium;
    /// Declares that the topics of a copy have the current rows, so that the sink receives repairs.
    "write.mode": Choice(&["mirror"]), Some("mirror"), Low;
    /// The compression of record batches.
    COMPRESSION: Choice(&["none", "gzip", "snappy", "lz4", "zstd"]), Some("none"), Medium;
    /// The number of partitions of a new topic. -1: the cluster's default.
    PARTITIONS: Int { min: -1, max: 10_000 }, Some("-1"), Medium;
    /// The replication factor of a new topic. -1: the cluster's default.
    REPLICATION: Int { min: -1, max: 100 }, Some("-1"), Medium;
    /// A setting of new topics, such as retention.ms. cleanup.policy defaults to compact for a copy
    /// and to delete for events, and is always delete for a table without a key.
    "kafka.topic.config.<name>": String, None, Medium;
    /// The URL of a Confluent-compatible schema registry, under worker.allowed_urls. With it, keys and
    /// values are Avro by default.
    REGISTRY_URL: String, Some(""), Medium;
    /// The registry's login, as USER:PASSWORD.
    REGISTRY_LOGIN: Password, Some(""), Low;
    /// A PEM file with the registry's certificate authorities. Empty: those of the operating system.
    REGISTRY_CA: Path, Some(""), Low;
    /// Whether a schema is registered if its subject has no fitting one. Otherwise its table stops.
    REGISTRY_REGISTERS: Boolean, Some("true"), Low;
};

/// The keys that stand for Debezium's converters, transforms and settings in any format.
const RECORD_KEYS: &[ConfigKey] = &keys! {
    /// The encoding of keys. Empty: avro with a registry, and otherwise json. string is the text of
    /// Kafka Connect's string converter.
    KEY_FORMAT: Choice(&["", "json", "avro", "string"]), Some(""), Medium;
    /// The encoding of values. Empty: avro with a registry, and otherwise json.
    VALUE_FORMAT: Choice(&["", "json", "avro"]), Some(""), Medium;
    /// Whether a tombstone follows each delete. A compacted copy needs them.
    TOMBSTONES: Boolean, Some("true"), Medium;
    /// The records of a delete in the format row. rewrite sends the old row, and gives every row the field
    /// __deleted. A compacted copy needs a mode with tombstones.
    DELETE_HANDLING: Choice(&["tombstone", "rewrite", "rewrite-with-tombstone", "drop"]), Some("tombstone"), Low;
    /// The operations that are left out: c, u, d and t, or none. Not for a compacted copy.
    SKIPPED: List, Some("none"), Low;
    /// Record keys other than the primary key, as schema.table:column,column;... with regular
    /// expressions. The source must log these columns for deletes. Not for a compacted copy.
    KEY_COLUMNS: String, Some(""), Low;
    /// A regular expression for the whole names of the topics that are routed. Not for a compacted copy.
    ROUTE_REGEX: String, Some(""), Low;
    /// The topic that gets the routed tables. $1 is the expression's first group.
    ROUTE_REPLACEMENT: String, Some(""), Low;
    /// The field that names the table in the keys of a shared topic. Empty: none.
    ROUTE_KEY_FIELD: String, Some("__dbz__physicalTableIdentifier"), Low;
    /// The time between two heartbeat records, in milliseconds; at least 100 ms are used. 0: none.
    HEARTBEAT_INTERVAL: Int { min: 0, max: 2_147_483_647 }, Some("0"), Low;
    /// The heartbeat topic is this name, a dot and the start of kafka.topics.
    "heartbeat.topics.prefix": String, Some("__debezium-heartbeat"), Low;
    /// Newer name of heartbeat.topics.prefix, which it overrides.
    "topic.heartbeat.prefix": String, Some(""), Low;
    /// The whole name of the heartbeat topic, which overrides the prefix.
    "topic.heartbeat.name": String, Some(""), Low;
};

/// The keys that apply only to Debezium's format.
pub(crate) const DEBEZIUM_KEYS: &[ConfigKey] = &keys! {
    /// Whether JSON keys include their schema, as with Kafka Connect's key.converter.schemas.enable.
    KEY_SCHEMAS: Boolean, Some("false"), Medium;
    /// Whether JSON values include their schema, as with Kafka Connect's value.converter.schemas.enable.
    VALUE_SCHEMAS: Boolean, Some("false"), Medium;
    /// The text that stands for an unchanged value which the source has omitted.
    PLACEHOLDER: String, Some(DEFAULT_PLACEHOLDER), Low;
    /// Whether changes have a transaction block, and BEGIN and END records are written.
    TRANSACTION_METADATA: Boolean, Some("false"), Low;
    /// The topic of those records is the start of kafka.topics, followed by this name.
    TRANSACTION_TOPIC: String, Some("transaction"), Low;
    /// The representation of decimals, as in Debezium.
    "decimal.handling.mode": Choice(&["precise", "string", "double"]), Some("precise"), Medium;
    /// The representation of dates and times, as in Debezium.
    "time.precision.mode": Choice(TIME_MODES), Some("adaptive"), Medium;
    /// The representation of binary values, as in Debezium.
    "binary.handling.mode": Choice(&["bytes", "base64", "base64-url-safe", "hex"]), Some("bytes"), Low;
    /// The representation of intervals, as in Debezium.
    "interval.handling.mode": Choice(&["numeric", "string"]), Some("numeric"), Low;
    /// The replacement of characters in schema names, as in Debezium. With Avro, none means avro.
    "schema.name.adjustment.mode": Choice(NAME_MODES), Some("none"), Low;
    /// The replacement of characters in field names, as in Debezium. With Avro, none means avro.
    "field.name.adjustment.mode": Choice(NAME_MODES), Some("none"), Low;
};

/// The keys that are client properties after `kafka.`.
pub(crate) const CLIENT_KEYS: &[ConfigKey] = &keys! {
    /// PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
    "kafka.security.protocol": String, Some("PLAINTEXT"), High;
    /// PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER.
    "kafka.sasl.mechanism": String, Some(""), Medium;
    /// The user for PLAIN and SCRAM.
    "kafka.sasl.username": String, Some(""), Medium;
    /// The password for PLAIN and SCRAM.
    PASSWORD: Password, Some(""), Medium;
    /// The login in the syntax of Java clients, instead of the separate settings.
    "kafka.sasl.jaas.config": Password, Some(""), Low;
    /// The OAuth token endpoint, under worker.allowed_urls, or file:PATH for a token in
    /// worker.allowed_paths.
    TOKEN_URL: String, Some(""), Low;
    /// The OAuth client id.
    "kafka.sasl.oauthbearer.client.id": String, Some(""), Low;
    /// The OAuth client secret.
    "kafka.sasl.oauthbearer.client.secret": Password, Some(""), Low;
    /// The OAuth scope.
    "kafka.sasl.oauthbearer.scope": String, Some(""), Low;
    /// The SASL extensions, as NAME=VALUE with commas.
    "kafka.sasl.oauthbearer.extensions": String, Some(""), Low;
    /// The region of an Amazon MSK cluster. With OAUTHBEARER, it selects the IAM login.
    "kafka.sasl.aws.region": String, Some(""), Low;
    /// The access key ID for the IAM login.
    "kafka.sasl.aws.access.key.id": Password, Some(""), Low;
    /// The secret access key for the IAM login.
    "kafka.sasl.aws.secret.access.key": Password, Some(""), Low;
    /// The session token of temporary keys.
    "kafka.sasl.aws.session.token": Password, Some(""), Low;
    /// The instance metadata service that supplies credentials instead of keys, under
    /// worker.allowed_urls. Empty: no such service is contacted.
    "kafka.sasl.aws.metadata.endpoint": String, Some(""), Low;
    /// The role that is assumed with the web identity in kafka.sasl.aws.token.file, instead of keys.
    "kafka.sasl.aws.role.arn": String, Some(""), Low;
    /// The token service that grants that role, under worker.allowed_urls. Empty: Amazon's in the
    /// region.
    "kafka.sasl.aws.sts.endpoint": String, Some(""), Low;
    /// The full URL at which a container's agent supplies credentials instead of keys, under
    /// worker.allowed_urls.
    "kafka.sasl.aws.container.endpoint": String, Some(""), Low;
    /// A file in worker.allowed_paths with the web identity, or the token for the container's agent.
    AWS_TOKEN_FILE: String, Some(""), Low;
    /// A PEM file with the token endpoint's certificate authorities.
    "kafka.https.ca.location": Path, Some(""), Low;
    /// A PEM file with the brokers' certificate authorities. Empty: those of the operating system.
    "kafka.ssl.ca.location": Path, Some(""), Medium;
    /// A PEM file with the client's certificate chain.
    "kafka.ssl.certificate.location": Path, Some(""), Low;
    /// A PEM file with the client's unencrypted key.
    "kafka.ssl.key.location": Path, Some(""), Low;
    /// The value none accepts a broker's certificate for any host name.
    "kafka.ssl.endpoint.identification.algorithm": String, Some(""), Low;
};

/// Returns the definition of the sink's keys.
pub fn definition() -> ConfigDef {
    ConfigDef::new(
        [
            DELIVERY_KEYS,
            RECORD_KEYS,
            DEBEZIUM_KEYS,
            CLIENT_KEYS,
            selection::KEYS,
            shape::KEYS,
            MESSAGE_KEY_KEYS,
            WHEN_KEYS,
            outbox::KEYS,
        ]
        .concat(),
    )
}
