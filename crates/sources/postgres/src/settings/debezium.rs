//! The configuration keys that only Debezium's PostgreSQL connector has, as opposed to those that
//! all Debezium connectors share.

use highwater_cdc::debezium::driver;
use highwater_cdc::debezium::keys::{self as common, Ignored, Restricted};
use highwater_cdc::filter::NameFilter;
use highwater_connector::{
    Config, ConfigKey, DEBEZIUM_DEFAULTS, Importance, KeyType, Problem, keys, patterns,
};

use super::{DIALECT, is_per_table};

/// The PostgreSQL-specific default values that `debezium.defaults=true` enables.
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

/// The PostgreSQL-specific Debezium settings that Highwater supports only partly or ignores. Used
/// to generate the manual.
pub const UNIMPLEMENTED_KEYS: (&[Restricted], &[Ignored]) = (RESTRICTED, IGNORED);

/// Returns the definitions of the supported Debezium keys for data type formats and logical
/// decoding messages.
pub(super) fn implemented() -> Vec<ConfigKey> {
    use Importance::Low;
    use KeyType::{Choice, List};
    keys! {
        /// Format of hstore values when debezium.defaults is true. json or empty: JSON text. map: a
        /// map.
        "hstore.handling.mode": Choice(&["", "json", "map"]), Some(""), Low;
        /// Whether to deliver columns of a type that Debezium has no format for, when
        /// debezium.defaults is true. true: the value's text is delivered as bytes. false or empty:
        /// the column is left out, with a warning.
        "include.unknown.datatypes": Choice(&["", "true", "false"]), Some(""), Low;
        /// Format of arrays when debezium.defaults is true. list or empty: a list. text:
        /// PostgreSQL's text form. With list, an array that has several dimensions or a lower bound
        /// other than 1 stops the task.
        "array.handling.mode": Choice(&["", "list", "text"]), Some(""), Low;
        /// Regular expressions that select logical decoding messages by their prefix. Selected
        /// messages go to the topic PREFIX.message. Requires a topic per table and PostgreSQL 14.
        /// If neither this key nor message.prefix.exclude.list is set, all messages are delivered
        /// under debezium.defaults, and none otherwise.
        "message.prefix.include.list": List, Some(""), Low;
        /// Regular expressions for the prefixes of logical decoding messages that are not
        /// delivered.
        "message.prefix.exclude.list": List, Some(""), Low;
    }
    .into()
}

/// Validates the Debezium-specific configuration keys, and returns the problems found.
pub(crate) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = common::problems(&[RESTRICTED, common::RESTRICTED].concat(), config);
    problems.extend(
        [DIALECT.options(config).err(), TypeModes::read(config).err(), messages(config).err()]
            .into_iter()
            .flatten(),
    );
    problems.extend(with_driver_keys(config).err());
    problems.extend(super::iam_problem(config));
    problems
}

/// Returns the configuration with each JDBC `driver.*` property translated to the equivalent
/// connector setting.
pub(super) fn with_driver_keys(config: &Config) -> Result<Config, Problem> {
    driver::applied(super::driver::ALIASES, &super::keys::definition(), config)
}

/// Returns the filter that selects logical decoding messages by their prefix, or `None` if no such
/// messages are delivered.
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

/// The formats in which `hstore` values, arrays and unknown types are delivered when
/// `debezium.defaults=true`. Without that setting, they are delivered as text.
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
