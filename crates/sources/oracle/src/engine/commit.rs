//! Commit handling: the transaction is removed from the buffer and delivered.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::defaults::TransactionNulls;
use super::output::RecordOutput;
use super::stream::now_ms;
use super::{Engine, Stopped};
use crate::delivery::{Delivered, KeyOrder, KeyPlan};
use crate::position::{CommitPoint, Skip, TransactionPositions};
use crate::{Change, Committed, OracleError, RedoRow, Scn, Verb};

/// The reason why consumers need a snapshot after a change.
enum StaleCause {
    /// A default that only the dictionary has is unknown.
    Default(String),
    /// A large object, or a column of a reinserted row, is unknown.
    Values(String),
}

impl<O: RecordOutput> Engine<O> {
    pub(super) fn commit(&mut self, row: &RedoRow) -> Result<(), Stopped> {
        if let Some(commit) = self.stream.begin_commit(&self.schema, &mut self.warnings, row)? {
            self.publish(commit, row.time_us)?;
            self.stream.end_commit(&commit);
        }
        Ok(())
    }

    fn publish(&mut self, commit: CommitPoint, time_us: i64) -> Result<(), Stopped> {
        let CommitPoint { key, at } = commit;
        let transactions = self.stream.transactions_mut();
        let is_journaled = transactions.journal.contains(key);
        if let Some(entry) = transactions.buffer.get(key) {
            transactions.journal.committed(entry, at);
        }
        self.check_undone(&commit)?;
        self.resolve_opaque(&commit)?;

        // Streams find the end of a transaction on a trail by its count, so skipped deletes get no index.
        let output = &self.settings.output;
        let omits_deletes = output.debezium.skips_deletes() && !output.topics.are_per_table();

        let KeyPlan { order, unproven } =
            self.stream.transactions_mut().plan_keys(&self.schema, key, omits_deletes)?;
        let mut omitted = 0;
        if omits_deletes && let Some(entry) = self.stream.transactions().buffer.get(key) {
            omitted =
                entry.surviving()?.filter(|change| !is_numbered(change, omits_deletes)).count()
                    as u64;
        }

        let interrupted = self.trail_end.interrupted(&mut self.stream, &commit)?;
        let Some(mut committed) = self.stream.transactions_mut().buffer.commit(key, at, time_us)?
        else {
            return Ok(());
        };
        if omitted > 0 {
            committed.count -= omitted;
            committed.changes = Box::new(
                committed.changes.filter(move |change| is_numbered(change, omits_deletes)),
            );
        }

        let is_reordered = order.is_some();
        let halves = order.as_ref().map(KeyOrder::halves).unwrap_or_default();
        let reinserted = order.map(|order| order.apply(&mut committed)).unwrap_or_default();
        if let Some(interrupted) = interrupted {
            self.follow_renumbering(&interrupted, committed.count, is_reordered);
        }
        if !unproven.is_empty()
            && self.stream.progress().skip(&commit, committed.count)? != Skip::Whole
        {
            let cause =
                format!("the redo does not tell which rows kept their keys in transaction {key}");
            unproven.iter().for_each(|table| self.outdate(table, &cause));
        }

        let first = (!is_journaled).then_some(committed.first);
        let Some((skip, positions)) = self.stream.advance_to(commit, first, committed.count)?
        else {
            return Ok(());
        };
        // A row that moves is a delete and an insert. Only a move between partitions changes a key.
        let unpaired = match omitted {
            0 if is_reordered => self.stream.objects().partitioned(),
            0 => BTreeSet::new(),
            _ => self.stream.objects().tables(),
        };
        let nulls = TransactionNulls::new(&committed, skip, unpaired);
        self.deliver(committed, &reinserted, halves, skip, positions, nulls)
    }

