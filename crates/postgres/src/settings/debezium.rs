//! The keys of Debezium's PostgreSQL connector that its other connectors do not have.

use highwater_cdc::debezium::driver;
use highwater_cdc::debezium::keys::{self as common, Ignored, Restricted};
use highwater_cdc::filter::NameFilter;
use highwater_connector::{
    Config, ConfigKey, DEBEZIUM_DEFAULTS, Importance, KeyType, Problem, keys, patterns,
};

use super::{DIALECT, is_per_table};

/// PostgreSQL's further defaults under `debezium.defaults=true`.
pub(crate) const DEFAULTS: &[(&str, &str)] =
    &[("topic.routing", "table"), ("publication.autocreate.mode", "all_tables_if_safe")];

const FLUSH: &str = "The slot advances when an offset is stored. Otherwise the database would keep its WAL forever.";

const RESTRICTED: &[Restricted] = &[
    common::NO_CONVERTERS,
    (
        "plugin.name",
        &["pgoutput"],
        "A slot of another plugin cannot be read. Use pgoutput with a new slot.name; highwater connector import explains the steps.",
    ),
    (
        "slot.drop.on.stop",
        &["false"],
        "Dropping the slot would lose the changes until the next start. Use highwater connector delete --drop-slot.",
    ),
    (
        "slot.stream.params",
        &[],
        "The plugin's options are fixed. Select tables with table.include.list, and messages with message.prefix.include.list.",
    ),
    (
        "replica.identity.autoset.values",
        &[],
        "The connector never alters tables. Run ALTER TABLE ... REPLICA IDENTITY once, and remove the key.",
    ),
    (
        "database.sslpassword",
        &[],
        "Encrypted keys cannot be read. Decrypt the key with openssl pkey, and protect the file.",
    ),
    (
        "database.sslfactory",
        &[],
        "Java code cannot be loaded. Use database.sslmode and database.sslrootcert.",
    ),
    ("driver.ssl", &["false"], "Use database.sslmode=verify-full."),
    ("driver.options", &[], "Sessions have fixed settings. Use ALTER ROLE for others."),
    ("flush.lsn.source", &["true"], FLUSH),
    ("lsn.flush.mode", &["connector", "connector_and_driver"], FLUSH),
    (
        "xmin.fetch.interval.ms",
        &["0"],
        "source.xmin is always null. Read catalog_xmin from pg_replication_slots.",
    ),
    (
        "money.fraction.digits",
        &["2"],
        "The digits follow the database's lc_monetary. Remove the key.",
    ),
    (
        "sourceinfo.struct.maker",
        &["io.debezium.connector.postgresql.PostgresSourceInfoStructMaker"],
        "Java code cannot be loaded. Change the source block with a transform.",
    ),
];

const IGNORED: &[Ignored] = &[
    (
        &["slot.max.retries", "slot.retry.delay.ms"],
        "Ignored: a slot that is in use is retried without limit.",
    ),
    (
        &["database.query.timeout.ms", "database.tcpKeepAlive"],
        "Ignored: database.answer.timeout.ms limits how long a connection may be silent.",
    ),
    (
        &["lsn.flush.timeout.ms", "lsn.flush.timeout.action"],
        "Ignored: confirming a position never blocks.",
    ),
    (
        &["snapshot.isolation.mode"],
        "Ignored: a snapshot is always consistent with the changes that follow it.",
    ),
    (
        &[
            "driver.ApplicationName",
            "driver.assumeMinServerVersion",
            "driver.defaultRowFetchSize",
            "driver.loginTimeout",
            "driver.preferQueryMode",
            "driver.prepareThreshold",
            "driver.tcpKeepAlive",
        ],
        "Ignored: it tunes the JDBC driver.",
    ),
    (&["schema.refresh.mode"], "Ignored: the stream describes each change of a table's columns."),
];

