//! A stream's contract: all settings that affect the content of its records.

use std::fmt;

use sha2::{Digest, Sha256};

use super::encoding::Encoding;

/// The hash of a stream's contract: all settings that affect the content of its records. Positions
/// are bound to the hash, because the same offset yields a different record under other settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ContractHash(pub(crate) [u8; 8]);

impl ContractHash {
    /// Returns the hash for a stream without filters. Quality of service and buffer sizes are
    /// excluded, because they affect delivery and not record content.
    pub(crate) fn of(encoding: &Encoding) -> Self {
        // Serializing strings and booleans cannot fail.
        let text = serde_json::to_vec(&encoding.contracted()).unwrap_or_default();
        Self(first(&Sha256::new().chain_update(b"contract 1").chain_update(text).finalize()))
    }

    /// Returns the hash extended with another setting that affects records.
    pub(crate) fn and(self, more: &impl serde::Serialize) -> Self {
        let text = serde_json::to_vec(more).unwrap_or_default();
        Self(first(&Sha256::new().chain_update(self.0).chain_update(text).finalize()))
    }
}

impl fmt::Display for ContractHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Returns the first `N` bytes of a hash.
pub(crate) fn first<const N: usize>(hash: &[u8]) -> [u8; N] {
    let mut out = [0; N];
    out.iter_mut().zip(hash).for_each(|(to, from)| *to = *from);
    out
}
