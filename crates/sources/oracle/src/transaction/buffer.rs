//! The buffer of open transactions.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Instant;

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_TASK;

use super::allowance::Allowance;
use super::bounds::OpenBounds;
use super::entry::{Entry, EntrySummary, Start};
use super::meter::Meter;
use super::spill::file::{SpillDirectory, SpillError};
use super::spill::frame::Frame;
use super::undo::{Undo, UndoCounts};
use crate::{Change, Changes, Code, Committed, OracleError, RedoPoint, TransactionKey, Xid};

/// Memory and disk limits for open transactions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BufferSettings {
    /// `cdc.buffer.memory.max.bytes`: the memory limit, above which the largest transactions spill
    /// to disk.
    pub memory_max_bytes: u64,
    /// `cdc.buffer.spill.dir`: a directory that no other connector uses.
    pub spill_dir: PathBuf,
    /// `cdc.buffer.spill.max.bytes`: the disk limit, above which the task stops.
    pub spill_max_bytes: u64,
}

/// Cumulative counters of the buffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct BufferCounts {
    /// Transactions that were opened.
    pub opened: u64,
    /// Transactions that committed.
    pub committed: u64,
    /// Number of transactions that were rolled back, or discarded as orphaned or too old.
    pub dropped: u64,
    /// Transactions that were moved to disk.
    pub spilled: u64,
    /// Outcomes of the undo rows of transactions that have ended.
    pub undo: UndoCounts,
}

/// The buffer of open transactions. Their changes are held in memory up to a limit, and on disk
/// beyond it.
#[derive(Debug)]
pub(crate) struct Buffer {
    entries: HashMap<TransactionKey, Entry>,
    starts: Starts,
    bounds: OpenBounds,
    memory: Meter,
    memory_max: u64,
    directory: SpillDirectory,
    counts: BufferCounts,
}

impl Buffer {
    /// Creates an empty buffer, and removes files that an earlier run left in the spill directory.
    ///
    /// # Errors
    /// Fails with CDC-4001 if the directory cannot be created or cleared.
    pub(crate) fn new(settings: &BufferSettings) -> Result<Self, OracleError> {
        let directory = SpillDirectory::open(&settings.spill_dir, settings.spill_max_bytes)
            .map_err(|error| exhausted(&error, &[]))?;
        Ok(Self {
            entries: HashMap::new(),
            starts: Starts::default(),
            bounds: OpenBounds::default(),
            memory: Meter::default(),
            memory_max: settings.memory_max_bytes,
            directory,
            counts: BufferCounts::default(),
        })
    }

    /// Records a transaction's START row. The transaction is not opened in the buffer yet, because
    /// most transactions change no captured row.
    pub(crate) fn start(&mut self, key: TransactionKey, start: Start) {
        if rule!("xid.zero_start", !key.xid.is_zero() => true) {
            self.starts.put(key, start);
        }
    }

    /// Returns true if the START row of an open transaction was recorded.
    pub(crate) fn has_start(&self, key: TransactionKey) -> bool {
        self.starts.get(key).is_some()
    }

    /// Adds a change to its transaction. The first change opens the transaction.
    ///
    /// # Errors
    /// Fails with CDC-3002 if the transaction ID is invalid, and with CDC-4001 if the disk is full.
    pub(crate) fn add(
        &mut self,
        key: TransactionKey,
        change: Change,
        now: Instant,
    ) -> Result<(), OracleError> {
        let at = change.at;
        let entry = match self.entries.get_mut(&key) {
            Some(entry) => entry,
            None => self.open(key, at, now)?,
        };
        let is_bound = entry.is_bound_in(at.thread);
        entry.add(change);
        let is_write_due = entry.is_write_due();
        if !is_bound {
            self.bounds.insert(key, &at);
        }
        self.enforce_memory_limit(key, is_write_due)
    }

