//! Loads open transactions from the journal topic at task start. A first pass over the topic finds
//! the valid records. A second pass decodes their changes, one record at a time.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use super::payload::{begin, end, frames};
use super::record::{ChunkHead, ChunkKey, JournalRecord, damaged};
use super::{Journal, JournalSettings, Journaled, Restored};
use crate::transaction::entry::Start;
use crate::transaction::spill::frame::Frame;
use crate::{OracleError, RedoAddress, RedoPoint, RedoThread, Scn, TransactionKey};

/// The parts of the stored position that the journal loader needs.
pub(crate) trait StoredPosition {
    /// Returns the position's journal generation, the number of the task run that stored it.
    fn generation(&self) -> u64;

    /// Returns the point from which a thread's redo is read again, inclusive.
    fn resume(&self, thread: RedoThread) -> RedoPoint;

    /// Returns true if the position lists the transaction as discarded, because it was orphaned or
    /// too old.
    fn is_released(&self, key: TransactionKey) -> bool;
}

/// An index of the chunks in the journal topic, built in the first of two passes over the topic.
/// The last record for a key wins.
#[derive(Debug)]
pub(crate) struct JournalIndex {
    server: String,
    chunks: BTreeMap<ChunkKey, IndexedChunk>,
}

/// A chunk found in the topic.
#[derive(Debug)]
struct IndexedChunk {
    /// The offset of the chunk's record.
    place: u64,
    head: ChunkHead,
}

/// A transaction and a chunk number.
type ChunkId = (TransactionKey, u32);

/// Counts of the unneeded journal chunks, by reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct StaleChunks {
    /// Number of journal chunks written by a task run that never stored a position.
    pub unacknowledged: u64,
    /// Number of journal chunks that a later task run wrote again.
    pub superseded: u64,
    /// Number of chunks whose rows will all be read from the redo again.
    pub mined_again: u64,
    /// Number of chunks of transactions that were discarded as orphaned or too old.
    pub released: u64,
}

/// Summary of a transaction that a start restores from the journal, for operators.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Returning {
    /// The transaction's key.
    pub key: TransactionKey,
    /// The user who began the transaction, if the redo records it.
    pub user: Option<String>,
    /// The SCN at which the transaction began.
    pub first: Scn,
    /// The SCN at which the transaction's last journal chunk ends.
    pub last: Scn,
    /// Number of the transaction's chunks in the journal topic.
    pub chunks: usize,
    /// Number of changes in the transaction's journal chunks.
    pub changes: u64,
}

/// The result of the first pass over the journal topic: the records that a restart needs. It is
/// used in the second pass to decode the changes and undo rows of those records.
#[derive(Debug)]
pub(crate) struct JournalPlan {
    /// Valid chunks that have not been read yet.
    unread: BTreeMap<ChunkId, (ChunkKey, IndexedChunk)>,
    transactions: HashMap<TransactionKey, Journaled>,
    starts: Vec<(TransactionKey, Start)>,
    tombstones: Vec<JournalRecord>,
    stale: StaleChunks,
}

impl JournalIndex {
    /// Creates an empty index for the connector with this `cdc.topic.prefix`.
    pub(crate) fn new(server: impl Into<String>) -> Self {
        Self { server: server.into(), chunks: BTreeMap::new() }
    }

    /// Adds a record of the journal topic to the index. `place` is the record's offset in the
    /// topic.
    ///
    /// # Errors
    /// Fails with CDC-4002 if the record cannot be parsed.
    pub(crate) fn add(&mut self, place: u64, record: &JournalRecord) -> Result<(), OracleError> {
        let key = ChunkKey::decode(&record.key)?;
        if key.server != self.server {
            return Ok(());
        }
        match &record.value {
            Some(value) => {
                let (head, _) = ChunkHead::decode(&key, value)?;
                self.chunks.insert(key, IndexedChunk { place, head });
            }
            None => drop(self.chunks.remove(&key)),
        }
        Ok(())
    }

