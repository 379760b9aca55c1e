//! Configuration keys for converters, transforms and predicates, which process records between a
//! connector and the log. The names are Kafka Connect's.

use std::collections::BTreeMap;

use highwater_connect_data::{Role, converter_keys, converters, idle_options};
use highwater_connector::{ConfigKey, Importance, KeyType};

use crate::plugins::Properties;

pub(crate) const TRANSFORMS: &str = "transforms";
/// Configuration key that lists the aliases of a connector's predicates.
const PREDICATES: &str = "predicates";

/// Returns the key that selects the key, value or header converter.
pub(crate) const fn converter_key(role: Role) -> &'static str {
    match role {
        Role::Key => "key.converter",
        Role::Value => "value.converter",
        Role::Header => "header.converter",
    }
}

/// Returns the configuration keys for converters, transforms and predicates, in documentation
/// order.
///
/// Every sink accepts these keys, and so does every source that produces structured Kafka Connect
/// records. They are accepted in addition to the connector's own keys and [`crate::worker_keys`].
pub fn record_keys() -> Vec<ConfigKey> {
    let text = KeyType::String;
    let low = Importance::Low;
    vec![
        ConfigKey::new(
            converter_key(Role::Key),
            text,
            Some(""),
            low,
            "Converter for record keys. Its options use the prefix `key.converter.`. Empty: the server's \
             `worker.key_converter`, with the options set there.",
        ),
        ConfigKey::new(
            "key.converter.plugin.version",
            text,
            Some(""),
            low,
            "Required version of the key converter. Only this server's version is available.",
        ),
        ConfigKey::new(
            converter_key(Role::Value),
            text,
            Some(""),
            low,
            "Converter for record values. Empty: the server's `worker.value_converter`.",
        ),
        ConfigKey::new(
            "value.converter.plugin.version",
            text,
            Some(""),
            low,
            "Required version of the value converter. Only this server's version is available.",
        ),
        ConfigKey::new(
            converter_key(Role::Header),
            text,
            Some(""),
            low,
            "Converter for record headers. Empty: the server's `worker.header_converter`.",
        ),
        ConfigKey::new(
            "header.converter.plugin.version",
            text,
            Some(""),
            low,
            "Required version of the header converter. Only this server's version is available.",
        ),
        ConfigKey::new(
            TRANSFORMS,
            KeyType::List,
            Some(""),
            low,
            "Names of up to 100 transforms, in the order in which they are applied. `transforms.NAME.type` \
             sets the class of a transform, and its options use the prefix `transforms.NAME.`.",
        ),
        ConfigKey::new(
            PREDICATES,
            KeyType::List,
            Some(""),
            low,
            "Names of up to 100 predicates, for use in `transforms.NAME.predicate`. Their options use the \
             prefix `predicates.NAME.`.",
        ),
    ]
}

/// Key prefixes of the options of converters, transforms and predicates. This module calls these
/// three the *parts* of a connector.
const PARTS: [&str; 5] =
    ["key.converter.", "value.converter.", "header.converter.", "transforms.", "predicates."];

/// Returns the rest of the key after its converter, transform or predicate prefix.
fn part_option(key: &str) -> Option<&str> {
    PARTS.iter().find_map(|prefix| key.strip_prefix(prefix))
}

/// Returns the properties without the options of converters, transforms and predicates, which
/// validate their own options.
pub(crate) fn without_parts(properties: &Properties) -> Properties {
    let others = properties.iter().filter(|(key, _)| part_option(key).is_none());
    others.map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Returns the converter, transform and predicate keys in `properties`, except those for which
/// `known` returns true.
pub(crate) fn of_parts(properties: &Properties, known: impl Fn(&str) -> bool) -> Vec<String> {
    let named = record_keys();
    let is_part = |key: &str| part_option(key).is_some() || named.iter().any(|own| own.name == key);
    properties.keys().filter(|key| is_part(key) && !known(key)).cloned().collect()
}

/// Returns the name of a converter, transform or predicate option, without its prefix and alias.
pub(crate) fn option_of_part(key: &str) -> Option<&str> {
    let option = part_option(key)?;
    if key.contains(".converter.") { Some(option) } else { Some(option.split_once('.')?.1) }
}

/// Returns whether a converter option is a password, or `None` if no converter has the option.
pub(crate) fn is_password_of_converter(option: &str) -> Option<bool> {
    let classes = converters(Role::Value);
    let mut keys = classes.iter().filter_map(|class| converter_keys(class)).flatten();
    keys.find(|key| key.name == option).map(|key| key.key_type == KeyType::Password)
}

/// Returns the converter options that have no effect, each with the reason. They often remain in a
/// configuration after its converter is changed.
pub(crate) fn idle(properties: &Properties) -> Vec<(String, &'static str)> {
    [Role::Key, Role::Value, Role::Header]
        .into_iter()
        .flat_map(|role| unused_options_of(role, properties))
        .collect()
}

fn unused_options_of(role: Role, properties: &Properties) -> Vec<(String, &'static str)> {
    let key = converter_key(role);
    let options = converter_options(role, properties);
    let class = properties.get(key).map_or("", |class| class.trim());
    let (names, reason): (Vec<_>, _) = if class.is_empty() {
        let names = options.keys().map(String::as_str).filter(|name| *name != "plugin.version");
        (
            names.collect(),
            "the connector sets no converter, and the server's converter has its own options",
        )
    } else if converter_keys(class).is_none() {
        return Vec::new();
    } else {
        // A converter without schemas already satisfies `schemas.enable=false`.
        let is_met = |name: &str| name == "schemas.enable" && options[name].trim() == "false";
        let mut names = idle_options(class, &options);
        names.retain(|name| !is_met(name));
        (names, "the converter has no such option")
    };
    names.into_iter().map(|name| (format!("{key}.{name}"), reason)).collect()
}

/// Returns the options of the converter for `role`, with the key prefix removed.
pub(crate) fn converter_options(role: Role, properties: &Properties) -> BTreeMap<String, String> {
    let prefix = format!("{}.", converter_key(role));
    properties
        .range(prefix.clone()..)
        .map_while(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value.clone())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    fn idle_keys(pairs: &[(&str, &str)]) -> Vec<String> {
        idle(&properties(pairs)).into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn options_of_a_different_or_unset_converter_have_no_effect() {
        let schemas = "value.converter.schemas.enable";
        let size = "value.converter.schemas.cache.size";
        assert_eq!(idle_keys(&[(schemas, "false")]), [schemas]);
        let of = |class| idle_keys(&[("value.converter", class), (schemas, "false"), (size, "7")]);
        assert_eq!((of("JsonConverter"), of("StringConverter")), (vec![], vec![size.to_owned()]));
        assert_eq!(of("${env:CONVERTER}"), [""; 0]);
        assert_eq!(idle_keys(&[("key.converter.plugin.version", "")]), [""; 0]);
    }
}
