//! Readers of single values whose rules differ from serde's.

use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// A string or null. As in Kafka Connect, a number or a Boolean is read as its text.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Text(Option<String>);

impl Text {
    /// Returns the text, or `None` for null.
    pub fn into_inner(self) -> Option<String> {
        self.0
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        Self(Some(text))
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::Null => Ok(Self(None)),
            Value::String(text) => Ok(Self(Some(text))),
            scalar @ (Value::Bool(_) | Value::Number(_)) => Ok(Self(Some(scalar.to_string()))),
            Value::Array(_) | Value::Object(_) => {
                Err(D::Error::custom("expected a string, found an object or array"))
            }
        }
    }
}

/// Deserializes a Boolean query parameter. As in Kafka Connect, anything other than `true`
/// (ignoring case) is false.
pub fn truth<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Ok(String::deserialize(deserializer)?.eq_ignore_ascii_case("true"))
}

/// Deserializes a member that exists as `Some`, even if it is null.
pub(crate) fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}
