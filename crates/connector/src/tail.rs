//! The `hw.tail` header of offset records (rule P2). It lists the last records written, which the
//! log must still contain.

use serde::{Deserialize, Serialize};

/// Name of the offset record header that holds an encoded [`Tail`].
pub const TAIL_HEADER: &str = "hw.tail";

/// The last record that was written to one partition before the offset record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TailEntry {
    /// Topic written to.
    pub topic: String,
    /// Partition written to.
    pub partition: i32,
    /// Offset of the last record written to the partition.
    pub offset: i64,
    /// Text of that record's [`crate::RecordId`]; empty for a record without `hw` header.
    pub id: String,
}

/// One entry for each partition written to since the previous offset record.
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
