//! The journal of long transactions, which holds their changes so that a restart need not mine them
//! again.
//!
//! Without it, the oldest open transaction holds back the point from which redo is read again. A
//! long or large transaction is therefore written to a topic in chunks, and its journaled changes
//! no longer hold the position back.
//!
//! # Crash safety
//! A task's records are acknowledged in order, and a position is stored only after all records
//! before it. Three rules ensure that a restart neither loses nor duplicates changes:
//!
//! - A chunk carries the position from before it takes effect. A stored position past a chunk's
//!   rows therefore proves that the chunk was written.
//! - The tombstones of a committed transaction wait until a stored position covers all its changes.
//!   Until they are emitted, the transaction counts as open. Otherwise a start from an older
//!   position would miss its chunks, or a start from a newer one would miss its COMMIT row.
//! - A transaction's tombstones go from the last chunk to the first, so that the remaining chunks
//!   are always a prefix without gaps.
//!
//! # Generations
//! Each start increments the stored position's generation and writes its chunks under the new one.
//!
//! A chunk with a later generation than the stored one comes from a run that stored no position, so
//! it is invalid. The next run starts from the same position and thus has the same generation. It
//! removes such chunks before it writes anything else, so the two runs never mix, however often the
//! task restarts.
//!
//! A chunk with the stored generation or an earlier one comes from a run that stored a position.
//! The resume point shows whether the chunk itself was acknowledged, because it never passes an
//! unacknowledged chunk.

mod flush;
pub mod load;
mod payload;
pub mod record;

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use super::entry::Entry;
use crate::{OracleError, RedoAddress, RedoPoint, RedoThread, TransactionKey};
use flush::ChunkRecords;
use record::{ChunkKey, JournalRecord};

/// The thresholds and chunk size for journaling transactions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JournalSettings {
    /// `cdc.topic.prefix`, which distinguishes connectors that share a journal topic.
    pub server: String,
    /// `cdc.txjournal.threshold.ms`: a transaction is journaled at this age, and again whenever its
    /// last chunk reaches this age.
    pub threshold: Duration,
    /// `cdc.txjournal.threshold.events`: a transaction is journaled when it has more unjournaled
    /// changes than this.
    pub threshold_changes: u64,
    /// Approximate size of a chunk's payload before base64 encoding, derived from
    /// `cdc.txjournal.chunk.max.bytes`.
    pub chunk_bytes: usize,
}

/// The transactions that are in the journal.
#[derive(Debug)]
pub struct Journal {
    settings: JournalSettings,
    /// The number of this task run (its generation), which is written into each chunk.
    generation: u64,
    open: HashMap<TransactionKey, Journaled>,
    ended: BTreeMap<TransactionKey, Ended>,
}

/// An open transaction that is in the journal.
#[derive(Clone, Debug)]
pub(super) struct Journaled {
    /// The generation (task run) that wrote each chunk, indexed by chunk number.
    pub(super) chunks: Vec<u64>,
    /// The redo position at which the transaction's last journal chunk ends.
    pub(super) last: RedoPoint,
    /// Number of journaled changes.
    pub(super) changes: u64,
    /// Time at which the transaction's last journal chunk was written. For a transaction restored
    /// from the journal, this is initially the task's start time.
    pub(super) written: Instant,
    /// The extent of the rows restored from the journal at startup, by thread.
    pub(super) restored: BTreeMap<RedoThread, Restored>,
}

/// The point up to which a transaction's rows in one redo thread were restored from the journal
/// topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Restored {
    /// The address of the last restored row.
    pub(super) through: RedoAddress,
    /// Number of restored rows at the redo address `through`.
    ///
    /// An array DELETE yields many rows with one address, and a journal chunk may end between them.
    /// Only the rows that were not restored must be taken from the redo.
    pub(super) rows: u64,
}

impl Restored {
    /// Returns true if the next mined row at this address was already restored.
    fn has(&mut self, address: RedoAddress) -> bool {
        // At the last restored address, only `rows` rows are skipped. Each call uses up one.
        let is_last =
            address == self.through && rule!("journal.one_address", self.rows > 0 => true);
        self.rows = self.rows.saturating_sub(u64::from(is_last));
        address < self.through || is_last
    }
}

/// The way a transaction in the journal ended. Its chunks can be deleted once a stored position
/// reflects that end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The transaction committed at this row. Its chunks can be deleted once a stored position
    /// covers all changes of the commit.
    Committed(RedoPoint),
    /// The transaction was discarded as orphaned or too old. Its chunks can be deleted once a
    /// stored position lists it as released.
    Released,
}

#[derive(Debug)]
struct Ended {
    end: End,
    chunks: Vec<u64>,
    /// The redo positions from which a restart must read this finished transaction. They apply
    /// until its records have been deleted from the journal topic.
    bounds: Vec<RedoPoint>,
}

impl Journal {
    /// Creates an empty journal.
    pub fn new(settings: JournalSettings, generation: u64) -> Self {
        Self::with(settings, generation, HashMap::new())
    }

    pub(super) const fn with(
        settings: JournalSettings,
        generation: u64,
        open: HashMap<TransactionKey, Journaled>,
    ) -> Self {
        Self { settings, generation, open, ended: BTreeMap::new() }
    }

    /// Returns true if an open transaction has chunks in the journal topic.
    ///
    /// A ROLLBACK row whose transaction ID lacks its sequence number does not end such a
    /// transaction, because the chunks cannot be removed atomically.
    pub fn contains(&self, key: TransactionKey) -> bool {
        self.open.contains_key(&key)
    }