    fn open(
        &mut self,
        key: TransactionKey,
        first: RedoPoint,
        now: Instant,
    ) -> Result<&mut Entry, OracleError> {
        if key.xid.is_zero() || key.xid.is_partial() {
            return Err(no_transaction(key, first));
        }
        let start = self.starts.get(key).cloned();
        let entry = Entry::open(key, first, start, now, self.memory.holder());
        self.bounds.insert(key, &first);
        self.counts.opened += 1;
        Ok(self.entries.entry(key).or_insert(entry))
    }

    /// Applies an undo row to its transaction. If the transaction is not buffered, the row is only
    /// counted.
    ///
    /// # Errors
    /// Fails with CDC-3002 if spilled changes cannot be read back, and with CDC-4001 if the disk is
    /// full.
    pub(crate) fn undo(&mut self, key: TransactionKey, undo: &Undo) -> Result<(), OracleError> {
        let Some(entry) = self.entries.get_mut(&key) else {
            self.counts.undo.unmatched += 1;
            return Ok(());
        };
        let is_bound = entry.is_bound_in(undo.at.thread);
        entry.undo(undo)?;
        let is_write_due = entry.is_write_due();
        if !is_bound {
            self.bounds.insert(key, &undo.at);
        }
        self.enforce_memory_limit(key, is_write_due)
    }

    /// Removes a committed transaction and returns it, or `None` if it had no captured change. If
    /// all its changes were undone, it is returned empty. Its memory and spill file are released
    /// when the result is dropped.
    ///
    /// # Errors
    /// Fails with CDC-3002 if spilled changes cannot be read back. Reading each change can fail in
    /// the same way.
    pub(crate) fn commit(
        &mut self,
        key: TransactionKey,
        commit: RedoPoint,
        time_us: i64,
    ) -> Result<Option<Committed>, OracleError> {
        self.starts.remove(key);
        let Some(entry) = self.entries.get_mut(&key) else { return Ok(None) };
        entry.settle()?;
        let Some(entry) = self.take(key) else { return Ok(None) };
        self.counts.committed += 1;
        entry.into_committed(commit, time_us).map(Some)
    }

    /// Removes the changes of a transaction that commits, and leaves it open for their replacements.
    pub(crate) fn take_changes(
        &mut self,
        key: TransactionKey,
        commit: RedoPoint,
    ) -> Result<Changes, OracleError> {
        self.settled(key)?;
        let Some(entry) = self.take(key) else { return Ok(Box::new(std::iter::empty())) };
        let taken = entry.into_committed(commit, 0)?;

        self.open(key, taken.first, Instant::now())?;
        // `open` has counted the transaction a second time.
        self.counts.opened -= 1;
        Ok(taken.changes)
    }

    /// Returns what the open transactions leave of the limits.
    pub(crate) fn allowance(&self, settings: &BufferSettings) -> Allowance {
        Allowance::new(settings, &self.memory, self.directory.meter())
    }

    /// Moves all open transactions to disk.
    pub(crate) fn spill_all(&mut self) -> Result<(), OracleError> {
        let keys = self.entries().filter(|entry| entry.spillable() > 0).map(Entry::key);
        Vec::from_iter(keys).into_iter().try_for_each(|key| self.spill(key))
    }

    /// Returns an open transaction after matching all its undo rows to their changes.
    pub(crate) fn settled(&mut self, key: TransactionKey) -> Result<Option<&Entry>, OracleError> {
        let Some(entry) = self.entries.get_mut(&key) else { return Ok(None) };
        entry.settle()?;
        Ok(Some(entry))
    }

    /// Drops a transaction that was rolled back, or discarded as orphaned or too old. Returns the
    /// transaction's summary, or `None` if the transaction had no captured change.
    pub(crate) fn rollback(&mut self, key: TransactionKey) -> Option<EntrySummary> {
        self.starts.remove(key);
        let entry = self.take(key)?;
        self.counts.dropped += 1;
        Some(entry.summary())
    }