    /// Responds to the tables in which a transaction has rolled back a change that cannot be found.
    fn check_undone(&mut self, commit: &CommitPoint) -> Result<(), Stopped> {
        if self.stream.transactions().buffer.get(commit.key).is_none_or(|entry| entry.undos() == 0)
        {
            return Ok(());
        }

        let Some(entry) = self.stream.transactions_mut().buffer.settled(commit.key)? else {
            return Ok(());
        };
        let mut tables = Vec::from_iter(entry.doubtfully_undone().cloned());
        // One statement on large objects may have several undo rows.
        tables.retain(|table| {
            let version = self.schema.layouts.current(table);
            version.is_some_and(|it| !it.columns.iter().any(|column| column.column_type().is_lob()))
        });
        if tables.is_empty() || self.stream.progress().skip(commit, u64::MAX)? == Skip::Whole {
            return Ok(());
        }

        let cause = format!(
            "the redo does not tell which change transaction {} has rolled back",
            commit.key
        );
        tables.iter().for_each(|table| self.outdate(table, &cause));
        Ok(())
    }

    /// Delivers a transaction. `reinserted` has the indexes of the inserts that were made from
    /// updates to break a cycle of keys. `halves` also has those of the matching deletes.
    fn deliver(
        &mut self,
        committed: Committed,
        reinserted: &BTreeSet<u64>,
        halves: BTreeSet<u64>,
        skip: u64,
        positions: TransactionPositions,
        mut nulls: TransactionNulls,
    ) -> Result<(), Stopped> {
        let commit = committed.commit.scn;
        let mut emission = self.stream.begin_delivery(committed, skip, &positions);
        emission.set_halves(halves);
        let now_ms = now_ms();
        let mut outdated = BTreeSet::new();
        loop {
            let is_reinserted = reinserted.contains(&emission.index());
            let original = emission.original_verb();
            if let Some(change) = emission.upcoming()? {
                let verb = original.unwrap_or(change.verb);
                let stale_cause = if self.settings.output.debezium.skipped.contains(&verb) {
                    nulls.pass_over(change);
                    None
                } else {
                    self.complete(change, commit, is_reinserted, &mut nulls)?
                };
                // True only for the first change of each table whose values cannot be filled in.
                let is_lacking =
                    stale_cause.is_some() && outdated.insert(Arc::clone(&change.table));
                match stale_cause {
                    Some(_) if !is_lacking => {}
                    Some(StaleCause::Default(cause)) => self.repair_defaults(&change.table, &cause),
                    Some(StaleCause::Values(cause)) => self.outdate(&change.table, &cause),
                    None => {}
                }

                let signal = self.schema.signal_in(change);
                if is_lacking || signal.is_some() {
                    // The position that covers the row must also hold the table's stale mark and the
                    // signal's effect.
                    if let Some(signal) = signal {
                        self.handle_debezium_signal(signal);
                    }
                    self.stream.reposition(&mut emission, &positions);
                }
            } else if let Some(skipped) = emission.peeked() {
                nulls.pass_over(skipped);
            }

            let first = self.stream.unflushed();
            let delivered = self.deliver_change(&mut emission, &positions, now_ms)?;
            if let Some(table) = emission.incomplete.take() {
                self.stale.mark(self.stream.offset_mut(), &table);
                // The position that covers the dead letter must also hold the table's stale mark.
                self.stream.reposition_from_dead_letter(first, &mut emission, &positions);
            }

            if delivered == Delivered::Whole {
                self.stream.end_delivery();
                return Ok(());
            }
            self.stream.flush_if_full()?;
        }
    }

    /// Adds to a change the values that its redo lacks. Returns a cause if consumers need a snapshot
    /// of the table, because some of them cannot be read.
    fn complete(
        &mut self,
        change: &mut Change,
        commit: Scn,
        is_reinserted: bool,
        nulls: &mut TransactionNulls,
    ) -> Result<Option<StaleCause>, Stopped> {
        let stale_cause = self.defaults.supply(
            &mut self.stream,
            &self.schema.layouts,
            &mut self.warnings,
            change,
            is_reinserted,
            nulls,
        )?;
        if self.fill_in(change, commit, is_reinserted)? {
            return Ok(stale_cause.map(StaleCause::Default));
        }
        let cause = format!("values that the redo lacks cannot be read as of SCN {commit}");
        Ok(Some(StaleCause::Values(cause)))
    }
}

/// Returns true if a change gets an index in its transaction.
pub(super) fn is_numbered(change: &Result<Change, OracleError>, omits_deletes: bool) -> bool {
    !omits_deletes || !change.as_ref().is_ok_and(|change| change.verb == Verb::Delete)
}
