//! Bounded caches for values that are expensive to compute.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::mem;

use parking_lot::Mutex;

use crate::error::DataError;
use crate::schema::Schema;

/// An approximate LRU cache made of two maps, `young` and `old`.
///
/// Inserting or using an entry puts it in `young`. When `young` reaches half the capacity, `old` is
/// discarded and `young` takes its place.
#[derive(Debug)]
pub(crate) struct Cache<K, V> {
    young: HashMap<K, V>,
    old: HashMap<K, V>,
    half: usize,
}

impl<K: Hash + Eq, V> Cache<K, V> {
    /// Creates a cache for about `size` entries, and at least one.
    pub(crate) fn new(size: usize) -> Self {
        Self { young: HashMap::new(), old: HashMap::new(), half: size.div_ceil(2).max(1) }
    }

    pub(crate) fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        if !self.young.contains_key(key) {
            let (key, value) = self.old.remove_entry(key)?;
            self.put(key, value);
        }
        self.young.get(key)
    }

    pub(crate) fn put(&mut self, key: K, value: V) {
        if self.young.len() >= self.half {
            self.old = mem::take(&mut self.young);
        }
        self.young.insert(key, value);
    }
}

/// The capacity of a [`SchemaMemo`]. It should exceed a source's number of tables. Otherwise
/// schemas are rebuilt for every record, which also defeats the converter's cache.
const MEMO_CAPACITY: usize = 1000;

/// A cache entry: the original schema and the schema derived from it. The original is kept alive so
/// that its address, the cache key, cannot be reused.
type MemoEntry = (Schema, Schema);

/// A cache of derived schemas, so that all records of a topic share one schema instance instead of
/// equal copies.
#[derive(Debug)]
pub struct SchemaMemo(Mutex<Cache<usize, MemoEntry>>);

impl Default for SchemaMemo {
    fn default() -> Self {
        Self(Mutex::new(Cache::new(MEMO_CAPACITY)))
    }
}

impl SchemaMemo {
    /// Returns the schema derived from `schema`, calling `make` on a cache miss.
    ///
    /// # Errors
    /// Returns the error of `make`.
    pub fn get(
        &self,
        schema: &Schema,
        make: impl FnOnce() -> Result<Schema, DataError>,
    ) -> Result<Schema, DataError> {
        if let Some((_, derived)) = self.0.lock().get(&schema.identity()) {
            return Ok(derived.clone());
        }
        let derived = make()?;
        self.0.lock().put(schema.identity(), (schema.clone(), derived.clone()));
        Ok(derived)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_keeps_recently_used_entries_within_its_size() {
        let mut cache = Cache::new(10);
        for number in 0..1000 {
            cache.put(number, number);
            assert!(cache.young.len() + cache.old.len() <= 10);
            assert_eq!(cache.get(&0), Some(&0), "after {number}");
        }
        assert_eq!(cache.get(&500), None);
        assert_eq!(cache.get(&999), Some(&999));
    }
}
