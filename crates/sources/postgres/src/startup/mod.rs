//! Starts a task. Nothing on the server is changed until the server's state has been read and
//! checked.
//!
//! A first start has four steps: create the publication, store an offset that announces the slot,
//! create the slot, and store the slot's position.
//!
//! The publication must precede the slot, because the server looks up the publication as of each
//! change. The announcing offset must precede the slot, because after a crash the connector could
//! not otherwise recognize the slot as its own.
//!
//! See rule P3 in `internals/invariants.md`.

mod connections;
mod dead_session;
mod handover;
mod history;
pub(crate) mod move_plan;
mod slot;
mod stored;

use std::collections::HashSet;
use std::sync::Arc;

use highwater_cdc::schema::SchemaHistory;
use highwater_connector::{
    ConnectorError, ErrorKind, Finding, Generation, SourceItem, Start, TaskStore, advice,
};

use crate::changes::stream::{Protocol, StreamStartup};
use crate::error::{begin_again, code};
use crate::inventory::Inventory;
use crate::monitor::{restore, survey};
use crate::name::{TableName, quoted};
use crate::offset::lsn::Lsn;
use crate::offset::witness::Witness;
use crate::offset::{State, StoredOffset};
use crate::output::Output;
use crate::output::delivery::Delivery;
use crate::output::revise::Revision;
use crate::preflight::plan::PublicationPlan;
use crate::preflight::start_decision::{
    Action, Slot, StartInputs, decide, decide_or_replace, flag_possible_restore,
};
use crate::preflight::{self, Capacity};
use crate::settings::{Settings, SnapshotMode};
use crate::snapshot::first::{self, Exported, FirstReader};
use crate::snapshot::recovery;
use crate::tracking::Tracker;
use crate::tracking::job::Job;
pub(crate) use connections::Connections;
use slot::{Export, SlotPurpose};
pub(crate) use slot::{drop_slot, wait_for_release};
pub(crate) use stored::{formats_unstated_error, read};

/// The result of a task's startup: everything needed to run the initial snapshot and then stream
/// changes.
pub(crate) struct StartedTask {
    /// The record builder and the table state. The table state must be stored before any other
    /// record is written.
    pub(crate) delivery: Delivery,
    /// The reader of the initial snapshot. Set if tables are read before changes are streamed.
    pub(crate) first: Option<FirstReader>,
    /// The name of the temporary slot that exports the snapshot for `first`.
    pub(crate) temporary: Option<String>,
    /// The records for the table schemas that were updated during startup.
    pub(crate) items: Vec<SourceItem>,
    pub(crate) opening: StreamStartup,
    pub(crate) findings: Vec<Finding>,
}

/// The connections and the state that the steps of startup share.
struct Starter<'a> {
    settings: &'a Arc<Settings>,
    store: &'a dyn TaskStore,
    connections: Connections,
    capacity: Capacity,
    generation: Generation,
    /// The name and LSN of the transaction snapshot that a newly created replication slot exported.
    export: Option<Export>,
    /// Whether the new slot replaces one that could not be resumed.
    has_lost_changes: bool,
}

