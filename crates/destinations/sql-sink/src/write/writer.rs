//! Runs the target transactions. Each holds whole source transactions and their checkpoints.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::{ConnectorError, Retry, TopicPartition};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::{Abilities, Reporter, Round, TableStore, Traffic, Written};
use jiff::Timestamp;
use tokio::sync::watch;

use super::adopted::{
    HeldDrops, advance_sequences, bind_adopted, hold_before_mark, may_remove_adopted,
};
use super::apply::Applier;
use super::claims::{ClaimGate, before_repeated_key};
use super::direct::{Loaded, is_offer};
use super::exclusions::ExcludedColumns;
use super::migration::{apply_postponed, bind_batch, postponed_types};
use super::missed::{note_lost_records, place_lost_records, unplaced_tables};
use super::row_security::RowSecurityGuard;
use super::small_tables::within_lock_limit;
use super::status::{Counts, WriterStatus};
use super::stops::{RejectedRecord, remaining_cause, stop_table};
use super::tables::ReplacementSearch;
use super::waiting::{WaitingRows, reject_abandoned_rows};
use super::{Entry, EntryFailure, Item, untolerated};
use crate::error::{Cause, Result, code, retry};
use crate::shared::record::{Action, Shape, source_table};
use crate::shared::target::{Checkpoints, Violation};
use crate::shared::types::Engine;

/// The minimum time between two searches for target tables that were dropped and recreated.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The time after a direct copy for which definitions are not copied, because another may follow.
const PAUSE_AFTER_OFFER: Duration = Duration::from_secs(5);

/// The maximum number of attempts at a target transaction that fails with a deadlock. After the
/// last attempt, the task restarts with a backoff.
const ATTEMPTS: u32 = 3;

/// One connection's transactions. The target rolls back uncommitted work when it closes.
pub(crate) struct Writer {
    applier: Applier,
    /// The checkpoints as of the last commit.
    checkpoints: Checkpoints,
    /// The time of the last check for target tables that were dropped and recreated.
    copies_checked_at: Option<Instant>,
    replacements: ReplacementSearch,
    /// Whether the last batch had the end of a snapshot in the task's only partition.
    has_snapshot_end: bool,
    /// The direct copy that the next commit confirms.
    loaded: Option<Loaded>,
    /// The last time at which the writer worked on a direct copy.
    offered_at: Option<Instant>,
    held_drops: HeldDrops,
    excluded: ExcludedColumns,
    row_security: RowSecurityGuard,
    status: watch::Sender<WriterStatus>,
    reporter: Reporter,
}

impl Writer {
    pub(super) fn new(
        mut applier: Applier,
        checkpoints: Checkpoints,
        status: watch::Sender<WriterStatus>,
        reporter: Reporter,
    ) -> Self {
        if checkpoints.len() == 1 && applier.session.settings.defers_unique_checks {
            applier.rows.waiting = checkpoints.keys().next().cloned().map(WaitingRows::new);
        }

        // The previous writer may have been stopped in the middle of a wait.
        status.send_modify(|status| status.lock_wait = None);
        let shared_status = status.clone();
        let lock_reporter = reporter.clone();
        applier.session.target.observe_locks(move |wait| {
            WriterStatus::update(&shared_status, &lock_reporter, |status| status.lock_wait = wait);
        });

        Self {
            applier,
            checkpoints,
            copies_checked_at: None,
            replacements: ReplacementSearch::default(),
            has_snapshot_end: false,
            loaded: None,
            offered_at: None,
            held_drops: HeldDrops::default(),
            excluded: ExcludedColumns::default(),
            row_security: RowSecurityGuard::new(),
            status,
            reporter,
        }
    }

    fn report(&self, change: impl FnOnce(&mut WriterStatus)) {
        WriterStatus::update(&self.status, &self.reporter, change);
    }

    /// Checks that the target is reachable and still has its checkpoint, and follows what others
    /// have changed.
    async fn check_while_idle(&mut self, round: &mut Round) -> Result<()> {
        if let Some((partition, checkpoint)) = self.checkpoints.first_key_value() {
            // An error about the table means that it was dropped, which a new run repairs.
            self.applier.tables.cache.may_be_outdated = true;
            self.applier.session.target.confirm(partition, checkpoint).await?;
        }
        self.follow_schema(&[], round).await?;

        // An operator may have dropped the index for which rows wait.
        if self.status.borrow().waiting_rows.is_some() {
            self.notice_narrowing().await?;
            round.note_change();
            self.write(&mut Vec::new(), round).await?;
            round.commit(self).await?;
        }

        self.check_copies().await?;
        self.report_defects().await
    }

