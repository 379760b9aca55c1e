//! Duplicate detection for sources without an order (rule P5).

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::Hw;
use sha2::{Digest, Sha256};

/// A set of recently seen records, used to detect duplicates from a source whose changes have no
/// total order. Clones share memory until one is modified.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Overlap(Arc<BTreeSet<(i64, [u8; 16])>>);

/// Returns the key under which a record is remembered: its commit time and a hash of its unique id.
fn key(hw: &Hw) -> (i64, [u8; 16]) {
    let hash = Sha256::digest(hw.record_id_text());
    (hw.commit_time_us.unwrap_or_default(), std::array::from_fn(|at| hash[at]))
}

impl Overlap {
    /// The maximum number of record identities that are kept. Duplicates of records beyond this
    /// limit are not detected.
    pub const CAPACITY: usize = 250_000;

    /// Returns whether the record was seen before.
    pub fn contains(&self, hw: &Hw) -> bool {
        self.0.contains(&key(hw))
    }

    /// Remembers a record. Also forgets the records committed before `from`, the earliest commit
    /// time that the source may still send again ([`Hw::repeats_from_us`]).
    pub fn insert(&mut self, hw: &Hw, from: i64) {
        let keys = Arc::make_mut(&mut self.0);
        while keys.first().is_some_and(|(time, _)| *time < from) {
            keys.pop_first();
        }
        if keys.len() < Self::CAPACITY {
            keys.insert(key(hw));
        }
    }
}
