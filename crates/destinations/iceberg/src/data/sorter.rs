//! Sorts more rows than the memory holds. Each full buffer is spilled as a sorted run, and one
//! merge of all runs then returns the rows in order.

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::packed::{pack_row, unpack_row};
use super::spill::{Spill, disk_failure};
use super::{Row, Value};
use crate::error::Result;

/// The number of runs that one merge reads at once.
const MAX_RUNS: usize = 1024;
/// All spills together take at most a quarter of the free space, because the log shares their disk.
const FREE_SPACE_DIVISOR: u64 = 4;

/// The size of the spills of all tables and sinks. With a limit for each, many could fill the disk.
static ALL_SPILLED_BYTES: AtomicU64 = AtomicU64::new(0);

/// The places of a key and its packed row in the buffer.
struct Record {
    key: Range<usize>,
    row: Range<usize>,
}

/// Rows with their keys, which are compared as bytes.
#[derive(Default)]
pub(crate) struct Sorter {
    buffer: Vec<u8>,
    records: Vec<Record>,
    spill: Option<Spill>,
}

impl Sorter {
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.len() + size_of_val(self.records.as_slice())
    }

    pub(crate) fn spilled_bytes(&self) -> u64 {
        self.spill.as_ref().map_or(0, Spill::bytes)
    }

    pub(crate) fn push(&mut self, key: &[u8], row: &[Value]) {
        let key_start = self.buffer.len();
        self.buffer.extend_from_slice(key);
        let row_start = self.buffer.len();
        pack_row(row, &mut self.buffer);
        self.records.push(Record { key: key_start..row_start, row: row_start..self.buffer.len() });
    }

    /// Returns false if the buffer would exceed a limit of the spills, so that the rows must be
    /// drained.
    pub(crate) fn may_spill(&self, folder: &Path) -> bool {
        let runs = self.spill.as_ref().map_or(0, Spill::run_count);
        let disk = rustix::fs::statvfs(folder);
        let free_bytes = disk.map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let spill_bytes = ALL_SPILLED_BYTES.load(Ordering::Relaxed) + self.buffered_bytes() as u64;
        is_within_limits(runs, spill_bytes, free_bytes)
    }

    /// Moves the buffered rows to a temporary file in `folder`. A failure loses all rows, so the
    /// caller must not continue with this sorter.
    pub(crate) fn spill(&mut self, folder: &Path) -> Result<()> {
        let mut spill = match self.spill.take() {
            Some(spill) => spill,
            None => Spill::create(folder, &ALL_SPILLED_BYTES)?,
        };
        self.write_run(&mut spill)?;
        self.spill = Some(spill);
        Ok(())
    }

    fn write_run(&mut self, spill: &mut Spill) -> Result<()> {
        let (buffer, records) = self.take_sorted();
        spill.append_run(records.into_iter().map(|it| [&buffer[it.key], &buffer[it.row]]))
    }

    fn take_sorted(&mut self) -> (Bytes, Vec<Record>) {
        let buffer = std::mem::take(&mut self.buffer);
        let mut records = std::mem::take(&mut self.records);
        records.sort_unstable_by_key(|record| &buffer[record.key.clone()]);
        (buffer.into(), records)
    }

    /// Calls `visit` with each key and its row, in the order of the keys. `memory_bytes` is the
    /// budget for the read buffers of a merge.
    pub(crate) fn drain(
        mut self,
        memory_bytes: usize,
        mut visit: impl FnMut(&[u8], &[Value]) -> Result<()>,
    ) -> Result<()> {
        if let Some(mut spill) = self.spill.take() {
            self.write_run(&mut spill)?;
            return spill.merge(memory_bytes, |key, packed| visit(key, &unpack(packed)?));
        }

        let (buffer, records) = self.take_sorted();
        for Record { key, row } in records {
            visit(&buffer[key], &unpack(buffer.slice(row))?)?;
        }
        Ok(())
    }
}

const fn is_within_limits(runs: usize, spill_bytes: u64, free_bytes: u64) -> bool {
    runs < MAX_RUNS && spill_bytes <= free_bytes / FREE_SPACE_DIVISOR
}

fn unpack(packed: Bytes) -> Result<Row> {
    unpack_row(packed).ok_or_else(|| disk_failure("a row is damaged"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spill_leaves_most_of_the_disk_free() {
        assert!(is_within_limits(0, 25, 100));
        assert!(!is_within_limits(0, 26, 100));
    }
}
