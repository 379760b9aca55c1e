//! Applies the JDBC driver properties (`driver.*` keys) that mean the same as a source's own keys.

use highwater_connector::{Config, ConfigDef, ConfigKey, Importance, KeyType, Problem};

/// A configuration key that sets another key.
#[derive(Clone, Copy, Debug)]
pub struct Alias {
    /// The name of the driver's key.
    pub name: &'static str,
    /// The type of the driver's key.
    pub key_type: KeyType,
    /// The source's own key.
    pub target: &'static str,
    /// Converts a value of the driver's key to one of the own key. `None` sets nothing.
    pub translate: fn(&str) -> Option<String>,
    /// The documentation of the driver's key.
    pub documentation: &'static str,
}

impl Alias {
    /// Returns the key's definition. The key is optional.
    pub const fn key(&self) -> ConfigKey {
        let default = if matches!(self.key_type, KeyType::Int { .. }) { "0" } else { "" };
        ConfigKey::new(self.name, self.key_type, Some(default), Importance::Low, self.documentation)
    }
}

/// The type of a driver's timeout, where 0 sets none.
pub const TIMEOUT: KeyType = KeyType::Int { min: 0, max: 2_147_483_647 };

/// Translates a value that needs no change.
pub fn same(value: &str) -> Option<String> {
    Some(value.to_owned())
}

/// Translates a timeout in milliseconds.
pub fn millis(value: &str) -> Option<String> {
    value.trim().parse::<u64>().ok().filter(|count| *count > 0).map(|count| count.to_string())
}

/// Translates a timeout in seconds to one in milliseconds.
pub fn seconds(value: &str) -> Option<String> {
    millis(value).map(|count| count + "000")
}

/// Returns the configuration with the values that its `aliases` stand for.
///
/// # Errors
/// When a value is invalid for its target, or contradicts a value other than the target's default.
pub fn applied(
    aliases: &[Alias],
    definition: &ConfigDef,
    config: &Config,
) -> Result<Config, Problem> {
    let mut config = config.clone();
    for Alias { name, target, translate, .. } in aliases {
        let Some(value) = config.given(name).and_then(translate) else { continue };
        let Some(key) = definition.keys().iter().find(|key| key.name == *target) else { continue };
        let problem = |what: String| Problem::new(name, format!("sets {target}, which {what}"));
        key.key_type.check(&value).map_err(problem)?;
        let current = config.text(target);
        if current != value && Some(current) != key.default {
            return Err(problem("already has another value; remove one of the keys".to_owned()));
        }
        config = config.with(target, &value);
    }
    Ok(config)
}
