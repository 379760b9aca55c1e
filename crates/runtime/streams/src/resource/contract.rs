//! A hash of all stream settings that affect the content of records. These settings are called the
//! stream's contract.

use std::fmt;

use sha2::{Digest, Sha256};

use super::encoding::Encoding;

/// A hash of all stream settings that affect the content of records.
///
/// Each resume token contains this hash. A token is rejected after the settings change, because the
/// same offset would then yield a different record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ContractHash(pub(crate) [u8; 8]);

impl ContractHash {
    /// Returns the settings hash of a stream that has no filter rules. Quality of service and
    /// buffer sizes are not hashed, because they do not affect the content of records.
    pub(crate) fn of(encoding: &Encoding) -> Self {
        // Serializing strings and booleans cannot fail.
        let text = serde_json::to_vec(&encoding.contract_settings()).unwrap_or_default();
        Self(first(&Sha256::new().chain_update(b"contract 1").chain_update(text).finalize()))
    }

    /// Returns a new hash that combines this hash with `more`, a further stream setting that
    /// affects the content of records.
    pub(crate) fn and(self, more: &impl serde::Serialize) -> Self {
        let text = serde_json::to_vec(more).unwrap_or_default();
        Self(first(&Sha256::new().chain_update(self.0).chain_update(text).finalize()))
    }
}

impl fmt::Display for ContractHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", base16ct::HexDisplay(&self.0))
    }
}

/// Returns the first `N` bytes of a hash.
pub(crate) fn first<const N: usize>(hash: &[u8]) -> [u8; N] {
    let mut out = [0; N];
    out.iter_mut().zip(hash).for_each(|(to, from)| *to = *from);
    out
}
