//! Holds a transaction's key uses. Those of a large transaction go to a temporary file, partitioned
//! by key, so that they can be checked one partition at a time.

use std::collections::BTreeMap;
use std::io;
use std::num::{NonZeroU32, NonZeroU64};

use bytes::{Buf as _, BufMut as _};

use super::key_uses::{Effect, KeyUse, Location};
use crate::OracleError;
use crate::transaction::allowance::ScratchFile;
use crate::transaction::spill::reader::damaged;

/// Number of uses that stay in memory, which take 1.5 MiB.
const MEMORY_USES: usize = if cfg!(test) { 8 } else { 1 << 15 };

/// Uses of one partition that were written together.
struct Block {
    offset: u64,
    length: usize,
    checksum: u32,
}

pub(super) struct Partitions {
    memory: Vec<KeyUse>,
    /// Number of all uses.
    count: usize,
    file: ScratchFile,
    /// Number of bytes in `file`.
    written: u64,
    blocks: BTreeMap<u8, Vec<Block>>,
}

impl Partitions {
    pub(super) const fn new(file: ScratchFile) -> Self {
        Self { memory: Vec::new(), count: 0, file, written: 0, blocks: BTreeMap::new() }
    }

    pub(super) fn push(&mut self, used: KeyUse) -> Result<(), OracleError> {
        if self.memory.len() == MEMORY_USES {
            self.spill()?;
        }
        self.memory.push(used);
        self.count += 1;
        Ok(())
    }

    /// Returns true if `test` is true for a copy of a partition, which has every use of its keys.
    pub(super) fn any(
        &mut self,
        mut test: impl FnMut(&mut [KeyUse]) -> bool,
    ) -> Result<bool, OracleError> {
        if self.blocks.is_empty() {
            return Ok(test(&mut self.memory.clone()));
        }

        self.spill()?;
        for blocks in self.blocks.values() {
            if test(&mut read(&self.file, blocks, Vec::new()).map_err(unreadable)?) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the memory that the result of [`Self::load`] takes.
    pub(super) const fn loaded_bytes(&self) -> u64 {
        (self.count * size_of::<KeyUse>()) as u64
    }

    /// Returns all uses.
    pub(super) fn load(mut self) -> Result<Vec<KeyUse>, OracleError> {
        self.memory.reserve_exact(self.count - self.memory.len());
        read(&self.file, self.blocks.values().flatten(), self.memory).map_err(unreadable)
    }

    fn spill(&mut self) -> Result<(), OracleError> {
        self.memory.sort_unstable_by_key(partition);
        for uses in self.memory.chunk_by(|one, other| partition(one) == partition(other)) {
            let mut bytes = Vec::new();
            uses.iter().for_each(|used| encode(used, &mut bytes));
            self.file.write_at(&bytes, self.written)?;
            let checksum = crc_fast::crc32_iscsi(&bytes);
            let block = Block { offset: self.written, length: bytes.len(), checksum };
            self.blocks.entry(partition(&uses[0])).or_default().push(block);
            self.written += bytes.len() as u64;
        }
        self.memory.clear();
        Ok(())
    }
}

fn partition(used: &KeyUse) -> u8 {
    used.key[0] as u8
}

fn unreadable(error: io::Error) -> OracleError {
    damaged("the temporary file of its keys", error)
}

/// Appends the uses in `blocks` to `uses`.
fn read<'a>(
    file: &ScratchFile,
    blocks: impl IntoIterator<Item = &'a Block>,
    mut uses: Vec<KeyUse>,
) -> io::Result<Vec<KeyUse>> {
    for block in blocks {
        let mut bytes = vec![0; block.length];
        file.read_at(&mut bytes, block.offset)?;
        if crc_fast::crc32_iscsi(&bytes) != block.checksum {
            return Err(io::Error::other("a checksum does not match"));
        }
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            uses.push(decode(&mut rest)?);
        }
    }
    Ok(uses)
}

fn encode(used: &KeyUse, bytes: &mut Vec<u8>) {
    let KeyUse { key, index, effect, row, before, after } = *used;
    bytes.put_u64(key[0]);
    bytes.put_u64(key[1]);
    bytes.put_u32(index);
    bytes.put_u8(effect as u8);
    bytes.put_u64(row.map_or(0, |row| row.hash.get()));
    bytes.put_u32(row.map_or(0, |row| row.segment));
    bytes.put_u32(before.map_or(0, NonZeroU32::get));
    bytes.put_u32(after.map_or(0, NonZeroU32::get));
}

fn decode(bytes: &mut &[u8]) -> io::Result<KeyUse> {
    let key = [bytes.try_get_u64()?, bytes.try_get_u64()?];
    let index = bytes.try_get_u32()?;
    let number = bytes.try_get_u8()?;
    let effect = Effect::ALL.into_iter().find(|effect| *effect as u8 == number);
    let hash = bytes.try_get_u64()?;
    let segment = bytes.try_get_u32()?;
    Ok(KeyUse {
        key,
        index,
        effect: effect.ok_or(io::ErrorKind::InvalidData)?,
        row: NonZeroU64::new(hash).map(|hash| Location { hash, segment }),
        before: NonZeroU32::new(bytes.try_get_u32()?),
        after: NonZeroU32::new(bytes.try_get_u32()?),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::Code;
    use crate::transaction::allowance::Allowance;

    /// Returns four uses for each of 25 keys.
    fn uses() -> Vec<KeyUse> {
        let used = |index: u32| KeyUse {
            key: [u64::from(index % 25), u64::MAX],
            index,
            effect: Effect::ALL[index as usize % 5],
            row: NonZeroU64::new(u64::from(index % 3)).map(|hash| Location { hash, segment: 9 }),
            before: NonZeroU32::new(index % 4),
            after: NonZeroU32::new(index % 7),
        };
        (0..100).map(used).collect()
    }

    fn filled(directory: &Path) -> Result<Partitions, OracleError> {
        let mut partitions = Partitions::new(Allowance::sample(directory, 0, u64::MAX).file());
        uses().into_iter().try_for_each(|used| partitions.push(used))?;
        Ok(partitions)
    }

    #[test]
    fn a_large_transaction_is_checked_one_partition_at_a_time() {
        let mut sizes = Vec::new();
        let loaded = filled(&std::env::temp_dir()).unwrap().any(|uses| {
            sizes.push(uses.len());
            false
        });
        assert_eq!((loaded.unwrap(), sizes), (false, vec![4; 25]));
    }

    #[test]
    fn all_uses_are_loaded_unchanged() {
        let loaded = filled(&std::env::temp_dir()).unwrap().load();
        let mut loaded = loaded.unwrap();
        loaded.sort_by_key(|used| used.index);
        assert_eq!(loaded, uses());
    }

    #[test]
    fn a_damaged_or_unwritable_file_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let error = filled(&directory.path().join("missing")).err().unwrap();
        assert_eq!(error.code, Code::BufferExhausted);
        let mut partitions = filled(directory.path()).unwrap();
        partitions.file.write_at(&[1], 0).unwrap();
        assert_eq!(partitions.any(|_| false).unwrap_err().code, Code::Corruption);
    }
}
