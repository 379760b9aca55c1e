//! The `shard=i/n` parameter, and the hash that assigns keys to shards.

use std::fmt;

use sha2::{Digest, Sha256};

use crate::resource::contract::first;

/// Maximum number of shards.
pub(crate) const MAX_SHARDS: u16 = 1_024;

/// One of the parts into which consumers divide a stream's keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shard {
    pub(super) index: u16,
    pub(super) count: u16,
}

impl Shard {
    pub(super) fn new(index: u64, count: u64) -> Option<Self> {
        let index = index.try_into().ok()?;
        let count = count.try_into().ok()?;
        (index < count && count <= MAX_SHARDS).then_some(Self { index, count })
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (index, count) = text.split_once('/')?;
        Self::new(index.parse().ok()?, count.parse().ok()?)
    }

    /// Returns true if the key with these JSON values belongs to this shard. Shard 0 has the empty
    /// key.
    ///
    /// Consumers' copies depend on this hash, so it must never change. It ignores the order of the
    /// values, their quotes and a decimal's trailing zeros, so that a key stays in its shard when
    /// its columns are reordered or widened.
    pub(crate) fn owns<'a>(self, values: impl Iterator<Item = &'a str>) -> bool {
        let hash = |json: &str| {
            let string = serde_json::from_str::<String>(json).ok();
            let mut text = string.as_deref().unwrap_or(json).trim_end_matches(' ');
            if text.contains('.') {
                text = text.trim_end_matches('0').trim_end_matches('.');
            }
            u64::from_be_bytes(first(&Sha256::digest(text)))
        };
        let sum = values.map(hash).fold(0, u64::wrapping_add);
        // The high bits, because the sum of two equal values is always even.
        (u128::from(sum) * u128::from(self.count)) >> 64 == u128::from(self.index)
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.count)
    }
}
