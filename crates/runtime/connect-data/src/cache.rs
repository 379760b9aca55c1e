//! Bounded caches for values that are expensive to compute.

use std::hash::Hash;
use std::num::NonZeroUsize;

use lru::LruCache;
use parking_lot::Mutex;

use crate::error::DataError;
use crate::schema::Schema;

/// A cache that discards the entry that was least recently used.
pub(crate) type Cache<K, V> = Mutex<LruCache<K, V>>;

/// Creates a cache for `size` entries, and at least one. It allocates memory as it fills, because
/// users choose the size.
pub(crate) fn new_cache<K: Hash + Eq, V>(size: usize) -> Cache<K, V> {
    Mutex::new(LruCache::sparse(NonZeroUsize::new(size).unwrap_or(NonZeroUsize::MIN)))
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
pub struct SchemaMemo(Cache<usize, MemoEntry>);

impl Default for SchemaMemo {
    fn default() -> Self {
        Self(new_cache(MEMO_CAPACITY))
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