    /// Determines which records of the journal topic a restart from the stored position needs.
    /// `now` is used as the time at which each restored transaction was last journaled.
    ///
    /// # Errors
    /// Fails with CDC-4002 if a transaction has a missing chunk.
    pub(crate) fn plan(
        self,
        position: &dyn StoredPosition,
        now: Instant,
    ) -> Result<JournalPlan, OracleError> {
        let mut plan = JournalPlan {
            unread: BTreeMap::new(),
            transactions: HashMap::new(),
            starts: Vec::new(),
            tombstones: Vec::new(),
            stale: StaleChunks::default(),
        };
        // Visit each transaction's chunks from last to first, and for one chunk number the newest
        // generation first.
        for (key, found) in self.chunks.into_iter().rev() {
            match plan.staleness(&key, &found.head, position) {
                Some(counter) => {
                    *counter += 1;
                    plan.tombstones.push(key.tombstone());
                }
                None => {
                    plan.unread.insert((key.transaction, key.number), (key, found));
                }
            }
        }
        plan.join(now)?;
        Ok(plan)
    }
}

impl JournalPlan {
    /// Returns the counter in `StaleChunks` for the reason why a journal record is obsolete.
    /// Returns `None` if the record is still needed.
    fn staleness(
        &mut self,
        key: &ChunkKey,
        head: &ChunkHead,
        position: &dyn StoredPosition,
    ) -> Option<&mut u64> {
        let counts = &mut self.stale;
        if rule!("journal.fencing", key.generation > position.generation() => false) {
            Some(&mut counts.unacknowledged)
        } else if rule!("journal.released", position.is_released(key.transaction) => false) {
            Some(&mut counts.released)
        } else if rule!("journal.mined_again", is_mined_again(head, &position.resume(head.thread())) => false)
        {
            Some(&mut counts.mined_again)
        } else if self.unread.contains_key(&(key.transaction, key.number)) {
            Some(&mut counts.superseded)
        } else {
            None
        }
    }

    /// Groups the chunks by transaction. Checks that their numbers have no gap, and that each
    /// starts where the previous one ends.
    fn join(&mut self, now: Instant) -> Result<(), OracleError> {
        for (key, IndexedChunk { head, .. }) in self.unread.values() {
            let journaled = self.transactions.entry(key.transaction).or_insert_with(|| {
                self.starts.extend(head.start.clone().map(|start| (key.transaction, start)));
                Journaled {
                    chunks: Vec::new(),
                    last: head.first,
                    changes: 0,
                    written: now,
                    restored: BTreeMap::new(),
                }
            });

            // For the first chunk, neither `previous_end` nor `head.after` has a value.
            let previous_end = journaled.chunks.last().map(|_| journaled.last);
            let missing = journaled.chunks.len();
            if rule!("journal.hole", key.number as usize != missing => false) {
                let why = format!(
                    "the preceding chunk {missing} is missing; the transaction began at SCN {}",
                    start_scn(head)
                );
                return Err(damaged(key, &why));
            }

            if head.after.map(place) != previous_end.map(place) {
                return Err(damaged(
                    key,
                    &"the chunk does not start where the previous chunk ends",
                ));
            }

            journaled.chunks.push(key.generation);
            journaled.last = head.last;
            journaled.changes += head.events;
        }
        Ok(())
    }

    /// Returns tombstones for the journal records that are no longer needed.
    ///
    /// The task must emit these tombstones before any other record, with the position that it
    /// loaded at startup. Storing a position of the new run first could make the obsolete records
    /// appear valid.
    pub(crate) fn tombstones(&self) -> &[JournalRecord] {
        &self.tombstones
    }

    /// Returns the counts of stale chunks, by reason.
    pub(crate) const fn stale(&self) -> StaleChunks {
        self.stale
    }

