//! Decides whether a connector uses Debezium's default settings, and whether a database source's
//! records pass through converters and transforms.

use highwater_cdc::debezium::keys::DEFAULTS;
use highwater_cdc::encode::JSON_CONVERTER;
use highwater_connect_data::Role;
use highwater_connector::{Config, DEBEZIUM_DEFAULTS, RecordForm, RecordPath, SourceConnector};
use highwater_transforms::transform_keys;

use super::converter_keys::TRANSFORMS;
use super::{DefaultConverters, converter_key, converter_options, keys, without_parts};
use crate::plugins::Properties;

/// Internal key that records in a stored configuration that `debezium.defaults` is in effect. Users
/// neither see it nor set it.
const STORED: &str = "highwater.debezium.defaults";

/// The suffix of the fingerprint of a connector with Debezium's defaults.
const MARK: &str = "+debezium";

const SCHEMAS: &str = "schemas.enable";

/// The converter and transform option that makes Kafka Connect write a column's default in place of
/// NULL.
const REPLACE_NULL: &str = "replace.null.with.default";

/// The warning for a connector that has a Debezium class name but not `debezium.defaults=true`.
const DIFFERENCES: &str = "the class is Debezium's, but debezium.defaults is not true. Unless they are set, \
    these differ from Debezium: all tables share one topic; decimals, times and binary values are the \
    database's text, as are arrays and other types; the server's converters are not used; TRUNCATE is \
    delivered; and only captured tables are published. Set debezium.defaults before the first start, or \
    use the class's short name to silence this warning";

fn explicit_choice(properties: &Properties) -> Option<bool> {
    properties.get(DEBEZIUM_DEFAULTS)?.trim().to_ascii_lowercase().parse().ok()
}

fn has_debezium_class(properties: &Properties) -> bool {
    properties.get(keys::CLASS).is_some_and(|class| class.trim().starts_with("io.debezium."))
}

/// Returns true if Debezium's defaults apply to a stored configuration.
pub(crate) fn is_chosen(properties: &Properties) -> bool {
    properties.contains_key(STORED) || explicit_choice(properties) == Some(true)
}

/// Records in `properties` whether Debezium's default settings apply to the connector.
///
/// If the user sets `debezium.defaults`, that value is used. Otherwise an existing connector keeps
/// the value in its `stored` configuration, and a new connector with a Debezium class name gets the
/// value `by_default`.
pub(crate) fn choose(properties: &mut Properties, stored: Option<&Properties>, by_default: bool) {
    let earlier = stored.map_or(by_default && has_debezium_class(properties), is_chosen);
    match explicit_choice(properties).unwrap_or(earlier) {
        true => properties.insert(STORED.to_owned(), "true".to_owned()),
        false => properties.remove(STORED),
    };
}

/// Appends a suffix to a configuration fingerprint if `debezium.defaults` is true.
///
/// The fingerprint is stored with each offset. The setting can therefore still be read from the
/// offsets after the connector is deleted.
pub(crate) fn marked(fingerprint: String, config: &Config) -> String {
    if config.flag(DEBEZIUM_DEFAULTS) { fingerprint + MARK } else { fingerprint }
}

/// Returns true if an offset with this fingerprint was stored with Debezium's defaults in effect.
pub(crate) fn is_marked(fingerprint: &str) -> bool {
    fingerprint.ends_with(MARK)
}

/// Returns a stored configuration without the internal key `highwater.debezium.defaults`.
pub(crate) fn as_given(stored: &Properties) -> Properties {
    let mut properties = stored.clone();
    properties.remove(STORED);
    properties
}

/// Returns a warning if the connector has a Debezium class name but does not use Debezium's
/// defaults.
pub(crate) fn warning(properties: &Properties) -> Option<&'static str> {
    (has_debezium_class(properties) && !is_chosen(properties)).then_some(DIFFERENCES)
}

