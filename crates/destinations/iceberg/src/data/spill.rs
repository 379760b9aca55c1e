//! Stores sorted runs of packed rows in one temporary file, and merges them.
//!
//! A run is one buffer of rows in the order of their keys. The file has no name, so even a crash leaves
//! nothing on the disk.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::error::{Error, Result};

const MIN_BUFFER_BYTES: usize = 512;
const MAX_BUFFER_BYTES: usize = 256 << 10;

/// The file of runs. A run alternates keys and rows. Each such part follows its length, a `u64`.
pub(super) struct Spill {
    file: File,
    /// The bytes of the file that each run occupies.
    runs: Vec<Range<u64>>,
    /// The size of all spills that share a limit. It includes this one until it is dropped.
    total_bytes: &'static AtomicU64,
}

impl Spill {
    pub(super) fn create(folder: &Path, total_bytes: &'static AtomicU64) -> Result<Self> {
        let file = tempfile::tempfile_in(folder).map_err(disk_failure)?;
        Ok(Self { file, runs: Vec::new(), total_bytes })
    }

    pub(super) fn run_count(&self) -> usize {
        self.runs.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.runs.last().map_or(0, |run| run.end)
    }

    /// Adds a run of `[key, row]` pairs, which must be in the order of the keys.
    pub(super) fn append_run<'a>(
        &mut self,
        records: impl Iterator<Item = [&'a [u8]; 2]>,
    ) -> Result<()> {
        let mut run = self.bytes()..self.bytes();
        let mut writer = BufWriter::with_capacity(MAX_BUFFER_BYTES, &self.file);
        for part in records.flatten() {
            let length = (part.len() as u64).to_le_bytes();
            writer.write_all(&length).map_err(disk_failure)?;
            writer.write_all(part).map_err(disk_failure)?;
            run.end += (length.len() + part.len()) as u64;
        }

        writer.flush().map_err(disk_failure)?;
        self.total_bytes.fetch_add(run.end - run.start, Ordering::Relaxed);
        self.runs.push(run);
        Ok(())
    }

    /// Calls `visit` with each key and its row, in the order of the keys. The runs share `memory_bytes`.
    pub(super) fn merge(
        &self,
        memory_bytes: usize,
        mut visit: impl FnMut(&[u8], Bytes) -> Result<()>,
    ) -> Result<()> {
        let share = memory_bytes / self.runs.len().max(1);
        let mut readers = Vec::new();
        // Holds each run's next key. The row stays in the file until its turn, because it can be large.
        let mut next_keys = BinaryHeap::new();
        for (run, unread) in self.runs.iter().cloned().enumerate() {
            let mut reader = BufReader::with_capacity(
                share.clamp(MIN_BUFFER_BYTES, MAX_BUFFER_BYTES),
                Run { file: &self.file, unread },
            );
            next_keys.extend(read_key(&mut reader)?.map(|key| Reverse((key, run))));
            readers.push(reader);
        }

        while let Some(Reverse((key, run))) = next_keys.pop() {
            let reader = &mut readers[run];
            visit(&key, read_part(reader)?.into())?;
            next_keys.extend(read_key(reader)?.map(|key| Reverse((key, run))));
        }
        Ok(())
    }
}

impl Drop for Spill {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.bytes(), Ordering::Relaxed);
    }
}

/// Reads one run, with a position of its own in the shared file.
struct Run<'a> {
    file: &'a File,
    unread: Range<u64>,
}

impl Read for Run<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = buffer.len().min((self.unread.end - self.unread.start) as usize);
        self.file.read_exact_at(&mut buffer[..count], self.unread.start)?;
        self.unread.start += count as u64;
        Ok(count)
    }
}

/// Returns `None` at the end of the run.
fn read_key(reader: &mut BufReader<Run<'_>>) -> Result<Option<Vec<u8>>> {
    if reader.fill_buf().map_err(disk_failure)?.is_empty() {
        return Ok(None);
    }
    read_part(reader).map(Some)
}

fn read_part(reader: &mut BufReader<Run<'_>>) -> Result<Vec<u8>> {
    let mut length = [0; size_of::<u64>()];
    reader.read_exact(&mut length).map_err(disk_failure)?;
    let length = u64::from_le_bytes(length);
    // The buffer has read ahead, so the run's end serves as a loose bound for the allocation.
    if length > reader.get_ref().unread.end {
        return Err(disk_failure("a length is damaged"));
    }

    let mut part = vec![0; length as usize];
    reader.read_exact(&mut part).map_err(disk_failure)?;
    Ok(part)
}

pub(super) fn disk_failure(cause: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("cannot sort rows on the server's disk: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spill_counts_in_the_total_until_it_is_dropped_and_has_no_name() {
        static TOTAL: AtomicU64 = AtomicU64::new(0);
        let folder = tempfile::tempdir().unwrap();
        let record: [&[u8]; 2] = [b"key", b"row"];
        let mut first = Spill::create(folder.path(), &TOTAL).unwrap();
        let mut second = Spill::create(folder.path(), &TOTAL).unwrap();
        first.append_run(std::iter::once(record)).unwrap();
        first.append_run(std::iter::once(record)).unwrap();
        second.append_run(std::iter::once(record)).unwrap();

        assert_eq!(TOTAL.load(Ordering::Relaxed), 3 * second.bytes());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);

        drop(first);
        assert_eq!(TOTAL.load(Ordering::Relaxed), second.bytes());
    }
}
