//! The contract of a stream: everything that shapes its records.

use std::fmt;

use sha2::{Digest, Sha256};

use super::encoding::Encoding;

/// Hash of a contract. A position is bound to it: the same offset under another contract is
/// another record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ContractHash(pub(crate) [u8; 8]);

impl ContractHash {
    /// Of a stream without filters. Quality of service and buffer sizes take no part: they decide
    /// what is sent when, not what a record looks like.
    pub(crate) fn of(encoding: &Encoding) -> Self {
        // A tree of texts and flags always serialises.
        let text = serde_json::to_vec(&encoding.contracted()).unwrap_or_default();
        Self(first(&Sha256::new().chain_update(b"contract 1").chain_update(text).finalize()))
    }

    /// With one more thing that shapes records.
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

/// The first `N` bytes of a hash.
pub(crate) fn first<const N: usize>(hash: &[u8]) -> [u8; N] {
    let mut out = [0; N];
    out.iter_mut().zip(hash).for_each(|(to, from)| *to = *from);
    out
}