    /// Handles a ROLLBACK row whose transaction ID lacks its sequence number.
    ///
    /// Such a row may mark only a rollback to a savepoint. The transaction is therefore dropped
    /// only if all its changes were undone. Returns the summary of a dropped transaction.
    ///
    /// # Errors
    /// Fails with CDC-3002 if spilled changes cannot be read back.
    pub(crate) fn partial_rollback(
        &mut self,
        key: TransactionKey,
    ) -> Result<Option<EntrySummary>, OracleError> {
        let Some(entry) = self.entries.get_mut(&key) else { return Ok(None) };
        entry.settle()?;
        if rule!("undo.savepoint", !entry.is_undone() => false) {
            return Ok(None);
        }
        let dropped = self.take(key);
        self.counts.dropped += 1;
        Ok(dropped.map(|entry| entry.summary()))
    }

    fn take(&mut self, key: TransactionKey) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        entry.bounds().for_each(|bound| self.bounds.remove(key, &bound));
        self.counts.undo.add(entry.undo_counts());
        Some(entry)
    }

    /// Adds a transaction's frames (changes and undo rows) from the journal topic. Record its START
    /// row first, and call [`journaled`](Self::journaled) after the last frame.
    ///
    /// # Errors
    /// Same as [`add`](Self::add) and [`undo`](Self::undo).
    pub(crate) fn restore(
        &mut self,
        key: TransactionKey,
        frames: impl IntoIterator<Item = Frame>,
        now: Instant,
    ) -> Result<(), OracleError> {
        for frame in frames {
            match frame {
                Frame::Change(change) => self.add(key, change, now)?,
                Frame::Undo(undo) => self.undo(key, &undo)?,
            }
        }
        Ok(())
    }

    /// Records that all of a transaction's changes and undo rows are in the journal topic. A
    /// restart then needs no redo for the transaction until its next row is added.
    pub(crate) fn journaled(&mut self, key: TransactionKey) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.bounds().for_each(|bound| self.bounds.remove(key, &bound));
            entry.journaled();
            entry.bounds().for_each(|bound| self.bounds.insert(key, &bound));
        }
    }

    /// Returns the point from which a restart must read, for each thread whose redo an open
    /// transaction still needs. The lowest SCN and the lowest address may belong to different
    /// transactions.
    pub(crate) fn open_bounds(&self) -> impl Iterator<Item = RedoPoint> + '_ {
        self.bounds.oldest()
    }

    /// Returns an open transaction by key.
    pub(crate) fn get(&self, key: TransactionKey) -> Option<&Entry> {
        self.entries.get(&key)
    }

    /// Returns all open transactions, in no particular order.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    /// Returns the number of open transactions.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the memory in use, in bytes, including committed transactions that are still being
    /// delivered.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory.bytes()
    }

    /// Returns the disk space in use, in bytes, including committed transactions that are still
    /// being delivered.
    pub(crate) fn spilled_bytes(&self) -> u64 {
        self.directory.bytes()
    }

    /// Returns the cumulative counters.
    #[cfg(test)]
    pub(crate) const fn counts(&self) -> BufferCounts {
        self.counts
    }

    /// Returns summaries of the `count` largest transactions, largest first.
    pub(crate) fn largest(&self, count: usize) -> Vec<EntrySummary> {
        let mut all: Vec<&Entry> = self.entries.values().collect();
        all.sort_by_key(|entry| std::cmp::Reverse(entry.bytes()));
        all.into_iter().take(count).map(Entry::summary).collect()
    }

    /// Spills transactions to disk, largest first, until memory use is within its limit.
    fn enforce_memory_limit(
        &mut self,
        key: TransactionKey,
        is_write_due: bool,
    ) -> Result<(), OracleError> {
        if is_write_due {
            self.spill(key)?;
        }
        while self.memory.bytes() > self.memory_max {
            let largest = self.entries.values().max_by_key(|entry| entry.spillable());
            match largest.filter(|entry| entry.spillable() > 0) {
                Some(largest) => self.spill(largest.key())?,
                None => return Ok(()),
            }
        }
        Ok(())
    }

    fn spill(&mut self, key: TransactionKey) -> Result<(), OracleError> {
        let Some(entry) = self.entries.get_mut(&key) else { return Ok(()) };
        self.counts.spilled += u64::from(entry.spilled_bytes() == 0);
        let spilled = entry.spill(&mut self.directory);
        spilled.map_err(|error| exhausted(&error, &self.largest(10)))
    }
}

