//! Ends transactions, and writes the records of those that commit.
//!
//! `begin_commit` and `end_commit` enclose a commit. Between them, `advance_to` moves the position,
//! and `begin_delivery` and `end_delivery` enclose the records of the changes.

use highwater_cdc::source::Warnings;
use highwater_connector::SourceRecord;

use super::{ChangeStream, now_ms};
use crate::delivery::{DdlEvent, Delivered, Emission, HeartbeatReason, PositionAt, ReplacedChange};
use crate::engine::Stopped;
use crate::engine::output::RecordOutput;
use crate::engine::state::Schema;
use crate::position::{CommitPoint, Skip, TransactionPositions};
use crate::schema::Layouts;
use crate::{Committed, OracleError, RedoPoint, RedoRow};

impl<O: RecordOutput> ChangeStream<O> {
    /// Completes the transaction that a COMMIT row ends, and checks that none of its changes are
    /// lost. Returns `None` if the row ends an earlier transaction with the same key.
    pub(in crate::engine) fn begin_commit(
        &mut self,
        schema: &Schema,
        warnings: &mut Warnings,
        row: &RedoRow,
    ) -> Result<Option<CommitPoint>, Stopped> {
        if self.transactions.ends_earlier_transaction(row) {
            return Ok(None);
        }
        self.transactions.warn_if_partial(warnings, row);
        self.transactions.close_large_objects(schema, row.transaction)?;
        let commit = CommitPoint { key: row.transaction, at: row.at };
        self.progress.check_released(&commit)?;
        self.check_journal(&commit)?;
        Ok(Some(commit))
    }

    /// Removes a delivered transaction from the offset's list of journaled transactions.
    pub(in crate::engine) fn end_commit(&mut self, commit: &CommitPoint) {
        self.progress.unlist_journaled(commit.key, commit.at.scn);
    }

    /// Returns true if a transaction that must be delivered has markers of opaque rows.
    pub(in crate::engine) fn has_markers(
        &mut self,
        commit: &CommitPoint,
    ) -> Result<bool, OracleError> {
        self.transactions.has_markers(&self.progress, commit)
    }

    /// Advances the task's position to a commit that has `size` changes.
    ///
    /// `first` is the transaction's first change, or `None` if the transaction was copied to the
    /// journal topic.
    ///
    /// Returns the number of changes that were already acknowledged, and the source positions for
    /// the other changes. Returns `None` if nothing remains to be delivered.
    ///
    /// A transaction in the journal topic advances the position even if it is empty. Its journal
    /// records are deleted only after a position with its commit has been stored.
    pub(in crate::engine) fn advance_to(
        &mut self,
        commit: CommitPoint,
        first: Option<RedoPoint>,
        size: u64,
    ) -> Result<Option<(u64, TransactionPositions)>, Stopped> {
        let skip = match self.progress.skip(&commit, size)? {
            Skip::Whole => return Ok(None),
            Skip::First(changes) => changes,
            Skip::Nothing => 0,
        };
        if skip >= size && rule!("journal.empty_commit", first.is_some() => true) {
            return Ok(None);
        }
        let open = self.transactions.open_bounds();
        let positions = self.progress.emit(commit, first, size, &open, self.miner.cursor())?;
        Ok(Some((skip, positions)))
    }

    /// Publishes a DDL. A DDL commits implicitly, so its row counts as the commit of a transaction
    /// with one change.
    pub(in crate::engine) fn publish_ddl(
        &mut self,
        ddl: &DdlEvent<'_>,
        layouts: &Layouts,
    ) -> Result<(), Stopped> {
        let commit = CommitPoint { key: ddl.transaction, at: ddl.at };
        let Some((_, positions)) = self.advance_to(commit, Some(ddl.at), 1)? else { return Ok(()) };
        let position = positions.last();
        Ok(self.delivery.ddl(ddl, layouts, &position, now_ms(), &mut self.outbox.records)?)
    }

    /// Begins to deliver a transaction after its first `skip` changes. Internal records are
    /// deferred until [`Self::end_delivery`].
    pub(in crate::engine) fn begin_delivery(
        &mut self,
        committed: Committed,
        skip: u64,
        positions: &TransactionPositions,
    ) -> Emission {
        self.outbox.begin_transaction();
        self.delivery.begin(committed, skip, position_at(positions.clone()))
    }

    /// Emits the records of a transaction's next change.
    pub(in crate::engine) fn emit_change(
        &mut self,
        emission: &mut Emission,
        layouts: &Layouts,
        now_ms: i64,
    ) -> Result<Delivered, OracleError> {
        self.delivery.deliver(emission, layouts, now_ms, &mut self.outbox.records)
    }

    /// Passes over a transaction's next change, which a snapshot replaces.
    pub(in crate::engine) fn replace_change(
        &mut self,
        emission: &mut Emission,
        change: &ReplacedChange<'_>,
        layouts: &Layouts,
    ) -> Result<Delivered, OracleError> {
        self.delivery.replace(emission, change, layouts, &mut self.outbox.records)
    }

    /// Makes the positions of a transaction's remaining changes carry the offset's present fields.
    pub(in crate::engine) fn reposition(
        &self,
        emission: &mut Emission,
        positions: &TransactionPositions,
    ) {
        emission.reposition(position_at(positions.rebased(&self.progress.position().base)));
    }

    /// Returns the number of records that have not been flushed.
    pub(in crate::engine) const fn unflushed(&self) -> usize {
        self.outbox.records.len()
    }

    /// Works like [`Self::reposition`], but starts at the dead letter of the last change. `first`
    /// is the value of [`Self::unflushed`] before that change, so nothing may be flushed in between.
    pub(in crate::engine) fn reposition_from_dead_letter(
        &mut self,
        first: usize,
        emission: &mut Emission,
        positions: &TransactionPositions,
    ) {
        let rebased = positions.rebased(&self.progress.position().base);
        let dead_letters = &self.delivery.own_topics().dead_letters;
        let added = self.outbox.records.iter_mut().skip(first);
        for record in added.skip_while(|record| record.topic != *dead_letters) {
            record.position = rebased.at(emission.index());
        }
        emission.reposition(position_at(rebased));
    }

    /// Finishes delivering a source transaction, and emits the internal records that were deferred
    /// during the delivery.
    ///
    /// If the last record does not allow a Kafka transaction to end, adds a heartbeat record.
    pub(in crate::engine) fn end_delivery(&mut self) {
        for record in self.outbox.end_transaction() {
            let position = self.safe_position();
            self.outbox.records.push(SourceRecord { position, ..record });
        }
        // The last change has no record if its operation is skipped.
        if self.outbox.ends_inside_transaction() {
            self.emit_heartbeat(HeartbeatReason::Quiet);
        }
    }

    pub(in crate::engine) fn rollback(&mut self, row: &RedoRow) {
        if !self.transactions.ends_earlier_transaction(row) {
            self.remove_rolled_back(row.transaction);
            self.progress.unlist_journaled(row.transaction, row.at.scn);
            self.transactions.lobs.forget(row.transaction);
            self.transactions.buffer.rollback(row.transaction);
        }
    }
}

fn position_at(positions: TransactionPositions) -> PositionAt {
    Box::new(move |changes| positions.at(changes))
}
