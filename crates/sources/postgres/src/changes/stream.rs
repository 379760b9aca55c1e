//! The streaming phase of the task. Converts replication messages to records. Between transactions,
//! it handles catalog checks, signals and incremental snapshots.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_cdc::task::Signals;
use highwater_connector::remedy::{DISCARDS, OffsetEdit};
use highwater_connector::{ConnectorError, Fact, Retry, SourceItem, StaleTable, TaskStore, advice};
use tokio::time::{Instant, timeout};

use super::event_builder::EventBuilder;
use super::heartbeat::Heartbeat;
pub(crate) use super::input::Protocol;
use super::input::{Event, Input};
use crate::catalog::Catalog;
use crate::client::replication_connection::Session;
use crate::error::{code, connection};
use crate::monitor::{Watch, restore};
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::offset::{Reached, State, StoredOffset};
use crate::output::delivery::Delivery;
use crate::output::revise::Revision;
use crate::pgoutput::{Message, Relation};
use crate::preflight::retained_wal::bytes;
use crate::schema::relation::RelationFacts;
use crate::settings::{Settings, signals_topic};
use crate::snapshot::changes::ChangeLog;
use crate::snapshot::incremental::{Incremental, StepContext};
use crate::snapshot::signal;
use crate::tracking::compare::Survey;

/// The longest pause between the catalog checks of a barrier that cannot pass yet.
const MAX_SURVEY_PAUSE: Duration = Duration::from_secs(10);

/// The minimum interval between two offset updates while no captured changes arrive.
///
/// See rule P1 in `internals/invariants.md`.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// The timeout of a catalog query.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(30);

/// The time after which an unused catalog connection is closed.
const CATALOG_IDLE: Duration = Duration::from_secs(2);

/// The time that a poll sleeps while it waits for an offset to be stored or for snapshot rows.
const SHORT_PAUSE: Duration = Duration::from_millis(5);

/// The number of records after which a poll returns. The limit is small so that the records are
/// still in the CPU cache when they are sent.
const POLL_RECORDS: usize = 512;

/// The values that startup passes to the streaming phase: the replication connection, its protocol
/// options and the running transactions.
pub(crate) struct StreamStartup {
    pub(crate) session: Session,
    pub(crate) protocol: Protocol,
    /// The transactions that were running when the task started.
    pub(crate) running: Vec<u32>,
}

/// The progress of a catch-up request (barrier). The request asks the task to process all pending
/// signals, detect all catalog changes and finish all queued snapshots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Barrier {
    /// The request has just arrived. Next, the task reads the signals topic to its end and asks for
    /// a catalog check.
    Requested,
    /// The task is waiting for the result of a catalog check that began after the catch-up request.
    /// The value is the request's sequence number.
    Surveying(u64),
    /// The task waits for the queued snapshots to finish.
    Reading,
    Passed,
}

/// The task's state while it streams.
pub(crate) struct Stream {
    settings: Arc<Settings>,
    store: Arc<dyn TaskStore>,
    input: Input,
    engine: EventBuilder,
    /// The catalog connection, with the time of its last query.
    catalog: Option<(Catalog, Instant)>,
    signals: Signals,
    /// The reader of the Debezium signal topic, if one is configured.
    external_signals: Option<Signals>,
    heartbeat: Option<Heartbeat>,
    incremental: Incremental,
    /// The result of a catalog check (a survey), kept until the stream reaches the WAL position at which the
    /// catalog was read.
    survey: Option<Box<Survey>>,
    /// Whether the background monitor has been asked for the first catalog check.
    is_watched: bool,
    /// Whether the stored table state has been compared with the catalog since the task started.
    /// Snapshot jobs do not run before that, because their tables may have changed.
    is_surveyed: bool,
    /// A lower bound for the commit LSN of the next transaction.
    next_commit: Lsn,
    barrier: Option<Barrier>,
    barrier_began: Instant,
    /// The time at which the barrier asks for another catalog check.
    next_survey_at: Option<Instant>,
    /// The position of the last stored offset.
    stored: Reached,
    /// Whether the offset that marks the end of the initial snapshot has been stored. Also true if
    /// there was no initial snapshot to finish.
    is_snapshot_stored: bool,
    idle_since: Option<Instant>,
    last_change: Option<Instant>,
}

