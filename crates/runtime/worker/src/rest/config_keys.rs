//! Lists the keys that a connector accepts: its own, the worker's, and those of its configured
//! converters, transforms and predicates.

use highwater_connect_data::Role;
use highwater_connector::{ConfigKey, Importance, KeyType};

use super::definitions::KeyDefinition;
use crate::config::{
    DefaultConverters, client_overrides, converter_key, keys, record_keys, sink_keys,
};
use crate::plugins::{Plugin, Properties, VERSION, kinds};

/// The converter roles, each with Kafka Connect's plugin type.
const CONVERTERS: [(Role, &str); 3] =
    [(Role::Key, "converter"), (Role::Value, "converter"), (Role::Header, "header_converter")];

const PLUGIN_VERSION: &str = "plugin.version";

/// Returns the definitions of the configuration keys that every connector of this class accepts.
pub(crate) fn of_plugin(plugin: &Plugin) -> Vec<KeyDefinition> {
    let is_sink = matches!(plugin, Plugin::Sink(_));
    let mut all = plugin.config().keys().to_vec();
    all.extend(keys::worker_keys());
    if plugin.has_values() {
        // Avoid duplicates: a database source defines the converter keys too.
        all.retain(|key| CONVERTERS.iter().all(|(role, _)| key.name != converter_key(*role)));
        all.extend(record_keys());
    }
    if let Plugin::Source(source) = plugin {
        all.extend_from_slice(crate::plan::dead_letter_keys(source.as_ref()));
    }
    if is_sink {
        all.retain(|key| !keys::is_source_only(key.name));
        all.extend(sink_keys());
    }
    all.iter().map(|key| of_version(KeyDefinition::of_connector(key), plugin.version())).collect()
}

fn of_version(key: KeyDefinition, version: &str) -> KeyDefinition {
    if key.name != keys::PLUGIN_VERSION {
        return key;
    }
    key.with_default(Some(version.to_owned())).recommending(vec![version.to_owned()])
}

/// Returns the definitions of a connector's configuration keys. Includes the keys of the client
/// overrides, converters, transforms and predicates that `given` configures.
pub(crate) fn of_config(
    plugin: &Plugin,
    given: &Properties,
    defaults: &DefaultConverters,
) -> Vec<KeyDefinition> {
    let mut all = of_plugin(plugin);
    let known = |key: &str| all.iter().any(|known| known.name == key);
    let overrides = given.keys().filter(|key| client_overrides::is_override(key) && !known(key));
    let overrides = overrides.filter(|key| key.len() <= MAX_NAME_BYTES).take(MAX_DESCRIBED);
    let overrides: Vec<_> = overrides.map(|key| KeyDefinition::of_override(key)).collect();
    all.extend(overrides);
    if !plugin.has_values() {
        return all;
    }

    for (role, plugin_type) in CONVERTERS {
        let key_name = converter_key(role);
        let default = &defaults.of(role).class;
        let converter = ConverterKey {
            at: key_name,
            classes: kinds::classes(plugin_type),
            default: default.clone(),
        };
        all = all.into_iter().map(|key| converter.refined(key, given)).collect();
        let options = converter.keys(given);
        all.retain(|key| options.iter().all(|option| option.name != key.name));
        all.extend(options);
    }

    let transforms =
        AliasList { list: "transforms", kind: "transformation", title: "Transformation" };
    let predicates = AliasList { list: "predicates", kind: "predicate", title: "Predicate" };
    all.extend(transforms.keys(given));
    all.extend(predicates.keys(given));
    all
}

/// Maximum number of client overrides, of transforms and of predicates that a validation response
/// describes. Each one adds about 1 kB to the response, however small it is in the request.
const MAX_DESCRIBED: usize = 100;
const MAX_NAME_BYTES: usize = 255;

/// A key that selects a converter, with the available classes and the default.
struct ConverterKey {
    at: &'static str,
    classes: Vec<String>,
    default: String,
}

impl ConverterKey {
    fn class<'a>(&'a self, given: &Properties) -> Option<&'a str> {
        let named = given.get(self.at).unwrap_or(&self.default);
        kinds::resolved(&self.classes, named.trim())
    }

    fn version_key(&self) -> String {
        format!("{}.{PLUGIN_VERSION}", self.at)
    }

    /// Adds defaults and recommended values to the converter key and its version key. Returns other
    /// keys unchanged.
    fn refined(&self, key: KeyDefinition, given: &Properties) -> KeyDefinition {
        if key.name == self.at {
            key.with_default(Some(self.default.clone())).recommending(self.classes.clone())
        } else if key.name != self.version_key() {
            key
        } else if self.class(given).is_some() {
            key.with_default(Some(VERSION.to_owned())).recommending(vec![VERSION.to_owned()])
        } else {
            key.hidden()
        }
    }

    /// Returns the option keys of the converter that `given` selects. Returns no keys if the
    /// connector uses the worker's default converter, whose options the worker sets.
    fn keys(&self, given: &Properties) -> Vec<KeyDefinition> {
        let version = given.get(&self.version_key()).map_or(VERSION, |version| version.trim());
        if !given.contains_key(self.at) || version != VERSION {
            return Vec::new();
        }
        let keys = self.class(given).and_then(kinds::keys_of_converter).unwrap_or_default();
        let role = self.at.split('.').next().unwrap_or_default();
        let prefix = format!("{}.", self.at);
        let described = |key: &ConfigKey| {
            let described = KeyDefinition::of_converter(key).with_prefix(&prefix);
            let is_role_key = key.name == "converter.type";
            if is_role_key { described.implying(role.to_owned()) } else { described }
        };
        keys.iter().map(described).collect()
    }
}

