//! The record format that the worker selects for a database source.

use crate::Config;

/// The configuration key that makes a source use Debezium's default settings. The [`Config`] that a
/// source receives has the value that was stored for the connector.
pub const DEBEZIUM_DEFAULTS: &str = "debezium.defaults";

/// The prefix for the help text of a configuration key that is accepted but has no effect.
pub const IGNORED: &str = "Ignored: ";

/// The internal configuration key that holds the [`RecordPath`]. Only the worker can set it.
const KEY: &str = "highwater.record.path";

/// Whether a source's records pass through converters and transforms on their way to the log. It
/// applies to sources with [`RecordForm::Either`](crate::RecordForm::Either).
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
    /// Reads from `config` whether the worker applies converters and transforms to the source's
    /// records.
    pub fn of(config: &Config) -> Self {
        match config.text(KEY) {
            "Converted" => Self::Converted,
            "Transformed" => Self::Transformed,
            _ => Self::Direct,
        }
    }

    /// Returns `config` with this value stored in it, so that [`Self::of`] can read it back.
    pub fn applied(self, config: Config) -> Config {
        config.with(KEY, &format!("{self:?}"))
    }
}
