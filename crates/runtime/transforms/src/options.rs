//! Options and validation helpers that several transforms share.

use highwater_config::{Config, ConfigKey, Importance, KeyType, Problem};

/// The problems found in a configuration.
pub(crate) type Problems = Vec<Problem>;

pub(crate) const REPLACE_NULL: &str = "replace.null.with.default";

/// Returns the definition of the [`REPLACE_NULL`] key.
pub(crate) const fn replace_null() -> ConfigKey {
    ConfigKey::new(
        REPLACE_NULL,
        KeyType::Boolean,
        Some("true"),
        Importance::Medium,
        "Whether to replace a null field with its default value, if it has one.",
    )
}

/// Defines a required key of high importance. Callers override the importance where Connect's
/// differs, because it determines the order of fields in forms.
pub(crate) const fn required(
    name: &'static str,
    key_type: KeyType,
    documentation: &'static str,
) -> ConfigKey {
    ConfigKey::new(name, key_type, None, Importance::High, documentation)
}

/// Defines an optional key of medium importance.
pub(crate) const fn optional(
    name: &'static str,
    key_type: KeyType,
    default: &'static str,
    documentation: &'static str,
) -> ConfigKey {
    ConfigKey::new(name, key_type, Some(default), Importance::Medium, documentation)
}

/// Returns a list with a single problem.
pub(crate) fn wrong(key: &str, message: impl Into<String>) -> Problems {
    vec![Problem::new(key, message)]
}

/// Reads a list option. As in Connect, only the first occurrence of a duplicate is kept.
pub(crate) fn list(config: &Config, key: &str) -> Vec<String> {
    let mut items: Vec<String> = Vec::new();
    for item in config.list(key) {
        if !items.iter().any(|before| before == item) {
            items.push(item.to_owned());
        }
    }
    items
}

/// Reads a list option that must not be empty.
pub(crate) fn non_empty_list(config: &Config, key: &str) -> Result<Vec<String>, Problems> {
    let items = list(config, key);
    if items.is_empty() { Err(wrong(key, "must contain at least one entry")) } else { Ok(items) }
}

/// Rejects the obsolete option `key` if it is set, unless `redundant` is true. Pass true if its
/// value agrees with the option that replaced it, `replacement`.
pub(crate) fn reject_obsolete(
    config: &Config,
    key: &str,
    replacement: &str,
    redundant: bool,
) -> Result<(), Problems> {
    if redundant || config.given(key).is_none() {
        return Ok(());
    }
    Err(wrong(
        key,
        format!("was removed from Debezium, which now ignores it; use {replacement} instead"),
    ))
}