/// A key that lists the aliases of transforms or predicates.
struct AliasList {
    list: &'static str,
    kind: &'static str,
    title: &'static str,
}

impl AliasList {
    fn keys(&self, given: &Properties) -> Vec<KeyDefinition> {
        let listed = given.get(self.list).map(String::as_str).unwrap_or_default();
        let mut names: Vec<&str> = Vec::new();
        for name in listed.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            if names.len() < MAX_DESCRIBED && name.len() <= MAX_NAME_BYTES && !names.contains(&name)
            {
                names.push(name);
            }
        }
        names.into_iter().flat_map(|name| self.keys_of(name, given)).collect()
    }

    fn keys_of(&self, name: &str, given: &Properties) -> Vec<KeyDefinition> {
        let prefix = format!("{}.{name}.", self.list);
        let classes = kinds::classes(self.kind);
        let class = given.get(&format!("{prefix}type"));
        let class = class.and_then(|named| kinds::resolved(&classes, named.trim()));
        let class = class.map(str::to_owned);
        let version = class.is_some().then(|| VERSION.to_owned());
        let title = |what| format!("{} {what} for {name}", self.title);
        let mut keys = vec![
            KeyDefinition::of_transform(&TYPE).titled(title("type")).recommending(classes),
            KeyDefinition::of_transform(&VERSION_KEY)
                .titled(title("version"))
                .recommending(version.iter().cloned().collect())
                .with_default(version),
        ];
        keys.extend(class.map(|class| self.options(&class)).unwrap_or_default());
        let group = format!("{}{}: {name}", self.list[..1].to_uppercase(), &self.list[1..]);
        let placed =
            |(order, key): (i32, KeyDefinition)| key.with_prefix(&prefix).within(&group, order);
        (0..).zip(keys).map(placed).collect()
    }

    /// Returns the options of a class, in display order.
    fn options(&self, class: &str) -> Vec<KeyDefinition> {
        let mut keys = kinds::keys_of_transform(class).unwrap_or_default();
        if self.kind == "transformation" {
            keys.extend([PREDICATE, NEGATE]);
        }
        let mut options: Vec<_> = keys.iter().map(KeyDefinition::of_transform).collect();
        options.sort_by_cached_key(KeyDefinition::rank);
        options
    }
}

const TYPE: ConfigKey = ConfigKey::new(
    "type",
    KeyType::String,
    None,
    Importance::High,
    "Class of the transform or predicate.",
);

const VERSION_KEY: ConfigKey = ConfigKey::new(
    PLUGIN_VERSION,
    KeyType::String,
    Some(""),
    Importance::High,
    "Version of the class. Only this server's version is available.",
);

const PREDICATE: ConfigKey = ConfigKey::new(
    "predicate",
    KeyType::String,
    Some(""),
    Importance::Medium,
    "Name of the predicate that a record must match for the transform to be applied.",
);

const NEGATE: ConfigKey = ConfigKey::new(
    "negate",
    KeyType::Boolean,
    Some("false"),
    Importance::Medium,
    "Whether to negate the predicate.",
);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::test_support::properties;

    fn links(pairs: &[(&str, &str)]) -> Vec<(String, serde_json::Value)> {
        let given: Properties = properties(pairs);
        let links =
            AliasList { list: "transforms", kind: "transformation", title: "Transformation" };
        let keys = links.keys(&given).into_iter();
        keys.map(|key| (key.name.clone(), json!(key.definition()))).collect()
    }

    #[test]
    fn transform_has_its_own_group_with_required_keys_first() {
        let class = "org.apache.kafka.connect.transforms.Cast$Value";
        let keys = links(&[("transforms", "a, a"), ("transforms.a.type", class)]);
        let names: Vec<_> = keys.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(
            names,
            [
                "transforms.a.type",
                "transforms.a.plugin.version",
                "transforms.a.spec",
                "transforms.a.negate",
                "transforms.a.predicate",
                "transforms.a.replace.null.with.default",
            ]
        );
        let orders: Vec<_> = keys.iter().map(|(_, key)| key["order_in_group"].clone()).collect();
        assert_eq!(orders, [0, 1, 2, 3, 4, 5]);
        assert!(keys.iter().all(|(_, key)| key["group"] == "Transforms: a"));
        assert_eq!(keys[0].1["display_name"], "Transformation type for a");
        assert_eq!(keys[1].1["default_value"], VERSION);
    }

    #[test]
    fn unknown_class_has_no_options() {
        let keys = links(&[("transforms", "a"), ("transforms.a.type", "Nope")]);
        assert_eq!(keys.len(), 2);
        assert_eq!(keys[1].1["default_value"], serde_json::Value::Null);
    }

    #[test]
    fn configured_converter_adds_its_keys() {
        let given: Properties = [("key.converter".to_owned(), "StringConverter".to_owned())].into();
        let place = ConverterKey {
            at: "key.converter",
            classes: kinds::classes("converter"),
            default: "JsonConverter".to_owned(),
        };
        let keys = place.keys(&given);
        let names: Vec<_> = keys.iter().map(|key| key.name.as_str()).collect();
        assert_eq!(names, ["key.converter.converter.type", "key.converter.converter.encoding"]);
        assert_eq!(json!(keys[0].value(&given, &[]))["value"], "key");
        assert!(place.keys(&Properties::new()).is_empty());
    }
}