/// Renames the Debezium 1 key `database.server.name` to `topic.prefix`. Applies only to a connector
/// that has a Debezium class name and does not set `topic.prefix`.
pub(crate) fn with_topic_prefix(
    connector: &dyn SourceConnector,
    properties: &Properties,
) -> Properties {
    const PREFIX: &str = "topic.prefix";
    let mut all = properties.clone();
    if has_debezium_class(properties)
        && !properties.contains_key(PREFIX)
        && connector.config().keys().iter().any(|key| key.name == PREFIX)
        && let Some(name) = all.remove("database.server.name")
    {
        all.insert(PREFIX.to_owned(), name);
    }
    all
}

/// Returns the configuration with the values that `debezium.defaults=true` implies for unset keys:
/// the source's Debezium defaults and the server's converters.
pub(crate) fn with_defaults(
    connector: &dyn SourceConnector,
    properties: &Properties,
    converters: &DefaultConverters,
) -> Properties {
    let mut all = as_given(&with_topic_prefix(connector, properties));
    if !is_chosen(properties) || connector.form() != RecordForm::Either {
        return all;
    }

    all.insert(DEBEZIUM_DEFAULTS.to_owned(), "true".to_owned());
    for (key, value) in DEFAULTS.iter().chain(connector.debezium_defaults()) {
        if !is_set(&all, key) {
            all.insert((*key).to_owned(), (*value).to_owned());
        }
    }

    for role in [Role::Key, Role::Value] {
        let key = converter_key(role);
        let default = converters.of(role);
        if !is_set(&all, key) {
            // As in Kafka Connect, options count only with the connector's own converter.
            all.retain(|name, _| !name.starts_with(key));
            all.insert(key.to_owned(), default.class.clone());
            all.extend(
                default.options.iter().map(|(name, it)| (format!("{key}.{name}"), it.clone())),
            );
        }
    }
    all
}

fn is_set(properties: &Properties, key: &str) -> bool {
    properties.get(key).is_some_and(|value| !value.trim().is_empty())
}

fn is_json(class: &str) -> bool {
    [JSON_CONVERTER, "JsonConverter", "Json"].iter().any(|it| it.eq_ignore_ascii_case(class.trim()))
}

/// Decides whether a source's records pass through transforms, through converters only, or directly
/// to the log.
///
/// The converters are bypassed if they would produce the same JSON that the source writes itself.
pub(crate) fn path(properties: &Properties) -> RecordPath {
    let is_direct = |role| {
        let is_plain = |(name, value): (String, String)| {
            [SCHEMAS, "schemas.cache.size"].contains(&&*name)
                || name == REPLACE_NULL && value == "false"
        };
        !is_set(properties, converter_key(role))
            || is_json(&properties[converter_key(role)])
                && converter_options(role, properties).into_iter().all(is_plain)
    };
    if is_set(properties, TRANSFORMS) {
        RecordPath::Transformed
    } else if is_direct(Role::Key)
        && is_direct(Role::Value)
        && !is_set(properties, converter_key(Role::Header))
    {
        RecordPath::Direct
    } else {
        RecordPath::Converted
    }
}

/// Returns the properties that are passed to the source connector itself.
///
/// Converter, transform and predicate options are removed, except the converters' `schemas.enable`.
/// A configured key or value converter is replaced by the JSON converter, so the source learns only
/// that a converter is set.
pub(crate) fn of_source(properties: &Properties) -> Properties {
    let mut own = without_parts(properties);
    for key in [Role::Key, Role::Value].map(converter_key) {
        if is_set(properties, key) {
            own.insert(key.to_owned(), JSON_CONVERTER.to_owned());
        }
        own.extend(
            properties
                .get_key_value(&format!("{key}.{SCHEMAS}"))
                .map(|(k, v)| (k.clone(), v.clone())),
        );
    }
    own
}

/// Returns the properties from which a source's converters and transforms are built. Without a
/// converter, records are JSON without schemas. NULL stays NULL unless the user asks for the
/// column's default.
pub(crate) fn of_conversion(properties: &Properties) -> Properties {
    let mut all = properties.clone();
    for key in [Role::Key, Role::Value].map(converter_key) {
        if !is_set(&all, key) {
            all.insert(key.to_owned(), JSON_CONVERTER.to_owned());
            all.insert(format!("{key}.{SCHEMAS}"), "false".to_owned());
        }
    }
    keeping_nulls(all)
}