/// The START row of the newest transaction in each undo slot. A slot is used by one transaction at
/// a time, so a new START row replaces the entry of a transaction that has ended.
#[derive(Debug, Default)]
struct Starts(HashMap<TransactionKey, (u32, Start)>);

impl Starts {
    fn slot(key: TransactionKey) -> TransactionKey {
        TransactionKey { xid: Xid { sequence: 0, ..key.xid }, ..key }
    }

    fn put(&mut self, key: TransactionKey, start: Start) {
        self.0.insert(Self::slot(key), (key.xid.sequence, start));
    }

    fn get(&self, key: TransactionKey) -> Option<&Start> {
        let (sequence, start) = self.0.get(&Self::slot(key))?;
        (*sequence == key.xid.sequence).then_some(start)
    }

    fn remove(&mut self, key: TransactionKey) {
        if self.get(key).is_some() {
            self.0.remove(&Self::slot(key));
        }
    }
}

fn exhausted(error: &SpillError, largest: &[EntrySummary]) -> OracleError {
    let (what, setting) = match error {
        SpillError::Full { .. } => ("has reached its limit", "raise cdc.buffer.spill.max.bytes"),
        SpillError::Io { .. } => (
            "failed",
            "free up space on the volume of cdc.buffer.spill.dir or choose another directory",
        ),
    };
    let largest: Vec<String> = largest.iter().map(EntrySummary::to_string).collect();
    let largest = if largest.is_empty() { "none".to_owned() } else { largest.join(", ") };
    OracleError::new(
        Code::BufferExhausted,
        format!(
            "spill storage for open transactions {what}: {error}; largest transactions: {largest}"
        ),
        advice!("end the listed transactions, or {setting}, then {RESTART_TASK}"),
    )
}

fn no_transaction(key: TransactionKey, at: RedoPoint) -> OracleError {
    let place = at.address.map_or_else(|| "no address".to_owned(), |address| address.to_string());
    OracleError::new(
        Code::Corruption,
        format!("a row change at SCN {}, {place}, has the invalid transaction ID {key}", at.scn),
        "restore an intact copy of the log that contains the change, or skip past the change and reload the \
         tables",
    )
}

#[cfg(test)]
mod tests {
    use std::fs;

    use proptest::prelude::*;

    use super::super::tests::buffer_model::{Held, buffer, change, key, point, read, undo};
    use super::*;
    use crate::{ClientSession, RedoThread, Verb};

    const ROW: &str = "AAAR3qAAEAAAACXAA1";

    fn insert(held: &mut Held, transaction: u8, at: u64) {
        let change = change(at, Verb::Insert, ROW);
        held.buffer.add(key(transaction), change, Instant::now()).unwrap();
    }

    fn start(user: &str) -> Start {
        Start { at: point(0), user: Some(user.to_owned()), session: ClientSession::default() }
    }

    fn commit(held: &mut Held, transaction: u8, at: u64) -> Option<Committed> {
        held.buffer.commit(key(transaction), point(at), 1_700_000_000_000_000).unwrap()
    }

    #[test]
    fn committed_transaction_has_its_key_positions_time_and_user() {
        let mut held = buffer(u64::MAX, 0);
        held.buffer.start(key(1), start("SCOTT"));
        assert!(held.buffer.entries.is_empty(), "a START row opens nothing");
        insert(&mut held, 1, 4);
        insert(&mut held, 1, 5);
        let committed = commit(&mut held, 1, 6).unwrap();
        assert_eq!((committed.key, committed.count), (key(1), 2));
        assert_eq!((committed.first, committed.commit), (point(4), point(6)));
        assert_eq!(committed.time_us, 1_700_000_000_000_000);
        assert_eq!(committed.user.as_deref(), Some("SCOTT"));
        assert!(commit(&mut held, 1, 7).is_none(), "it is out");
    }

