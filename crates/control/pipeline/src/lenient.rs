//! Decodes JSON whose members may be missing, null or of another type. No I/O.

use highwater_pipeline_traits::text::plain;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Decodes an object. Any other value gives the default.
pub(crate) fn decode_members<T: DeserializeOwned + Default>(json: &Value) -> T {
    // Serde would assign the items of an array to the fields.
    if json.is_object() { T::deserialize(json).unwrap_or_default() } else { T::default() }
}

/// Deserializes a member that is null or of another type as its default, so that the other members
/// are still read.
pub(crate) fn or_default<'de, T: DeserializeOwned + Default, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(Value::deserialize(deserializer)?).unwrap_or_default())
}

/// Deserializes a number or its text. Any other value gives `None`.
pub(crate) fn number_or_text<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<u64>, D::Error> {
    Ok(number(&Value::deserialize(deserializer)?))
}

/// Reads a number or its text.
pub(crate) fn number(value: &Value) -> Option<u64> {
    plain(value).parse().ok()
}
