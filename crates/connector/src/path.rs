//! The record format that the worker selects for a database source.

use crate::Config;

/// The key that selects Debezium's defaults. In a source's [`Config`] it holds the stored choice.
pub const DEBEZIUM_DEFAULTS: &str = "debezium.defaults";

/// Documentation prefix of a key that is accepted but has no effect.
pub const IGNORED: &str = "Ignored: ";

/// The internal key that holds the record path. Only the worker can set it.
const KEY: &str = "highwater.record.path";

/// The path by which the records of a [`RecordForm::Either`](crate::RecordForm::Either) source
/// reach the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RecordPath {
    /// The source writes the JSON.
    #[default]
    Direct,
    /// Converters write the keys and values. Topics are the source's.
    Converted,
    /// Transforms come first, so the source knows neither the topics nor the keys.
    Transformed,
}

impl RecordPath {
    /// Returns the path of a configuration.
    pub fn of(config: &Config) -> Self {
        match config.text(KEY) {
            "Converted" => Self::Converted,
            "Transformed" => Self::Transformed,
            _ => Self::Direct,
        }
    }

    /// Returns the configuration with this path.
    pub fn applied(self, config: Config) -> Config {
        config.with(KEY, &format!("{self:?}"))
    }
}