/// Connects to the database, runs the startup checks, and prepares the snapshot or the stream.
///
/// Returns `None` if `snapshot.mode` is `initial_only` and the snapshot is already complete.
///
/// # Errors
/// When the task cannot resume from the stored offset without missing changes, a preflight check
/// fails, or the server fails.
pub(crate) async fn open(
    settings: &Arc<Settings>,
    start: Start,
    store: &dyn TaskStore,
) -> Result<Option<StartedTask>, ConnectorError> {
    let stored = start.offset.as_ref().map(|offset| read(offset, settings)).transpose()?;
    let is_snapshot_only = settings.snapshot == SnapshotMode::InitialOnly;
    match stored.as_ref().map(|it| it.state).filter(|_| is_snapshot_only) {
        Some(State::Complete) => return Ok(None),
        Some(State::SnapshotOnly) | None => {}
        Some(_) => {
            let what = format!(
                "snapshot.mode=initial_only would leave slot {} unread and retaining WAL",
                settings.slot
            );
            let remedy = advice!("restore snapshot.mode; or {}", begin_again(Some(&settings.slot)));
            return Err(ConnectorError::stop(code::CONFIG, ErrorKind::Configuration, what, remedy));
        }
    }

    let connections = Connections::reopen(settings, stored.as_ref()).await?;
    let capacity = connections.catalog.capacity().await?;
    let starter = Starter {
        settings,
        store,
        connections,
        capacity,
        generation: start.generation,
        export: None,
        has_lost_changes: false,
    };
    preflight::check_server(settings, &starter.capacity, 0)?;
    let (action, slot) = starter.decide(stored.as_ref()).await?;
    let (mut starter, action) = Box::pin(starter.prove_history(action, slot.as_ref())).await?;
    let is_first = matches!(action, Action::Begin | Action::DropAndBegin);
    preflight::check_server(settings, &starter.capacity, i64::from(action == Action::Begin))?;

    // Without table state, only the descriptions show which listed tables were renamed.
    settings.filter.forget_stored();
    if is_first || stored.as_ref().is_none_or(|offset| offset.tables.is_none()) {
        settings.filter.listed.recall(&SchemaHistory::new(start.tables.clone()));
    }

    let (mut inventory, _) = starter.connections.catalog.inventory(settings, None).await?;
    let plan = preflight::check(settings, &inventory, is_first)?;
    let server = &starter.connections.server;
    let (mut output, successors) =
        handover::open_output(settings, server, &inventory, start.generation, start.tables);
    output.shared.is_tolerant = store.tolerates_errors();
    if is_first {
        plan.applied(settings, &inventory)
            .outputs()
            .try_for_each(|it| output.topic(&it.name).map(drop))?;
        survey::publish(settings, &starter.connections.catalog, &plan, &inventory).await?;
    }

    // The flag is still set if the snapshot that replaces lost changes was interrupted.
    let was_interrupted = stored.as_ref().is_some_and(StoredOffset::has_lost_changes);
    // With `snapshot.mode=always`, every start replaces the slot.
    let is_recovery = is_first
        && settings.snapshot == SnapshotMode::WhenNeeded
        && stored.as_ref().is_some_and(|it| it.state == State::Streaming);
    let replaces = is_first && stored.is_some_and(|it| it.state != State::Intent);
    let has_delivered = output.shared.history.tables().next().is_some();
    starter.has_lost_changes = replaces
        || was_interrupted
        || is_first && settings.follows_loss
        || is_first && has_delivered && settings.reports_gaps && settings.handover.is_none();
    let mut offset = starter.carry_out(action, slot.as_ref(), replaces).await?;
    // The witness lets the next start check that the server still has the delivered transactions.
    if !offset.state.is_slotless() {
        let server_start = starter.capacity.started_us;
        let known = offset.witness.filter(|_| offset.publication.is_some());
        let (lsn, time) = known.map_or((offset.lsn, None), |it| (it.lsn, it.time));
        offset.witness = Some(Witness { server_start, lsn, time });
    }

    output.set_generation(starter.generation);
    let mut tracker = stored::tracker(settings, store, offset).await?;
    let doubt = tracker.choose_ids(&output.shared.history, &inventory, is_first);
    tracker.recall(&mut inventory);
    // Without those tables' events the rest of a transaction is numbered differently (rule P4).
    if tracker.offset.partial.is_some() && tracker.has_lost_tables(&inventory) {
        tracker.offset.partial = None;
        output.set_generation(store.start_generation(&tracker.offset.write()).await?);
    }

    restore_topics(&mut output, &tracker, &inventory)?;
    let mut delivery = Delivery::new(output, tracker);
    doubt.into_iter().for_each(|notice| delivery.note(notice));
    if is_recovery {
        delivery.warnings.note_recovery();
    }

    let joining = starter.resume(&mut delivery, &mut inventory, &plan, is_first).await?;
    let mut opened = starter.finish(delivery, inventory, &joining).await?;

    let Delivery { output, tracker, at, .. } = &mut opened.delivery;
    let records = successors.iter().map(|it| output.description(it, tracker.position(*at)));
    opened.items.splice(..0, records.map(SourceItem::Record));
    Ok(Some(opened))
}

