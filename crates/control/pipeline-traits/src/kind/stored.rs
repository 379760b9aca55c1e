//! A stored sink, as a pipeline file describes it.

use super::SchemaLevel;

/// The URL that stands for some of a stored sink's settings.
#[derive(Default)]
pub struct SinkUrl {
    /// The URL. It holds no secret.
    pub url: String,
    /// The part of the source's schema that the sink copies, if it has such a setting.
    pub schema: Option<SchemaLevel>,
    /// The settings that follow from the URL and the schema level.
    pub implied_keys: Vec<&'static str>,
    /// The settings that repeat the source's login. They are derived again when it changes.
    pub source_login_keys: Vec<&'static str>,
}

impl SinkUrl {
    /// Describes a sink whose `implied_keys` follow from its URL.
    pub fn new(url: String, implied_keys: impl IntoIterator<Item = &'static str>) -> Self {
        Self { url, implied_keys: implied_keys.into_iter().collect(), ..Self::default() }
    }
}
