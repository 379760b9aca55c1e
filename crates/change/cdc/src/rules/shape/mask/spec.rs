//! The stored form of a mask.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{document, template};

/// The replacement of a column's values.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum MaskSpec {
    /// NULL.
    Null,
    /// The value's HMAC-SHA-256.
    Hash,
    /// This text, as a value of the column's type.
    Constant(String),
    /// This text, with the value's hash in place of `{hash}`.
    Template(String),
    /// The value with other digits and letters.
    ShapeHash {
        /// The number of leading characters that stay.
        #[serde(default)]
        keep_first: usize,
    },
    /// The JSON document, with a mask at each of these paths.
    Fields(BTreeMap<String, MaskSpec>),
}

/// The reason why a mask cannot work.
#[derive(Debug)]
pub struct MaskError {
    /// The cause.
    pub what: String,
    /// The correction.
    pub remedy: String,
}

impl MaskError {
    pub(super) fn new(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { what: what.into(), remedy: remedy.into() }
    }
}

impl MaskSpec {
    /// Returns true if the mask's values depend on the secret key.
    pub fn needs_key(&self) -> bool {
        match self {
            Self::Null | Self::Constant(_) => false,
            Self::Hash | Self::Template(_) | Self::ShapeHash { .. } => true,
            Self::Fields(fields) => fields.values().any(Self::needs_key),
        }
    }

    /// Returns true if every value other than NULL gets the same replacement.
    pub const fn is_fixed(&self) -> bool {
        matches!(self, Self::Null | Self::Constant(_))
    }

    /// Checks whatever does not depend on the column.
    ///
    /// # Errors
    /// If a template or a path is invalid.
    pub fn check(&self) -> Result<(), MaskError> {
        match self {
            Self::Template(text) => template::HashTemplate::parse(text).map(drop),
            Self::Fields(fields) => document::check(fields),
            _ => Ok(()),
        }
    }
}
