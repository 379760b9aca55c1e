//! Fakes and helpers for this crate's unit tests.

pub(crate) mod sink;
pub(crate) mod source;

use crate::plugins::Properties;

/// Builds a configuration from pairs. A later pair replaces an earlier one with the same key.
pub(crate) fn properties(pairs: &[(&str, &str)]) -> Properties {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}