    /// Reads the list of target tables that differ from their source, and publishes it in the
    /// status. Another task or an operator may have changed the list in the target.
    async fn report_defects(&mut self) -> Result<()> {
        self.applier.session.target.has_new_defects = false;
        let mut defects = self.applier.session.target.defects().await?;
        self.applier.tables.gate.retain(&defects);

        // Excluding a stopped table is a remedy for its stop.
        let departed = self.reporter.departed_tables();
        defects.retain(|_, state| !state.stopped_source().is_some_and(|it| departed.contains(&it)));
        let causes = self.applier.tables.gate.causes().collect();
        self.report(|status| {
            status.defects = defects;
            status.stop_causes = causes;
        });
        Ok(())
    }

    async fn follow_schema(&mut self, batch: &[Entry], round: &Round) -> Result<()> {
        // A source gives up its offer if the sink builds the indexes of earlier tables meanwhile.
        let may_get_offer = self.offered_at.is_some_and(|at| at.elapsed() < PAUSE_AFTER_OFFER);
        let is_migration =
            |it: &Entry| it.change.as_ref().is_some_and(|own| own.action == Action::Alter);
        if (may_get_offer || round.is_replaying()) && !batch.iter().any(is_migration) {
            return Ok(());
        }

        // The old rows of a waiting table need not satisfy the source's present constraints.
        let mut unfollowed = self.reporter.departed_tables();
        for table in round.tables_behind().keys().filter(|table| round.is_held(table)) {
            Arc::make_mut(&mut unfollowed).insert(source_table(table).to_string());
        }

        let Applier { session, tables, editor, .. } = &mut self.applier;
        editor.follower.departed = unfollowed;
        editor.follow_catalog(session, tables, batch).await?;

        let warning = editor.follower.warning();
        if self.status.borrow().schema_warning != warning {
            self.report(|status| status.schema_warning = warning);
        }
        Ok(())
    }

    async fn notice_narrowing(&mut self) -> Result<()> {
        let Applier { session, tables, editor, .. } = &mut self.applier;
        editor.notice_narrowing(session, tables).await
    }

    /// Publishes the newly committed counts, and the rows that still wait.
    fn report_rows(&self, committed: Counts) {
        let rows = self.applier.rows.waiting.as_ref().and_then(WaitingRows::summary);
        self.report(|status| {
            status.counts += committed;
            status.waiting_rows = rows;
        });
    }

    /// Looks for unencrypted connections, exposed copies, recreated tables, postponed types, newly excluded
    /// columns and claims that have become possible, at most once per `CHECK_INTERVAL`.
    async fn check_copies(&mut self) -> Result<()> {
        if self.copies_checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(());
        }
        self.copies_checked_at = Some(Instant::now());

        self.check_exposure().await?;
        self.replacements.check_next(&mut self.applier.session, &mut self.applier.tables).await?;
        self.check_postponed_types().await?;
        self.clear_excluded_columns().await?;
        if self.status.borrow().defects.values().any(|state| state.stop.is_some()) {
            self.review_claims().await?;
        }
        self.report_held_drops().await?;

