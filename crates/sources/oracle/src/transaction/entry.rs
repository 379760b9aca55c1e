//! An open transaction.

use std::fmt;
use std::time::{Duration, Instant};

use super::emission::SurvivingChanges;
use super::meter::Held;
use super::spill::file::{SpillDirectory, SpillError};
use super::spill::frame::Frame;
use super::spill::log::{FrameLog, Frames};
use super::undo::{ChangeKey, Undo, UndoCounts};
use super::undo_resolver::UndoResolver;
use crate::{
    Change, ClientSession, Committed, OracleError, RedoPoint, RedoThread, TableName, TransactionKey,
};

/// The START row of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Start {
    /// Position of the START row.
    pub at: RedoPoint,
    /// The user who began the transaction, if the redo records it.
    pub user: Option<String>,
    /// The session that began the transaction.
    pub session: ClientSession,
}

/// An open transaction with its buffered changes and undo rows.
///
/// A long transaction is copied to the journal topic.
/// [`frames_to_journal`](Self::frames_to_journal) returns the changes and undo rows that have not
/// been copied yet, and `Buffer::journaled` marks them as copied. Undone changes are copied too, so
/// that `Buffer::restore` can rebuild the transaction by replaying everything in order.
///
/// A restart needs the transaction's redo only from the first row that has not been copied. If all
/// rows have been copied, the transaction does not keep the offset from advancing.
#[derive(Debug)]
pub struct Entry {
    key: TransactionKey,
    start: Option<Start>,
    opened: Instant,
    first: RedoPoint,
    last: RedoPoint,
    /// The ROWID of the last row that was added.
    last_row_id: String,
    /// The range of this transaction's redo in each redo thread. A transaction almost always uses
    /// only one thread.
    spans: Vec<Span>,
    log: FrameLog,
    survivors: UndoResolver,
    /// Size in bytes of the changes and undo rows that have been written to the journal topic.
    journaled_bytes: u64,
    memory: Held,
}

/// The range of a transaction's redo in one thread.
#[derive(Clone, Copy, Debug)]
struct Span {
    /// The first change or undo row that is not in the journal topic, from which a restart must
    /// read. `None` if all are in the journal.
    bound: Option<RedoPoint>,
    last: RedoPoint,
}

/// Summary of an open transaction, for errors and operators.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EntrySummary {
    /// The transaction's key.
    pub key: TransactionKey,
    /// The user who began the transaction, if the redo records it.
    pub user: Option<String>,
    /// Position of the first captured row.
    pub first: RedoPoint,
    /// Time at which the transaction was first seen.
    pub opened: Instant,
    /// Number of changes, including undone ones.
    pub changes: u64,
    /// Memory in use, in bytes.
    pub memory_bytes: u64,
    /// Disk space in use, in bytes.
    pub spilled_bytes: u64,
}

impl Entry {
    /// Opens a transaction at its first captured row.
    pub(super) fn open(
        key: TransactionKey,
        first: RedoPoint,
        start: Option<Start>,
        opened: Instant,
        memory: Held,
    ) -> Self {
        Self {
            key,
            start,
            opened,
            first,
            last: first,
            last_row_id: String::new(),
            spans: vec![Span { bound: Some(first), last: first }],
            log: FrameLog::default(),
            survivors: UndoResolver::default(),
            journaled_bytes: 0,
            memory,
        }
    }

    /// Returns the transaction's key.
    pub const fn key(&self) -> TransactionKey {
        self.key
    }

    /// Returns the START row, if it was read.
    pub const fn start(&self) -> Option<&Start> {
        self.start.as_ref()
    }

    /// Returns the position of the first captured row.
    pub const fn first(&self) -> RedoPoint {
        self.first
    }

    /// Returns the position of the last row added.
    pub const fn last(&self) -> RedoPoint {
        self.last
    }

    /// Returns the redo position of the transaction's most recently added change or undo row, if
    /// its ROWID is `row_id`.
    pub(crate) fn last_of(&self, row_id: &str) -> Option<RedoPoint> {
        (self.last_row_id == row_id).then_some(self.last)
    }

    /// Returns the time at which the transaction was first seen.
    pub const fn opened(&self) -> Instant {
        self.opened
    }

