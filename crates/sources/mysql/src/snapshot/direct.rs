//! Sends a first snapshot to sinks instead of the trail; see [`highwater_cdc::direct`].
//!
//! The chunks are read as for the trail, and the changes within the job's reach are written after
//! the gap record. The sinks wait at that record until they have committed all chunks, so each row
//! precedes its own changes. [`DirectWatch`] finds the events for which this order would be wrong.
//!
//! A table "takes the trail" if its rows are written to the trail like any other snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_cdc::direct::{HEADER, SINK_KEY};
use highwater_cdc::source::{Ending, NoRow, SourceSettings, Stamp};
use highwater_cdc::{CellEncoder, DirectOutcome, DirectReport, DirectSinks, Op, SnapshotMark};
use highwater_connector::RecordPath;
use highwater_database::mysql::{ClientError, Connection};

use super::boundary::Boundary;
use super::encoded::DirectChunk;
use super::query::select;
use super::read::LOCK_WARNING;
use super::transfer::{Portion, Transfer, TransferState};
use super::{KeyOrdering, Step};
use crate::catalog::{is_locked, with_brief_wait};
use crate::error::Result;
use crate::name::TableName;
use crate::output::SourceBlock;
use crate::schema::Layout;
use crate::source::{Context, MySqlSource};
use crate::tracking::{
    Began, DirectStage, DirectWatch, Job, Reach, Tracker, next_point, withdraw_offer,
};

/// The size from which a direct copy is faster than the trail, which handles many tables at once.
pub(super) const MIN_BYTES: usize = 256 << 10;

/// The size that a row counts for in addition to its values.
pub(super) const ROW_OVERHEAD: usize = 32;

/// The limits of the queries that measure a table. They grow, because a few rows can be large.
const SAMPLE_ROWS: [usize; 3] = [16, 256, MIN_BYTES / ROW_OVERHEAD];

/// The number of times that a table is offered to a sink which is interrupted.
const MAX_OFFERS: u32 = 3;

/// The time for which the sinks may wait for a table that is locked or changes too much. They apply
/// no changes of other tables meanwhile.
const RETRY_LIMIT: Duration = Duration::from_secs(30);

/// The pause between two updates of the job's number of rows, each of which is stored.
const PROGRESS_PAUSE: Duration = Duration::from_millis(250);

/// The in-memory state of the task's direct copies.
pub(crate) struct DirectCopies {
    /// `None` if all tables take the trail.
    sinks: Option<DirectSinks>,
    running: Option<RunningCopy>,
    /// The number of consecutive offers that were interrupted.
    interruptions: u32,
    /// The tables whose offers were open when the task started, until their next read begins.
    interrupted: BTreeSet<TableName>,
}

/// A table whose gap record is written, and whose outcome is open.
struct RunningCopy {
    name: TableName,
    layout: Arc<Layout>,
    transfer: Transfer,
    /// The key after which the next chunk begins.
    frontier: Option<Boundary>,
    /// The time of the first of the attempts that have failed in a row.
    failing_since: Option<Instant>,
    progress_shown: Instant,
}

impl DirectCopies {
    /// Reads the settings. On a new trail, marks the queued first snapshots as due for an offer.
    pub(crate) fn open(cx: &mut Context, is_new_trail: bool) -> Self {
        let mut sinks = cx.settings.direct_sink.as_deref().and_then(DirectSinks::new);
        if let Some(reason) = obstacle(cx.shared())
            && sinks.take().is_some()
        {
            tracing::warn!("{SINK_KEY} has no effect, because {reason}");
        }

        // After a loss, every reader needs the gap records and the rows that replace the changes.
        let is_recovery = cx.settings.follows_loss || cx.settings.is_handover;
        if sinks.is_some() && is_new_trail && !is_recovery {
            // Only the marks of a whole snapshot could complete a copy after a failed offer.
            let whole = cx.jobs.waiting().filter(|(_, job)| job.is_first && job.replaces());
            let names: Vec<_> = whole.map(|(name, _)| name.clone()).collect();
            for name in names {
                cx.jobs.change_job(&name, |job| job.cursor.direct = Some(DirectStage::Due));
            }
        }

        let offered = cx.jobs.waiting().filter(|(_, job)| job.cursor.is_offered());
        let interrupted = offered.map(|(name, _)| name.clone()).collect();
        Self { sinks, running: None, interruptions: 0, interrupted }
    }