        // Another task or an operator may have ended a defect, and a busy sink has no idle check.
        let has_defects = !self.status.borrow().defects.is_empty();
        if has_defects || self.applier.session.target.has_new_defects {
            self.report_defects().await?;
        }
        Ok(())
    }

    async fn check_exposure(&mut self) -> Result<()> {
        Box::pin(self.row_security.close_copies(&mut self.applier)).await?;

        let session = &mut self.applier.session;
        let settings = Arc::clone(&session.settings);
        let exposed = Box::pin(session.schema_store().exposed_objects(&settings)).await?;

        if self.status.borrow().exposed_objects != exposed {
            self.report(|status| status.exposed_objects = exposed);
        }
        Ok(())
    }

    async fn check_postponed_types(&mut self) -> Result<()> {
        let Applier { session, tables, editor, .. } = &mut self.applier;
        let mut postponed = postponed_types(&tables.mappings);
        if !postponed.is_empty() {
            // A task that has lost its partition must not alter tables.
            if let Some((partition, checkpoint)) = self.checkpoints.first_key_value() {
                session.target.confirm(partition, checkpoint).await?;
            }
            Box::pin(apply_postponed(session, tables, editor)).await?;
            postponed = postponed_types(&tables.mappings);
        }

        if self.status.borrow().postponed_types != postponed {
            self.report(|status| status.postponed_types = postponed);
        }
        Ok(())
    }

    async fn clear_excluded_columns(&mut self) -> Result<()> {
        let Some(checkpoint) = self.checkpoints.first_key_value() else { return Ok(()) };
        Box::pin(self.excluded.clear(&mut self.applier, checkpoint)).await?;

        if self.status.borrow().uncleared_columns != self.excluded.warnings {
            self.report(|status| status.uncleared_columns.clone_from(&self.excluded.warnings));
        }
        Ok(())
    }

    /// Checks again why tables could not be claimed.
    async fn review_claims(&mut self) -> Result<()> {
        let Applier { session, tables, .. } = &mut self.applier;
        let defects = session.target.defects().await?;
        Box::pin(ClaimGate::review(session, tables, &defects)).await
    }

    async fn report_held_drops(&mut self) -> Result<()> {
        let Applier { session, tables, .. } = &mut self.applier;
        let warnings = Box::pin(self.held_drops.review(session, tables)).await?;

        if self.status.borrow().held_drops != warnings {
            self.report(|status| status.held_drops = warnings);
        }
        Ok(())
    }

    /// Prepares the target tables of a batch. If an entry needs a schema change that must wait for earlier
    /// entries, the batch ends before it.
    ///
    /// A schema change normally runs before any record of its source transaction is written. If an
    /// earlier record of that transaction is for the same table, the earlier records are written
    /// first. In MySQL they are also committed.
    async fn prepare_tables(
        &mut self,
        batch: &mut [Entry],
        round: &mut Round,
    ) -> Result<usize, ConnectorError> {
        let Applier { session, tables, .. } = &mut self.applier;
        Box::pin(bind_adopted(session, tables, batch, round.is_open())).await?;
        if !round.is_open() {
            self.follow_schema(batch, round).await?;
            self.notice_narrowing().await?;
        }

        let mut end = batch.len();
        while let Some(at) = self.bind_tables(batch, round.is_open()).await? {
            let (earlier, [entry, ..]) = batch.split_at_mut(at) else { break };
            let Some(change) = &entry.change else { break };
            if let Some(count) = entries_due_before(earlier, &change.shape) {
                end = count;
                break;
            }

            self.prepare_for_ddl(&entry.record.from, round).await?;
            if let Err(error) = self.applier.evolve(change, round.is_open()).await {
                Box::pin(self.applier.skip_schema_change(entry, error, round.is_open())).await?;
            }
            entry.is_evolved = true;
            if self.applier.session.settings.adopts_tables {
                self.report_held_drops().await?;
            }
        }

        Box::pin(self.row_security.close_copies(&mut self.applier)).await?;

        if !self.applier.session.settings.deletes_rows() {
            end = before_repeated_key(&batch[..end]);
        }
        if !self.applier.session.settings.adopts_tables {
            return Ok(end);
        }
        Box::pin(self.hold_adopted_rows(&mut batch[..end], round)).await
    }

    /// Binds the entries of `batch`, up to the first that needs a schema change. Returns its index.
    async fn bind_tables(&mut self, batch: &mut [Entry], is_open: bool) -> Result<Option<usize>> {
        let Applier { session, tables, editor, .. } = &mut self.applier;
        let due = bind_batch(session, tables, editor, batch, is_open).await?;

        // An impossible change that a read replaces is attempted like any other, and then skipped.
        let is_replaced = |entry: &Entry| {
            let problem = entry.problem.as_ref().filter(|it| it.cause == Cause::SchemaChange);
            let rejected = problem.and_then(|problem| RejectedRecord::of(entry, problem));
            rejected.is_some_and(|it| it.replaced_table(&session.rebuilds).is_some())
        };
        let Some(at) = batch.iter().position(is_replaced) else { return Ok(due) };
        batch[at].problem = None;
        Ok(due.or(Some(at)))
    }

    /// Makes it safe to alter a table for a record of `partition`.
    async fn prepare_for_ddl(
        &mut self,
        partition: &TopicPartition,
        round: &mut Round,
    ) -> Result<(), ConnectorError> {
        // MySQL's DDL would commit the open transaction without its checkpoint.
        if round.is_open() && self.applier.session.engine() == Engine::MySql {
            round.commit(self).await?;
        }

        // A task that has lost its partition must not alter tables.
        if let Some(checkpoint) = self.checkpoints.get(partition) {
            self.applier.session.target.confirm(partition, checkpoint).await?;
        }
        Ok(())
    }

    /// Ends a batch before a mark that may remove adopted rows. Such a mark is a batch of its own,
    /// for which the rows are saved first.
    async fn hold_adopted_rows(
        &mut self,
        batch: &mut [Entry],
        round: &mut Round,
    ) -> Result<usize, ConnectorError> {
        let settings = &self.applier.session.settings;
        let mappings = &self.applier.tables.mappings;
        let position = batch.iter().position(|entry| may_remove_adopted(settings, mappings, entry));
        if position != Some(0) {
            return Ok(position.unwrap_or(batch.len()));
        }

        let mark = &mut batch[0];
        self.prepare_for_ddl(&mark.record.from, round).await?;

        let Applier { session, tables, editor, .. } = &mut self.applier;
        let is_open = round.is_open();
        hold_before_mark(session, tables, editor, mark, is_open).await.map_err(untolerated)?;

        self.report_held_drops().await?;
        Ok(1)
    }

    /// Checks the deferred constraints of a PostgreSQL transaction that contains only `batch`.
    ///
    /// The sink can work around some violations, by postponing rows or suspending foreign keys. For
    /// such a violation, this rolls the transaction back and returns the kind of constraint. Any
    /// other violation is an error.
    ///
    /// `immediate` lists the kinds of constraint that were already checked for each row.
    async fn deferred_violation(
        &mut self,
        batch: &[Entry],
        immediate: &[Violation],
        is_open: bool,
    ) -> Result<Option<Violation>> {
        let settings = &self.applier.session.settings;
        let may_wait = self.applier.rows.waiting.is_some();
        let is_checked = settings.engine() == Engine::Postgres && settings.checks_foreign_keys;
        let is_whole_transaction = !is_open && batch.last().is_none_or(|entry| entry.is_boundary);
        if !(is_checked && is_whole_transaction && (may_wait || settings.suspends_foreign_keys)) {
            return Ok(None);
        }

        let Err(error) = self.applier.session.target.execute("SET CONSTRAINTS ALL IMMEDIATE").await
        else {
            return Ok(None);
        };
        let Some(kind) = Violation::of(&error).filter(|kind| !immediate.contains(kind)) else {
            return Err(untolerated(error));
        };

        // The second transaction only tests the privilege to suspend foreign keys.
        self.applier.session.target.execute("ROLLBACK; BEGIN").await?;
        let can_work_around = match kind {
            Violation::Unique => may_wait,
            Violation::ForeignKey => self.applier.session.suspend_foreign_keys().await?,
        };
        self.applier.session.target.execute("ROLLBACK").await?;
        if can_work_around { Ok(Some(kind)) } else { Err(untolerated(error)) }
    }
}

