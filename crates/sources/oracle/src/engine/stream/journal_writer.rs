//! Writes long transactions to the journal, and removes them after they end.

use std::sync::Arc;
use std::time::Instant;

use highwater_connector::advice;

use super::ChangeStream;
use crate::engine::output::RecordOutput;
use crate::engine::{RecordPosition, Stopped};
use crate::position::{CommitPoint, Position, Skip};
use crate::schema::Layouts;
use crate::transaction::journal::End;
use crate::transaction::journal::load::StoredPosition as _;
use crate::transaction::journal::record::JournalRecord;
use crate::{Code, OracleError, TransactionKey};

/// Maximum number of transactions in the journal topic. The number is limited because every offset
/// lists all of them. Further transactions are not journaled, so a restart reads them from the redo
/// again.
const MAX_JOURNALED: usize = 1_024;

impl<O: RecordOutput> ChangeStream<O> {
    /// Copies long-running transactions to the journal topic. Also deletes the journal chunks of
    /// ended transactions once a stored position records their end.
    pub(in crate::engine) fn maintain_journal(&mut self, layouts: &Layouts) -> Result<(), Stopped> {
        self.remove_ended()?;
        let now = Instant::now();
        let due = self
            .transactions
            .buffer
            .entries()
            .filter(|entry| self.transactions.journal.is_due(entry, now));
        let due: Vec<TransactionKey> = due.map(|entry| entry.key()).collect();
        due.into_iter().try_for_each(|key| self.write_to_journal(layouts, key, now))
    }

    /// Writes the new changes of an open transaction to the journal topic, as one or more records.
    ///
    /// These records carry the source position from before this call. A stored position therefore
    /// never depends on a journal record that is not yet written.
    fn write_to_journal(
        &mut self,
        layouts: &Layouts,
        key: TransactionKey,
        now: Instant,
    ) -> Result<(), Stopped> {
        let has_room = self.transactions.journal.contains(key)
            || self.transactions.journal.len() < MAX_JOURNALED;
        if !has_room || self.transactions.missing_journal_start(&self.progress, key).is_some() {
            return Ok(());
        }

        let position = self.safe_position();
        let Some(entry) = self.transactions.buffer.get(key) else { return Ok(()) };
        let mut chunks = self.transactions.journal.flush(entry, now)?;
        while let Some(chunk) = chunks.next() {
            let chunk = chunk?;
            for (table, version) in chunks.take_versions() {
                self.delivery.describe(
                    (&table, version),
                    layouts,
                    &position,
                    &mut self.outbox.records,
                );
            }
            self.outbox.records.push(self.delivery.journal(chunk, Arc::clone(&position)));
            // Flush after each chunk, so that only one is in memory.
            self.outbox.flush()?;
        }

        self.progress.add_chunks(key, chunks.into_firsts());
        self.progress.journaled().insert(key, entry.first());
        self.transactions.buffer.journaled(key);
        Ok(())
    }

    /// Fails if a transaction commits but the changes that it had in the journal topic are missing.
    ///
    /// This cannot be checked at startup, because the journal records of a finished transaction are
    /// deleted in normal operation.
    pub(super) fn check_journal(&self, commit: &CommitPoint) -> Result<(), OracleError> {
        let missing = self
            .transactions
            .missing_journal_start(&self.progress, commit.key)
            .filter(|first| first.scn <= commit.at.scn);
        let Some(first) = rule!("journal.missing", missing => None) else { return Ok(()) };
        if self.progress.skip(commit, u64::MAX)? == Skip::Whole {
            return Ok(());
        }

        Err(OracleError::new(
            Code::JournalCorruption,
            format!(
                "transaction {} committed, but its journaled changes are missing or incomplete in topic {}; \
                 its first change is at SCN {}",
                commit.key,
                self.delivery.own_topics().journal,
                first.scn
            ),
            advice!(
                "restore the previous value of cdc.txjournal.topic, or read the redo again: {}",
                crate::schema::move_position(&first.scn.to_string())
            ),
        ))
    }

    fn remove_ended(&mut self) -> Result<(), Stopped> {
        if let Some(offset) = self.outbox.outlet.stored() {
            self.stored = Position::read(&offset)?;
        }
        if self.transactions.journal.ended().next().is_none() {
            return Ok(());
        }

        let position = self.safe_position();
        let stored = &self.stored;
        let tombstones = self.transactions.journal.tombstones(|key, end| match end {
            End::Committed(at) => {
                rule!("journal.stored", stored.skips_commit(&CommitPoint { key, at }) => true)
            }
            End::Released => stored.is_released(key),
        });
        self.emit_journal_records(tombstones, &position);
        Ok(())
    }

    /// Deletes the journal chunks of a rolled-back transaction, before the position passes its
    /// ROLLBACK row.
    pub(super) fn remove_rolled_back(&mut self, key: TransactionKey) {
        if self.transactions.journal.contains(key) {
            let position = self.safe_position();
            let tombstones = self.transactions.journal.rolled_back(key);
            self.emit_journal_records(tombstones, &position);
        }
    }

    pub(in crate::engine) fn emit_journal_records(
        &mut self,
        records: Vec<JournalRecord>,
        position: &RecordPosition,
    ) {
        let records =
            records.into_iter().map(|record| self.delivery.journal(record, Arc::clone(position)));
        self.outbox.records.extend(records);
    }
}