impl Stream {
    /// Starts streaming changes from the position `delivery.at`.
    ///
    /// # Errors
    /// When the server rejects the start of replication.
    pub(crate) async fn start(
        settings: &Arc<Settings>,
        store: &Arc<dyn TaskStore>,
        StreamStartup { session, protocol, running }: StreamStartup,
        delivery: Delivery,
        is_snapshot_stored: bool,
    ) -> Result<Self, ConnectorError> {
        let stored = delivery.at;
        let external = delivery.tracker.header().next_external_signal.clone();
        Ok(Self {
            input: Input::start(Arc::clone(settings), session, protocol, stored.0, stored.0)
                .await?,
            external_signals: external
                .filter(|_| settings.options.signal_topic.is_some())
                .map(|(topic, next)| Signals::follow(topic, Arc::clone(store), next)),
            heartbeat: Heartbeat::start(settings),
            signals: Signals::follow(
                signals_topic(&settings.prefix),
                Arc::clone(store),
                delivery.tracker.header().next_signal,
            ),
            incremental: Incremental::new(Arc::clone(settings), stored.0),
            engine: EventBuilder::new(delivery, ChangeLog::new(running), settings.skipped),
            settings: Arc::clone(settings),
            store: Arc::clone(store),
            catalog: None,
            survey: None,
            is_watched: false,
            is_surveyed: false,
            next_commit: stored.0,
            barrier: None,
            barrier_began: Instant::now(),
            next_survey_at: None,
            stored,
            is_snapshot_stored,
            idle_since: None,
            last_change: None,
        })
    }

    pub(crate) const fn delivery(&mut self) -> &mut Delivery {
        &mut self.engine.delivery
    }

    /// Appends the next records to `items`, waiting up to `wait` for the first one.
    ///
    /// # Errors
    /// When the replication stream ends, or a change cannot be delivered. The records before the
    /// failure are still appended.
    pub(crate) async fn read(
        &mut self,
        watch: &mut Watch,
        wait: Duration,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        if self.awaits_commit() {
            tokio::time::sleep(SHORT_PAUSE).await;
            return Ok(());
        }
        // Until the baseline is stored, a crash would forget a table that a survey adds.
        if !std::mem::replace(&mut self.is_watched, true) {
            watch.compared(self.engine.delivery.tracker.files());
            // A waiting barrier requests the check itself, and could not use an earlier one.
            if self.barrier != Some(Barrier::Requested) {
                watch.request_survey();
            }
        }

        self.catalog.take_if(|(_, asked)| asked.elapsed() > CATALOG_IDLE);
        if self.input.has_overflowed() {
            self.input.restart(self.engine.floor(), self.stored.0).await?;
        }

        let had_passed = self.has_passed_barrier();
        let had_turn = self.engine.is_between_transactions();
        if had_turn {
            self.run_between_transactions(watch, items).await?;
        }

        // The worker answers a barrier only between polls.
        if self.has_passed_barrier() && !had_passed {
            return Ok(());
        }
        if self.engine.delivery.must_store || self.incremental.holds_stream() {
            if items.is_empty() && !self.engine.delivery.must_store {
                tokio::time::sleep(SHORT_PAUSE).await;
            }
            return Ok(());
        }

        let wait = if self.incremental.is_active() { SHORT_PAUSE } else { wait };
        let from = items.len();
        if let Err(error) = self.take_events(watch, Instant::now() + wait, had_turn, items).await {
            // After a lost connection, the held record may turn out to end its transaction.
            if error.retry == Retry::Never {
                self.engine.release_on_error(items);
            }
            return Err(error);
        }

        if std::mem::take(&mut self.engine.wants_survey) {
            watch.request_survey();
        }
        if items.len() > from {
            self.last_change = Some(Instant::now());
        } else if items.is_empty() {
            items.extend(self.idle());
        }
        Ok(())
    }

