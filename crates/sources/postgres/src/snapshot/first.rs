//! The initial snapshot, which reads tables in one exported transaction snapshot before their
//! changes are streamed.
//!
//! After an interruption, the remaining keys of a table are read in a newer transaction snapshot.
//! Each key range then has its own WAL position. The stream skips a change if it committed before
//! the position of its key's range. A table that cannot be resumed starts again; see
//! [`Tracker::restart_first`].

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use highwater_cdc::schema::MERGED_HEADER;
use highwater_cdc::source::{TableRead, after_last_row, before_first_row};
use highwater_cdc::{DirectOutcome, DirectReport, DirectSinks, ReadReason, SnapshotMark};
use highwater_connector::{ConnectorError, Fact, SourceItem, TaskStore};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::direct::{Announcement, Candidate, Transfer};
use super::progress::Progress;
use super::readers::{self, Batch, Piece, Pieces, Through};
use super::{Background, copy_text, recovery};
use crate::catalog::Catalog;
use crate::catalog::rows::{Layout, Target};
use crate::error::connection;
use crate::inventory::Inventory;
use crate::name::TableName;
use crate::offset::State;
use crate::offset::lsn::Lsn;
use crate::output::delivery::{Delivery, SnapshotStamp};
use crate::schema::key_order::Key;
use crate::schema::table_schema::Table;
use crate::settings::Settings;
use crate::tracking::Tracker;
use crate::tracking::job::Job;
use crate::tracking::restart::Restart;
use crate::tracking::state::{Snapshots, TableState};

/// The minimum time between two progress lines in the log.
const LOG_PAUSE: Duration = Duration::from_secs(10);

/// The number of times that a table is offered to a sink which is interrupted.
const MAX_OFFERS: u32 = 3;

/// The properties of an initial snapshot that determine which markers surround a table's rows.
///
/// The value of `has_key` does not matter here, because consumers have no earlier rows to remove.
const FIRST_READ: TableRead = TableRead { is_partial: false, is_repeat: false, has_key: true };

/// A transaction snapshot that a replication slot exported, so that other connections can read in
/// it. It is valid until the exporting session runs another command.
pub(crate) struct Exported {
    pub(crate) name: String,
    /// The snapshot's WAL position. The snapshot contains exactly the transactions whose commit
    /// records start before it.
    pub(crate) point: Lsn,
    pub(crate) time_us: i64,
    /// Whether this snapshot continues an interrupted run. If so, the log may already have snapshot
    /// rows that were written after the stored offset.
    pub(crate) is_resumed: bool,
    /// Whether its rows may contain changes that were captured, and that the stream will skip.
    pub(crate) merges_changes: bool,
    /// Whether changes were lost because the previous replication slot could not be resumed and was
    /// replaced.
    pub(crate) has_lost_changes: bool,
}

/// Reads all tables that are waiting for their first snapshot.
pub(crate) struct FirstReader {
    /// The name of the exported snapshot.
    exported: String,
    /// The sinks of direct copies, until all of them fail to answer.
    direct_sinks: Option<DirectSinks>,
    /// The table that is being copied directly.
    direct: Option<(Direct, Transfer)>,
    /// The tables whose gap records follow that of `direct`, in their order in the trail.
    announced: VecDeque<(Direct, Announcement)>,
    stamp: SnapshotStamp,
    point: Lsn,
    is_resumed: bool,
    merges_changes: bool,
    has_lost_changes: bool,
    pieces: Pieces,
    _planner: Background<()>,
    /// The estimated row count of each unfinished table, in reading order. `None` for a table
    /// without statistics.
    waiting: VecDeque<Option<u64>>,
    tables: usize,
    /// The names of the tables in this snapshot, formatted for snapshot notifications.
    names: String,
    has_begun: bool,
    current: Option<CurrentTable>,
    begun: Instant,
    /// The number of rows read from all tables since the task started.
    read: u64,
    logged: Instant,
}