/// Returns the number of `earlier` entries that must be written before a schema change to `shape`, or
/// `None` if the change can run first.
fn entries_due_before(earlier: &[Entry], shape: &Shape) -> Option<usize> {
    if let Some(boundary) = earlier.iter().rposition(|entry| entry.is_boundary) {
        return Some(boundary + 1);
    }

    let is_related =
        |entry: &Entry| entry.change.as_ref().is_some_and(|own| own.shape.is_related(shape));
    earlier.iter().any(is_related).then_some(earlier.len())
}

#[async_trait]
impl TableStore for Writer {
    type Item = Item;

    fn abilities(&self) -> Abilities {
        let keeps_current_rows = self.applier.session.settings.keeps_current_rows();
        Abilities { keeps_current_rows, keeps_transactions: true }
    }

    /// Returns true if the record must be in the same batch as the next one.
    ///
    /// The records of one `TRUNCATE` stay together, because its tables may have foreign keys to
    /// each other. The delete and create of a key change stay together, because they are merged
    /// into one update.
    fn needs_next(entry: &Entry) -> bool {
        match entry.change.as_ref().map(|change| &change.action) {
            Some(Action::Truncate) => true,
            Some(Action::Delete(_)) => entry.key_change.is_some(),
            Some(_) => false,
            None => entry.record.value.is_none(),
        }
    }

