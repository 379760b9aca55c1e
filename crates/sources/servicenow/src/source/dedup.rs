//! Remembers the emitted row versions that a later poll will read again, so that they are not
//! emitted twice.
//!
//! A version is forgotten only when polls no longer cover its timestamp. The set has no size limit,
//! because rows that did not fit would be emitted again at every poll.

use std::collections::{BTreeMap, HashSet};

use sha2::{Digest, Sha256};

use super::table::{MOD_COUNT, Table};
use crate::clock::Second;
use crate::row::{Row, stored};

/// Returns a hash that distinguishes versions of rows that have the same timestamp.
///
/// The hash covers the row's ID and `sys_mod_count`. If those columns do not identify a version, it
/// covers the whole row.
pub(super) fn version(row: &Row, table: &Table) -> u128 {
    let text = match row.text(MOD_COUNT).filter(|it| !it.is_empty() && table.has_unique_ids()) {
        Some(count) => format!("{count} {}", row.text(&table.id_column).unwrap_or_default()),
        None => {
            let sorted: BTreeMap<_, _> =
                row.0.iter().map(|(name, it)| (name, stored(it))).collect();
            serde_json::json!(sorted).to_string()
        }
    };
    Sha256::digest(text).iter().take(16).fold(0, |hash, byte| hash << 8 | u128::from(*byte))
}

#[derive(Debug, Default)]
pub(super) struct Dedup(BTreeMap<Second, HashSet<u128>>);

impl Dedup {
    /// Remembers a row version, given as the row's timestamp and hash. Returns true if the version
    /// was not seen before.
    pub(super) fn insert(&mut self, second: Second, version: u128) -> bool {
        self.0.entry(second).or_default().insert(version)
    }

    pub(super) fn remove(&mut self, second: Second, version: u128) {
        if let Some(versions) = self.0.get_mut(&second) {
            versions.remove(&version);
        }
    }

    pub(super) fn forget_before(&mut self, second: Second) {
        self.0 = self.0.split_off(&second);
    }

    pub(super) fn len(&self) -> usize {
        self.0.values().map(HashSet::len).sum()
    }
}