    /// Returns the time since the transaction was first seen.
    pub fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.opened)
    }

    /// Returns the number of changes, including undone ones.
    pub const fn changes(&self) -> u64 {
        self.log.changes()
    }

    /// Returns the number of undo rows.
    pub(crate) const fn undos(&self) -> u64 {
        self.log.undos()
    }

    /// Returns the disk space in use, in bytes. It is 0 if the transaction was not spilled.
    pub(crate) fn spilled_bytes(&self) -> u64 {
        self.log.spilled()
    }

    /// Returns the frames (changes and undo rows) that are not yet in the journal topic, oldest
    /// first.
    ///
    /// # Errors
    /// Fails if they cannot be read back from disk. Reading each frame can fail in the same way.
    pub(crate) fn frames_to_journal(&self) -> Result<Frames<'_>, OracleError> {
        self.log.read(self.journaled_bytes)
    }

    /// Returns true if some changes or undo rows are not yet in the journal topic.
    pub(crate) fn has_frames_to_journal(&self) -> bool {
        self.journaled_bytes < self.log.len()
    }

    /// Returns a summary of the transaction.
    pub fn summary(&self) -> EntrySummary {
        EntrySummary {
            key: self.key,
            user: self.user(),
            first: self.first,
            opened: self.opened,
            changes: self.changes(),
            memory_bytes: self.memory.bytes(),
            spilled_bytes: self.spilled_bytes(),
        }
    }

    /// Returns the total bytes in memory and on disk.
    pub(super) fn bytes(&self) -> u64 {
        self.memory.bytes() + self.spilled_bytes()
    }

    fn user(&self) -> Option<String> {
        self.start.as_ref().and_then(|start| start.user.clone())
    }

    /// Returns the points from which a restart must read this transaction, at most one per thread.
    pub(super) fn bounds(&self) -> impl Iterator<Item = RedoPoint> + '_ {
        self.spans.iter().filter_map(|span| span.bound)
    }

    /// Returns true if a restart must reread some of this transaction's redo in the redo thread
    /// `thread`.
    pub(super) fn is_bound_in(&self, thread: RedoThread) -> bool {
        self.bounds().any(|bound| bound.thread == thread)
    }

    /// Adds a change.
    pub(super) fn add(&mut self, change: Change) {
        let number = self.log.changes();
        self.log.push(&change);
        self.note_row(change.at, &change.row_id);
        self.survivors.added(|| ChangeKey {
            number,
            verb: change.verb,
            image: change.image,
            table: change.table,
            row_id: change.row_id,
        });
        self.count_memory();
    }

    /// Adds an undo row, and reverses the change that it refers to.
    pub(super) fn undo(&mut self, undo: &Undo) -> Result<(), OracleError> {
        self.log.push_undo(undo);
        self.note_row(undo.at, &undo.row_id);
        let undone = self.survivors.undo(undo, self.log.changes(), &self.log);
        self.count_memory();
        undone
    }

    /// Records a row as the transaction's last, and extends the span of its redo thread.
    fn note_row(&mut self, at: RedoPoint, row_id: &str) {
        self.last = at;
        row_id.clone_into(&mut self.last_row_id);
        match self.spans.iter_mut().find(|span| span.last.thread == at.thread) {
            Some(span) => {
                span.last = at;
                span.bound.get_or_insert(at);
            }
            None => self.spans.push(Span { bound: Some(at), last: at }),
        }
    }

    /// Records that all changes and undo rows so far are in the journal topic.
    pub(super) fn journaled(&mut self) {
        self.journaled_bytes = self.log.len();
        for span in &mut self.spans {
            span.bound = None;
        }
    }

    /// Returns the number of bytes that spilling would free.
    pub(super) const fn spillable(&self) -> usize {
        self.log.spillable()
    }

    /// Returns true if the transaction has a spill file and has buffered enough bytes in memory for
    /// another write to that file.
    pub(super) const fn is_write_due(&self) -> bool {
        self.log.is_write_due()
    }

    /// Moves the transaction's changes and undo rows to disk.
    pub(super) fn spill(&mut self, directory: &mut SpillDirectory) -> Result<(), SpillError> {
        let spilled = self.log.spill(self.key, directory);
        self.count_memory();
        spilled
    }

    /// Matches every undo row that is still unmatched to the change that it reverses.
    pub(super) fn settle(&mut self) -> Result<(), OracleError> {
        let settled = self.survivors.settle(&self.log);
        self.count_memory();
        settled
    }

    /// Returns counts of the outcomes of the transaction's undo rows. The counts are exact only
    /// after `settle` was called.
    pub(super) const fn undo_counts(&self) -> UndoCounts {
        self.survivors.counts()
    }

    /// Returns the tables with a remaining change that may have been undone. The entry must come from
    /// [`Buffer::settled`](super::buffer::Buffer::settled).
    pub(crate) fn doubtfully_undone(&self) -> impl Iterator<Item = &TableName> {
        self.survivors.doubtful().iter().map(|table| &**table)
    }

    /// Returns true if every change was undone. Call `settle` first.
    pub(super) const fn is_undone(&self) -> bool {
        self.survivors.counts().removed == self.log.changes()
    }

    /// Returns the changes that were not undone, without consuming them. The entry must come from
    /// [`Buffer::settled`](super::buffer::Buffer::settled).
    pub(crate) fn surviving(
        &self,
    ) -> Result<impl Iterator<Item = Result<Change, OracleError>> + '_, OracleError> {
        let changes = self.log.read(0)?.filter_map(|frame| match frame {
            Ok(Frame::Change(change)) => Some(Ok(change)),
            Ok(Frame::Undo(_)) => None,
            Err(error) => Some(Err(error)),
        });
        let numbered = (0..).zip(changes);
        let kept =
            numbered.filter(|(number, it)| it.is_err() || !self.survivors.is_removed(*number));
        Ok(kept.map(|(_, change)| change))
    }

    /// Converts the transaction into a committed one. Call `settle` first.
    pub(super) fn into_committed(
        self,
        commit: RedoPoint,
        time_us: i64,
    ) -> Result<Committed, OracleError> {
        let logged = self.changes();
        let user = self.user();
        let states = self.survivors.into_states();
        let count = logged - states.removed();
        let log = self.log.into_changes()?;
        let changes = SurvivingChanges::new(log, states, logged, self.memory);
        let key = self.key;
        let first = self.first;
        let changes = Box::new(changes);
        Ok(Committed { key, commit, first, time_us, user, count, changes })
    }

    fn count_memory(&mut self) {
        let bytes = size_of::<Self>() + self.log.memory() + self.survivors.memory();
        self.memory.set(bytes as u64);
    }
}

impl fmt::Display for EntrySummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user.as_deref().unwrap_or("unknown");
        write!(f, "{} (user {user}, from SCN {}, ", self.key, self.first.scn)?;
        write!(f, "{} changes, {} bytes in memory, ", self.changes, self.memory_bytes)?;
        write!(f, "{} bytes on disk)", self.spilled_bytes)
    }
}