    /// Returns the number of open transactions in the journal.
    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns true if no open transaction is in the journal.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns true if a mined row was already restored from the journal and must be skipped. Call
    /// it once per row, in order.
    pub(crate) fn has_row(&mut self, key: TransactionKey, row: &RedoPoint) -> bool {
        let restored = self.open.get_mut(&key).map(|journaled| &mut journaled.restored);
        let restored = restored.and_then(|restored| restored.get_mut(&row.thread));
        restored.zip(row.address).is_some_and(|(restored, address)| restored.has(address))
    }

    /// Returns true if a redo row with a piece of a large object belongs to a change that was
    /// restored from the journal topic.
    ///
    /// Unlike `has_row`, this method does not count rows, because pieces share redo addresses with
    /// each other and with their row change.
    pub(crate) fn has_piece(&self, key: TransactionKey, row: &RedoPoint) -> bool {
        let restored = self.open.get(&key).and_then(|it| it.restored.get(&row.thread));
        restored.zip(row.address).is_some_and(|(restored, address)| address <= restored.through)
    }

    /// Returns true if a transaction must be written to the journal now.
    pub fn is_due(&self, entry: &Entry, now: Instant) -> bool {
        if self.ended.contains_key(&entry.key()) || !entry.has_frames_to_journal() {
            return false;
        }
        let journaled = self.open.get(&entry.key());
        let since = journaled.map_or(entry.opened(), |journaled| journaled.written);
        let written = journaled.map_or(0, |journaled| journaled.changes);
        let changes = entry.changes().saturating_sub(written);
        now.saturating_duration_since(since) >= self.settings.threshold
            || changes > self.settings.threshold_changes
    }

    /// Returns the chunks for a transaction's changes and undo rows that are not yet in the
    /// journal. After emitting all chunks, the caller must call `Buffer::journaled`.
    ///
    /// # Errors
    /// Fails if the frames cannot be read back from disk. Reading each chunk can fail in the same
    /// way.
    pub fn flush<'a>(
        &'a mut self,
        entry: &'a Entry,
        now: Instant,
    ) -> Result<ChunkRecords<'a>, OracleError> {
        let frames = entry.frames_to_journal()?;
        let journaled = self.open.entry(entry.key()).or_insert_with(|| Journaled {
            chunks: Vec::new(),
            last: entry.first(),
            changes: 0,
            written: now,
            restored: BTreeMap::new(),
        });
        journaled.written = now;
        journaled.changes = entry.changes();
        Ok(ChunkRecords::new(&self.settings, self.generation, journaled, entry, frames))
    }

    /// Records that a transaction is about to commit. Its chunks stay until a stored position
    /// covers the commit.
    pub fn committed(&mut self, entry: &Entry, commit: RedoPoint) {
        let Some(journaled) = self.open.remove(&entry.key()) else { return };
        let bounds = entry.bounds().chain([commit]).collect();
        let ended = Ended { end: End::Committed(commit), chunks: journaled.chunks, bounds };
        self.ended.insert(entry.key(), ended);
    }

    /// Records that a transaction was discarded as orphaned or too old. Its chunks stay until a
    /// stored position lists it as released.
    pub fn released(&mut self, key: TransactionKey) {
        let Some(journaled) = self.open.remove(&key) else { return };
        let ended = Ended { end: End::Released, chunks: journaled.chunks, bounds: Vec::new() };
        self.ended.insert(key, ended);
    }

    /// Returns the tombstones for the journal chunks of a transaction that was rolled back.
    ///
    /// The tombstones must carry the position from before the ROLLBACK row. A restart that still
    /// finds some of the chunks then reads that row again.
    pub(crate) fn rolled_back(&mut self, key: TransactionKey) -> Vec<JournalRecord> {
        let journaled = self.open.remove(&key);
        journaled.map_or_else(Vec::new, |journaled| self.tombstones_of(key, &journaled.chunks))
    }

    /// Returns the committed or discarded transactions that still have journal chunks. The chunks
    /// can be deleted only after a stored position records the commit or the discard.
    pub fn ended(&self) -> impl Iterator<Item = (TransactionKey, End)> + '_ {
        self.ended.iter().map(|(key, ended)| (*key, ended.end))
    }

    /// Returns tombstones for the chunks of transactions whose end is now covered by a stored
    /// position, and forgets those transactions.
    pub(crate) fn tombstones(
        &mut self,
        mut is_stored: impl FnMut(TransactionKey, End) -> bool,
    ) -> Vec<JournalRecord> {
        let stored: Vec<TransactionKey> =
            self.ended().filter(|(key, end)| is_stored(*key, *end)).map(|(key, _)| key).collect();
        let removed = stored.into_iter().filter_map(|key| Some((key, self.ended.remove(&key)?)));
        let removed: Vec<_> = removed.collect();
        let tombstones =
            removed.iter().flat_map(|(key, ended)| self.tombstones_of(*key, &ended.chunks));
        tombstones.collect()
    }

    /// Returns the redo positions that a restart needs for finished transactions whose records are
    /// still in the journal topic. The stored offset must not advance past these positions.
    pub(crate) fn open_bounds(&self) -> impl Iterator<Item = RedoPoint> + '_ {
        self.ended.values().flat_map(|ended| ended.bounds.iter().copied())
    }

    fn tombstones_of(&self, key: TransactionKey, chunks: &[u64]) -> Vec<JournalRecord> {
        let chunk = |(number, generation): (u32, &u64)| ChunkKey {
            server: self.settings.server.clone(),
            transaction: key,
            number,
            generation: *generation,
        };
        let mut tombstones: Vec<_> =
            (0..).zip(chunks).map(|numbered| chunk(numbered).tombstone()).collect();
        if rule!("journal.last_first", true => false) {
            tombstones.reverse();
        }
        tombstones
    }
}