impl Starter<'_> {
    /// Reads the slot, and decides whether the task resumes, adopts the slot or starts over.
    async fn decide(
        &self,
        stored: Option<&StoredOffset>,
    ) -> Result<(Action, Option<Slot>), ConnectorError> {
        let settings = self.settings;
        let server = &self.connections.server;
        if settings.snapshot == SnapshotMode::InitialOnly {
            let resumed = stored.filter(|it| it.system_id.as_ref() == Some(&server.system_id));
            return Ok((
                resumed.map_or(Action::Begin, |it| Action::Resume(Box::new(it.clone()))),
                None,
            ));
        }

        let catalog = &self.connections.catalog;
        let mut slot = wait_for_release(catalog, &settings.slot).await?;
        if slot.as_ref().is_some_and(|slot| slot.active_pid.is_some())
            && Box::pin(dead_session::end(settings, catalog)).await
        {
            slot = wait_for_release(catalog, &settings.slot).await?;
        }

        let stored = stored.filter(|it| !it.state.is_slotless());
        let is_from_primary = stored.is_some_and(|it| !it.is_standby && it.state != State::Intent);
        if self.capacity.in_recovery && slot.as_ref().map_or(is_from_primary, |slot| slot.is_synced)
        {
            return Err(preflight::standby(
                "the slot belongs to the primary and can be read on this server only after a promotion",
            ));
        }

        let situation = StartInputs {
            slot_name: &settings.slot,
            stored,
            slot: slot.as_ref(),
            server,
            adopt: settings.adopt,
        };
        let action = match settings.snapshot {
            SnapshotMode::WhenNeeded | SnapshotMode::Always => decide_or_replace(&situation)?,
            _ => decide(&situation)
                .map_err(|it| flag_possible_restore(it, &situation, self.capacity.started_us))?,
        };
        slot::check_not_in_use(&settings.slot, slot.as_ref())?;
        Ok((action, slot))
    }

    fn offset(&self, state: State, lsn: Lsn) -> StoredOffset {
        let server = &self.connections.server;
        let mut offset = StoredOffset {
            state,
            slot: (!state.is_slotless()).then(|| self.settings.slot.clone()),
            system_id: Some(server.system_id.clone()),
            timeline: Some(server.timeline),
            database: Some(server.database.clone()),
            is_standby: self.capacity.in_recovery,
            lsn,
            ..StoredOffset::default()
        };
        offset.set_lost_changes(self.has_lost_changes);
        offset
    }

    /// Carries out the start decision `action`, creating or adopting the replication slot if
    /// needed. Returns the offset from which the task starts.
    ///
    /// `replaces` is true if the connector is starting over after it has already delivered records.
    async fn carry_out(
        &mut self,
        action: Action,
        slot: Option<&Slot>,
        replaces: bool,
    ) -> Result<StoredOffset, ConnectorError> {
        let settings = self.settings;
        let name = &self.settings.slot;
        let is_kept = matches!(action, Action::Resume(_) | Action::Adopt(_));
        let is_failover = self.capacity.has_failover_slot(settings);
        if is_kept && slot.is_some_and(|slot| slot.is_failover != is_failover) {
            let sql = format!("ALTER_REPLICATION_SLOT {} (FAILOVER {is_failover})", quoted(name));
            self.connections.session.query(&sql).await?;
        }

        let offset = match action {
            Action::Resume(offset) => {
                return Ok(StoredOffset { is_standby: self.capacity.in_recovery, ..*offset });
            }
            Action::Adopt(lsn) => self.offset(State::Streaming, lsn),
            Action::Begin | Action::DropAndBegin => {
                if action == Action::DropAndBegin {
                    drop_slot(&self.connections.catalog, name).await?;
                }

                let is_snapshot_only = settings.snapshot == SnapshotMode::InitialOnly;
                let first = self.offset(
                    if is_snapshot_only { State::SnapshotOnly } else { State::Intent },
                    Lsn::default(),
                );
                match replaces {
                    true => self.generation = self.store.start_generation(&first.write()).await?,
                    false => self.store.store(&first.write()).await?,
                }

                if is_snapshot_only {
                    return Ok(first);
                }

                let purpose =
                    if is_failover { SlotPurpose::FailoverStream } else { SlotPurpose::Stream };
                let export =
                    slot::create(&mut self.connections, settings, name, purpose, self.store)
                        .await?;
                let state =
                    if settings.snapshot.reads_data() { State::Snapshot } else { State::Streaming };
                let point = self.export.insert(export).1;
                self.offset(state, point)
            }
        };
        self.store.store(&offset.write()).await.map(|()| offset)
    }

    /// Prepares a restart from a stored offset. Returns the newly captured tables, which must be
    /// read before streaming begins.
    ///
    /// Advances an interrupted snapshot past the rows that are already in the log, and adds new
    /// tables to the publication.
    async fn resume(
        &mut self,
        delivery: &mut Delivery,
        inventory: &mut Inventory,
        plan: &PublicationPlan,
        is_first: bool,
    ) -> Result<HashSet<TableName>, ConnectorError> {
        let settings = self.settings;
        let catalog = &self.connections.catalog;
        if is_first
            || delivery.tracker.offset.state.is_slotless() && !delivery.tracker.has_baseline()
        {
            return Ok(HashSet::new());
        }
        if !delivery.output.is_per_table() {
            recovery::catch_up_with_trail(delivery, self.store, &settings.prefix).await?;
        }

        let Delivery { tracker, output, .. } = delivery;
        tracker.check_publication(inventory)?;
        // Without a stored state, a crash would forget that a table was added. The watch adds it later.
        if !tracker.has_baseline() {
            if tracker.offset.state == State::Streaming {
                let empty = survey::empty_tables(catalog, inventory, &tracker.files()).await?;
                tracker.migrate(inventory, &empty, |name| {
                    output.shared.history.knows(&name.to_string())
                });
            }
            return Ok(HashSet::new());
        }

        tracker.forget_excluded();
        restore::check(settings, catalog, &tracker.delivered_tables(), inventory).await?;
        if tracker.offset.publication.is_none() {
            tracker.accept_publication(inventory);
        }

        let published: HashSet<u32> = plan.added(inventory).iter().map(|table| table.oid).collect();
        if !published.is_empty() {
            let found = (std::mem::take(inventory), Default::default());
            (*inventory, _) = survey::widen(settings, catalog, found, &tracker.files()).await?;
        }

        if settings.snapshot == SnapshotMode::Always && tracker.offset.state == State::Streaming {
            let is_queued = |name| tracker.jobs.job(name).is_some_and(Job::repairs);
            let names: Vec<_> =
                inventory.outputs().map(|it| &it.name).filter(|it| !is_queued(it)).collect();
            names.into_iter().for_each(|name| tracker.jobs.queue(name, Job::default()));
        }

        // Snapshot rows must not interrupt a transaction that is delivered in part.
        let can_join = settings.snapshot.reads_data() && tracker.offset.partial.is_none();
        let mut joining = tracker.joining(inventory, &published);
        joining.retain(|name| can_join && !needs_job(settings, &output.shared.history, name));
        Ok(joining)
    }

    /// Runs the last step of startup. Exports a transaction snapshot if any table needs an initial
    /// read.
    ///
    /// Also stores the table definitions as of that snapshot, so that later catalog checks can
    /// detect changes.
    async fn finish(
        mut self,
        mut delivery: Delivery,
        mut inventory: Inventory,
        joining: &HashSet<TableName>,
    ) -> Result<StartedTask, ConnectorError> {
        let settings = self.settings;
        let Delivery { tracker, output, index, .. } = &mut delivery;
        let is_new_state = !tracker.has_baseline();
        let is_new_trail = is_new_state && output.shared.history.tables().next().is_none();
        let is_resumed = self.export.is_none();
        let mut temporary = None;
        let mut time_us = 0;

        let needs_snapshot = tracker.offset.state != State::Streaming
            || !joining.is_empty()
            || !first::pending(tracker).is_empty();
        // Only a new slot exports a snapshot, so a restart needs a temporary one.
        if needs_snapshot && is_resumed {
            preflight::check_server(settings, &self.capacity, 1)?;
            let name = temporary.insert(format!("hw_{:016x}", rand::random::<u64>()));
            self.export = Some(
                slot::create(
                    &mut self.connections,
                    settings,
                    name,
                    SlotPurpose::Snapshot,
                    self.store,
                )
                .await?,
            );
        }

        let Connections { session, catalog, .. } = self.connections;
        if let Some((name, _)) = &self.export {
            let point;
            (inventory, point) = catalog.inventory(settings, Some(name)).await?;
            time_us = point.time_us;
            tracker.recall(&mut inventory);
            preflight::lineage::check(settings, &inventory)?;
            let empty = survey::empty_tables(&catalog, &inventory, &tracker.files()).await?;
            if !tracker.has_baseline() {
                tracker.migrate(&inventory, &empty, |name| {
                    output.shared.history.knows(&name.to_string())
                });
                queue_cleanup_jobs(settings, tracker, &inventory, &output.shared.history);
            }

            tracker.join(&inventory, joining, &empty);
            for name in joining {
                tracing::warn!(
                    code = code::TABLE_CHANGED,
                    "{name} is now captured; its existing rows are read before its changes"
                );
                tracker.change_snapshots(name, |it| {
                    it.first.iter_mut().for_each(|it| it.index = *index)
                });
            }
        }

        let is_new_state = is_new_state && self.export.is_some();
        let items = describe_tables(&mut delivery, &inventory, is_new_state)?;
        let tracker = &mut delivery.tracker;
        let mut findings = preflight::server_warnings(settings, &self.capacity);
        findings.extend(preflight::warnings(settings, &inventory));
        settings.require_outbox_messages(catalog.version())?;
        let has_outbox = !settings.outbox_prefixes.is_empty();
        // A streamed message names its top-level transaction, so a rollback to a savepoint would not remove it.
        let is_streaming = catalog.version() >= 140_000 && settings.spill_limit > 0 && !has_outbox;
        let has_messages =
            has_outbox || catalog.version() >= 140_000 && settings.messages.is_some();
        let protocol = Protocol { is_streaming, is_raw: catalog.is_raw(), has_messages };
        let opening = StreamStartup { session, protocol, running: catalog.running_xids().await? };
        let mut reader = None;
        if let Some((name, point)) = self.export.filter(|_| needs_snapshot) {
            let was_interrupted = is_resumed && tracker.offset.state == State::Snapshot;
            if tracker.offset.state == State::Streaming {
                tracker.offset.state = State::Snapshot;
            }

            tracker.header_mut().is_direct |= is_new_trail && settings.direct_sink.is_some();
            let exported = Exported {
                name,
                point,
                time_us,
                is_resumed,
                merges_changes: was_interrupted && !settings.is_per_table,
                has_lost_changes: self.has_lost_changes,
            };
            reader =
                Some(FirstReader::start(settings, catalog, &exported, &inventory, tracker).await?);
            if reader.as_ref().is_some_and(FirstReader::is_finished) {
                first::finish(tracker);
            }
        }
        Ok(StartedTask { delivery, first: reader, temporary, items, opening, findings })
    }
}

