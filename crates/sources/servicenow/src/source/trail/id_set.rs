//! The stored set of a table's row IDs, by which `tracking` knows the rows that consumers have. No
//! I/O: a change is returned as [`Edits`], which the caller applies before the next one.
//!
//! Each ID becomes a key of 8 bytes. The sorted keys are divided into blocks, so that a new row
//! rewrites only one small entry of the state topic. A block is stored as the state of a table
//! whose schema is `ids_TABLE`, and whose name is the lowest key that the block may have.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_cdc::source::QualifiedName;
use sha2::{Digest as _, Sha256};

use super::offset::TableState;

const SCHEMA_PREFIX: &str = "ids_";

/// Maximum number of keys in a block.
const BLOCK_KEYS: usize = 128;

type States = BTreeMap<QualifiedName, TableState>;

/// The new contents of blocks. `None` removes a block.
pub(super) type Edits = Vec<(QualifiedName, Option<TableState>)>;

/// Returns the table whose IDs an entry of the state has, if the entry is a block.
pub(super) fn owner(entry: &QualifiedName) -> Option<&str> {
    entry.schema.strip_prefix(SCHEMA_PREFIX)
}

/// Returns the ID's first six hexadecimal digits, followed by 40 bits of its hash. A snapshot reads
/// IDs in order, so each of its pages changes few blocks. Keys are stored, so this must not change.
fn key(id: &str) -> u64 {
    let digits = id.get(..6).and_then(|digits| u64::from_str_radix(digits, 16).ok());
    let hash = Sha256::digest(id);
    hash.iter().take(5).fold(digits.unwrap_or(0), |key, byte| key << 8 | u64::from(*byte))
}

/// Returns `None` for a block without keys, which is removed.
fn encode(keys: &[u64]) -> Option<TableState> {
    let bytes: Vec<_> = keys.iter().flat_map(|key| key.to_be_bytes()).collect();
    (!keys.is_empty()).then(|| TableState::of_ids(STANDARD.encode(bytes)))
}

fn decode(block: &TableState) -> Vec<u64> {
    let bytes = STANDARD.decode(&block.ids).unwrap_or_default();
    bytes.as_chunks().0.iter().map(|key| u64::from_be_bytes(*key)).collect()
}

/// The IDs of one table.
pub(super) struct IdSet<'a> {
    pub(super) states: &'a States,
    pub(super) table: &'a str,
}

impl IdSet<'_> {
    /// Returns a name that sorts as `lowest` does, so that a range of `states` finds a block.
    fn block_name(&self, lowest: u64) -> QualifiedName {
        QualifiedName {
            schema: format!("{SCHEMA_PREFIX}{}", self.table),
            table: format!("{lowest:016x}"),
        }
    }

    /// Returns the name and the keys of the block in which `key` belongs.
    fn block(&self, key: u64) -> (QualifiedName, Vec<u64>) {
        match self.states.range(self.block_name(0)..=self.block_name(key)).next_back() {
            Some((name, block)) => (name.clone(), decode(block)),
            None => (self.block_name(0), Vec::new()),
        }
    }

    pub(super) fn len(&self) -> usize {
        let blocks = self.states.range(self.block_name(0)..=self.block_name(u64::MAX));
        blocks.map(|(_, block)| decode(block).len()).sum()
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        let key = key(id);
        self.block(key).1.contains(&key)
    }

    /// Returns the edits that add an ID, which are none if the set has it.
    pub(super) fn adding(&self, id: &str) -> Edits {
        let key = key(id);
        let (name, mut keys) = self.block(key);
        let Err(index) = keys.binary_search(&key) else { return Edits::new() };
        keys.insert(index, key);

        // An overfull block gives its upper half to a new one. Otherwise `upper` is empty.
        let upper =
            keys.split_off(if keys.len() > BLOCK_KEYS { BLOCK_KEYS / 2 } else { keys.len() });
        let mut edits = vec![(name, encode(&keys))];
        edits.extend(upper.first().map(|lowest| (self.block_name(*lowest), encode(&upper))));
        edits
    }

    /// Returns the edits that remove an ID, which are none if the set lacks it.
    pub(super) fn removing(&self, id: &str) -> Edits {
        let key = key(id);
        let (name, mut keys) = self.block(key);
        let Ok(index) = keys.binary_search(&key) else { return Edits::new() };
        keys.remove(index);
        vec![(name, encode(&keys))]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(states: &mut States, table: &str, edit: impl Fn(IdSet<'_>) -> Edits) -> bool {
        let edits = edit(IdSet { states, table });
        let is_changed = !edits.is_empty();
        for (name, block) in edits {
            match block {
                Some(block) => states.insert(name, block),
                None => states.remove(&name),
            };
        }
        is_changed
    }

    fn id(number: u32) -> String {
        format!("{:08x}{number:024x}", number.wrapping_mul(0x9e37_79b9))
    }

    #[test]
    fn a_set_has_exactly_its_ids_while_blocks_split_and_vanish() {
        let mut states = States::new();
        apply(&mut states, "incident", |set| set.adding("global"));
        for number in 0..1_000 {
            assert!(apply(&mut states, "problem", |set| set.adding(&id(number))));
            assert!(!apply(&mut states, "problem", |set| set.adding(&id(number))));
        }
        assert!(states.values().all(|block| decode(block).len() <= BLOCK_KEYS));

        for number in 5..1_000 {
            assert!(apply(&mut states, "problem", |set| set.removing(&id(number))));
        }
        apply(&mut states, "problem", |set| set.adding(&id(2_000)));

        let set = IdSet { states: &states, table: "problem" };
        let found: Vec<_> = (0..=2_000).filter(|number| set.contains(&id(*number))).collect();
        assert_eq!(found, [0, 1, 2, 3, 4, 2_000]);
        assert_eq!(set.len(), found.len());
        assert!(!set.contains("global") && states.len() <= 7);
    }

    #[test]
    fn the_stored_form_of_an_id_never_changes() {
        let states = States::new();
        let edits = IdSet { states: &states, table: "incident" }.adding("abcdef01");
        let [(name, Some(block))] = &edits[..] else { panic!("{edits:?}") };
        assert_eq!(name.to_string(), "ids_incident.0000000000000000");
        assert_eq!(block.ids, "q83vqigNLlo=");
    }
}
