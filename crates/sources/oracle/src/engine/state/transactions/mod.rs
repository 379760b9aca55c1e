//! The transactions that have begun in the mined redo and have not ended.
//!
//! An open transaction can be in three places at once: `buffer` has its changes, `lobs` has a
//! change that is still being assembled from the pieces of a large object, and `journal` knows
//! whether its changes were copied to the *journal topic*, from which a restart restores them
//! without the redo.
//!
//! In `rule!("name", correct => broken)`, only `correct` runs outside mutation tests.

mod large_objects;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Instant;

use highwater_cdc::source::Warnings;
use highwater_connector::remedy::DISCARDS;

use crate::delivery::{KeyOrder, KeyPlan};
use crate::engine::commit::is_numbered;
use crate::engine::excluded_columns::ColumnRedactor;
use crate::engine::opaque_rows::MARKER;
use crate::engine::state::Schema;
use crate::engine::{EngineSettings, Stopped};
use crate::position::{CommitPoint, OpenBounds, Progress, Skip};
use crate::transaction::allowance::Allowance;
use crate::transaction::buffer::Buffer;
use crate::transaction::entry::Start;
use crate::transaction::journal::Journal;
use crate::transaction::lob::assembler::LobAssembler;
use crate::transaction::orphans::OrphanWatch;
use crate::transaction::undo::Undo;
use crate::{
    Change, Code, Operation, OracleError, RedoPoint, RedoRow, Scn, TableName, TransactionKey, Verb,
};

/// Holds the changes of each open transaction until it commits or rolls back.
pub(in crate::engine) struct OpenTransactions {
    settings: Arc<EngineSettings>,
    pub(in crate::engine) buffer: Buffer,
    pub(in crate::engine) lobs: LobAssembler,
    /// Removes excluded and masked values before a change is buffered.
    pub(in crate::engine) redactor: ColumnRedactor,
    /// Finds the buffered transactions that the database no longer lists as open.
    pub(in crate::engine) orphans: OrphanWatch,
    pub(in crate::engine) journal: Journal,
    /// The SCNs from `cdc.start.scn` to the database's SCN at the first start. `None` after a
    /// restart, and once a partial transaction has been reported.
    first_backlog: Option<RangeInclusive<Scn>>,
    /// Whether a change without values has been buffered since the start.
    pub(in crate::engine) has_opaque_rows: bool,
}

impl OpenTransactions {
    /// `buffer` and `journal` have the transactions that were restored from the journal topic.
    pub(in crate::engine) fn new(
        settings: Arc<EngineSettings>,
        buffer: Buffer,
        journal: Journal,
    ) -> Self {
        Self {
            buffer,
            lobs: LobAssembler::new(settings.lobs),
            redactor: ColumnRedactor::new(settings.columns.clone(), settings.output.quoting),
            orphans: OrphanWatch::new(settings.orphans, Instant::now()),
            journal,
            first_backlog: None,
            has_opaque_rows: false,
            settings,
        }
    }

    pub(in crate::engine) fn set_first_backlog(&mut self, backlog: RangeInclusive<Scn>) {
        self.first_backlog = Some(backlog);
    }

    /// Returns the keys of all open transactions. This includes transactions that are not buffered
    /// yet because their first change is still being assembled from large object pieces.
    pub(in crate::engine) fn keys(&self) -> impl Iterator<Item = TransactionKey> {
        self.buffer.entries().map(|entry| entry.key()).chain(self.lobs.open().map(|(key, _)| key))
    }

    /// Returns, for each redo thread, the earliest redo position that an unfinished transaction
    /// still needs. A restart must resume at or before these positions.
    pub(in crate::engine) fn open_bounds(&self) -> OpenBounds {
        let of_large_objects =
            self.lobs.open().map(|(_, at)| at).take(rule!("resume.lob_held", usize::MAX => 0));
        let of_ended_journaled =
            self.journal.open_bounds().take(rule!("journal.ended", usize::MAX => 0));
        self.buffer.open_bounds().chain(of_large_objects).chain(of_ended_journaled).collect()
    }

    /// Returns true if a mined row belongs to a change that was already restored from the journal
    /// topic.
    pub(in crate::engine) fn is_journaled(&mut self, row: &RedoRow) -> bool {
        match row.operation {
            Operation::Internal => false,
            operation if operation.is_piece() => self.journal.has_piece(row.transaction, &row.at),
            _ => self.journal.has_row(row.transaction, &row.at),
        }
    }

    /// Returns true if a COMMIT or ROLLBACK row belongs to an earlier transaction with the same
    /// key. This can happen because transaction keys are reused, and rows without a redo address
    /// are returned again by every query of their log.
    pub(in crate::engine) fn ends_earlier_transaction(&self, end: &RedoRow) -> bool {
        let key = end.transaction;
        let buffered = self.buffer.get(key).map(|entry| entry.first().scn);
        let held = self.lobs.open().find(|(open, _)| *open == key).map(|(_, at)| at.scn);
        let began = buffered.into_iter().chain(held).min();
        rule!("zero_address.earlier", end.at.address.is_none() && began.is_some_and(|began| began > end.at.scn) => false)
    }

    pub(in crate::engine) fn start(&mut self, row: &RedoRow) {
        let start = Start { at: row.at, user: row.user.clone(), session: row.session.clone() };
        self.buffer.start(row.transaction, start);
    }

    /// Buffers a change until its transaction ends.
    pub(in crate::engine) fn buffer_change(
        &mut self,
        schema: &Schema,
        key: TransactionKey,
        mut change: Change,
    ) -> Result<(), Stopped> {
        rule!("columns.withheld", self.redactor.apply(&mut change, &schema.layouts) => Ok(()))?;
        Ok(self.buffer.add(key, change, Instant::now())?)
    }

