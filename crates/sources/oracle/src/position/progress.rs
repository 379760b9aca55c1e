//! Tracks the position while a task runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_connector::advice;
use highwater_connector::remedy::{OffsetEdit, RESTART_CONNECTOR};

use super::resume::{read_to, resume};
use super::transaction_positions::Emitted;
use super::{
    Acknowledged, Base, CommitMark, CommitPoint, Journaled, Lane, Lanes, OpenBounds, Position,
    Skip, TransactionPositions, skip,
};
use crate::{Code, Cursor, OracleError, RedoAddress, RedoPoint, RedoThread, Scn, TransactionKey};

/// Tracks a running task's progress and creates the positions for its records. Each position is
/// valid once its record and all earlier records are acknowledged, so records must be acknowledged
/// in order.
#[derive(Debug)]
pub struct Progress {
    /// The current position. It covers the commits acknowledged before startup and all commits
    /// emitted since.
    position: Position,
    /// The progress of each redo thread as loaded at startup.
    acknowledged: Lanes,
    /// For each redo thread, the greatest redo address that was applied since the task started.
    applied: BTreeMap<RedoThread, RedoAddress>,
}

impl Progress {
    /// Starts tracking progress at a position, and increments the journal generation, which numbers
    /// the task's runs.
    ///
    /// # Errors
    /// Fails with CDC-5001 if the position does not cover all captured `threads`.
    pub fn start(
        mut position: Position,
        threads: &BTreeSet<RedoThread>,
    ) -> Result<Self, OracleError> {
        position.lanes = position.lanes.captured(threads)?;
        let base = Arc::make_mut(&mut position.base);
        base.journal_generation =
            base.journal_generation.saturating_add(rule!("journal.generation", 1 => 0));
        Ok(Self { acknowledged: position.lanes.clone(), position, applied: BTreeMap::new() })
    }

    /// Returns the current position. It is valid for a record written at startup, before any redo
    /// is read.
    pub const fn position(&self) -> &Position {
        &self.position
    }

    /// Returns this run's generation number, which the task writes into its journal chunks.
    pub fn generation(&self) -> u64 {
        self.position.base.journal_generation
    }

    /// Returns how many of a committed transaction's changes must be skipped instead of delivered.
    ///
    /// Acknowledged changes are skipped. The whole transaction is skipped if it committed before
    /// the connector's initial start SCN. That second rule applies only until the first commit of
    /// the redo thread is delivered.
    ///
    /// # Errors
    /// Fails with CDC-5001 if the commit's thread is not captured, and with CDC-7003 if some of its
    /// changes may not have been read.
    pub fn skip(&self, commit: &CommitPoint, size: u64) -> Result<Skip, OracleError> {
        let lane = self.lane(commit.at.thread)?;
        if lane.mark.is_none() && self.position.delivery_start().is_some_and(|it| it.skips(commit))
        {
            return Ok(Skip::Whole);
        }

        let floor = self.position.floor().map(|floor| floor.scn);
        // A commit is compared with its thread's resume point only if there are several threads.
        let is_checked = self.position.lanes.are_several();
        let resumed = self.acknowledged.get(commit.at.thread).filter(|_| is_checked);
        skip::rule(commit, size, lane, floor, resumed.map(|lane| lane.resume))
    }

    /// Returns the number of changes that a commit had when a restart interrupted its delivery.
    pub(crate) fn interrupted_size(&self, commit: &CommitPoint) -> Option<u64> {
        skip::interrupted_size(commit, self.position.lanes.get(commit.at.thread)?)
    }

    /// Checks that a committing transaction was not discarded as orphaned or too old. Call it
    /// before publishing any of the transaction.
    ///
    /// A commit that was already acknowledged is accepted. It must belong to an earlier transaction
    /// with the same key, because nothing is ever delivered after the commit of a discarded
    /// transaction.
    ///
    /// # Errors
    /// Fails with CDC-7001 if the transaction was discarded.
    pub(crate) fn check_released(&self, commit: &CommitPoint) -> Result<(), OracleError> {
        let key = commit.key;
        if rule!("ledger.commit", !self.position.base.released.contains(key) => true)
            || rule!("ledger.earlier", self.skip(commit, u64::MAX) == Ok(Skip::Whole) => false)
        {
            return Ok(());
        }

        Err(OracleError::new(
            Code::OrphanReleaseViolation,
            format!(
                "transaction {key} committed after it was discarded as orphaned or too old, so its earlier \
                 changes are missing"
            ),
            advice!(
                "read the transaction again, with SCN set to first_scn of the event that reported \
                 its release: {}",
                OffsetEdit::resume_at_scn("SCN").forget(key).because(format!("read {key} again"))
            ),
        ))
    }

