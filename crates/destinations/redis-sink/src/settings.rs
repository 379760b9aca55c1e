//! The sink's own settings.

use std::time::Duration;

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem};
use highwater_keyed_sink::keyed::{Field, IdFormat, Template};
use highwater_keyed_sink::kind::{Access, TableMap};

use crate::bookkeeping::NAMESPACE;

pub(crate) const MODE: &str = "redis.mode";
pub(crate) const KEYS: &str = "redis.keys";
pub(crate) const EXPIRE: &str = "redis.expire";
const URL: &str = "store.url";

const COPY: &str = "copy";
const INVALIDATE: &str = "invalidate";

const DEFAULT_TEMPLATE: &str = "{table}:{key}";
const LONGEST_EXPIRY_DAYS: u64 = 3650;
const SECONDS_PER_DAY: u64 = 86_400;

pub(crate) const DEFINITION: &[ConfigKey] = &[
    ConfigKey::new(
        MODE,
        KeyType::Choice(&[COPY, INVALIDATE]),
        Some(COPY),
        Importance::High,
        "`copy` stores each row as JSON. `invalidate` only deletes the keys of changed rows.",
    ),
    ConfigKey::new(
        KEYS,
        KeyType::String,
        Some(""),
        Importance::High,
        "A JSON object with a key template for each table, such as `order:{id}`. Without an \
         entry, `copy` uses `{table}:{key}`, and `invalidate` ignores the table.",
    ),
    ConfigKey::new(
        EXPIRE,
        KeyType::String,
        Some(""),
        Importance::Medium,
        "How long a row stays after its last write, such as `90s`, `15m`, `1h` or `7d`, up to \
         3,650 days. Empty: rows never expire.",
    ),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    Copy,
    Invalidate,
}

impl Mode {
    pub(crate) fn parse(text: &str) -> Self {
        if text.eq_ignore_ascii_case(INVALIDATE) { Self::Invalidate } else { Self::Copy }
    }
}

pub(crate) struct RedisSettings {
    pub(crate) access: Access,
    pub(crate) database: u32,
    pub(crate) mode: Mode,
    pub(crate) templates: TableMap,
    pub(crate) expire: Option<Duration>,
}

impl RedisSettings {
    pub(crate) fn read(config: &Config, access: Access) -> Result<Self, Problem> {
        let database = parse_database(&access.path).ok_or_else(|| {
            Problem::new(URL, "must end with a database number, such as /0, or with the port")
        })?;

        let templates = TableMap::read(config, KEYS)?;
        for (table, template) in templates.entries() {
            Template::parse(template).map_err(|reason| {
                Problem::new(KEYS, format!("is invalid for {table}: {reason}"))
            })?;
        }

        let expire = config.given(EXPIRE).map(parse_expiry).transpose()?;
        let mode = Mode::parse(config.text(MODE));
        if mode == Mode::Invalidate && templates.entries().next().is_none() {
            let message = "must have the template of a table, because the mode is invalidate";
            return Err(Problem::new(KEYS, message));
        }
        if mode == Mode::Invalidate && expire.is_some() {
            let message = "has no effect in the mode invalidate, which writes no keys";
            return Err(Problem::new(EXPIRE, message));
        }
        Ok(Self { access, database, mode, templates, expire })
    }

    /// Returns true if the user has chosen the table's keys.
    pub(crate) fn has_template(&self, table: &str) -> bool {
        self.templates.get(table).is_some()
    }

    /// Returns the table's template. Only a copy has a default.
    pub(crate) fn template(&self, table: &str) -> Option<&str> {
        match self.mode {
            Mode::Copy => self.templates.get(table).or(Some(DEFAULT_TEMPLATE)),
            Mode::Invalidate => self.templates.get(table),
        }
    }

    /// Returns the form of a table's keys, or the reason why its template does not fit.
    pub(crate) fn ids(&self, table: &str, fields: &[Field]) -> Result<IdFormat, String> {
        let template =
            self.template(table).ok_or("it has no template in the destination's keys")?;
        let ids = Template::parse(template)?.ids(table, fields)?;
        if ids.prefix().starts_with(NAMESPACE) || NAMESPACE.starts_with(ids.prefix()) {
            return Err(format!("{template} can match the reserved keys {NAMESPACE}*"));
        }
        Ok(ids)
    }
}

fn parse_database(path: &str) -> Option<u32> {
    match path.strip_prefix('/') {
        Some(number) => number.parse().ok(),
        None => Some(0),
    }
}

fn parse_expiry(text: &str) -> Result<Duration, Problem> {
    let units = [('s', 1), ('m', 60), ('h', 3600), ('d', SECONDS_PER_DAY)];
    units
        .into_iter()
        .find_map(|(unit, seconds)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(seconds))
        .filter(|seconds| (1..=LONGEST_EXPIRY_DAYS * SECONDS_PER_DAY).contains(seconds))
        .map(Duration::from_secs)
        .ok_or_else(|| {
            let message = format!(
                "must be a whole number with the unit s, m, h or d, from 1s to {LONGEST_EXPIRY_DAYS}d"
            );
            Problem::new(EXPIRE, message)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_needs_a_unit_and_has_limits() {
        for (text, seconds) in [("1s", 1), ("15m", 900), ("2h", 7200), ("3650d", 315_360_000)] {
            assert_eq!(parse_expiry(text), Ok(Duration::from_secs(seconds)));
        }
        for text in ["60", "0s", "-1s", "1.5h", "500ms", "h", "3651d", "18446744073709551615d"] {
            assert!(parse_expiry(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_path_is_a_database_number() {
        let numbers = ["", "/0", "/15", "/-1", "/cache", "/1/2"].map(parse_database);
        assert_eq!(numbers, [Some(0), Some(0), Some(15), None, None, None]);
    }
}
