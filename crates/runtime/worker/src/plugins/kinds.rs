//! The plugins other than connectors: converters, transforms and predicates.

use highwater_connect_data::{Role, converter_keys, converters};
use highwater_connector::{ConfigKey, Importance, KeyType};
use highwater_transforms::{PREDICATES, TRANSFORMS, predicate_keys, transform_keys};

/// Version of the built-in plugins.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A built-in converter, transform or predicate, with Kafka Connect's class name and plugin type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Part {
    pub(crate) class: String,
    pub(crate) kind: &'static str,
}

/// Returns all built-in converters, transforms and predicates. A converter for both values and
/// headers is listed twice.
pub(crate) fn all() -> Vec<Part> {
    let of = |kind| move |class: &str| Part { class: class.to_owned(), kind };
    let transforms = TRANSFORMS.iter().flat_map(|kind| kind.classes());
    let transforms = transforms.map(|class| Part { class, kind: "transformation" });
    let role = |role, kind| converters(role).into_iter().map(of(kind));
    transforms
        .chain(PREDICATES.iter().copied().map(of("predicate")))
        .chain(role(Role::Value, "converter"))
        .chain(role(Role::Header, "header_converter"))
        .collect()
}

/// Returns the sorted class names of one plugin type.
pub(crate) fn classes(kind: &str) -> Vec<String> {
    let mut classes: Vec<_> =
        all().into_iter().filter(|part| part.kind == kind).map(|part| part.class).collect();
    classes.sort_unstable();
    classes
}

/// Resolves a configured class name to its full name in `classes`. Accepts the full name, or the
/// simple name with or without the suffix `Converter`.
pub(crate) fn resolved<'a>(classes: &'a [String], named: &str) -> Option<&'a str> {
    let is_meant = |full: &&String| {
        let simple = full.rsplit('.').next().unwrap_or_default();
        full.as_str() == named || simple == named || simple.strip_suffix("Converter") == Some(named)
    };
    // The simple name AvroConverter means Confluent's class, which sorts after Apicurio's.
    classes.iter().rfind(is_meant).map(String::as_str)
}

/// Returns a converter's keys without their prefix, or `None` if `class` is not a converter.
pub(crate) fn keys_of_converter(class: &str) -> Option<Vec<ConfigKey>> {
    let keys = converter_keys(class)?;
    let role_key = (!class.ends_with("SimpleHeaderConverter")).then_some(CONVERTER_TYPE);
    Some(role_key.into_iter().chain(keys).collect())
}

/// The setting with which Kafka Connect tells a converter whether it converts keys, values or
/// headers. Highwater's converters ignore the setting.
const CONVERTER_TYPE: ConfigKey = ConfigKey::new(
    "converter.type",
    KeyType::String,
    None,
    Importance::Low,
    "Whether the converter handles keys, values or headers. Derived from the key that names the converter; do \
     not set it.",
);

/// Returns the keys of a transform or predicate, without their prefix.
pub(crate) fn keys_of_transform(class: &str) -> Option<Vec<ConfigKey>> {
    transform_keys(class).or_else(|| predicate_keys(class))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_class_has_keys_and_is_listed_once_per_kind() {
        let all = all();
        for plugin in &all {
            let has_keys = keys_of_transform(&plugin.class).is_some()
                || keys_of_converter(&plugin.class).is_some();
            assert!(has_keys, "{}", plugin.class);
            assert_eq!(all.iter().filter(|other| *other == plugin).count(), 1, "{}", plugin.class);
        }
        assert!(keys_of_converter("no.Such").is_none() && keys_of_transform("no.Such").is_none());
    }

    #[test]
    fn class_is_resolved_by_its_simple_name() {
        let classes = classes("header_converter");
        let full = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
        for name in [full, "SimpleHeaderConverter", "SimpleHeader"] {
            assert_eq!(resolved(&classes, name), Some(full), "{name}");
        }
        assert_eq!(resolved(&classes, "Header"), None);
        assert_eq!(resolved(&classes, ""), None);
    }
}
