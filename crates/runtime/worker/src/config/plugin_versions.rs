//! Checks the `*.plugin.version` settings of a connector against the installed plugins. Unlike
//! Kafka Connect (KIP-891), Highwater has exactly one version of each plugin.

use highwater_connector::Problem;

use super::keys;
use crate::plugins::{Properties, VERSION};

const SUFFIX: &str = ".plugin.version";

/// Returns the problems with the requested version of the connector class.
pub(crate) fn of_connector(properties: &Properties, version: &str) -> Vec<Problem> {
    problems(properties, keys::PLUGIN_VERSION, keys::CLASS, version)
}

/// Returns the problems with the requested versions of converters, transforms and predicates.
pub(crate) fn of_parts(properties: &Properties) -> Vec<Problem> {
    let part = |key: &String| {
        let part = key.strip_suffix(SUFFIX).filter(|_| key != keys::PLUGIN_VERSION)?;
        let class = if part.ends_with(".converter") {
            part.to_owned()
        } else if part.starts_with("transforms.") || part.starts_with("predicates.") {
            format!("{part}.type")
        } else {
            return None;
        };
        Some(problems(properties, key, &class, VERSION))
    };
    properties.keys().filter_map(part).flatten().collect()
}

/// Returns validation errors if the requested plugin version is not available. The error is
/// reported for both the version key and the class key.
fn problems(properties: &Properties, key: &str, class: &str, version: &str) -> Vec<Problem> {
    let wanted = properties.get(key).map_or("", |wanted| wanted.trim());
    if wanted.is_empty() || wanted == version {
        return Vec::new();
    }
    let message = format!("requests version {wanted:?}; the only available version is {version}");
    [class, key].map(|key| Problem { key: key.to_owned(), message: message.clone() }).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unavailable_version_is_also_reported_under_the_class_key() {
        let wrong = |key: &str| {
            let properties = [(key.to_owned(), "9".to_owned())].into();
            let found: Vec<_> =
                of_parts(&properties).into_iter().chain(of_connector(&properties, "1")).collect();
            found.into_iter().map(|problem| problem.key).collect::<Vec<_>>()
        };
        for (key, class) in [
            ("connector.plugin.version", "connector.class"),
            ("key.converter.plugin.version", "key.converter"),
            ("transforms.a.plugin.version", "transforms.a.type"),
            ("predicates.a.plugin.version", "predicates.a.type"),
        ] {
            assert_eq!(wrong(key), [class, key]);
        }
        assert!(wrong("other.plugin.version").is_empty());
    }

    #[test]
    fn current_or_empty_version_is_accepted() {
        for version in ["", VERSION] {
            let key = "value.converter.plugin.version".to_owned();
            assert_eq!(of_parts(&[(key, version.to_owned())].into()), []);
        }
    }
}