    /// Converts replication messages to records until there are records to return.
    ///
    /// Also stops between two transactions if the result of a catalog check, or a snapshot chunk,
    /// must be applied at that position. `had_turn` is false if the work between transactions has not run
    /// in this poll, and the next transaction must then wait for it.
    async fn take_events(
        &mut self,
        watch: &Watch,
        deadline: Instant,
        had_turn: bool,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let barriers = [self.survey.as_ref().map(|it| it.barrier), self.incremental.barrier()];
        let barrier = barriers.into_iter().flatten().min().unwrap_or(Lsn(u64::MAX));
        let mut taken = 0_usize;
        while items.len() < POLL_RECORDS {
            let Some(event) = self.input.next().await.map_err(|it| self.with_remedy(it))? else {
                let is_due =
                    self.engine.is_between_transactions() && self.engine.floor() >= barrier;
                let wait = deadline.saturating_duration_since(Instant::now());
                // Batches without captured changes are frequent and cheap, so more are received until there are
                // records, other work is due, or the time is up.
                if !items.is_empty()
                    || is_due
                    || wait.is_zero() && taken > 0
                    || !self.receive(watch, wait).await?
                {
                    break;
                }
                continue;
            };

            match event {
                Event::Message(_, Message::Begin { commit_lsn, .. })
                    if self.engine.is_between_transactions()
                        && (!had_turn || commit_lsn >= barrier) =>
                {
                    self.next_commit = commit_lsn;
                    self.input.unread(event);
                    break;
                }
                Event::Reached(lsn) => self.engine.reached(lsn)?,
                Event::Cut(size, prefix) => self.engine.apply_oversized(prefix, size, items)?,
                Event::Message(_, Message::Relation(relation)) => {
                    self.check_restore(&relation).await?;
                    let facts = self.relation_facts(&relation).await?;
                    self.engine.relation(relation, facts);
                }
                Event::Message(lsn, message) => self.apply(&message, lsn, items).await?,
            }

            taken += 1;
            // A spilled transaction may have any number of changes that yield no record.
            if taken.is_multiple_of(POLL_RECORDS) && Instant::now() >= deadline {
                break;
            }
        }
        Ok(())
    }

    /// Waits up to `wait` for messages. Returns false if there are none, or a catalog check ends first.
    async fn receive(&mut self, watch: &Watch, wait: Duration) -> Result<bool, ConnectorError> {
        let received = tokio::select! {
            biased;
            received = self.input.receive(wait) => received,
            () = watch.surveyed() => Ok(false),
        };
        received.map_err(|error| self.with_remedy(error))
    }

    /// Fails if a dump has created this table. A publication of all tables, or of a schema, sends its
    /// rows before any catalog check has seen it.
    async fn check_restore(&mut self, relation: &Relation) -> Result<(), ConnectorError> {
        let tracker = &self.engine.delivery.tracker;
        let name = TableName::new(&*relation.schema, &*relation.table);
        if !self.settings.stops_at_restore || !tracker.is_successor(relation.oid, &name) {
            return Ok(());
        }

        let delivered = tracker.delivered_tables();
        let settings = Arc::clone(&self.settings);
        let catalog = self.catalog().await?;
        let (inventory, _) =
            with_catalog_timeout(Box::pin(catalog.inventory(&settings, None))).await?;

        with_catalog_timeout(Box::pin(restore::check(&settings, catalog, &delivered, &inventory)))
            .await
    }

    async fn relation_facts(
        &mut self,
        relation: &Relation,
    ) -> Result<RelationFacts, ConnectorError> {
        let oid = relation.oid;
        let has_modes = self.settings.modes.is_some();
        let xid = self.engine.open_xid().unwrap_or_default();
        let mut facts =
            with_catalog_timeout(self.catalog().await?.facts(relation, xid, has_modes)).await?;
        let tracker = &self.engine.delivery.tracker;
        let mut filled = facts.table.attributes.iter().filter(|column| column.has_missing_value);
        if self.settings.announces_defaults()
            && filled.any(|it| tracker.is_new_column(oid, it.number))
        {
            let mut values =
                with_catalog_timeout(self.catalog().await?.missing_values(&[oid])).await?;
            facts.missing_values = values.remove(&oid).unwrap_or_default();
        }
        Ok(facts)
    }

