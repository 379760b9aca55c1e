//! Configurations for tests.

use std::collections::BTreeMap;

use highwater_connector::{Config, ConfigKey, Importance, KeyType};

use super::definition;

/// Returns a minimal configuration, with `pairs` added or overridden.
pub(crate) fn config(pairs: &[(&str, &str)]) -> Config {
    let least = [
        ("cdc.database.host", "db"),
        ("cdc.database.service", "ORCL"),
        ("cdc.database.user", "c##highwater"),
        ("cdc.database.password", "secret"),
        ("cdc.tables.include", r"HR\..*"),
        ("cdc.topic.prefix", "shop"),
    ];
    let values: BTreeMap<String, String> = least
        .iter()
        .chain(pairs)
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    let class = ConfigKey::new("connector.class", KeyType::String, None, Importance::High, "");
    definition().parse(&values, &[class]).unwrap()
}
