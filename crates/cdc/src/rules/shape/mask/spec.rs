//! The stored form of a mask.

use serde::{Deserialize, Serialize};

/// The replacement of a column's values.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MaskSpec {
    /// NULL.
    Null,
    /// The value's HMAC-SHA-256.
    Hash,
    /// This text, as a value of the column's type.
    Constant(String),
}

impl MaskSpec {
    /// Returns true if the mask's values depend on the secret key.
    pub fn needs_key(&self) -> bool {
        *self == Self::Hash
    }
}
