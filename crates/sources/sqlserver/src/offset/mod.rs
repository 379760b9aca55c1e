//! Log sequence numbers, the order of change rows, and the stored offset.

mod stored;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub(crate) use stored::{Anchor, FIELDS, Offset, Partial, Reading};

/// A log sequence number: `binary(10)`, ordered as its bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Lsn(u128);

impl Lsn {
    pub(crate) const ZERO: Self = Self(0);
    const MAX: u128 = (1 << 80) - 1;

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let number = bytes.iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
        (bytes.len() == 10).then_some(Self(number))
    }

    pub(crate) fn bytes(self) -> Vec<u8> {
        self.0.to_be_bytes()[6..].to_vec()
    }

    pub(crate) fn next(self) -> Self {
        Self((self.0 + 1).min(Self::MAX))
    }

    pub(crate) const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Returns the LSN as text that sorts in log order, for the position in the `hw` record header.
    pub(crate) fn sortable(self) -> String {
        format!("{:020x}", self.0)
    }

    /// Formats the LSN into `buffer` in Debezium's notation, without the cost of `std::fmt`.
    pub(crate) fn text(self, buffer: &mut [u8; 22]) -> &str {
        // The 20 hexadecimal digits are written from right to left, in groups of 8, 8 and 4.
        let mut rest = self.0;
        for (at, byte) in buffer.iter_mut().enumerate().rev() {
            *byte =
                if at == 8 || at == 17 { b':' } else { b"0123456789abcdef"[rest as usize % 16] };
            rest >>= if *byte == b':' { 0 } else { 4 };
        }
        str::from_utf8(buffer).unwrap_or_default()
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text(&mut [0; 22]))
    }
}

/// Reads Debezium's `00000027:00000032:0001` or SQL Server's `0x00000027000000320001`.
impl FromStr for Lsn {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let digits = text.strip_prefix("0x").unwrap_or(text).replace(':', "");
        let bytes = base16ct::mixed::decode_vec(digits).unwrap_or_default();
        Self::from_bytes(&bytes).ok_or_else(|| format!("{text:?} is not an LSN"))
    }
}

impl From<Lsn> for String {
    fn from(lsn: Lsn) -> Self {
        lsn.to_string()
    }
}

impl TryFrom<String> for Lsn {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// The sort key of a change row. Sorting, paging and resuming all use this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct RowKey {
    /// The commit LSN.
    pub(crate) lsn: Lsn,
    /// The value of `__$command_id`. It is `None` in rows that were captured before KB 3030352, and
    /// `None` sorts first.
    pub(crate) command: Option<i32>,
    pub(crate) seqval: Lsn,
    /// The object id of the change table. It orders rows of different tables whose other fields are
    /// equal.
    pub(crate) instance: i32,
    pub(crate) operation: i32,
}

/// The values of `__$operation`.
pub(crate) mod operation {
    pub(crate) const DELETE: i32 = 1;
    pub(crate) const INSERT: i32 = 2;
    pub(crate) const BEFORE: i32 = 3;
    pub(crate) const AFTER: i32 = 4;
}