    /// Logs why a table takes the trail, if a restart has interrupted its direct copy.
    pub(super) fn explain_interruption(&mut self, name: &TableName) {
        if self.interrupted.remove(name) && self.sinks.is_some() {
            tracing::info!(
                "{name} takes the trail, because it changed during a direct copy that was interrupted"
            );
        }
    }

    /// Returns the table that is being copied.
    pub(crate) fn table(&self) -> Option<&TableName> {
        self.running.as_ref().map(|copy| &copy.name)
    }
}

/// Returns the reason that no table of this source can be copied directly.
fn obstacle(settings: &SourceSettings) -> Option<&'static str> {
    if settings.is_per_table {
        Some("it needs topic.routing=trail")
    } else if settings.modes.is_some() || settings.options.path != RecordPath::Direct {
        Some("value modes, converters or transforms change the records")
    } else if !settings.snapshot.streams() {
        Some("later readers could not request the rows under snapshot.mode=initial_only")
    } else {
        None
    }
}

fn connections(cx: &Context) -> usize {
    cx.settings.snapshot_threads.clamp(2, 8)
}

fn is_offered(cx: &Context, name: &TableName) -> bool {
    cx.jobs.job(name).is_some_and(|job| job.cursor.is_offered())
}

/// Returns true if the query `sql` has `MIN_BYTES` of rows. The statistics of a table that was just
/// loaded can be far too low, so the first rows are read.
async fn is_large(session: &mut Connection, sql: &str) -> Result<bool, ClientError> {
    for limit in SAMPLE_ROWS {
        session.start(&with_brief_wait(session.flavor, &format!("{sql} LIMIT {limit}"))).await?;
        let mut count = 0;
        let mut bytes = 0;
        while let Some(row) = session.next_row().await? {
            count += 1;
            bytes += ROW_OVERHEAD + row.len();
        }

        if bytes >= MIN_BYTES || count < limit {
            return Ok(bytes >= MIN_BYTES);
        }
    }
    Ok(true)
}

impl MySqlSource {
    /// Abandons the running direct copy if an event in the log conflicts with it, or its job has restarted.
    pub(crate) fn check_transfer(&mut self) {
        let Some(copy) = &mut self.direct.running else { return };

        if let Some(conflict) = self.tracker.direct.as_ref().and_then(|watch| watch.conflict) {
            copy.transfer.give_up(conflict);
        } else if !is_offered(&self.cx, &copy.name) {
            copy.transfer.give_up("its snapshot starts over");
        }
    }
}