    async fn recover(&mut self) -> Result<(), ConnectorError> {
        // Only a task with one partition takes direct copies.
        if self.applier.session.engine() == Engine::Postgres && self.checkpoints.len() == 1 {
            self.applier.session.target.restore_key().await?;
        }
        if !self.applier.session.settings.sweeps {
            self.applier.session.target.accept_kept_rows().await?;
        }

        self.check_copies().await?;
        self.review_claims().await?;
        let Applier { session, tables, editor, .. } = &mut self.applier;
        Box::pin(self.held_drops.run_consented(session, tables, editor)).await?;
        self.report_held_drops().await?;
        self.report_defects().await?;

        let target = &mut self.applier.session.target;
        if let Some(waiting) = &mut self.applier.rows.waiting {
            waiting.load_if_outdated(target).await?;
        } else {
            for partition in self.checkpoints.keys() {
                reject_abandoned_rows(target, &self.applier.session.settings, partition).await?;
            }
        }

        self.notice_narrowing().await?;
        self.report_rows(Counts::default());
        Ok(())
    }

    /// Prepares a batch for writing. The record of a direct copy is a batch of its own.
    async fn prepare(
        &mut self,
        batch: &mut [Entry],
        round: &mut Round,
    ) -> Result<usize, ConnectorError> {
        let unplaced = unplaced_tables(&self.status.borrow().defects);
        place_lost_records(&mut self.applier.session, unplaced, batch).await?;

        let limit = within_lock_limit(batch);
        let end = batch[..limit].iter().position(is_offer).unwrap_or(limit);
        if end > 0 || batch.is_empty() {
            return self.prepare_tables(&mut batch[..end], round).await;
        }

        // A task with several partitions counts as being in a transaction, so that it declines the offer.
        let is_open = round.is_open() || self.checkpoints.len() > 1;
        if let Some(offer) = self.applier.take_offer(&mut batch[0], is_open).await? {
            self.offered_at = Some(Instant::now());
            self.prepare_tables(&mut batch[..1], round).await?;
            let copy = self.applier.copy_directly(&mut batch[0], offer, &self.reporter);
            self.loaded = Box::pin(copy).await?;
            self.offered_at = Some(Instant::now());
        }
        Ok(1)
    }

    async fn write(
        &mut self,
        batch: &mut Vec<Entry>,
        round: &mut Round,
    ) -> Result<Written, ConnectorError> {
        let mut attempt = 1;
        // The error that stops the task once the earlier source transactions have been written.
        let mut stop_error = None;
        // The kinds of deferred constraint that this attempt checks for each row.
        let mut immediate = Vec::new();
        loop {
            if !round.is_open() {
                self.applier.begin().await?;
            }

            for kind in &immediate {
                self.applier.session.target.check_immediately(*kind).await?;
            }

            let Err(EntryFailure { at, error }) = self.applier.apply(batch).await else {
                // Only an immediate check shows which row must wait, or be written without checks.
                let Some(kind) =
                    self.deferred_violation(batch, &immediate, round.is_open()).await?
                else {
                    break;
                };
                immediate.push(kind);
                continue;
            };

            // The batch cannot be tried again if the transaction has earlier batches, the connection has
            // failed, or the batch was already cut short.
            if round.is_open() || error.code == code::CONNECTION || stop_error.is_some() {
                return Err(error.into());
            }

            self.applier.session.target.execute("ROLLBACK").await?;
            // A lock that has outlasted its timeout belongs in the status, not in a silent retry.
            if error.code == code::INTERRUPTED
                && error.cause != Cause::LockTimeout
                && attempt < ATTEMPTS
            {
                tracing::warn!(%error, attempt, "retrying a transaction in the target");
                attempt += 1;
                continue;
            }

            // The transactions before the one that stops the task still commit.
            let Some(end) = batch[..at].iter().rposition(|entry| entry.is_boundary) else {
                return Err(error.into());
            };
            batch.truncate(end + 1);
            stop_error = Some(error.into());
        }

        if self.excluded.observe(batch) {
            self.copies_checked_at = None;
        }
        advance_sequences(&mut self.applier.session, batch).await.map_err(untolerated)?;

        let is_end = |entry: &Entry| matches!(entry.action(), Some((_, Action::SnapshotEnd)));
        self.has_snapshot_end =
            self.checkpoints.len() == 1 && (self.loaded.is_some() || batch.iter().any(is_end));
        Ok(stop_error.map_or(Written::All, Written::Until))
    }

