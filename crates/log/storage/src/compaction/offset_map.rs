//! Compaction's map from each key to its newest offset, in bounded memory.
//!
//! The map stores a 128-bit hash instead of the key. A collision would lose the older key's record,
//! so each map hashes with its own random secret, which prevents crafted collisions. Kafka's map
//! uses 128-bit MD5.

use std::hash::{BuildHasher, RandomState};

/// Size of a slot, in bytes.
const SLOT_BYTES: usize = 24;

/// Maximum load factor as a fraction, as in Kafka (`log.cleaner.io.buffer.load.factor`).
const LOAD: (usize, usize) = (9, 10);

/// Minimum number of slots.
const MIN_SLOTS: usize = 16;

#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: [u64; 2],
    /// The key's newest offset, or -1 in an empty slot.
    offset: i64,
}

const EMPTY: Slot = Slot { hash: [0; 2], offset: -1 };

/// A hash table that maps each record key to its newest offset. The keys of the records below
/// [`OffsetMap::end`] have been added.
#[derive(Debug)]
pub(crate) struct OffsetMap {
    slots: Vec<Slot>,
    used: usize,
    hashers: [RandomState; 2],
    end: i64,
}

impl OffsetMap {
    /// Creates a map for up to `records` records, using at most about `bytes` of memory. Keys will
    /// be added from offset `start` on.
    pub(crate) fn new(bytes: usize, records: u64, start: i64) -> Self {
        // Allocate enough slots to stay within the load factor, if the memory limit allows.
        let (numerator, denominator) = LOAD;
        let needed = usize::try_from(records).unwrap_or(usize::MAX);
        let needed = (needed / numerator).saturating_add(1).saturating_mul(denominator);
        let slots = needed.min(bytes / SLOT_BYTES).max(MIN_SLOTS);
        let hashers = [RandomState::new(), RandomState::new()];
        Self { slots: vec![EMPTY; slots], used: 0, hashers, end: start }
    }

    /// Records `offset` as the newest offset of `key`. Offsets must increase. Returns false if the
    /// map is full.
    pub(crate) fn put(&mut self, key: &[u8], offset: i64) -> bool {
        // About `slots * 9 / 10`, computed without overflow.
        let max_used = self.slots.len() / LOAD.1 * LOAD.0 + self.slots.len() % LOAD.1;
        let (hash, index) = self.find(key);
        let Some(slot) = self.slots.get_mut(index) else { return false };
        if slot.offset < 0 {
            if self.used >= max_used.min(self.usable_slots()) {
                return false;
            }
            self.used += 1;
        }
        if let Some(slot) = self.slots.get_mut(index) {
            *slot = Slot { hash, offset };
        }
        self.end = offset + 1;
        true
    }

    /// Returns the usable capacity. One slot stays empty so that probing always terminates.
    fn usable_slots(&self) -> usize {
        self.slots.len() - 1
    }

    /// Returns the newest recorded offset of `key`.
    pub(crate) fn newest(&self, key: &[u8]) -> Option<i64> {
        let slot = self.slots.get(self.find(key).1)?;
        (slot.offset >= 0).then_some(slot.offset)
    }

    /// Returns the offset up to which record keys have been added to the map (exclusive).
    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    /// Records that the keys of all records below offset `end` have been added to the map.
    pub(crate) fn advance_end(&mut self, end: i64) {
        self.end = self.end.max(end);
    }

    /// Returns a key's hash and the index of its slot, or of the empty slot where it belongs.
    fn find(&self, key: &[u8]) -> ([u64; 2], usize) {
        let hash = self.hashers.each_ref().map(|hasher| hasher.hash_one(key));
        let slots = self.slots.len();
        // Linear probing.
        let mut index = usize::try_from(hash[0] % slots as u64).unwrap_or(0);
        while let Some(slot) = self.slots.get(index) {
            if slot.offset < 0 || slot.hash == hash {
                break;
            }
            index = (index + 1) % slots;
        }
        (hash, index)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn map_returns_the_newest_offset_of_each_key() {
        let mut map = OffsetMap::new(1 << 20, 5000, 0);
        let mut due = HashMap::new();
        for offset in 0..5000i64 {
            let key = format!("key {}", offset * offset % 997);
            assert!(map.put(key.as_bytes(), offset));
            due.insert(key, offset);
        }
        for (key, offset) in due {
            assert_eq!(map.newest(key.as_bytes()), Some(offset), "{key}");
        }
        assert_eq!(map.newest(b"another"), None);
        assert_eq!(map.end(), 5000);
    }

    #[test]
    fn full_map_accepts_only_known_keys_and_does_not_advance_otherwise() {
        let mut map = OffsetMap::new(0, u64::MAX, 7);
        assert_eq!(map.end(), 7, "what lies below the start is known");
        let full = (7..).find(|offset: &i64| !map.put(&offset.to_be_bytes(), *offset)).unwrap();
        assert_eq!((full, map.end()), (22, 22), "one of the sixteen slots stays empty");
        assert!(map.put(&7i64.to_be_bytes(), 30));
        assert_eq!((map.newest(&7i64.to_be_bytes()), map.end()), (Some(30), 31));
        assert!(!map.put(b"new", 31));
        assert_eq!(map.newest(b"new"), None);
    }

    #[test]
    fn map_size_is_bounded_by_memory_limit_and_record_count() {
        assert_eq!(OffsetMap::new(24_000, u64::MAX, 0).slots.len(), 1000);
        assert_eq!(OffsetMap::new(usize::MAX, 90, 0).slots.len(), 110);
        let mut map = OffsetMap::new(24_000, u64::MAX, 0);
        assert_eq!((0..).find(|offset: &i64| !map.put(&offset.to_be_bytes(), *offset)), Some(900));
    }
}
