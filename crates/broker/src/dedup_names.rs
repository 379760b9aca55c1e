//! Deduplicates the entries of a request. A response entry can be a hundred times larger than the
//! name that requests it, so repeated names could otherwise exhaust memory.

use std::collections::HashSet;
use std::hash::Hash;

/// Removes duplicates by `key`, keeping the first of each.
pub(crate) fn once<T, K: Eq + Hash>(all: &mut Vec<T>, key: impl Fn(&T) -> K) {
    let mut seen = HashSet::with_capacity(all.len());
    all.retain(|one| seen.insert(key(one)));
}