    #[inline]
    async fn apply(
        &mut self,
        message: &Message,
        lsn: Lsn,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        self.engine.apply(message, lsn, items)?;
        while let Some(it) = self.engine.pending_comparison.take() {
            let is_after = with_catalog_timeout(
                self.catalog().await?.sorts_after(&it.order, &it.key, &it.bound),
            )
            .await?;
            self.engine.answers.push((it.key, is_after));
            self.engine.apply(message, lsn, items)?;
        }
        self.engine.answers.clear();
        Ok(())
    }

    /// Runs the work that is allowed only between transactions: catalog checks, signals, heartbeats
    /// and incremental snapshot steps.
    async fn run_between_transactions(
        &mut self,
        watch: &mut Watch,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        // Every transaction that committed before this LSN has been processed.
        let passed = self.engine.floor().max(self.next_commit);
        if self.barrier == Some(Barrier::Requested) {
            self.read_signals(items).await?;
            self.barrier = Some(Barrier::Surveying(watch.request_barrier()));
            self.barrier_began = Instant::now();
        }
        if self.next_survey_at.take_if(|at| *at <= Instant::now()).is_some() {
            watch.request_survey();
        }

        self.survey = self.survey.take().or_else(|| watch.survey());
        if let Some(mut survey) = self.survey.take_if(|survey| survey.barrier <= passed) {
            survey.readers_apply_defaults = !survey.inventory.missing_values.is_empty()
                && self.store.readers_apply_defaults().await;
            let is_complete = self.apply_survey(&survey, passed, items)?;
            if matches!(self.barrier, Some(Barrier::Surveying(wanted)) if wanted <= survey.barriers)
            {
                match !is_complete
                    || survey.has_unpublished
                    || self.engine.delivery.tracker.has_doubts()
                {
                    // The cause can last for days, so the checks become rarer.
                    true => {
                        let pause = (self.barrier_began.elapsed() / 10).min(MAX_SURVEY_PAUSE);
                        self.next_survey_at = Some(Instant::now() + pause);
                    }
                    false => self.barrier = Some(Barrier::Reading),
                }
            }
            watch.compared(self.engine.delivery.tracker.files());
        }

        let EventBuilder { delivery, changes, .. } = &mut self.engine;
        while let Ok(record) = self.signals.records.try_recv() {
            if record.offset < delivery.tracker.header().next_signal {
                continue;
            }
            signal::take_request(delivery, &record);
            delivery.checkpoint(items);
            // The request may name a table that is newer than the last survey.
            watch.request_survey();
        }

        while let Some(record) =
            self.external_signals.as_mut().and_then(|it| it.records.try_recv().ok())
        {
            signal::take_record(delivery, &record);
            delivery.checkpoint(items);
            watch.request_survey();
        }

        if delivery.tracker.jobs.has_changes() {
            delivery.flush(items);
        }
        if let Some(heartbeat) =
            self.heartbeat.as_mut().filter(|_| !self.incremental.holds_stream())
        {
            heartbeat.beat(delivery, items);
        }

        if self.is_surveyed && !delivery.must_store {
            self.incremental
                .step(&mut StepContext { delivery, changes, store: &self.store, passed, items })
                .await?;
            if self.incremental.take_survey_request() {
                watch.request_survey();
            }
        }

        if self.barrier == Some(Barrier::Reading) && delivery.tracker.jobs.is_idle() {
            self.barrier = Some(Barrier::Passed);
        }
        Ok(())
    }

    /// Reads the signals topic to its end, and handles any snapshot requests that are new.
    async fn read_signals(&mut self, items: &mut Vec<SourceItem>) -> Result<(), ConnectorError> {
        let delivery = &mut self.engine.delivery;
        let mut records = Vec::new();
        let topic = signals_topic(&self.settings.prefix);
        let next = delivery.tracker.header().next_signal;
        self.store.read_back(&topic, next, &mut |record| records.push(record)).await?;
        for record in records {
            signal::take_request(delivery, &record);
            delivery.checkpoint(items);
        }
        Ok(())
    }

    /// Asks the task to catch up with pending signals, catalog changes and queued snapshots; see
    /// [`SourceTask::request_barrier`](highwater_connector::SourceTask::request_barrier).
    pub(crate) const fn request_barrier(&mut self) {
        self.barrier = Some(Barrier::Requested);
    }

