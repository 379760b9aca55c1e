//! Removes repeated names from a request. The response entry for a name can be a hundred times
//! larger than the name, so a request that repeats names could otherwise exhaust memory.

use std::collections::HashSet;
use std::hash::Hash;

/// Removes duplicates by `key`, keeping the first of each.
pub(crate) fn dedup_by_key<T, K: Eq + Hash>(all: &mut Vec<T>, key: impl Fn(&T) -> K) {
    let mut seen = HashSet::with_capacity(all.len());
    all.retain(|one| seen.insert(key(one)));
}