    async fn commit(&mut self, round: &Round) -> Result<(), ConnectorError> {
        // The engine also commits without a batch, as for the positions of waiting tables.
        if self.applier.is_committed {
            self.applier.begin().await?;
        }
        for (table, json) in round.omissions() {
            self.applier.session.target.store_omission(&table, json.as_deref()).await?;
        }

        let changed = round.changed();
        let mut stored = Vec::new();
        for (partition, checkpoint) in
            self.checkpoints.iter_mut().filter(|(at, _)| changed.contains(at))
        {
            checkpoint.applied.clone_from(&round.checkpoints()[partition]);
            stored.push((partition, &*checkpoint));
        }

        let mut counts = self.applier.commit(&stored).await?;
        if let Some(loaded) = self.loaded.take() {
            counts += loaded.counts;
            loaded.receipt.confirm();
        }

        highwater_cdc::direct::note_progress(&self.applier.session.settings.connector);
        if self.applier.session.target.has_new_defects {
            self.report_defects().await?;
        }

        self.report_rows(counts);
        for (partition, checkpoint) in &mut self.checkpoints {
            if changed.contains(partition) {
                checkpoint.commits += 1;
            }
        }
        Ok(())
    }

    async fn note_gap(&mut self, table: &str, _: &mut Round) -> Result<(), ConnectorError> {
        let Applier { session, tables, .. } = &mut self.applier;
        note_lost_records(session, tables, table).await?;
        Ok(self.report_defects().await?)
    }

    async fn probe(
        &mut self,
        _table: &str,
        entry: Option<&Entry>,
    ) -> Result<Option<ConnectorError>, ConnectorError> {
        let Some(entry) = entry else { return Ok(None) };
        Ok(Box::pin(remaining_cause(&mut self.applier, entry)).await?)
    }

    async fn wanted_reads(&mut self) -> Result<BTreeMap<String, Defect>, ConnectorError> {
        let now_s = Timestamp::now().as_second();
        let keeps_current_rows = self.abilities().keeps_current_rows;
        let mut wanted = BTreeMap::new();
        for state in self.status.borrow().defects.values() {
            let is_due = match &state.stop {
                Some(stop) => !self.applier.tables.gate.is_blocked(&stop.table_id),
                None => keeps_current_rows && state.needs_read(now_s),
            };
            if is_due {
                wanted.extend(state.source_name().zip(state.copy.defect()));
            }
        }
        Ok(wanted)
    }

    async fn note_uncaptured(
        &mut self,
        tables: &[String],
        _: &mut Round,
    ) -> Result<(), ConnectorError> {
        Ok(self.applier.session.target.give_up_reads(tables).await?)
    }

    async fn maintain(&mut self) -> Result<(), ConnectorError> {
        // A command that waits for the first copy of a trail reads the consumer group's offset. With
        // other topics, an early flush would shorten the wait for the second half of a key change.
        if self.has_snapshot_end {
            self.applier.session.context.request_commit();
        }
        Ok(())
    }

    async fn check(&mut self, round: &mut Round, traffic: Traffic) -> Result<(), ConnectorError> {
        match traffic {
            _ if round.is_open() => {}
            Traffic::Busy => self.check_copies().await?,
            _ => self.check_while_idle(round).await?,
        }
        Ok(())
    }

    async fn fail(&mut self, error: ConnectorError) -> ConnectorError {
        let Applier { session, editor, bad_records, .. } = &mut self.applier;
        let mut error =
            bad_records.remove_obstacles(session, &mut editor.follower, error.into()).await;

        // Someone may have changed a table since it was described. A new run describes it again.
        if error.code == code::TABLE
            && error.retry == Retry::Never
            && self.applier.tables.cache.may_be_outdated
        {
            error = retry(code::INTERRUPTED, &error.what);
        }

        Box::pin(stop_table(&mut self.applier, &self.reporter, error)).await.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, upsert};

    #[test]
    fn a_schema_change_waits_for_earlier_transactions_and_for_its_own_table() {
        let users = binding("users");
        let mut earlier = [upsert(&users, ["1", "1"]), upsert(&users, ["2", "2"])];
        let orders = binding("orders");

        assert_eq!(entries_due_before(&earlier, &orders.shape), None);
        assert_eq!(entries_due_before(&earlier, &users.shape), Some(2));

        earlier[0].is_boundary = true;
        assert_eq!(entries_due_before(&earlier, &orders.shape), Some(1));
    }
}