    #[test]
    fn start_row_replaces_the_previous_one_in_its_slot() {
        let mut held = buffer(u64::MAX, 0);
        let later: TransactionKey = "3:5.1.700".parse().unwrap();
        held.buffer.start(key(1), start("SCOTT"));
        held.buffer.start(later, start("ADAMS"));
        insert(&mut held, 1, 4);
        held.buffer.rollback(key(1));
        held.buffer.add(later, change(5, Verb::Insert, ROW), Instant::now()).unwrap();
        let user = |key| held.buffer.get(key).unwrap().start().unwrap().user.clone();
        assert_eq!(user(later).as_deref(), Some("ADAMS"));
        assert_eq!(held.buffer.starts.0.len(), 1, "START rows do not gather");
    }

    #[test]
    fn an_undo_that_finds_no_change_makes_earlier_changes_of_its_kind_doubtful() {
        const OTHER_PIECE: &str = "AAAR3qAAEAAAACYAA7";
        for (verb, row_id, expected) in
            [(Verb::Delete, OTHER_PIECE, 1), (Verb::Update, OTHER_PIECE, 0), (Verb::Delete, ROW, 0)]
        {
            let mut held = buffer(u64::MAX, 0);
            insert(&mut held, 1, 4);
            held.buffer.undo(key(1), &undo(5, verb, row_id)).unwrap();
            let entry = held.buffer.settled(key(1)).unwrap().unwrap();
            assert_eq!(entry.doubtfully_undone().count(), expected, "{verb:?} {row_id}");
        }
    }

    // dbz-2683: an all-zero START row opens nothing either.
    #[test]
    fn invalid_transaction_id_opens_no_transaction() {
        let mut held = buffer(u64::MAX, 0);
        for (zero, is_partial) in [("3:0.0.0", false), ("3:5.0.4294967295", true)] {
            let zero: TransactionKey = zero.parse().unwrap();
            held.buffer.start(zero, start("SYS"));
            assert_eq!(held.buffer.starts.0.len(), usize::from(is_partial));
            let change = change(4, Verb::Insert, ROW);
            let error = held.buffer.add(zero, change, Instant::now()).unwrap_err();
            assert_eq!(error.code, Code::Corruption);
            assert!(
                error
                    .what
                    .contains("SCN 1004, 0x000009.00000004.0010/0, has the invalid transaction ID"),
                "{error}"
            );
            held.buffer.undo(zero, &undo(5, Verb::Delete, ROW)).unwrap();
            assert!(held.buffer.commit(zero, point(6), 0).unwrap().is_none());
            assert!(held.buffer.rollback(zero).is_none());
        }
        assert_eq!((held.buffer.len(), held.buffer.open_bounds().count()), (0, 0));
        assert_eq!(held.buffer.counts().undo.unmatched, 2);
    }

    #[test]
    fn transaction_holds_the_position_at_its_first_unjournaled_row() {
        let mut held = buffer(u64::MAX, 0);
        let bounds = |held: &Held| held.buffer.open_bounds().collect::<Vec<_>>();
        insert(&mut held, 1, 3);
        insert(&mut held, 2, 4);
        insert(&mut held, 1, 8);
        assert_eq!(bounds(&held), [point(3)]);
        held.buffer.journaled(key(1));
        assert_eq!(bounds(&held), [point(4)]);
        insert(&mut held, 1, 9);
        drop(commit(&mut held, 2, 10));
        assert_eq!(bounds(&held), [point(9)]);
        held.buffer.rollback(key(1));
        assert_eq!(bounds(&held), []);
    }

    #[test]
    fn undo_from_another_thread_holds_back_that_thread_too() {
        let mut held = buffer(u64::MAX, 0);
        insert(&mut held, 1, 3);
        let at = |at| RedoPoint { thread: RedoThread(2), ..point(at) };
        let recovery = Undo { at: at(7), ..undo(7, Verb::Delete, ROW) };
        held.buffer.undo(key(1), &recovery).unwrap();
        held.buffer.undo(key(1), &Undo { at: at(9), ..recovery }).unwrap();
        assert_eq!(held.buffer.open_bounds().collect::<Vec<_>>(), [point(3), at(7)]);
        held.buffer.journaled(key(1));
        assert_eq!(held.buffer.open_bounds().count(), 0);
        insert(&mut held, 1, 10);
        assert_eq!(held.buffer.open_bounds().collect::<Vec<_>>(), [point(10)]);
        held.buffer.rollback(key(1));
        assert_eq!(held.buffer.open_bounds().count(), 0);
    }