/// Returns the properties for the converters and transforms of a sink that preserves NULL. Unless
/// configured otherwise, they then do not replace NULL with a field's default value.
pub(crate) fn of_sink(properties: &Properties, defaults: &super::DefaultConverters) -> Properties {
    let mut all = properties.clone();
    for (role, default) in [(Role::Key, &defaults.key), (Role::Value, &defaults.value)] {
        let key = converter_key(role);
        if !is_set(&all, key) && is_json(&default.class) {
            // The options of a converter that the connector does not name have no effect.
            all.retain(|name, _| name.strip_prefix(key).is_none_or(|rest| !rest.starts_with('.')));
            all.insert(key.to_owned(), default.class.clone());
            all.extend(
                default.options.iter().map(|(name, it)| (format!("{key}.{name}"), it.clone())),
            );
        }
    }
    keeping_nulls(all)
}

/// Turns `replace.null.with.default` off for the JSON converters and the transforms, unless it is set.
fn keeping_nulls(mut all: Properties) -> Properties {
    for key in [Role::Key, Role::Value].map(converter_key) {
        if all.get(key).is_some_and(|class| is_json(class)) {
            all.insert(key.to_owned(), JSON_CONVERTER.to_owned());
            all.entry(format!("{key}.{REPLACE_NULL}")).or_insert_with(|| "false".to_owned());
        }
    }

    // Each `transforms.NAME.type` whose class has the option gets the same default.
    for (key, class) in &all.clone() {
        let prefix = key
            .strip_suffix("type")
            .filter(|it| it.starts_with("transforms.") && it.matches('.').count() == 2);
        let options = prefix.and_then(|_| transform_keys(class.trim())).unwrap_or_default();
        if let Some(prefix) = prefix.filter(|_| options.iter().any(|it| it.name == REPLACE_NULL)) {
            all.entry(format!("{prefix}{REPLACE_NULL}")).or_insert_with(|| "false".to_owned());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    const CLASS: (&str, &str) = (keys::CLASS, "io.debezium.connector.postgresql.PostgresConnector");

    fn chosen(pairs: &[(&str, &str)], stored: Option<&Properties>, by_default: bool) -> Properties {
        let mut wanted = properties(pairs);
        choose(&mut wanted, stored, by_default);
        wanted
    }

    #[test]
    fn the_choice_outlives_the_key_and_the_servers_default() {
        let on = chosen(&[CLASS, (DEBEZIUM_DEFAULTS, "True")], None, false);
        let updated = chosen(&[CLASS], Some(&on), false);
        assert!(is_chosen(&updated) && as_given(&updated) == properties(&[CLASS]));
        assert!(!is_chosen(&chosen(&[CLASS, (DEBEZIUM_DEFAULTS, "false")], Some(&updated), true)));
        assert!(is_chosen(&chosen(&[CLASS], None, true)));
        assert!(!is_chosen(&chosen(&[CLASS], Some(&properties(&[CLASS])), true)));
        assert!(!is_chosen(&chosen(&[(keys::CLASS, "postgres"), (STORED, "true")], None, true)));
    }

    #[test]
    fn only_plain_json_takes_the_direct_path() {
        let json = ("value.converter", "jsonconverter");
        for (pairs, expected) in [
            (&[][..], RecordPath::Direct),
            (&[json, ("value.converter.schemas.enable", "false")], RecordPath::Direct),
            (&[json, ("value.converter.decimal.format", "NUMERIC")], RecordPath::Converted),
            (&[("key.converter", "StringConverter")], RecordPath::Converted),
            (&[json, (TRANSFORMS, "a")], RecordPath::Transformed),
        ] {
            assert_eq!(path(&properties(pairs)), expected, "{pairs:?}");
        }
    }
}