    /// Buffers a row that undoes an earlier change of its transaction. The pending large object
    /// changes are buffered first, because the row may undo one of them.
    pub(in crate::engine) fn undo(
        &mut self,
        schema: &Schema,
        row: RedoRow,
        verb: Verb,
        table: Arc<TableName>,
    ) -> Result<(), Stopped> {
        self.close_large_objects(schema, row.transaction)?;
        let undo = Undo { at: row.at, verb, table, row_id: row.row_id.into() };
        Ok(self.buffer.undo(row.transaction, &undo)?)
    }

    /// Handles a ROLLBACK row that might stem from a rollback to a savepoint. The transaction ends
    /// only if all of its changes were undone.
    pub(in crate::engine) fn partial_rollback(
        &mut self,
        schema: &Schema,
        row: &RedoRow,
    ) -> Result<(), Stopped> {
        let key = row.transaction;
        // Such a row is reread in each step of its log. A pending large object change may have
        // begun after it and is still valid, so the transaction was not fully rolled back.
        let is_held = self.lobs.open().any(|(open, _)| open == key);
        if rule!("slots.earlier", is_held || self.ends_earlier_transaction(row) => false) {
            return Ok(());
        }
        self.close_large_objects(schema, key)?;
        // The chunks of a journaled transaction cannot be removed atomically, so it waits for its
        // own end.
        if !self.journal.contains(key) {
            self.buffer.partial_rollback(key)?;
        }
        Ok(())
    }

    /// Discards an open transaction, and adds it to the offset's list of discarded transactions. If
    /// its COMMIT appears later, the list shows that the transaction is incomplete.
    pub(in crate::engine) fn release(&mut self, offset: &mut Progress, key: TransactionKey) {
        self.lobs.forget(key);
        self.buffer.rollback(key);
        offset.release(key);
        offset.journaled().remove(&key);
        self.journal.released(key);
    }

    /// Returns the redo position of a transaction's first change if the offset lists the
    /// transaction as journaled but the journal topic lacks it. Otherwise returns `None`.
    pub(in crate::engine) fn missing_journal_start(
        &self,
        offset: &Progress,
        key: TransactionKey,
    ) -> Option<RedoPoint> {
        let listed = offset.position().base.journaled.get(&key);
        if self.journal.contains(key) { None } else { listed.copied() }
    }

    /// Warns at the first commit of a transaction that began before `cdc.start.scn` and ended
    /// before the first start. The database did not list it as open, so its earlier changes were
    /// not mined.
    pub(in crate::engine) fn warn_if_partial(&mut self, warnings: &mut Warnings, commit: &RedoRow) {
        let Some(backlog) = &self.first_backlog else { return };
        let key = commit.transaction;
        let start = *backlog.start();
        if backlog.contains(&commit.at.scn) && !key.xid.is_zero() && !self.buffer.has_start(key) {
            self.first_backlog = None;
            warnings.ask_for_review("partial transaction", "start", format!(
                "transaction {key}, and possibly others, began before cdc.start.scn={start} and committed \
                 after it, so changes before that SCN are missing; unless a previous connector delivered \
                 them, request a snapshot of the captured tables, {DISCARDS}"
            ));
        }
    }

    /// Returns true if a transaction has markers, and is not yet acknowledged. A *marker* stands
    /// for a change that LogMiner reports without values, and whose row must be queried at the
    /// commit.
    pub(in crate::engine) fn has_markers(
        &mut self,
        offset: &Progress,
        commit: &CommitPoint,
    ) -> Result<bool, OracleError> {
        // This spares most commits the scan. A restored transaction may have an earlier task's
        // markers.
        if !self.has_opaque_rows && !self.journal.contains(commit.key) {
            return Ok(false);
        }
        let Some(entry) = self.buffer.settled(commit.key)? else { return Ok(false) };

        for change in entry.surviving()? {
            if &*change?.sql == MARKER {
                return Ok(offset.skip(commit, u64::MAX)? != Skip::Whole);
            }
        }
        Ok(false)
    }

    /// Plans the order in which a transaction's changes are delivered, so that no two rows have the
    /// same key meanwhile. The plan's memory counts towards the buffer's limit. If it does not fit,
    /// the buffer is spilled to disk for a second attempt.
    pub(in crate::engine) fn plan_keys(
        &mut self,
        schema: &Schema,
        key: TransactionKey,
        omits_deletes: bool,
    ) -> Result<KeyPlan, OracleError> {
        if self.buffer.settled(key)?.is_none_or(|entry| entry.changes() <= 1) {
            return Ok(KeyPlan::default());
        }

        let limits = &self.settings.buffer;

        match self.plan_within(schema, key, omits_deletes, self.buffer.allowance(limits)) {
            Err(error) if error.code == Code::BufferExhausted => {
                self.buffer.spill_all()?;
                self.plan_within(
                    schema,
                    key,
                    omits_deletes,
                    self.buffer.allowance(limits).after_spill(),
                )
            }
            planned => planned,
        }
    }

    fn plan_within(
        &self,
        schema: &Schema,
        key: TransactionKey,
        omits_deletes: bool,
        allowance: Allowance,
    ) -> Result<KeyPlan, OracleError> {
        let Some(entry) = self.buffer.get(key) else { return Ok(KeyPlan::default()) };
        KeyOrder::plan(
            || Ok(entry.surviving()?.filter(move |change| is_numbered(change, omits_deletes))),
            &schema.layouts,
            self.settings.output.quoting,
            allowance,
        )
    }
}