/// Updates the stored table schemas at startup, and returns the records for the new versions.
///
/// `is_new_state` is true if the connector starts with a new slot and no table state. Only then are
/// the columns taken from the catalog, because the catalog was read at the position where streaming
/// starts.
fn describe_tables(
    delivery: &mut Delivery,
    inventory: &Inventory,
    is_new_state: bool,
) -> Result<Vec<SourceItem>, ConnectorError> {
    let mut revision = Revision::new(inventory, delivery.at.0, !is_new_state);
    let mut items = Vec::new();
    if is_new_state {
        delivery.revise(&mut revision);
        delivery.introduce(&mut revision, |_| false);
    } else {
        delivery.refresh(&mut revision);
    }
    delivery.write_revision(&revision, &mut items).map(|()| items)
}

/// Reassigns to each table the topic that it used in earlier runs, so that a new table with a
/// colliding topic name cannot take that topic.
fn restore_topics(
    output: &mut Output,
    tracker: &Tracker,
    inventory: &Inventory,
) -> Result<(), ConnectorError> {
    let stored: HashSet<_> = tracker.tables().filter_map(|(_, it)| it.output.as_ref()).collect();
    let outputs: Vec<_> = inventory.outputs().map(|table| &table.name).collect();
    for name in outputs.iter().filter(|name| stored.contains(**name) || !tracker.has_baseline()) {
        output.shared.restore_topic(*name);
    }
    // A table that is captured again may find its topic taken. That must fail before the state lists
    // the table, because the next start would give it the topic.
    for table in inventory.outputs() {
        if output.shared.history.knows(&table.name.to_string()) {
            output.topic(&table.name)?;
        }
    }
    Ok(())
}