    #[test]
    fn a_transaction_comes_back_from_the_journal_as_it_was() {
        let mut before = buffer(u64::MAX, 0);
        before.buffer.start(key(1), start("SCOTT"));
        for at in 3..9 {
            insert(&mut before, 1, at);
        }

        before.buffer.undo(key(1), &undo(9, Verb::Delete, ROW)).unwrap();
        let entry = before.buffer.get(key(1)).unwrap();
        let mut frames = entry.frames_to_journal().unwrap().map(Result::unwrap);
        let mut after = buffer(0, u64::MAX);
        after.buffer.start(key(1), start("SCOTT"));
        let first: Vec<Frame> = frames.by_ref().take(4).collect();
        after.buffer.restore(key(1), first, Instant::now()).unwrap();
        after.buffer.restore(key(1), frames, Instant::now()).unwrap();
        after.buffer.journaled(key(1));
        let entry = after.buffer.get(key(1)).unwrap();
        assert!(!entry.has_frames_to_journal());
        assert_eq!(entry.first(), point(3));
        assert_eq!(after.buffer.open_bounds().count(), 0);
        let committed = commit(&mut after, 1, 10).unwrap();
        assert_eq!((committed.first, committed.user.as_deref()), (point(3), Some("SCOTT")));
        let expected: Vec<Change> = (3..8).map(|at| change(at, Verb::Insert, ROW)).collect();
        assert_eq!(read(committed), expected);
    }

    #[test]
    fn memory_stays_within_its_bound() {
        let mut held = buffer(40_000, u64::MAX);
        for at in 0..4_000 {
            insert(&mut held, (at % 7) as u8, at);
            let bytes = held.buffer.memory_bytes();
            assert!(bytes <= 40_000, "{bytes} after {at}");
        }
        assert!(held.buffer.spilled_bytes() > 200_000);
        let committed = commit(&mut held, 3, 9_999).unwrap();
        let spilled = held.buffer.spilled_bytes();
        assert_eq!(read(committed).len(), 4_000 / 7);
        assert!(held.buffer.spilled_bytes() < spilled, "given back when it was read");
    }

    #[test]
    fn largest_transactions_spill_first() {
        let mut held = buffer(6_000, u64::MAX);
        for at in 0..3 {
            insert(&mut held, 1, at);
        }
        for at in 3..60 {
            insert(&mut held, 2, at);
        }
        assert_eq!(held.buffer.get(key(1)).unwrap().spilled_bytes(), 0);
        assert!(held.buffer.get(key(2)).unwrap().spilled_bytes() > 0);
        assert_eq!(held.buffer.counts().spilled, 1);
    }

    #[test]
    fn a_full_disk_names_the_ten_largest() {
        let mut held = buffer(0, 12_000);
        held.buffer.start(key(12), start("SCOTT"));
        let mut add = |transaction: u8, at| {
            let change = change(at, Verb::Insert, ROW);
            held.buffer.add(key(transaction), change, Instant::now())
        };
        for transaction in 1..=12 {
            for at in 0..u64::from(transaction) {
                add(transaction, at).unwrap();
            }
        }

        let error = (0..999).find_map(|at| add(12, at).err()).unwrap();
        assert_eq!(error.code, Code::BufferExhausted);
        assert!(
            error.what.contains(" of 12000 bytes; largest transactions: 3:5.12.614 (user SCOTT, ")
        );
        let places = (3..=12).map(|n| error.what.find(&format!("3:5.{n}.614 ")));
        let places: Vec<usize> = places.map(Option::unwrap).collect();
        assert!(places.is_sorted_by(|a, b| a > b), "largest first: {error}");
        assert!(!error.what.contains("3:5.2.614 "), "ten: {error}");
        assert!(error.remedy.contains("raise cdc.buffer.spill.max.bytes"));
        let file = held.directory.path().read_dir().unwrap().next();
        assert!(file.is_some());
    }

