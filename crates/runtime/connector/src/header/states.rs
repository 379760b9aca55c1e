//! The `hw.states` header, which lists the columns of a row whose values are missing.

use serde::{Deserialize, Serialize};

/// Name of the record header that holds encoded [`ColumnStates`].
pub const STATES_HEADER: &str = "hw.states";

/// The columns for which a change record has a placeholder instead of the real value, such as
/// unchanged TOAST columns (rule R1).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ColumnStates {
    /// Columns that the statement did not change and the source did not send.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchanged: Vec<String>,
    /// Columns that may have changed but whose values the source cannot supply.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unavailable: Vec<String>,
}

impl ColumnStates {
    /// Returns true if both lists are empty, in which case no header is sent.
    pub fn is_empty(&self) -> bool {
        self.unchanged.is_empty() && self.unavailable.is_empty()
    }

    /// Encodes the header value as JSON.
    pub fn encode(&self) -> Vec<u8> {
        // Serializing lists of strings into a vector cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Decodes the header value.
    ///
    /// # Errors
    /// Fails if it is not JSON of the expected form.
    pub fn decode(bytes: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_states_round_trip() {
        let states = ColumnStates { unchanged: vec!["body".to_owned()], ..ColumnStates::default() };
        assert_eq!(states.encode(), br#"{"unchanged":["body"]}"#);
        assert_eq!(ColumnStates::decode(&states.encode()).unwrap(), states);
        assert!(!states.is_empty() && ColumnStates::default().is_empty());
    }
}