    /// Returns the keys of the transactions to restore.
    pub(crate) fn transactions(&self) -> impl Iterator<Item = TransactionKey> + '_ {
        self.transactions.keys().copied()
    }

    /// Returns summaries of the transactions to restore. Call it before the first call of `frames`.
    pub(crate) fn returning(&self) -> Vec<Returning> {
        let firsts = self.unread.values().filter(|(key, _)| key.number == 0);
        let summarize = |(key, IndexedChunk { head, .. }): &(ChunkKey, IndexedChunk)| {
            let Journaled { chunks, last, changes, .. } =
                self.transactions.get(&key.transaction)?;
            let user = head.start.as_ref().and_then(|start| start.user.clone());
            let first = start_scn(head);
            let last = last.scn;
            let chunks = chunks.len();
            Some(Returning { key: key.transaction, user, first, last, chunks, changes: *changes })
        };
        firsts.filter_map(summarize).collect()
    }

    /// Returns the first redo row of each valid chunk, by transaction. Call it before the first
    /// call of `frames`.
    pub(crate) fn firsts(&self) -> BTreeMap<TransactionKey, Vec<RedoPoint>> {
        let mut firsts = BTreeMap::<_, Vec<_>>::new();
        for (key, found) in self.unread.values() {
            firsts.entry(key.transaction).or_default().push(found.head.first);
        }
        firsts
    }

    /// Returns the START rows of the transactions to restore. They must be added to the buffer
    /// before the transactions' changes.
    pub(crate) fn starts(&self) -> &[(TransactionKey, Start)] {
        &self.starts
    }

    /// Returns the frames (changes and undo rows) of a journal record in the second pass, or `None`
    /// if the record is not a valid chunk. `place` is its offset in the topic. The frames must be
    /// added to the buffer in this order.
    ///
    /// # Errors
    /// Fails with CDC-4002 if the chunk is corrupt.
    pub(crate) fn frames(
        &mut self,
        place: u64,
        record: &JournalRecord,
    ) -> Result<Option<(TransactionKey, Vec<Frame>)>, OracleError> {
        let Some(value) = &record.value else { return Ok(None) };
        let key = ChunkKey::decode(&record.key)?;
        let id = (key.transaction, key.number);
        let found = self.unread.get(&id);
        if !found.is_some_and(|(wanted, found)| *wanted == key && found.place == place) {
            return Ok(None);
        }
        self.check_order(&key)?;
        self.unread.remove(&id);
        let (head, payload) = ChunkHead::decode(&key, value)?;
        let frames = frames(&key, &head, &payload)?;
        if let Some(journaled) = self.transactions.get_mut(&key.transaction) {
            frames.iter().for_each(|frame| restore(&mut journaled.restored, frame));
        }
        Ok(Some((key.transaction, frames)))
    }

    fn check_order(&self, key: &ChunkKey) -> Result<(), OracleError> {
        let earlier_chunks = (key.transaction, 0)..(key.transaction, key.number);
        match self.unread.range(earlier_chunks).next() {
            Some(((_, earlier), _)) => {
                Err(damaged(key, &format!("the chunk precedes chunk {earlier} in the topic")))
            }
            None => Ok(()),
        }
    }

    /// Returns the journal for this task run. Call it after the second pass over the journal topic.
    ///
    /// The caller must then mark the [`transactions`](Self::transactions) as journaled in the
    /// buffer.
    ///
    /// # Errors
    /// Fails with CDC-4002 if a valid chunk was not seen in the second pass.
    pub(crate) fn into_journal(
        self,
        settings: JournalSettings,
        generation: u64,
    ) -> Result<Journal, OracleError> {
        if let Some((key, _)) = self.unread.values().next() {
            return Err(damaged(key, &"the chunk disappeared while the journal was being loaded"));
        }
        Ok(Journal::with(settings, generation, self.transactions))
    }
}

/// Returns the SCN and address, which identify a row within a transaction.
const fn place(point: RedoPoint) -> (Scn, Option<RedoAddress>) {
    (point.scn, point.address)
}

/// Returns true if a journal record (chunk) is not needed, because a restart reads all of its rows
/// from the redo again.
///
/// If the restart resumes from an SCN without a redo address, this holds only if the whole
/// transaction began at or after that SCN. A transaction begins at its START row, or at its first
/// row if no START row was read.
///
/// An older transaction may have rows that were written late with a lower SCN, which the restart
/// would miss. Its chunks are therefore restored, and any rows that are mined again are skipped.
fn is_mined_again(head: &ChunkHead, resume: &RedoPoint) -> bool {
    match head.first.address.zip(resume.address) {
        Some((first, resume)) => first >= resume,
        None => start_scn(head) >= resume.scn,
    }
}

/// Returns the SCN at which a chunk's transaction began.
fn start_scn(head: &ChunkHead) -> Scn {
    head.start.as_ref().map_or(head.first_captured.scn, |start| start.at.scn)
}

/// Records that a change or undo row was restored from the journal topic, so that it is skipped if
/// it is read from the redo again.
fn restore(restored: &mut BTreeMap<RedoThread, Restored>, frame: &Frame) {
    let Some(address) = end(frame).address.or(begin(frame).address) else { return };
    let new = Restored { through: address, rows: 0 };
    let known = restored.entry(begin(frame).thread).or_insert(new);
    if address > known.through {
        *known = new;
    }
    known.rows += u64::from(address == known.through);
}