    /// Advances the position past a transaction that is about to be published, and returns the
    /// source positions for its records.
    ///
    /// `size` is the transaction's number of changes, including skipped ones. `first` is its first
    /// captured row, or `None` if the transaction is in the journal topic.
    ///
    /// `open` is the redo that other open transactions still need. For a transaction in the journal
    /// topic, `open` must include the redo that this transaction needs.
    ///
    /// `cursor` must not be past the rows that have been applied. The COMMIT row counts as applied.
    ///
    /// # Errors
    /// Fails with CDC-5001 if the commit's thread is not captured.
    pub fn emit(
        &mut self,
        commit: CommitPoint,
        first: Option<RedoPoint>,
        size: u64,
        open: &OpenBounds,
        cursor: &Cursor,
    ) -> Result<TransactionPositions, OracleError> {
        let thread = commit.at.thread;
        self.lane(thread)?;
        self.advance(open, cursor);
        let before = read_to(cursor, thread);
        // A row without an address never becomes the point to resume from.
        let is_addressed = rule!("zero_address.resume", commit.at.address.is_some() => true);
        let read = if is_addressed { commit.at.into() } else { before };

        // `inside` is the resume point for a restart in the middle of this transaction.
        let mut inside = read;
        if let Some(lane) = self.position.lanes.get_mut(thread) {
            let applied = self.applied.get(&thread).copied().max(before.address);
            let marked = with_address(commit, applied, lane.mark.as_ref());
            lane.resume = lane.resume.advanced_to(resume(read, open, thread));
            inside = rule!("resume.inside", first => None)
                .map_or(lane.resume, |first| lane.resume.with_open(first.into()));
            let acknowledged = Acknowledged::First { changes: size, of: Some(size) };
            lane.mark = Some(CommitMark { commit: marked, acknowledged });
        }

        self.position.lanes.set_last(Some(thread));
        let Position { base, lanes } = self.position.clone();
        Ok(TransactionPositions::new(Emitted { base, lanes, commit, inside, size }))
    }

    /// Returns the source position for a record that is not part of a transaction. The position
    /// covers all records emitted so far.
    ///
    /// For a journal record, call this method before marking its transaction as journaled. The
    /// position then still points to the transaction's redo, in case the journal record is never
    /// written.
    pub fn safe(
        &mut self,
        open: &OpenBounds,
        cursor: &Cursor,
    ) -> Arc<dyn highwater_connector::Position> {
        self.advance(open, cursor);
        Arc::new(self.position.clone())
    }

    /// Records the redo address of a row that was just processed. If the next COMMIT row has no
    /// address of its own, this address is used for it.
    pub fn applied(&mut self, at: &RedoPoint) {
        let Some(address) = at.address else { return };
        let applied = self.applied.entry(at.thread).or_insert(address);
        *applied = address.max(*applied);
    }

    fn advance(&mut self, open: &OpenBounds, cursor: &Cursor) {
        for lane in self.position.lanes.iter_mut() {
            let next = resume(read_to(cursor, lane.thread), open, lane.thread);
            lane.resume = lane.resume.advanced_to(next);
        }
    }

    /// Returns the lowest SCN from which a restart reads, once all emitted records are
    /// acknowledged.
    pub fn resume_scn(&self) -> Scn {
        self.position.lanes.lowest().scn
    }

    /// Returns the list of open transactions that are in the journal topic, for modification.
    /// Changes to the list appear in all positions created afterwards.
    pub fn journaled(&mut self) -> &mut Journaled {
        &mut self.base().journaled
    }

    /// Records the first redo row of each of a transaction's new journal chunks. Also forgets the
    /// chunks of transactions that the position no longer lists as journaled.
    pub(crate) fn add_chunks(&mut self, key: TransactionKey, new: Vec<crate::RedoPoint>) {
        let Base { chunks, journaled, .. } = self.base();
        chunks.retain(|key, _| journaled.contains_key(key));
        match chunks.get_mut(&key) {
            Some(super::Chunks::Written(firsts)) => firsts.extend(new),
            _ => drop(chunks.insert(key, super::Chunks::Written(new))),
        }
    }

    /// Records that a transaction was discarded as orphaned or too old.
    pub fn release(&mut self, key: TransactionKey) {
        self.base().released.add(key);
    }

    /// Returns the position's rarely changing fields for modification. The fields are copied on
    /// write, so the positions of earlier records are not affected.
    pub(crate) fn base(&mut self) -> &mut Base {
        Arc::make_mut(&mut self.position.base)
    }

    fn lane(&self, thread: RedoThread) -> Result<&Lane, OracleError> {
        self.position.lanes.get(thread).ok_or_else(|| {
            let captured: Vec<_> =
                self.position.lanes.iter().map(|l| l.thread.to_string()).collect();
            OracleError::new(
                Code::Topology,
                format!(
                    "redo thread {thread} wrote a COMMIT, but only redo threads {} are captured",
                    captured.join(", ")
                ),
                advice!("enable only the intended redo threads, then {RESTART_CONNECTOR}; multiple threads require \
                 cdc.rac.enabled=true"),
            )
        })
    }
}

/// Returns the commit with a redo address. If the COMMIT row has no address, the address of the
/// preceding row is used.
fn with_address(
    mut commit: CommitPoint,
    applied: Option<RedoAddress>,
    last: Option<&CommitMark>,
) -> CommitPoint {
    let last = last.and_then(|mark| mark.commit.at.address);
    commit.at.address = commit.at.address.or(rule!("zero_address.mark", applied.max(last) => None));
    commit
}

#[cfg(test)]
mod tests;