    #[test]
    fn a_disk_that_fails_stops_the_task() {
        let mut held = buffer(0, u64::MAX);
        fs::remove_dir_all(held.directory.path()).unwrap();
        let row = change(1, Verb::Insert, ROW);
        let error = held.buffer.add(key(1), row, Instant::now()).unwrap_err();
        assert_eq!(error.code, Code::BufferExhausted);
        assert!(error.what.contains("failed: ") && error.what.contains("-1.spill: "), "{error}");
        fs::create_dir_all(held.directory.path()).unwrap();
        insert(&mut held, 1, 2);
        let read = read(commit(&mut held, 1, 3).unwrap());
        assert_eq!(read, [change(1, Verb::Insert, ROW), change(2, Verb::Insert, ROW)]);
    }

    #[test]
    fn unusable_spill_directory_fails_at_startup() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        fs::write(&file, "").unwrap();
        let settings =
            BufferSettings { memory_max_bytes: 0, spill_dir: file.join("x"), spill_max_bytes: 0 };
        let error = Buffer::new(&settings).unwrap_err();
        assert_eq!(error.code, Code::BufferExhausted);
    }

    /// Returns a buffer with a spilled transaction of several changes and one undo, and its spill
    /// file.
    fn spilled() -> (Held, PathBuf) {
        let mut held = buffer(0, u64::MAX);
        for at in 0..12 {
            insert(&mut held, 1, at);
        }
        held.buffer.undo(key(1), &undo(12, Verb::Delete, ROW)).unwrap();
        let file = held.directory.path().read_dir().unwrap().next().unwrap().unwrap().path();
        (held, file)
    }

    fn is_damage(committed: Result<Option<Committed>, OracleError>) -> bool {
        let read = committed
            .and_then(|committed| committed.unwrap().changes.collect::<Result<Vec<_>, _>>());
        read.is_err_and(|error| error.code == Code::Corruption)
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn corrupt_spill_file_is_detected(at in any::<prop::sample::Index>(), flip in 1..=255u8) {
            let (mut held, file) = spilled();
            let mut bytes = fs::read(&file).unwrap();
            let at = at.index(bytes.len());
            bytes[at] ^= flip;
            fs::write(&file, bytes).unwrap();
            prop_assert!(is_damage(held.buffer.commit(key(1), point(13), 0)));
        }

        #[test]
        fn truncated_spill_file_is_detected(at in any::<prop::sample::Index>()) {
            let (mut held, file) = spilled();
            let bytes = fs::read(&file).unwrap();
            fs::write(&file, &bytes[..at.index(bytes.len())]).unwrap();
            prop_assert!(is_damage(held.buffer.commit(key(1), point(13), 0)));
        }
    }

    #[test]
    fn missing_spill_data_is_detected_at_commit_and_undo() {
        let (mut held, file) = spilled();
        fs::remove_file(file).unwrap();
        assert!(is_damage(held.buffer.commit(key(1), point(13), 0)));
        let (mut held, file) = spilled();
        fs::write(file, "").unwrap();
        let mut undos = (13..30).map(|at| held.buffer.undo(key(1), &undo(at, Verb::Delete, ROW)));
        assert_eq!(undos.find_map(Result::err).unwrap().code, Code::Corruption);
    }

    #[test]
    fn iteration_ends_after_an_error() {
        let (mut held, file) = spilled();
        let length = fs::metadata(&file).unwrap().len() as usize;
        fs::write(&file, vec![0; length]).unwrap();
        let committed = held.buffer.commit(key(1), point(13), 0).unwrap().unwrap();
        assert_eq!(committed.changes.count(), 1);
        let (held, file) = spilled();
        fs::write(&file, vec![0; length]).unwrap();
        let entry = held.buffer.get(key(1)).unwrap();
        assert_eq!(entry.frames_to_journal().unwrap().count(), 1);
    }
}
