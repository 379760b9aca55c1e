//! The configuration keys shared by Debezium's connectors, as they apply to the Oracle source.

use std::collections::BTreeMap;

use highwater_cdc::columns::type_rules::{ORACLE_CONVERTERS, converter_keys, converter_problems};
use highwater_cdc::debezium::keys as common;
use highwater_cdc::debezium::{Options, SKIP_UNCHANGED};
use highwater_cdc::encode::{JSON_CONVERTER, ValueModes};
use highwater_connector::{
    Config, ConfigKey, DEBEZIUM_DEFAULTS, Importance, KeyType, Problem, keys,
};

use super::inherited::formats;
use super::{INHERITED_CLASS, TableSettings, own_topics, routing_name};
use crate::delivery::DebeziumSettings;
use crate::{TableName, Verb};

/// The defaults that `debezium.defaults=true` sets for Oracle, in addition to those that it sets
/// for every source connector.
pub(crate) const DEFAULTS: &[(&str, &str)] = &[
    ("topic.routing", "table"),
    ("cdc.topic.template", "${prefix}.${schema}.${table}"),
    ("cdc.key.missing", "none"),
    ("cdc.unavailable.placeholder", "__debezium_unavailable_value"),
];

const SKIPPED: &str = "skipped.operations";
const SIGNAL_TABLE: &str = "signal.data.collection";

pub(super) fn keys() -> Vec<ConfigKey> {
    use Importance::Low;
    use KeyType::{Boolean, Choice, List};
    const NAMING: &[&str] = &["", common::SCHEMA_NAMING[0], common::SCHEMA_NAMING[1]];
    let mut all = common::common();
    all.extend(keys! {
        /// Operations that are not delivered: c (insert), u (update), d (delete) and t (TRUNCATE), or none.
        /// Skipping c or u requires a topic per table.
        "skipped.operations": List, Some(""), Low;
        /// With converters: whether a NUMBER with a scale of 0 and at most 18 digits is an integer in every
        /// decimal.handling.mode, as in older releases of Debezium.
        "legacy.decimal.handling.strategy": Boolean, Some("false"), Low;
        /// With the Unicode strategy, _ and the characters that Kafka rejects become _u and a hexadecimal code in
        /// the names of per-table topics.
        "topic.naming.strategy": Choice(NAMING), Some(""), Low;
    });
    all.extend(converter_keys(ORACLE_CONVERTERS));
    all
}