    pub(crate) fn has_passed_barrier(&self) -> bool {
        self.barrier == Some(Barrier::Passed)
    }

    pub(crate) fn stale_tables(&self) -> Vec<StaleTable> {
        self.engine.delivery.tracker.jobs.stale_tables()
    }

    /// Compares the stored table state with the result of a catalog check, and appends records for
    /// the differences.
    ///
    /// Returns false if the schema update of any table was postponed to the next check.
    fn apply_survey(
        &mut self,
        survey: &Survey,
        passed: Lsn,
        items: &mut Vec<SourceItem>,
    ) -> Result<bool, ConnectorError> {
        let delivery = &mut self.engine.delivery;
        let oids_before: Vec<u32> = delivery.tracker.tables().map(|(oid, _)| oid).collect();
        let families = delivery.tracker.families().clone();
        let is_renamed = delivery.tracker.header().renames != survey.inventory.renames;

        // Free the topics of the tables whose names are no longer delivered.
        let outputs: HashSet<_> = survey.inventory.outputs().map(|it| &it.name).collect();
        let names =
            delivery.tracker.tables().filter(|(_, it)| it.is_output() && it.first_seen.is_none());
        for (_, table) in names.filter(|(_, it)| !outputs.contains(&it.name)) {
            delivery.output.shared.topics.release(&table.name.to_string());
        }

        let mut revision = Revision::new(&survey.inventory, passed, true);
        delivery.revise(&mut revision);
        let mut comparison = delivery.tracker.compare(survey)?;
        let omissions = std::mem::take(&mut comparison.omissions);
        for (name, notice) in delivery.tracker.apply(survey, comparison) {
            self.incremental.reset(&name);
            delivery.note(notice);
        }

        // The tables that have a snapshot queued for all consumers.
        let snapshot_tables: HashSet<_> = delivery
            .tracker
            .jobs
            .tables()
            .iter()
            .filter(|(_, table)| table.has_common_job())
            .map(|(name, _)| name.clone())
            .collect();
        delivery.introduce(&mut revision, |name| snapshot_tables.contains(name));
        delivery.write_revision(&revision, items)?;
        for (name, reason) in omissions.iter().filter(|(name, _)| snapshot_tables.contains(name)) {
            delivery.report_omission(name, reason, passed, items)?;
        }

        delivery.confirm_defaults(survey, passed, items)?;
        let revised: Vec<u32> = revision.tables().collect();
        // A chunk that was read before the survey would describe its table as it was.
        for state in revised.iter().filter_map(|oid| delivery.tracker.table(*oid)) {
            self.incremental.reread(&state.name);
        }

        let has_changes = delivery.tracker.has_changes();
        delivery.flush(items);
        // The set of tables decides how events are numbered, so a restart must find the same one.
        delivery.must_store |= !delivery.tracker.tables().map(|(oid, _)| oid).eq(oids_before)
            || !revised.is_empty()
            || is_renamed
            || *delivery.tracker.families() != families
            || !delivery.tracker.jobs.is_idle() && has_changes;
        if has_changes {
            self.engine.forget_attributions();
        }

        revised.into_iter().for_each(|oid| self.engine.forget_version(oid));
        self.engine.labels.clear();
        self.is_surveyed = true;
        Ok(!revision.is_incomplete)
    }

    /// Adds a remedy to the server's error about a value that it cannot convert to UTF-8. The
    /// remedy is to skip the transaction, because the server cannot send it.
    ///
    /// `error` must come from the replication stream. Other value errors have their own remedies.
    fn with_remedy(&self, mut error: ConnectorError) -> ConnectorError {
        if error.code != code::VALUE {
            return error;
        }

        let Some(commit) = self.engine.open_commit() else { return error };
        error.what = format!("{}; the value is in {}", error.what, self.engine.possible_tables());
        error.remedy = advice!(
            "fix the value in its table, then skip the transaction: {}; then read the tables \
             that it changed again, {DISCARDS}: highwater snapshot",
            OffsetEdit::default()
                .set("lsn", Lsn(commit.0 + 1))
                .remove("commit_lsn")
                .remove("event_index")
                .allow_skip()
                .because("untranslatable value")
                .while_stopped()
        );
        error
    }