/// A table that is being offered to the sinks.
struct Direct {
    candidate: Box<Candidate>,
    /// Tells the planner of the copy's success. If dropped, the table is read through the trail.
    is_copied: oneshot::Sender<bool>,
    /// The number of offers made so far.
    offers: u32,
}

/// A result of the background work.
enum ReadEvent {
    Piece(Piece),
    /// The end of the running direct copy.
    Outcome(DirectReport),
}

/// The table that is being read through the trail.
struct CurrentTable {
    table: Table,
    layout: Arc<Layout>,
    /// The current chunk's rows, its end, and the mark for its last row.
    chunk: Option<(mpsc::Receiver<Batch>, Through, SnapshotMark)>,
    /// The rows that are received but not yet delivered, in `COPY` text format.
    lines: VecDeque<Bytes>,
    rows: u64,
    is_resumed: bool,
}

/// Returns the tables that are waiting for their initial snapshot, in the order in which they are
/// read.
pub(crate) fn pending(tracker: &Tracker) -> Vec<TableName> {
    let all = tracker.all_snapshots();
    all.filter(|(_, it)| it.first.as_ref().is_some_and(|first| !first.is_done()))
        .map(|(name, _)| name.clone())
        .collect()
}

/// Returns the message that explains that a table is read again because the replication slot was
/// replaced.
pub(crate) fn lost_with_slot(name: &TableName) -> String {
    format!("changes of {name} were lost with the previous slot")
}

/// Returns the tables that the initial snapshot must still read, each with the key after which to
/// resume.
///
/// The table definitions in `inventory` must come from the same exported snapshot in which the rows
/// will be read.
fn plan(tracker: &mut Tracker, inventory: &Inventory) -> Vec<(Target, Option<Key>)> {
    let by_name: HashMap<&TableName, _> =
        inventory.outputs().map(|table| (&table.name, table)).collect();
    let mut tables = Vec::new();
    for name in pending(tracker) {
        let table = by_name
            .get(&name)
            .filter(|table| tracker.table(table.oid).is_some_and(|it| it.name == name));
        let Some(table) = table else {
            // The table was dropped, replaced or renamed. The first comparison decides what follows.
            tracker.change_snapshots(&name, |it| it.first = None);
            tracker.jobs.queue(&name, Job::default());
            continue;
        };

        let mut after =
            tracker.snapshots(&name).and_then(|it| it.first.as_ref()?.frontier().cloned());
        let is_unchanged = |(oid, old): (u32, &TableState)| {
            old.output.as_ref() != Some(&name)
                || inventory
                    .tables
                    .get(&oid)
                    .is_some_and(|it| old.can_resume_on(&TableState::of(inventory, it)))
        };
        // The table starts again if it has changed, or if consumers need every change.
        after.take_if(|_| tracker.keeps_all_changes() || !tracker.tables().all(is_unchanged));
        if after.is_none() && tracker.restart_first(&name) == Restart::AsJob {
            continue;
        }

        let mut target = super::target(tracker, table.oid, &TableState::of(inventory, table));
        target.has_generated = inventory.publication.as_ref().is_some_and(|it| it.generated);
        tables.push((target, after));
    }
    tables
}