/// Returns the properties in `all` that the connector itself reads, plus the defaults that the
/// worker would add. Commands that run without a server use this function.
pub fn own_properties(all: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let keys = keys();
    let mut own = all.clone();
    // A converter's keys match those of transforms, such as `transforms.unwrap.type`.
    let belongs_to_plugin = |name: &str| {
        ["transforms.", "predicates.", "key.converter.", "value.converter.", "header.converter."]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    let is_common = |name: &str| {
        keys.iter().any(|key| key.name == name || key.covers(name) && !belongs_to_plugin(name))
    };
    own.retain(|name, _| name.starts_with("cdc.") || name == "topic.routing" || is_common(name));
    if all.get("connector.class").is_some_and(|class| class == INHERITED_CLASS) {
        own.entry("topic.routing".to_owned()).or_insert_with(|| "table".to_owned());
        if formats::KEYS.iter().any(|key| own.contains_key(*key)) {
            own.entry("cdc.temporal.mode".to_owned()).or_insert_with(|| "adaptive".to_owned());
        }
    }

    if own.get(DEBEZIUM_DEFAULTS).is_some_and(|it| it.trim().eq_ignore_ascii_case("true")) {
        let converters = ["key.converter", "value.converter"].map(|key| (key, JSON_CONVERTER));
        for (key, value) in common::DEFAULTS.iter().chain(DEFAULTS).chain(&converters) {
            own.entry((*key).to_owned()).or_insert_with(|| (*value).to_owned());
        }
    }
    own
}

pub(crate) fn options(config: &Config) -> Result<Options, Problem> {
    Options::read(config, config.text("cdc.topic.prefix"), routing_name(config) == "table")
}

/// Reads Debezium's keys.
pub(super) fn read(config: &Config, tables: &TableSettings) -> Result<DebeziumSettings, Problem> {
    Ok(DebeziumSettings {
        options: options(config)?,
        modes: modes(config)?,
        has_legacy_decimals: config.flag("legacy.decimal.handling.strategy"),
        skips_truncate: config.list(SKIPPED).iter().any(|it| it.eq_ignore_ascii_case("t")),
        skipped: skipped(config)?,
        catalog: config.given("cdc.database.service").map(str::to_uppercase),
        action_query: config
            .given("heartbeat.action.query")
            .filter(|sql| sql.contains(char::is_alphabetic))
            .map(str::to_owned),
        columns: tables.columns.clone().with_oso_types(formats::modes(config)?.is_some()),
    })
}

pub(super) fn skipped(config: &Config) -> Result<Vec<Verb>, Problem> {
    let verb = |code: &str| match &*code.to_ascii_lowercase() {
        "t" | "none" => Ok(None),
        // Data streams find the end of a transaction by counting its changes. Only skipped deletes
        // are left out of that count.
        "c" | "u" if routing_name(config) != "table" => {
            Err(format!("contains {code}, which requires a topic per table (topic.routing=table)"))
        }
        "c" => Ok(Some(Verb::Insert)),
        "u" => Ok(Some(Verb::Update)),
        "d" => Ok(Some(Verb::Delete)),
        _ => Err(format!("contains {code:?}; it must list c, u, d and t, or be none")),
    };
    let verbs = config.list(SKIPPED).into_iter().filter_map(|code| verb(code).transpose());
    verbs.collect::<Result<_, _>>().map_err(|what| Problem::new(SKIPPED, what))
}

/// Returns the include pattern that captures Debezium's signal table, or `None` if no signal table
/// is configured.
pub(super) fn signal_table_pattern(config: &Config) -> Option<String> {
    let name = options(config).ok()?.signal_table?;
    // The first of three parts names the database, which is part of a table's name only if it is a PDB.
    Some(match name.split_once('.').filter(|(_, rest)| rest.contains('.')) {
        Some((database, rest)) => {
            format!(r"(?i:(?:{}\.)?{})", regex::escape(database), regex::escape(rest))
        }
        None => format!(r"(?i:(?:[^.]+\.)?{})", regex::escape(&name)),
    })
}

/// Returns a problem if the signal table's name is malformed or the table is not captured, because
/// its signals would never be read.
fn signal_table_problem(config: &Config, name: &str) -> Option<Problem> {
    let pdbs: Vec<String> = config.list("cdc.database.pdbs").into_iter().map(Into::into).collect();
    let (pdb, owner, table) = match name.split('.').collect::<Vec<_>>()[..] {
        [owner, table] => (pdbs.first().cloned(), owner, table),
        [database, owner, table] => (pdbs.first().map(|_| database.to_owned()), owner, table),
        _ => {
            return Some(Problem::new(
                SIGNAL_TABLE,
                "must be DATABASE.SCHEMA.TABLE or SCHEMA.TABLE",
            ));
        }
    };
    let table = TableName { pdb, owner: owner.to_owned(), table: table.to_owned() };
    let is_captured = TableSettings::read(config).ok()?.tables.within(pdbs).captures(&table);
    let what =
        "is excluded by cdc.tables.exclude, or is in a PDB that cdc.database.pdbs does not list";
    (!is_captured).then(|| Problem::new(SIGNAL_TABLE, what))
}

/// Returns a problem for each Debezium topic setting that names one of the connector's own topics.
fn topic_problems(config: &Config, options: &Options) -> Vec<Problem> {
    let own = own_topics(config);
    let prefix = config.text("cdc.topic.prefix");
    let is_own = |topic: &str| {
        topic == prefix || *topic == *own.schema || own.side().iter().any(|it| it.name == topic)
    };
    let topics = [
        ("topic.heartbeat.name", options.heartbeat.as_ref().map(|(topic, _)| &**topic)),
        ("topic.transaction", options.transaction_topic.as_deref()),
        ("notification.sink.topic.name", options.notification_topic.as_deref()),
        ("signal.kafka.topic", options.signal_topic.as_deref()),
    ];
    let problem = |(key, topic): (&str, Option<&str>)| {
        let topic = topic.filter(|topic| is_own(topic))?;
        let what = format!("results in {topic:?}, which is one of the connector's own topics");
        Some(Problem::new(key, what))
    };
    topics.into_iter().filter_map(problem).collect()
}

fn modes(config: &Config) -> Result<Option<ValueModes>, Problem> {
    if let Some(modes) = formats::modes(config)? {
        return Ok(Some(modes));
    }
    let modes = ValueModes::read(config, routing_name(config) == "table")
        .map_err(|what| Problem::new(DEBEZIUM_DEFAULTS, format!("does not fit: {what}")))?;
    match formats::KEYS.into_iter().find(|key| modes.is_some() && config.given(key).is_some()) {
        Some(key) => Err(Problem::new(key, "cannot be combined with Debezium's value formats")),
        None => Ok(modes),
    }
}

pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    match options(config) {
        Ok(options) => {
            problems.extend(topic_problems(config, &options));
            problems.extend(options.signal_table.and_then(|it| signal_table_problem(config, &it)));
        }
        // The table settings report the problems of the column keys.
        Err(problem) => problems.extend(Some(problem).filter(|it| {
            !it.key.starts_with("column.") || it.key.starts_with("column.propagate.")
        })),
    }

    problems.extend(converter_problems(ORACLE_CONVERTERS, config));
    // Data streams find the end of a transaction by counting its changes.
    if config.flag(SKIP_UNCHANGED) && routing_name(config) != "table" {
        let message = "requires a topic per table (topic.routing=table)";
        problems.push(Problem::new(SKIP_UNCHANGED, message));
    }

    problems.extend(modes(config).err().into_iter().chain(skipped(config).err()));
    // Debezium captures one PDB, so its topic names would merge the tables of several.
    if config.flag(DEBEZIUM_DEFAULTS)
        && config.list("cdc.database.pdbs").len() > 1
        && !config.text("cdc.topic.template").contains("${pdb}")
    {
        let what = "must contain ${pdb} to capture several PDBs with debezium.defaults=true";
        problems.push(Problem::new("cdc.topic.template", what));
    }
    problems
}