    /// Returns true if streaming must wait until the offset that marks the end of the initial
    /// snapshot is stored.
    ///
    /// If streaming began earlier, a crash would make the snapshot read the rest of a table again.
    /// The stream would then skip the changes that the newer snapshot contains. Skipping them would
    /// renumber the other events of their transactions, and consumers could discard those events as
    /// duplicates.
    pub(crate) const fn awaits_commit(&self) -> bool {
        !self.is_snapshot_stored
    }

    /// Confirms a stored offset to the server, which may then remove the WAL before it.
    pub(crate) fn committed(&mut self, stored: &StoredOffset) {
        self.stored = self.stored.max((stored.lsn, stored.partial));
        self.is_snapshot_stored |= stored.state == State::Streaming;
        self.input.reader.acknowledge(self.stored.0);
    }

    /// Closes the stream gracefully.
    pub(crate) async fn stop(mut self) {
        self.input.reader.stop().await;
    }

    /// Returns a sentence about the streaming progress, for the task's status.
    pub(crate) fn activity(&self, watch: &Watch) -> String {
        if self.awaits_commit() {
            return "the snapshot has been read; waiting for its position to be stored".to_owned();
        }

        let slot = &self.settings.slot;
        let read = self.engine.floor();
        let stored = self.stored.0;
        let state = match (self.engine.open_commit(), self.last_change) {
            (Some(_), _) => "in the middle of a transaction".to_owned(),
            (None, None) => "no changes received since the start".to_owned(),
            (None, Some(last)) => {
                format!("last change received {} s ago", last.elapsed().as_secs())
            }
        };
        let spilled = Some(self.input.spilled_bytes()).filter(|it| *it > 0);
        let details = [
            watch
                .behind()
                .map(|behind| format!("{} behind the end of the server's WAL", bytes(behind))),
            spilled.map(|it| format!("{} of open transactions spilled", bytes(it))),
            self.incremental.activity(&self.engine.delivery),
        ];
        let details: String = details.into_iter().flatten().map(|it| format!("; {it}")).collect();
        format!(
            "streaming from slot {slot}: read up to {read}, stored up to {stored}; {state}{details}"
        )
    }

    pub(crate) fn facts(&self) -> Vec<Fact> {
        let Delivery { warnings, omitted_columns, .. } = &self.engine.delivery;
        let mut facts = self.incremental.facts(&self.engine.delivery);
        if !omitted_columns.is_empty() {
            facts.push(("generated_columns_omitted", omitted_columns.join(", ")));
        }
        facts.extend(warnings.events());
        facts
    }

    /// Returns the messages for the task's status: recently detected table changes, and current
    /// warnings.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = CodedWarning> {
        let Delivery { notices, warnings, output, .. } = &self.engine.delivery;
        let heartbeat = self.heartbeat.as_ref().and_then(Heartbeat::warning);
        notices
            .iter()
            .cloned()
            .chain(warnings.coded())
            .chain(output.shared.topics.warnings().map(CodedWarning::of_shared_topic))
            .chain(
                heartbeat.map(|text| CodedWarning::general(warning_code::HEARTBEAT_FAILED, text)),
            )
    }

    fn idle(&mut self) -> Option<SourceItem> {
        if self.idle_since.is_some_and(|since| since.elapsed() < IDLE_PAUSE) {
            return None;
        }
        let position = self.engine.idle_position(self.stored)?;
        self.idle_since = Some(Instant::now());
        Some(SourceItem::Idle(position))
    }

    /// Returns the catalog connection, which is opened when it is needed.
    async fn catalog(&mut self) -> Result<&Catalog, ConnectorError> {
        let catalog = match self.catalog.take().filter(|(catalog, _)| catalog.is_open()) {
            Some((catalog, _)) => catalog,
            None => Catalog::connect(&self.settings.login).await?,
        };
        Ok(&self.catalog.insert((catalog, Instant::now())).0)
    }
}

async fn with_catalog_timeout<T>(
    query: impl Future<Output = Result<T, ConnectorError>>,
) -> Result<T, ConnectorError> {
    let answer = timeout(CATALOG_TIMEOUT, query).await;
    answer.unwrap_or_else(|_| Err(connection("a catalog query timed out")))
}
