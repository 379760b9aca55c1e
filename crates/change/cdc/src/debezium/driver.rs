//! Translates JDBC driver properties (`driver.*` keys) into the equivalent Highwater settings.

use highwater_connector::{Config, ConfigDef, ConfigKey, Importance, KeyType, Problem};

/// A JDBC driver property (`driver.*`) that is accepted as another name for a Highwater setting.
#[derive(Clone, Copy, Debug)]
pub struct Alias {
    /// The name of the driver's key.
    pub name: &'static str,
    /// The type of the driver's key.
    pub key_type: KeyType,
    /// The name of the Highwater setting that the driver property sets.
    pub target: &'static str,
    /// Converts the driver property's value to a value of the `target` setting. If it returns
    /// `None`, the setting is left unchanged.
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

/// The value type of a JDBC driver's timeout property: a non-negative integer, where 0 means no
/// timeout.
pub const TIMEOUT: KeyType = KeyType::Int { min: 0, max: 2_147_483_647 };

/// Returns the value unchanged. It is the `Alias::translate` function for a driver property that
/// needs no conversion.
pub fn same(value: &str) -> Option<String> {
    Some(value.to_owned())
}

/// Parses a driver's timeout in milliseconds. Returns `None` if it is 0 or not a number.
pub fn millis(value: &str) -> Option<String> {
    value.trim().parse::<u64>().ok().filter(|count| *count > 0).map(|count| count.to_string())
}

/// Converts a driver's timeout from seconds to milliseconds. Returns `None` if it is 0 or not a
/// number.
pub fn seconds(value: &str) -> Option<String> {
    millis(value).map(|count| count + "000")
}

/// Returns a copy of `config` in which each driver property in `aliases` has set its equivalent
/// Highwater setting.
///
/// # Errors
/// When a value is invalid for that setting, or the setting already has a different, non-default
/// value.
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
