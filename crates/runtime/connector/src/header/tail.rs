//! The `hw.tail` header of a stored source offset (rule P2). It identifies the last records written
//! before the offset, so that their loss from the log can be detected.

use serde::{Deserialize, Serialize};

/// Name of the offset record header that holds an encoded [`Tail`].
pub const TAIL_HEADER: &str = "hw.tail";

/// The location and id of the last record that a source wrote to one topic partition before its
/// offset was stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TailEntry {
    /// The topic that the record was written to.
    pub topic: String,
    /// The partition that the record was written to.
    pub partition: i32,
    /// Offset of the last record written to the partition.
    pub offset: i64,
    /// The record's [`crate::RecordId`] as text. Empty if the record has no `hw` header.
    pub id: String,
}

/// The last record in each topic partition that a source has written to since its previous offset
/// was stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Tail(pub Vec<TailEntry>);

impl Tail {
    /// Encodes the header value as JSON.
    pub fn encode(&self) -> Vec<u8> {
        // Serializing strings and numbers into a vector cannot fail.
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
    fn tail_round_trips() {
        let entry = TailEntry {
            topic: "shop".to_owned(),
            partition: 0,
            offset: i64::MAX,
            id: "0000000000000007:00000000/01A2B3C8:4:0".to_owned(),
        };
        let tail = Tail(vec![entry]);
        assert_eq!(Tail::decode(&tail.encode()).unwrap(), tail);
        assert_eq!(Tail::default().encode(), b"[]");
    }

    #[test]
    fn incomplete_tail_entry_is_rejected() {
        assert!(Tail::decode(br#"[{"topic":"shop"}]"#).is_err());
    }
}