/// Returns true if a table that was delivered before must be read again by an incremental snapshot
/// instead of the initial snapshot.
///
/// With per-table topics, deleted keys need tombstones, which only an incremental snapshot writes.
/// If deletes are skipped, consumers must keep their old rows. The initial snapshot's begin and end
/// markers would make them discard those rows, and only an incremental snapshot can omit the
/// markers.
fn needs_job(settings: &Settings, history: &SchemaHistory, name: &TableName) -> bool {
    (settings.is_per_table || settings.skipped.delete) && history.knows(&name.to_string())
}

/// Queues snapshot jobs that remove stale data from consumers after the connector starts over. The
/// jobs clear tables that no longer exist, and write tombstones for deleted keys.
fn queue_cleanup_jobs(
    settings: &Settings,
    tracker: &mut Tracker,
    inventory: &Inventory,
    history: &SchemaHistory,
) {
    // A table that a cut-over leaves in the old database was not dropped.
    if settings.snapshot == SnapshotMode::InitialOnly || settings.handover.is_some() {
        return;
    }

    let existing: HashSet<&TableName> = inventory.tables.values().map(|it| &it.name).collect();
    for description in history.current().iter().filter(|it| !it.columns.is_empty()) {
        let oid = tracker.header().id_prefix.oid(description.identity.id.as_deref());
        let is_followed =
            settings.follows_ids && oid.is_some_and(|oid| tracker.table(oid).is_some());
        match description.table.parse::<TableName>() {
            Ok(name) if !existing.contains(&name) && !is_followed => tracker.note_missing(name),
            _ => {}
        }
    }

    if !settings.snapshot.may_start_over() {
        return;
    }

    for name in first::pending(tracker).iter().filter(|name| needs_job(settings, history, name)) {
        tracker.change_snapshots(name, |it| it.first = None);
        let reason = Some(first::lost_with_slot(name));
        tracker.jobs.queue(name, Job { reason, ..Job::default() });
    }
}