impl FirstReader {
    /// Plans the initial snapshot and starts its background readers. The caller must store the
    /// updated `tracker` state before it writes any snapshot row.
    pub(crate) async fn start(
        settings: &Arc<Settings>,
        catalog: Catalog,
        exported: &Exported,
        inventory: &Inventory,
        tracker: &mut Tracker,
    ) -> Result<Self, ConnectorError> {
        let tables = plan(tracker, inventory);
        tracker.header_mut().point = Some(exported.point);
        // The stream needs the order of a table with several ranges, even if this run is interrupted too.
        for (target, _) in tables.iter().filter(|(_, after)| after.is_some()) {
            let order =
                catalog.layout(target, settings.modes.is_some()).await?.order.unwrap_or_default();
            tracker.change_snapshots(&target.name, |it| {
                it.first.get_or_insert_default().order = order
            });
        }

        let estimates =
            catalog.row_estimates(tables.iter().map(|(table, _)| table.oid).collect()).await?;
        let waiting = tables.iter().map(|(table, _)| estimates.get(&table.oid).copied()).collect();
        let count = tracker.all_snapshots().filter(|(_, it)| it.first.is_some()).count();
        let names =
            tables.iter().map(|(table, _)| &table.name).filter(|it| !settings.is_signal_table(it));
        let names = names.map(TableName::plain).collect::<Vec<_>>().join(",");
        let mut stamp = SnapshotStamp::new(exported.point, exported.time_us, SnapshotMark::True);
        stamp.is_exported = true;
        // Debezium's snapshot rows carry the next transaction id. These do too, without using up an id.
        stamp.xid = settings.marks_snapshot_rows().then_some(inventory.visibility.horizon.xmax);
        // After a loss, every reader needs the gap records and the rows that replace the changes.
        let is_direct = tracker.header().is_direct && !exported.has_lost_changes;
        let mut direct_sinks = None;
        if is_direct {
            direct_sinks = settings.direct_sink.as_deref().and_then(DirectSinks::new);
        }
        if let Some(reason) = super::direct::obstacle(settings, &catalog)
            && direct_sinks.take().is_some()
        {
            tracing::warn!("snapshot.direct.sink has no effect, because {reason}");
        }

        let (pieces, planner) =
            readers::spawn(settings, catalog, &exported.name, tables, direct_sinks.is_some());
        Ok(Self {
            exported: exported.name.clone(),
            direct_sinks,
            direct: None,
            announced: VecDeque::new(),
            stamp,
            point: exported.point,
            is_resumed: exported.is_resumed,
            merges_changes: exported.merges_changes,
            has_lost_changes: exported.has_lost_changes,
            pieces,
            _planner: planner,
            waiting,
            tables: count,
            names,
            has_begun: false,
            current: None,
            begun: Instant::now(),
            read: 0,
            logged: Instant::now(),
        })
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Appends snapshot records to `items` until it has about `max_items` records, `deadline` passes, or
    /// the snapshot ends.
    ///
    /// # Errors
    /// When the server fails or a row cannot be delivered.
    pub(crate) async fn read(
        &mut self,
        delivery: &mut Delivery,
        store: &dyn TaskStore,
        max_items: usize,
        deadline: Instant,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let reader_ended = || connection("a snapshot reader ended early");
        while items.len() < max_items && !self.is_finished() && !delivery.must_store {
            if let Some(current) = &mut self.current
                && let Some((rows, through, end)) = &mut current.chunk
            {
                // The newest line waits until it is known whether it is the chunk's last.
                if current.lines.len() > 1 {
                    self.append_row(SnapshotMark::True, delivery, items)?;
                    continue;
                }

                let Ok(batch) = timeout_at(deadline, rows.recv()).await else { break };
                match batch.ok_or_else(reader_ended)?? {
                    Some(lines) => current.lines.extend(lines),
                    None => {
                        let through = through.clone();
                        let end = *end;
                        self.append_row(end, delivery, items)?;
                        self.end_chunk(through, delivery, items)?;
                    }
                }
                continue;
            }

            let Ok(event) = timeout_at(deadline, self.next_event()).await else { break };
            let piece = match event.ok_or_else(reader_ended)?? {
                ReadEvent::Piece(piece) => piece,
                ReadEvent::Outcome(report) => {
                    self.conclude(report, delivery, items)?;
                    self.start_transfer();
                    continue;
                }
            };

            match (piece, &mut self.current) {
                (Piece::Chunk { rows, through, end }, Some(current)) => {
                    current.chunk = Some((rows, through, end))
                }
                (Piece::Chunk { .. }, None) => return Err(reader_ended()),
                (Piece::Group(tables), _) => self.describe_group(&tables, delivery, items)?,
                (Piece::Direct { candidate, is_read, is_copied }, _) => {
                    let direct = Direct { candidate, is_copied, offers: 1 };
                    self.offer(direct, Some(is_read), delivery, items)?;
                    self.start_transfer();
                }
                (Piece::Table { target, layout, is_resumed }, _) => {
                    self.begin_table(&target, layout, is_resumed, delivery, store, items).await?;
                }
            }
        }

        if self.logged.elapsed() >= LOG_PAUSE {
            self.logged = Instant::now();
            tracing::info!("{}", self.activity());
        }
        Ok(())
    }

    /// Waits for the background work. Returns `None` if it has ended early. The call can be cancelled.
    async fn next_event(&mut self) -> Option<Result<ReadEvent, ConnectorError>> {
        let outcome = async {
            match &mut self.direct {
                Some((_, transfer)) => (&mut transfer.work.0).await.ok(),
                None => std::future::pending().await,
            }
        };

        tokio::select! {
            biased;
            report = outcome => Some(report?.map(ReadEvent::Outcome)),
            piece = self.pieces.recv() => Some(piece?.map(ReadEvent::Piece)),
        }
    }

    /// Appends the record for the next buffered snapshot row, if there is one.
    ///
    /// `mark` is the record's `source.snapshot` value. The first row of a table may be marked as
    /// such instead.
    fn append_row(
        &mut self,
        mark: SnapshotMark,
        delivery: &mut Delivery,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some(current) = &mut self.current else { return Ok(()) };
        let Some(line) = current.lines.pop_front() else { return Ok(()) };
        let is_first = current.rows == 0
            && !current.is_resumed
            && delivery.output.settings.marks_snapshot_rows();
        self.stamp.mark = match mark {
            SnapshotMark::True | SnapshotMark::LastOfTable if is_first && self.read == 0 => {
                SnapshotMark::First
            }
            SnapshotMark::True if is_first => SnapshotMark::FirstOfTable,
            mark => mark,
        };
        let row = copy_text::row(&line, current.layout.columns.len());
        (current.rows, self.read) = (current.rows + 1, self.read + 1);
        delivery.row(&current.table, row.as_ref(), &self.stamp, items)
    }

    /// Offers a table to the sinks. Dropping `direct` sends the table to the trail.
    fn offer(
        &mut self,
        direct: Direct,
        is_read: Option<oneshot::Sender<()>>,
        delivery: &mut Delivery,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some(sinks) = &self.direct_sinks else { return Ok(()) };
        let Candidate { target, layout, .. } = &*direct.candidate;
        let table = Arc::new(delivery.describe(target, layout, &self.stamp, true, items)?);

        let settings = &delivery.output.settings;
        let mut announcement = direct.candidate.offer(settings, sinks, &self.exported, &table);
        announcement.is_read = is_read;

        self.stamp.mark = SnapshotMark::True;
        delivery.announce_direct(&table, sinks, announcement.id(), &self.stamp, items)?;
        self.notify_begun(&target.name, delivery);
        delivery.checkpoint(items);
        self.announced.push_back((direct, announcement));
        Ok(())
    }

    /// Starts the copy of the first announced table, unless another is running.
    fn start_transfer(&mut self) {
        if self.direct.is_none()
            && let Some(sinks) = &self.direct_sinks
            && let Some((direct, announcement)) = self.announced.pop_front()
        {
            self.direct = Some((direct, announcement.start(sinks)));
        }
    }

    /// Handles the end of a direct copy. The table is finished, offered again, or left to the trail.
    fn conclude(
        &mut self,
        report: DirectReport,
        delivery: &mut Delivery,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some((direct, transfer)) = self.direct.take() else { return Ok(()) };

        let name = &direct.candidate.target.name;
        let Some(sinks) = &mut self.direct_sinks else { return Ok(()) };
        let reason = match sinks.conclude(report) {
            DirectOutcome::Finished { is_read, missed } => {
                let rows = transfer.rows.load(Ordering::Relaxed);
                if is_read {
                    tracing::info!(rows, "copied {name} directly");
                } else {
                    tracing::info!("{name} is not read, because the sink leaves it out");
                }

                self.read += rows;
                self.end_table(name, rows, delivery);
                self.record_progress(name, Through::Table, delivery);
                delivery.tracker.jobs.queue_missed_copy(name, &missed);
                // A restart before this is stored would send the table through the trail again.
                delivery.checkpoint(items);
                let _ = direct.is_copied.send(true);
                return Ok(());
            }
            DirectOutcome::Interrupted if direct.offers < MAX_OFFERS => {
                let again = Direct { offers: direct.offers + 1, ..direct };
                return self.offer(again, None, delivery, items);
            }
            DirectOutcome::Interrupted => "the sink was interrupted repeatedly".to_owned(),
            DirectOutcome::Declined(reason) => reason,
            DirectOutcome::Unanswered => {
                tracing::warn!("{}", sinks.silence_warning(name));
                self.direct_sinks = None;
                self.announced.clear();
                return Ok(());
            }
        };
        tracing::info!("{name} takes the trail, because {reason}");
        Ok(())
    }

    fn notify_begun(&mut self, name: &TableName, delivery: &mut Delivery) {
        if !std::mem::replace(&mut self.has_begun, true) {
            delivery.tracker.jobs.notify(None, "STARTED", &[]);
        }
        let data =
            [("data_collections", &*self.names), ("current_collection_in_progress", &name.plain())];
        if !delivery.output.settings.is_signal_table(name) {
            delivery.tracker.jobs.notify(None, "IN_PROGRESS", &data);
        }
    }

    /// Writes the first descriptions of a group's tables together. Each would otherwise cost two syncs
    /// of the log, and make the sinks read the schema topic again.
    fn describe_group(
        &self,
        tables: &[(Arc<Target>, Layout)],
        delivery: &mut Delivery,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        for (target, layout) in tables {
            // A gap or a schema change keeps its place directly before the table's rows.
            let previous = delivery.previous(target.oid, &target.name, (&*self.stamp.position, 0));
            if self.has_lost_changes || previous.is_some() {
                break;
            }
            delivery.describe(target, layout, &self.stamp, true, items)?;
        }
        Ok(())
    }

    /// Starts a table that is read through the trail, and appends the records that precede its rows.
    async fn begin_table(
        &mut self,
        target: &Target,
        layout: Arc<Layout>,
        is_resumed: bool,
        delivery: &mut Delivery,
        store: &dyn TaskStore,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let name = &target.name;
        // A gap needs a description, and a new trail has none yet.
        let has_gap = self.has_lost_changes && !is_resumed;
        let is_described = has_gap && delivery.newest(name).is_some();
        if is_described {
            delivery.report_omission(name, &lost_with_slot(name), self.point, items)?;
        }

        let table = delivery.describe(target, &layout, &self.stamp, !is_resumed, items)?;
        if has_gap && !is_described {
            delivery.report_omission(name, &lost_with_slot(name), self.point, items)?;
        }

        if self.is_resumed && delivery.output.is_per_table() {
            let first = delivery.tracker.snapshots(name).and_then(|it| it.first.as_ref());
            let from = first.map_or(0, |first| first.index);
            recovery::load_delivered(delivery, store, table.schema.topic(), from, Lsn(u64::MAX))
                .await?;
        }

        if !is_resumed {
            delivery
                .tracker
                .change_snapshots(name, |it| it.first.iter_mut().for_each(|it| it.ranges.clear()));
            let cleanup = before_first_row(&delivery.output.settings, FIRST_READ);
            delivery.clean_up(&table, cleanup, ReadReason::First, &self.stamp, items)?;
        }

        self.notify_begun(name, delivery);
        delivery.flush_notifications(items);
        // A restart takes the trail's last key for the table's progress, unless it finds this flag.
        let hides_keys =
            !delivery.output.is_per_table() && !delivery.output.settings.options.has_row_keys();
        let cannot_resume =
            (layout.order.is_none() || hides_keys) && table.schema.key_columns().next().is_some();
        let first = delivery.tracker.snapshots(name).and_then(|it| it.first.as_ref());
        if first.is_some_and(|first| first.cannot_resume != cannot_resume) {
            delivery.tracker.change_snapshots(name, |it| {
                it.first.iter_mut().for_each(|first| first.cannot_resume = cannot_resume);
            });
            delivery.checkpoint(items);
        }

        self.current = Some(CurrentTable {
            table,
            layout,
            chunk: None,
            lines: VecDeque::new(),
            rows: 0,
            is_resumed,
        });
        Ok(())
    }

    fn end_chunk(
        &mut self,
        through: Through,
        delivery: &mut Delivery,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some(mut current) = self.current.take() else { return Ok(()) };
        let is_last = through == Through::Table;
        if is_last {
            let cleanup = after_last_row(&delivery.output.settings, FIRST_READ);
            delivery.clean_up(&current.table, cleanup, ReadReason::First, &self.stamp, items)?;
            if let Some(SourceItem::Record(end)) = items.last_mut().filter(|_| self.merges_changes)
            {
                end.headers.push((MERGED_HEADER, "1".into()));
            }
            delivery.output.shared.delivered.clear();
            self.end_table(&current.table.name, current.rows, delivery);
        }

        self.record_progress(&current.table.name, through, delivery);
        delivery.flush(items);
        current.chunk = None;
        self.current = (!is_last).then_some(current);
        Ok(())
    }

    fn end_table(&mut self, name: &TableName, rows: u64, delivery: &mut Delivery) {
        self.waiting.pop_front();
        if !delivery.output.settings.is_signal_table(name) {
            delivery.tracker.jobs.notify_scanned(
                None,
                &name.plain(),
                &self.names,
                rows,
                "SUCCEEDED",
            );
        }
    }

    /// Records the progress of a table, and the end of the snapshot after its last table.
    fn record_progress(&self, name: &TableName, through: Through, delivery: &mut Delivery) {
        let index = delivery.index;
        let reach = |it: &mut Snapshots| match through {
            Through::Key(key) => {
                it.first.get_or_insert_default().reach(Some(key), self.point, index)
            }
            Through::Table => it.first.get_or_insert_default().reach(None, self.point, index),
            Through::Page => {}
        };
        delivery.tracker.change_snapshots(name, reach);
        if self.is_finished() {
            finish(&mut delivery.tracker);
            delivery.tracker.jobs.notify(None, "COMPLETED", &[]);
        }
    }

    /// Returns a one-line summary of the snapshot's progress, for the task's status.
    pub(crate) fn activity(&self) -> String {
        let done = self.tables.saturating_sub(self.waiting.len());
        let between = || format!("snapshot: {done} of {} tables read", self.tables);
        self.progress().map_or_else(between, |progress| progress.describe_progress())
    }

    /// Returns the snapshot's progress as name-value pairs for the task's status.
    pub(crate) fn facts(&self) -> Vec<Fact> {
        self.progress().map(|progress| progress.facts()).unwrap_or_default()
    }

    fn progress(&self) -> Option<Progress> {
        let (name, rows, read) = match (&self.direct, &self.current) {
            (Some((Direct { candidate, .. }, transfer)), _) => {
                let rows = transfer.rows.load(Ordering::Relaxed);
                (&candidate.target.name, rows, self.read + rows)
            }
            (None, Some(CurrentTable { table, rows, .. })) => (&table.name, *rows, self.read),
            (None, None) => return None,
        };
        Some(Progress {
            table: name.to_string(),
            number: (self.tables + 1).saturating_sub(self.waiting.len()),
            tables: self.tables,
            rows,
            estimate: self.waiting.front().copied().flatten().unwrap_or(0),
            waiting: self.waiting.iter().skip(1).copied().sum(),
            read,
            elapsed: self.begun.elapsed(),
        })
    }
}

/// Updates the offset's state to record that the initial snapshot is complete.
pub(crate) fn finish(tracker: &mut Tracker) {
    let state = &mut tracker.offset.state;
    *state = if state.is_slotless() { State::Complete } else { State::Streaming };
    tracker.offset.set_lost_changes(false);
    tracker.header_mut().point = None;
    tracker.header_mut().is_direct = false;
}
