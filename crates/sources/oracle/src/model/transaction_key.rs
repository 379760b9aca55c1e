//! Transaction identifiers.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// A transaction id inside one container: undo segment, slot, sequence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Xid {
    /// The number of the transaction's undo segment (`XIDUSN`).
    pub usn: u32,
    /// The transaction's slot in its undo segment (`XIDSLT`).
    pub slot: u32,
    /// The sequence number, which distinguishes transactions that reuse an undo slot (`XIDSQN`).
    pub sequence: u32,
}

impl Xid {
    /// The `XIDSQN` value for an unknown sequence. Some servers report it in rows written by a
    /// rollback.
    pub const UNKNOWN_SEQUENCE: u32 = u32::MAX;

    /// Returns true for the all-zero ID of rows that belong to no transaction.
    pub const fn is_zero(&self) -> bool {
        self.usn == 0 && self.slot == 0 && self.sequence == 0
    }

    /// Returns true if the sequence is unknown, so that only the slot identifies the transaction.
    pub const fn is_partial(&self) -> bool {
        self.sequence == Self::UNKNOWN_SEQUENCE
    }
}

/// Identifies a transaction by container and ID. The same [`Xid`] may be open in two PDBs at once,
/// because each has its own undo.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct TransactionKey {
    /// Container of the change (`SRC_CON_ID`); 0 in a database without containers.
    pub container: u32,
    /// The transaction's ID within the container.
    pub xid: Xid,
}

/// Error for text that is not a valid transaction key.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0:?} is not a transaction ID such as 3:5.12.614 or, without containers, 5.12.614")]
pub struct TransactionKeyError(String);

impl fmt::Display for Xid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.usn, self.slot, self.sequence)
    }
}

impl fmt::Display for TransactionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.container, self.xid)
    }
}

impl FromStr for TransactionKey {
    type Err = TransactionKeyError;

    /// Parses `container:usn.slot.sequence`. The container defaults to 0.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (container, xid) = text.split_once(':').unwrap_or(("0", text));
        let parsed = || {
            let mut parts = xid.split('.').map(|part| part.parse().ok());
            let [usn, slot, sequence] = [parts.next()??, parts.next()??, parts.next()??];
            let xid = Xid { usn, slot, sequence };
            parts.next().is_none().then_some(())?;
            Some(Self { container: container.parse().ok()?, xid })
        };
        parsed().ok_or_else(|| TransactionKeyError(text.chars().take(64).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_round_trips_through_text() {
        let key: TransactionKey = "3:5.12.614".parse().unwrap();
        assert_eq!(key.container, 3);
        assert_eq!(key.xid, Xid { usn: 5, slot: 12, sequence: 614 });
        assert_eq!(key.to_string(), "3:5.12.614");
        assert_eq!("5.12.614".parse::<TransactionKey>().unwrap().to_string(), "0:5.12.614");
    }

    #[test]
    fn malformed_key_is_rejected() {
        for text in ["", "1.2", "1.2.3.4", "a:1.2.3", "1:2", "1.2.-3"] {
            assert!(text.parse::<TransactionKey>().is_err(), "{text:?}");
        }
    }
}
