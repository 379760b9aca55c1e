//! The record format that the worker selects for a database source.

use crate::Config;

/// The configuration key that selects Debezium's defaults. In a source's [`Config`], its value is
/// the choice stored for the connector.
pub const DEBEZIUM_DEFAULTS: &str = "debezium.defaults";

/// Documentation prefix of a key that is accepted but has no effect.
pub const IGNORED: &str = "Ignored: ";

/// The internal key that holds the record path. Only the worker can set it.
const KEY: &str = "highwater.record.path";

/// The path by which the records of a [`RecordForm::Either`](crate::RecordForm::Either) source
/// reach the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RecordPath {
    /// The source encodes its records as JSON itself, without converters or transforms.
    #[default]
    Direct,
    /// Converters encode the keys and values. The source still chooses the topics.
    Converted,
    /// Transforms run before the converters, so the source cannot know the final topics or keys.
    Transformed,
}

impl RecordPath {
    /// Returns the record path that the worker set in a configuration.
    pub fn of(config: &Config) -> Self {
        match config.text(KEY) {
            "Converted" => Self::Converted,
            "Transformed" => Self::Transformed,
            _ => Self::Direct,
        }
    }

    /// Returns the configuration with its record path set to this one.
    pub fn applied(self, config: Config) -> Config {
        config.with(KEY, &format!("{self:?}"))
    }
}