impl Step<'_> {
    /// Offers the table to the sinks, and writes the gap record. Returns false if its rows take the
    /// trail.
    pub(super) async fn offer(
        &mut self,
        layout: &Arc<Layout>,
        job: &Job,
    ) -> Result<bool, ClientError> {
        let MySqlSource { cx, tracker, log, direct, .. } = &mut *self.source;
        let name = self.name;
        let definition = &layout.definition;
        let ordering = KeyOrdering::of(definition);
        let Some(sinks) = &direct.sinks else { return Ok(false) };

        // Between two chunks, a value of another key can pass from one row to the next.
        let shape = Tracker::newest_shape(cx, name, definition);
        let has_own_key = ordering == KeyOrdering::None || shape.key == definition.key_indexes();
        let sql = select(name, definition, &shape, None);
        if !is_large(tracker.catalog.session().await?, &sql).await? {
            return Ok(false);
        }

        direct.interrupted.remove(name);
        if job.cursor.reach != Reach::Nothing {
            tracing::info!("{name} takes the trail, because its changes are already delivered");
            return Ok(false);
        }
        if !has_own_key {
            tracing::info!("{name} takes the trail, because its record key is not its own key");
            return Ok(false);
        }

        // The job is stored first, so that a later gap record has another position.
        let location = &log.progress.at;
        let table = tracker.table_at(cx, location, name, definition)?.table;
        let point = next_point(cx, location);
        let began = Began { point: point.clone(), generation: cx.output.generation() };
        // Changes can be skipped until the copy reaches their rows, unless only the server can compare keys.
        let is_exact = ordering != KeyOrdering::Server;
        cx.jobs.change_job(name, |job| {
            job.cursor.direct = Some(DirectStage::Offered);
            job.cursor.began = Some(began);
            job.cursor.reach = if is_exact { Reach::Nothing } else { Reach::All };
        });
        cx.checkpoint().await?;

        let invitation = sinks.invite(CellEncoder::columns(&table.schema), connections(cx));
        let what = sinks.announcement(name);
        let op: Op<'_, NoRow> = Op::Gap { code: DirectSinks::GAP_CODE, what: &what };
        let mut stamp = Stamp::new(point);
        let origin = stamp.origin(SnapshotMark::True);
        let position = cx.position();
        let source = SourceBlock::at(location);
        cx.output.change(&table.schema, op, origin, source, |_| Arc::clone(&position))?;
        if let Some(gap) = cx.output.records.last_mut() {
            gap.headers.push((HEADER, invitation.id()));
        }
        cx.checkpoint().await?;

        tracker.direct = Some(DirectWatch::new(name, is_exact));
        direct.running = Some(RunningCopy {
            name: name.clone(),
            layout: Arc::clone(layout),
            transfer: Transfer::start(invitation, table, Arc::clone(layout)),
            frontier: None,
            failing_since: None,
            progress_shown: Instant::now(),
        });
        Ok(true)
    }

    /// Takes the next step of the running direct copy. Returns false if it has to wait for a retry.
    pub(super) async fn continue_transfer(&mut self) -> Result<bool> {
        self.source.check_transfer();

        let MySqlSource { cx, direct, schedule, .. } = &mut *self.source;
        let name = self.name;
        let Some(copy) = &mut direct.running else { return Ok(true) };
        if copy.progress_shown.elapsed() >= PROGRESS_PAUSE && is_offered(cx, name) {
            copy.progress_shown = Instant::now();
            cx.jobs.change_job(name, |job| job.rows = copy.transfer.rows());
        }

        match copy.transfer.wait().await? {
            TransferState::Waiting => return Ok(true),
            TransferState::Ended(report) => return self.conclude(report).await.map(|()| true),
            TransferState::Ready if !schedule.is_due(name) => return Ok(false),
            TransferState::Ready => {}
        }

        let is_read = !self.is_still_locked().await? && self.attempt_portion().await?;
        if let Some(copy) = &mut self.source.direct.running {
            if is_read {
                copy.failing_since = None;
            } else if copy.failing_since.get_or_insert_with(Instant::now).elapsed() > RETRY_LIMIT {
                copy.transfer.give_up("it is locked or changes too much");
            }
        }
        Ok(is_read)
    }

    /// Reads the next rows, and passes them to the sinks. Returns false if that did not succeed.
    async fn attempt_portion(&mut self) -> Result<bool> {
        let outcome = self.read_portion().await;
        self.source.log.window = None;
        self.source.check_transfer();

        let MySqlSource { cx, tracker, direct, schedule, .. } = &mut *self.source;
        let name = self.name;
        let Some(copy) = &mut direct.running else { return Ok(false) };
        match outcome {
            Ok(Some(portion)) => {
                let (next, reach) = match &portion {
                    Portion::Chunk(chunk) => (chunk.next.clone(), chunk.reach.clone()),
                    Portion::Whole(_) => (None, Reach::All),
                };
                if !copy.transfer.supply(portion) {
                    return Ok(false);
                }

                // After the last rows, every event is newer than all of them.
                if next.is_none() {
                    tracker.direct = None;
                }
                copy.frontier = next;
                schedule.select(name).failures = 0;
                cx.warnings.clear(LOCK_WARNING, name);

                // A restart must number the later events under the same reach.
                cx.jobs.change_job(name, |job| job.cursor.reach = reach);
                if cx.has_changes() {
                    cx.checkpoint().await?;
                }
                return Ok(true);
            }
            Ok(None) => schedule.retry_later(name, false),
            Err(error) if is_locked(&error) => schedule.wait_for_lock(name),
            // The trail's read compares the definition, and reports the error if it remains.
            Err(ClientError::Server(number, _)) => {
                copy.transfer.give_up(&format!("its query failed with error {number}"));
            }
            Err(ClientError::Broken(error)) => return Err(error),
        }
        Ok(false)
    }

    /// Returns the next rows as of the current position in the log, or `None` if they must be read
    /// again.
    async fn read_portion(&mut self) -> Result<Option<Portion>, ClientError> {
        let MySqlSource { cx, direct, .. } = &*self.source;
        let (Some(copy), Some(job)) = (&direct.running, cx.jobs.job(self.name)) else {
            return Ok(None);
        };
        let job = job.clone();
        let layout = Arc::clone(&copy.layout);
        let after = copy.frontier.clone();
        let connections = connections(cx);

        if KeyOrdering::of(&layout.definition) == KeyOrdering::None {
            let reader = self.start_whole(&layout, &job).await?;
            return Ok(reader.map(|reader| Portion::Whole(Box::new(reader))));
        }

        let fetched = self.fetch::<Bytes>(&layout, &job, after.clone(), connections).await?;
        // Two portions are in memory at a time, so the connections share the size of one chunk.
        self.source.schedule.select(self.name).limit = fetched.next_limit().div_ceil(connections);

        let Some(window) = self.close_window(&job) else { return Ok(None) };
        let chunk = DirectChunk::merge(fetched, window, &layout, after.as_ref())?;
        Ok(Some(Portion::Chunk(chunk)))
    }

    /// Ends the job, or makes it start over.
    async fn conclude(&mut self, report: DirectReport) -> Result<()> {
        let MySqlSource { cx, tracker, direct, .. } = &mut *self.source;
        let name = self.name;
        tracker.direct = None;
        let rows = direct.running.take().map_or(0, |copy| copy.transfer.rows());
        let interruptions = std::mem::take(&mut direct.interruptions) + 1;
        let Some(sinks) = &mut direct.sinks else { return Ok(()) };

        let mut may_repeat = false;
        match sinks.conclude(report) {
            DirectOutcome::Finished { is_read, missed } if is_offered(cx, name) => {
                if is_read {
                    tracing::info!(rows, "copied {name} directly");
                } else {
                    tracing::info!("{name} is not read, because the sink leaves it out");
                }

                cx.jobs.change_job(name, |job| job.rows = rows);
                cx.jobs.end(name, Ending::Completed, None);
                cx.jobs.queue_missed_copy(name, &missed);
            }
            // The job has started over already.
            DirectOutcome::Finished { .. } => {}
            DirectOutcome::Interrupted if interruptions < MAX_OFFERS => {
                tracing::info!("{name} is read again, because the sink was interrupted");
                direct.interruptions = interruptions;
                may_repeat = true;
            }
            DirectOutcome::Interrupted => {
                tracing::info!(
                    "{name} takes the trail, because the sink was interrupted repeatedly"
                );
            }
            DirectOutcome::Declined(reason) => {
                tracing::info!("{name} takes the trail, because {reason}");
            }
            DirectOutcome::Unanswered => {
                tracing::warn!("{}", sinks.silence_warning(name));
                direct.sinks = None;
            }
        }

        if is_offered(cx, name) {
            cx.jobs.change_job(name, |job| withdraw_offer(job, may_repeat));
        }
        cx.checkpoint().await
    }
}