/// The restricted and the ignored keys that only PostgreSQL has, for the manual.
pub const UNIMPLEMENTED_KEYS: (&[Restricted], &[Ignored]) = (RESTRICTED, IGNORED);

/// Returns Debezium's implemented keys for types and messages.
pub(super) fn implemented() -> Vec<ConfigKey> {
    use Importance::Low;
    use KeyType::{Choice, List};
    keys! {
        /// With debezium.defaults: hstore values are JSON text (json, or empty) or maps.
        "hstore.handling.mode": Choice(&["", "json", "map"]), Some(""), Low;
        /// With debezium.defaults: whether a column of a type without a Debezium format is delivered as the
        /// bytes of its text. If false or empty, it is left out with a warning.
        "include.unknown.datatypes": Choice(&["", "true", "false"]), Some(""), Low;
        /// With debezium.defaults: arrays are lists (list, or empty) or PostgreSQL's text. A list cannot hold
        /// several dimensions or another lower bound than 1, so such a value stops the task.
        "array.handling.mode": Choice(&["", "list", "text"]), Some(""), Low;
        /// Prefixes of the logical decoding messages that go to the topic PREFIX.message, as regular
        /// expressions. Requires a topic per table and PostgreSQL 14. Without either list, all messages are
        /// delivered under debezium.defaults, and none otherwise.
        "message.prefix.include.list": List, Some(""), Low;
        /// Prefixes of messages to leave out.
        "message.prefix.exclude.list": List, Some(""), Low;
    }
    .into()
}

/// Returns the problems of Debezium's keys.
pub(crate) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = common::problems(&[RESTRICTED, common::RESTRICTED].concat(), config);
    problems.extend(
        [DIALECT.options(config).err(), TypeModes::read(config).err(), messages(config).err()]
            .into_iter()
            .flatten(),
    );
    problems.extend(with_driver_keys(config).err());
    problems
}

/// Returns the configuration with the values that its `driver.*` keys stand for.
pub(super) fn with_driver_keys(config: &Config) -> Result<Config, Problem> {
    driver::applied(super::driver::ALIASES, &super::keys::definition(), config)
}

/// Returns the filter on the prefixes of messages, or `None` if no message is delivered.
pub(super) fn messages(config: &Config) -> Result<Option<NameFilter>, Problem> {
    let keys = ["message.prefix.include.list", "message.prefix.exclude.list"];
    let given = keys.into_iter().find(|key| config.given(key).is_some());
    if let Some(key) = given.filter(|_| !is_per_table(config)) {
        return Err(Problem::new(key, "requires a topic per table (topic.routing=table)"));
    }
    let [include, exclude] = keys.map(|key| patterns(config.text(key)));
    let filter = NameFilter::new(&include, &exclude, false).map_err(|error| {
        Problem::new(
            given.unwrap_or_default(),
            format!("contains an invalid regular expression: {error}"),
        )
    })?;
    Ok((given.is_some() || config.flag(DEBEZIUM_DEFAULTS)).then_some(filter))
}

/// The formats of the types that are delivered as text without `debezium.defaults`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TypeModes {
    pub(crate) has_hstore_maps: bool,
    pub(crate) includes_unknown: bool,
    pub(crate) has_text_arrays: bool,
}

impl TypeModes {
    pub(super) fn read(config: &Config) -> Result<Option<Self>, Problem> {
        let modes = Self {
            has_hstore_maps: config.text("hstore.handling.mode") == "map",
            includes_unknown: config.flag("include.unknown.datatypes"),
            has_text_arrays: config.text("array.handling.mode") == "text",
        };
        let keys = ["hstore.handling.mode", "include.unknown.datatypes", "array.handling.mode"];
        match keys.into_iter().find(|key| config.given(key).is_some()) {
            _ if config.flag(DEBEZIUM_DEFAULTS) => Ok(Some(modes)),
            Some(key) => Err(Problem::new(
                key,
                "requires debezium.defaults=true; without it, these types are text",
            )),
            None => Ok(None),
        }
    }
}
